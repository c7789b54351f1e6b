"""A cancelled instance refresh ends by itself, also where AWS's documents leave its rules open. Terraform waits for that end."""

import pytest

from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import assert_no_write_lost, force_full_check, newest_machine, wait_for_log_line

pytestmark = pytest.mark.slow


def launch_waiting_canary(group: Group) -> Machine:
    before = len(group.machines)
    group.new_launch_template_version({"timing": {"canary": 600}})
    group.refresh()
    group.wait_until(lambda: len(group.machines) > before, "the canary is launched")
    canary = newest_machine(group)
    wait_for_log_line(canary, "is compared with the others", group.region)
    return canary


def roll_back(group: Group) -> None:
    group.cancel_refresh()
    group.new_launch_template_version({})


def is_cancelled(group: Group) -> bool:
    return bool(group.last_refresh()["Status"] == "Cancelled")


def test_a_canary_goes_although_its_metadata_does_not_show_the_abandoned_launch(region: Region) -> None:
    zk = region.group(1)
    zk.wait_serving(1)
    old = zk.living
    region.autoscaling.stale_metadata.add(launch_waiting_canary(zk).instance_id)
    roll_back(zk)
    zk.wait_until(lambda: is_cancelled(zk), "the refresh has ended")
    assert zk.living == old


def test_a_canary_goes_although_an_instance_of_the_rollback_is_in_service_first(region: Region) -> None:
    """Here the group grows. The same can happen after AWS has failed the refresh, because the next one then starts at once."""
    zk = region.group(3)
    zk.wait_serving(3)
    with assert_no_write_lost(zk):
        canary = launch_waiting_canary(zk)
        canary.freeze_zkboot()
        roll_back(zk)
        zk.scale(4)
        zk.wait_until(lambda: region.lifecycle(newest_machine(zk)) == "InService", "an instance of the rollback is in service")
        canary.thaw_zkboot()
        zk.wait_until(lambda: is_cancelled(zk), "the refresh has ended")
        assert canary not in zk.living


def test_no_hook_waits_for_a_terminated_canary_of_the_observers(region: Region) -> None:
    zk = region.group(1)
    zk.wait_serving(1)
    leader = zk.leader()
    observers = region.group(1, name="zk.observers", cluster="zk")
    zk.wait_until(lambda: observers.in_service(1), "the observer is in service")
    canary = launch_waiting_canary(observers)
    observers.cancel_refresh()
    region.lose(canary)
    zk.wait_until(lambda: region.lifecycle(canary) != "Pending:Wait", "its launch is abandoned")
    force_full_check(leader)
    zk.wait_until(lambda: is_cancelled(observers), "the refresh has ended")
