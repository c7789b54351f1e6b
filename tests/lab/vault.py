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

VAULT_BUCKET, VAULT_REGION = "zkboot-lab-vault", "us-west-2"


def render_statements(template: str, **words: str) -> list[Any]:
    text = Template((CHECKOUT / f"terraform/{template}.json.tftpl").read_text()).substitute(words, partition=PARTITION)
    return list(json.loads(text)["Statement"])


def node_role_arn(aws_region: str, name: str = "zk") -> str:
    return f"arn:{PARTITION}:iam::{ACCOUNT}:role/zkboot-{aws_region}-{name}"


def create_locked_bucket(region: Region) -> Any:
    """Create the bucket. Returns the S3 client of its own account."""
    s3 = region.client("s3", VAULT_REGION, OTHER_ADMIN_KEY)
    s3.create_bucket(
        Bucket=VAULT_BUCKET, CreateBucketConfiguration={"LocationConstraint": VAULT_REGION}, ObjectLockEnabledForBucket=True
    )
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 30}}}
    s3.put_object_lock_configuration(Bucket=VAULT_BUCKET, ObjectLockConfiguration=lock)
    return s3


def put_vault_policy(region: Region, writers: Iterable[str], readers: Iterable[str] = (), cluster: str = "zk") -> None:
    """Give the bucket its policy, as `terraform apply` does."""
    policy = render_statements("copy/everybody", bucket=VAULT_BUCKET)
    for kind, principals in (("writer", writers), ("reader", readers)):
        for arn in principals:
            policy += render_statements(f"copy/{kind}", bucket=VAULT_BUCKET, cluster=cluster, principal=arn, account=ACCOUNT)
    region.client("s3", VAULT_REGION, OTHER_ADMIN_KEY).put_bucket_policy(
        Bucket=VAULT_BUCKET, Policy=json.dumps({"Statement": policy})
    )


def read_statements(bucket: str, cluster: str = "zk") -> list[Any]:
    """Return the statements of `read_backups`."""
    prefixes = [f"backups/{cluster}/*", f"streams/{cluster}/*"]
    objects = [f"arn:{PARTITION}:s3:::{bucket}/{prefix}" for prefix in prefixes]
    return render_statements("policies/read", bucket=bucket, prefixes=json.dumps(prefixes), objects=json.dumps(objects))


def write_statements(bucket: str, cluster: str = "zk") -> list[Any]:
    """Return the statements of a stack whose settings name a further bucket."""
    allowed = render_statements("copy/writer", bucket=bucket, cluster=cluster, principal="", account="")
    return [{key: statement[key] for key in ("Effect", "Action", "Resource")} for statement in allowed]


def copy_statements() -> list[Any]:
    """Return the statements of a stack that copies to the locked bucket, and expects its owner."""
    return write_statements(VAULT_BUCKET) + render_statements("policies/owner", bucket=VAULT_BUCKET, owner=OTHER_ACCOUNT)


def grant_to_role(region: Region, arn: str, more: list[Any]) -> None:
    document = json.dumps({"Version": "2012-10-17", "Statement": more})
    region.client("iam").put_role_policy(RoleName=arn.rpartition("/")[2], PolicyName="places", PolicyDocument=document)
