"""A generation gets its first backup without the backup timer, also if it begins after all boots have ended."""

import json
import signal
from collections.abc import Mapping
from typing import Any

import pytest

from tests.lab.backups import MANIFEST_SUFFIX, VERIFIED_SUFFIX, backup_key_prefix, list_backup_names
from tests.lab.group import Group
from tests.lab.region import Region
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_no_write_lost
from tests.lab.settings import LONG_TIMEOUTS, deep_merge
from tests.scenarios.by_hand import CONFIRM

LATE_TIMER = (86_400.0, 86_400.0)
CLUSTER_ID_MARKER = "/zkboot/zk/cluster-id"


def list_backed_up_generations(zk: Group) -> set[int]:
    keys = [f"{backup_key_prefix(zk)}{name}{MANIFEST_SUFFIX}" for name in list_backup_names(zk, VERIFIED_SUFFIX)]
    return {json.loads(zk.region.objects(key)[key])["generation"] for key in keys}


def wait_for_backup(zk: Group, generation: int) -> None:
    zk.wait_until(lambda: generation in list_backed_up_generations(zk), f"generation {generation} has a verified backup")


def wait_for_boots_to_end(zk: Group, count: int) -> None:
    """Wait until so many boots have ended, and the check of backups at their end has found nothing to back up."""
    zk.wait_until(
        lambda: sum(bool(machine.said("there is nothing to back up")) for machine in zk.living) == count,
        "the boots have ended",
        LONG_TIMEOUT_SECONDS,
    )


def launch_into_halt(region: Region, size: int, settings: Mapping[str, Any]) -> Group:
    """Return a group whose boots have ended in a halt, because a former cluster has left its cluster id marker."""
    region.client("ssm").put_parameter(Name=CLUSTER_ID_MARKER, Value="f" * 32, Type="String")
    zk = region.group(size, settings=deep_merge(LONG_TIMEOUTS, settings), heartbeat_timeout=3600, backups=LATE_TIMER)
    wait_for_boots_to_end(zk, size)
    return zk


@pytest.mark.slow
def test_after_a_halt_the_only_member_can_be_lost_without_its_writes(region: Region) -> None:
    zk = launch_into_halt(region, 1, {})
    (member,) = zk.living
    region.client("autoscaling").complete_lifecycle_action(
        AutoScalingGroupName="zk",
        LifecycleHookName="zkboot-launch",
        InstanceId=member.instance_id,
        LifecycleActionResult="CONTINUE",
    )
    region.client("ssm").delete_parameter(Name=CLUSTER_ID_MARKER)
    zk.wait_serving(1)
    wait_for_backup(zk, 1)
    with assert_no_write_lost(zk):
        region.terminate(member)
        zk.wait_until(lambda: member not in zk.living, "the member has ended")
        zk.wait_serving(1, LONG_TIMEOUT_SECONDS)
    wait_for_backup(zk, 2)


@pytest.mark.slow
def test_after_a_halt_of_three_members_their_seed_makes_the_backup(region: Region) -> None:
    zk = launch_into_halt(region, 3, {"backup": {"mode": "cold"}})
    region.client("ssm").delete_parameter(Name=CLUSTER_ID_MARKER)
    zk.wait_serving(3)
    wait_for_backup(zk, 1)
    assert [bool(machine.said("verified .* to its last record")) for machine in zk.followers()] == [False, False]


@pytest.mark.slow
def test_a_boot_makes_the_backup_while_it_still_waits_in_its_launch_hook(region: Region) -> None:
    region.deny("autoscaling:CompleteLifecycleAction")
    zk = region.group(1, settings=LONG_TIMEOUTS, backups=LATE_TIMER)
    wait_for_backup(zk, 1)
    (member,) = zk.living
    assert region.lifecycle(member) == "Pending:Wait" and not member.said("recovery every")


@pytest.mark.slow
def test_recovery_makes_the_backup_that_an_interrupted_create_has_left_undone(region: Region) -> None:
    zk = region.group(1, settings=LONG_TIMEOUTS, backups=LATE_TIMER)
    zk.wait_serving(1)
    wait_for_backup(zk, 1)
    (member,) = zk.living
    member.stop_at_step("after:fence:kill")
    assert member.zkboot("create", "--accept-data-loss", "--replace-live", *CONFIRM).returncode == -signal.SIGKILL
    wait_for_backup(zk, 2)
