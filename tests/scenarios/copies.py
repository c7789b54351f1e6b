"""An ensemble whose backups are copied to a second bucket."""

import json
from typing import Any

from tests.lab.backups import prefix
from tests.lab.group import Group
from tests.lab.region import Region
from tests.lab.restores import CONFIRM
from tests.lab.story import LONG
from zkboot.backup.backup_location import stream_prefix_for

COPIES, THERE = "zkboot-lab-copies", "us-west-2"
COPIED = {"copy_bucket": COPIES, "copy_region": THERE}
ADOPTED = ("--adopt-cluster-id", *CONFIRM)


def with_copies(region: Region) -> Group:
    """Create a serving group of three whose backups are copied to a bucket in another region."""
    region.client("s3", THERE).create_bucket(Bucket=COPIES, CreateBucketConfiguration={"LocationConstraint": THERE})
    zk = region.group(3, settings={"backup": COPIED})
    region.client("iam").put_role_policy(
        RoleName=f"zkboot-{zk.plan.key}", PolicyName="copies", PolicyDocument=json.dumps(may_copy(prefix(zk)))
    )
    zk.wait_serving(3, LONG)
    return zk


def may_copy(to: str) -> dict[str, Any]:
    """Return the policy that Terraform attaches if the settings name a second bucket."""
    there = f"arn:aws:s3:::{COPIES}"
    objects = ["s3:GetObject", "s3:GetObjectVersion", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload"]
    listing = ["s3:ListBucket", "s3:ListBucketVersions", "s3:ListBucketMultipartUploads"]
    allowed = [(objects, [f"{there}/{to}*", f"{there}/{stream_prefix_for(to)}*"]), (listing, there)]
    return {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": a, "Resource": r} for a, r in allowed]}


def lost(zk: Group) -> None:
    """Terminate every instance. None is launched again."""
    zk.region.no_capacity("a", "b", "c")
    for machine in zk.living:
        zk.region.lose(machine)
