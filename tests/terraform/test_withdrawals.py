"""The changes that need an operator's step, because the apply takes away what a member needs. See "What a change does"."""

import base64
from typing import Any

import pytest
from moto.sts.models import sts_backends

from tests.lab import laptop
from tests.lab.group import BUCKET, Group
from tests.lab.iam import ACCOUNT, PARTITION
from tests.lab.region import REGION, Region
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_no_write_lost, wait_for_log_line, watch_launches
from tests.lab.terraform import Stack
from tests.lab.user_data import settings_from_user_data
from tests.terraform.plans import plan_cases

pytestmark = pytest.mark.slow

FORMER_LOCATION = f"s3://{BUCKET}/backups/orders/"
MOVED_BACKUPS = f"""
  bucket       = {{ name = "{BUCKET}" }}
  settings     = {{ backup = {{ bucket = "elsewhere", prefix = "backups/new/", copy_bucket = "copies" }} }}
  read_backups = ["{FORMER_LOCATION}"]
"""


def apply(zk: Group, planned: dict[str, Any]) -> None:
    """Give the running members the planned policy, and only their successors the planned settings."""
    policy, parameter = planned['aws_iam_role_policy.node["node"]']["policy"], planned["aws_ssm_parameter.stack"]
    zk.region.client("iam").put_role_policy(RoleName=f"zkboot-{zk.plan.key}", PolicyName="node", PolicyDocument=policy)
    zk.region.client("ssm").put_parameter(Name=parameter["name"], Value=parameter["value"], Type="String", Overwrite=True)
    user_data = base64.b64decode(planned["aws_launch_template.this"]["user_data"]).decode()
    zk.new_launch_template_version(settings_from_user_data(user_data))


def replace_only_member(zk: Group) -> None:
    (old,) = zk.living
    zk.refresh()
    zk.wait_until(lambda: old not in zk.living, "the old member has left", LONG_TIMEOUT_SECONDS)
    zk.wait_serving(1)


def test_moved_backups_go_on_and_the_former_ones_stay_readable(stack: Stack) -> None:
    errors, planned, _ = plan_cases(stack, "withdrawals", {"moved": (MOVED_BACKUPS, "")}, "-verbose")["moved"]
    assert planned, errors
    with laptop.open_stack_region() as region, laptop.ship_metrics_to_log_group(region) as journal:
        for bucket in ("elsewhere", "copies"):
            region.client("s3").create_bucket(Bucket=bucket, CreateBucketConfiguration={"LocationConstraint": REGION})
        zk = region.group(1, name="zkboot-orders", cluster="orders", environment=lambda _: {"ZKBOOT_LAB_JOURNAL": journal})
        tag = {"ResourceId": zk.plan.name, "ResourceType": "auto-scaling-group", "Key": "zkboot:cluster", "Value": "orders"}
        region.client("autoscaling").create_or_update_tags(Tags=[tag | {"PropagateAtLaunch": False}])
        zk.wait_serving(1)
        with assert_no_write_lost(zk):
            assert zk.leader().zkboot("backup").returncode == 0
            apply(zk, planned)
            zk.wait_until(lambda: any("/streams/orders/" in one for one in region.gateway.refused), "the old stream is refused")
            replace_only_member(zk)
        status = laptop.run_zkboot_cli("status", "--wait", "--timeout", "5m")
        assert status.code == 0, status
        assert zk.leader().zkboot("backup").returncode == 0
        for location in (FORMER_LOCATION, "s3://elsewhere/backups/new/", "s3://copies/backups/new/"):
            verification = zk.leader().zkboot("verify", "--from", location)
            assert verification.returncode == 0, verification.stdout


def test_a_replacement_resumes_the_stream_after_the_former_role_is_deleted() -> None:
    with Region() as region:
        zk = region.group(1)
        zk.wait_serving(1)
        with assert_no_write_lost(zk):
            zk.wait_until(lambda: region.objects("streams/"), "the stream has begun")
            sts_backends[ACCOUNT][PARTITION].assumed_roles.clear()  # a role's credentials end with the role
            region.give_role(zk.leader(), zk)
            zk.wait_until(lambda: region.gateway.refused, "the former credentials are refused")
            zk.new_launch_template_version()  # the lab's refresh replaces only outdated instances
            replace_only_member(zk)
            segments = region.objects("streams/").keys()
            zk.wait_until(lambda: region.objects("streams/").keys() - segments, "the stream goes on")


def test_a_new_observer_master_port_stops_the_replacement_and_harms_no_member() -> None:
    with Region() as region:
        zk = region.group(3)
        zk.wait_serving(3)
        old, launched = set(zk.living), watch_launches(zk)
        with assert_no_write_lost(zk):
            zk.new_launch_template_version({"zookeeper": {"extra": {"observerMasterPort": 2191}}})
            zk.refresh()
            (new,) = zk.wait_until(launched, "an instance is launched")
            wait_for_log_line(new, r"the server's last messages: .*:2191", region, LONG_TIMEOUT_SECONDS)
            zk.new_launch_template_version({})
            zk.cancel_refresh()
            zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
        assert set(zk.living) == old
