"""A new image or setting is tried on one instance before any other is replaced."""

import pytest

from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import assert_no_write_lost, newest_machine, replace_all_machines, wait_for_log_line
from tests.tools.aws_check.operating import BAD


def first_with_a_bad_setting(zk: Group) -> Machine:
    """Begin to replace all three machines, and return the first new one."""
    zk.new_launch_template_version({"zookeeper": {"extra": BAD}, "timing": {"client_timeout": 3, "canary": 60}})
    zk.refresh()
    zk.wait_until(lambda: len(zk.machines) == 4, "the first successor is launched")
    return newest_machine(zk)


@pytest.mark.slow
def test_a_bad_setting_stops_at_the_first_instance_and_the_former_setting_takes_it_back(region: Region) -> None:
    zk = region.group(3)
    zk.wait_serving(3)
    old = zk.living
    with assert_no_write_lost(zk):
        canary = first_with_a_bad_setting(zk)
        wait_for_log_line(
            canary, r"is the first with a new image or setting, and not as good as the others: .* gave no session", region
        )
        assert "no other member is replaced" in canary.zkboot("status").stdout
        assert f"{canary.instance_id} is the first with a new image or setting" in old[0].zkboot("status").stdout
        assert zk.observers() == [canary] and region.lifecycle(canary) == "Pending:Wait"
        # `terraform apply` with the former setting does the same.
        zk.new_launch_template_version({})
        zk.cancel_refresh()
        zk.wait_until(lambda: zk.last_refresh()["Status"] == "Cancelled", "the refresh has ended")
        assert canary.said("Auto Scaling terminates it")
        assert zk.living == old


@pytest.mark.long
def test_a_canary_without_zkboot_is_given_up_by_hand(region: Region) -> None:
    """docs/operations.md has this command. A refresh that is cancelled without it would wait for the launch hook's end."""
    zk = region.group(3)
    zk.wait_serving(3)
    old = zk.living
    with assert_no_write_lost(zk):
        canary = first_with_a_bad_setting(zk)
        canary.freeze_zkboot()
        zk.new_launch_template_version({})
        zk.cancel_refresh()
        assert zk.last_refresh()["Status"] == "Cancelling"
        region.client("autoscaling").complete_lifecycle_action(
            AutoScalingGroupName=zk.plan.name,
            LifecycleHookName="zkboot-launch",
            LifecycleActionResult="ABANDON",
            InstanceId=canary.instance_id,
        )
        zk.wait_until(lambda: zk.last_refresh()["Status"] == "Cancelled", "the refresh has ended")
        assert zk.living == old


@pytest.mark.long  # the stories of DNS and TLS replace all members too
def test_a_good_change_replaces_all_under_writes(region: Region) -> None:
    zk = region.group(3)
    zk.wait_serving(3)
    with assert_no_write_lost(zk) as ledger, ledger.event("the rolling change"):
        old = zk.living
        # The log names the comparison only if it lasts longer than the test of the ports.
        replace_all_machines(zk, {"zookeeper": {"snap_count": 50_000}, "timing": {"canary": 20}})
        assert not set(old) & set(zk.living)
    compared = [machine for machine in zk.living if machine.said("is compared with the others for")]
    assert len(compared) == 1, "only the first successor is compared"
    assert ledger.report is not None
    print(f"{ledger.report.acknowledged} writes, none lost; the longest gap was {ledger.report.events[0].longest_gap:.2f} s")
