"""Stacks in two regions that share a locked copy bucket, and the operator's machine beside them."""

import json
from typing import Any

from tests.lab import ensemble, laptop, vault
from tests.lab.group import BUCKET, Group
from tests.lab.region import REGION, Region
from tests.lab.restores import ensure_current_backup
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.settings import deep_merge
from tests.lab.stream_checks import list_stored_segments
from tests.lab.vault import VAULT_BUCKET, VAULT_REGION

TO_VAULT = {"copy_bucket": VAULT_BUCKET, "copy_region": VAULT_REGION}
IN_VAULT = f"s3://{VAULT_BUCKET}/backups/zk/"
NEW_BUCKET = "zkboot-lab-new"
NO_RECORD = "halted: cluster zk has no record"


def applied(
    region: Region,
    size: int,
    aws_region: str = REGION,
    name: str = "zk",
    more: Any = (),
    tls: str = "off",
    options: Any = (),
    **backup: str,
) -> Group:
    """Launch a stack with a bucket of its own region, and with these `more` statements for its role."""
    bucket = BUCKET if aws_region == REGION else NEW_BUCKET
    if bucket == NEW_BUCKET:
        region.client("s3", VAULT_REGION).create_bucket(
            Bucket=bucket, CreateBucketConfiguration={"LocationConstraint": VAULT_REGION}
        )
    options = deep_merge({"settings": {"backup": backup, "zookeeper": {"tls": tls}}}, dict(options))
    zk = region.group(0, name=name, aws_region=aws_region, bucket=bucket, **options)
    if statements := [*more, *(vault.copy_statements() if backup else ())]:
        vault.grant_to_role(region, vault.node_role_arn(aws_region, name), statements)
    return launched(zk, size)


def launched(zk: Group, size: int) -> Group:
    """Make the group known to `zkboot --cluster`, as Terraform does, and scale it."""
    plan = zk.plan
    tag = {"ResourceId": plan.name, "ResourceType": "auto-scaling-group", "Key": "zkboot:cluster", "Value": plan.cluster}
    zk.region.client("autoscaling", plan.aws_region).create_or_update_tags(Tags=[tag | {"PropagateAtLaunch": False}])
    stack = json.dumps({**plan.settings, "aws": {"bucket": plan.bucket}})
    ssm = zk.region.client("ssm", plan.aws_region)
    ssm.put_parameter(Name=f"/zkboot/{plan.cluster}/stack", Value=stack, Type="String", Overwrite=True)
    zk.region.client("logs", plan.aws_region).create_log_group(logGroupName=f"/zkboot/{plan.cluster}")
    zk.scale(size)
    zk.wait_until(lambda: len(zk.living) == size, "all are launched")
    return zk


def production(region: Region, size: int, **options: Any) -> Group:
    """Return a serving ensemble whose backup and five later znodes are in the locked bucket."""
    vault.create_locked_bucket(region)
    vault.put_vault_policy(region, [vault.node_role_arn(REGION)])
    zk = applied(region, size, options=options, **TO_VAULT)
    zk.wait_serving(size, LONG_TIMEOUT_SECONDS)
    ensure_current_backup(zk, zk.living[0])
    write(zk, "both", 5, VAULT_BUCKET)
    return zk


def typed(zk: Group | None, *argv: str, code: int = 0) -> str:
    where = ("--region", zk.plan.aws_region) if zk else ()
    done = laptop.run_zkboot_cli(*argv, *where, cluster=zk.plan.cluster if zk else "")
    assert done.code == code, done
    print(f"$ zkboot {' '.join(argv)}\n{done.err}{done.out}")
    return done.out + done.err


def write(zk: Group, name: str, count: int, bucket: str) -> None:
    """Write znodes, and wait until this bucket has them."""
    with ensemble.client(zk.leader().address, **zk.client_options) as session:
        *_, last = (session.create(f"/{name}-{number}", b"x", include_data=True)[1].czxid for number in range(count))
    zk.wait_until(
        lambda: any(segment.last_zxid >= last for segment in list_stored_segments(zk, bucket)),
        f"{bucket} has the writes",
        LONG_TIMEOUT_SECONDS,
    )


def names(zk: Group) -> set[str]:
    with ensemble.client(zk.leader().address, **zk.client_options) as session:
        return set(session.get_children("/"))


def seen(zk: Group) -> dict[str, int]:
    found = names(zk)
    return {kind: sum(name.startswith(f"{kind}-") for name in found) for kind in ("both", "new", "old")}
