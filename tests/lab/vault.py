"""The bucket of terraform/copy/ in the lab's second account, and the permissions that a stack gets for other buckets.

The policies are the very templates that Terraform fills in.
"""

import json
from collections.abc import Iterable
from string import Template
from typing import Any

from tests.lab.iam import ACCOUNT, OTHER_ACCOUNT, OTHER_ADMIN_KEY, PARTITION
from tests.lab.machines import CHECKOUT
from tests.lab.region import Region

VAULT, THERE = "zkboot-lab-vault", "us-west-2"


def statements(template: str, **words: str) -> list[Any]:
    text = Template((CHECKOUT / f"terraform/{template}.json.tftpl").read_text()).substitute(words, partition=PARTITION)
    return list(json.loads(text)["Statement"])


def role(aws_region: str, name: str = "zk") -> str:
    return f"arn:{PARTITION}:iam::{ACCOUNT}:role/zkboot-{aws_region}-{name}"


def make(region: Region) -> Any:
    """Create the bucket. Returns the S3 client of its own account."""
    s3 = region.client("s3", THERE, OTHER_ADMIN_KEY)
    s3.create_bucket(Bucket=VAULT, CreateBucketConfiguration={"LocationConstraint": THERE}, ObjectLockEnabledForBucket=True)
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 30}}}
    s3.put_object_lock_configuration(Bucket=VAULT, ObjectLockConfiguration=lock)
    return s3


def admit(region: Region, writers: Iterable[str], readers: Iterable[str] = (), cluster: str = "zk") -> None:
    """Give the bucket its policy, as `terraform apply` does."""
    policy = statements("copy/everybody", bucket=VAULT)
    for kind, principals in (("writer", writers), ("reader", readers)):
        for arn in principals:
            policy += statements(f"copy/{kind}", bucket=VAULT, cluster=cluster, principal=arn, account=ACCOUNT)
    region.client("s3", THERE, OTHER_ADMIN_KEY).put_bucket_policy(Bucket=VAULT, Policy=json.dumps({"Statement": policy}))


def reading(bucket: str, cluster: str = "zk") -> list[Any]:
    """Return the statements of `read_backups`."""
    prefixes = [f"backups/{cluster}/*", f"streams/{cluster}/*"]
    objects = [f"arn:{PARTITION}:s3:::{bucket}/{prefix}" for prefix in prefixes]
    return statements("policies/read", bucket=bucket, prefixes=json.dumps(prefixes), objects=json.dumps(objects))


def writing(bucket: str, cluster: str = "zk") -> list[Any]:
    """Return the statements of a stack whose settings name a further bucket."""
    allowed = statements("copy/writer", bucket=bucket, cluster=cluster, principal="", account="")
    return [{key: one[key] for key in ("Effect", "Action", "Resource")} for one in allowed]


def copying() -> list[Any]:
    """Return the statements of a stack that copies to the locked bucket, and expects its owner."""
    return writing(VAULT) + statements("policies/owner", bucket=VAULT, owner=OTHER_ACCOUNT)


def grant(region: Region, arn: str, more: list[Any]) -> None:
    document = json.dumps({"Version": "2012-10-17", "Statement": more})
    region.client("iam").put_role_policy(RoleName=arn.rpartition("/")[2], PolicyName="places", PolicyDocument=document)
