"""An ensemble whose backups are copied to a second bucket."""

import json
from typing import Any

from tests.lab.backups import backup_key_prefix
from tests.lab.group import Group
from tests.lab.region import Region
from tests.lab.restores import CONFIRM
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.settings import ALLOW_LOSS
from zkboot.backup.backup_location import stream_prefix_for

COPY_BUCKET, COPY_REGION = "zkboot-lab-copies", "us-west-2"
COPY_SETTINGS = {"copy_bucket": COPY_BUCKET, "copy_region": COPY_REGION}
ADOPT_ID_FLAGS = ("--adopt-cluster-id", "--clients-stay-here", *CONFIRM)


def create_ensemble_with_copies(region: Region) -> Group:
    """Create a serving group of three whose backups are copied to a bucket in another region."""
    region.client("s3", COPY_REGION).create_bucket(
        Bucket=COPY_BUCKET, CreateBucketConfiguration={"LocationConstraint": COPY_REGION}
    )
    zk = region.group(3, settings=ALLOW_LOSS | {"backup": COPY_SETTINGS})
    region.client("iam").put_role_policy(
        RoleName=f"zkboot-{zk.plan.key}", PolicyName="copies", PolicyDocument=json.dumps(copy_policy(backup_key_prefix(zk)))
    )
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    return zk


def copy_policy(key_prefix: str) -> dict[str, Any]:
    """Return the policy that Terraform attaches if the settings name a second bucket."""
    bucket_arn = f"arn:aws:s3:::{COPY_BUCKET}"
    objects = ["s3:GetObject", "s3:GetObjectVersion", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload"]
    listing = ["s3:ListBucket", "s3:ListBucketVersions", "s3:ListBucketMultipartUploads"]
    allowed = [
        (objects, [f"{bucket_arn}/{key_prefix}*", f"{bucket_arn}/{stream_prefix_for(key_prefix)}*"]),
        (listing, bucket_arn),
    ]
    return {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": a, "Resource": r} for a, r in allowed]}


def terminate_all(zk: Group) -> None:
    """Terminate every instance. None is launched again."""
    zk.region.no_capacity("a", "b", "c")
    for machine in zk.living:
        zk.region.lose(machine)
