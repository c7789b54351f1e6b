"""A new image or setting is tried on one instance before any other is replaced."""

import pytest

from tests.lab import autoscaling
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    assert_no_write_lost,
    newest_machine,
    read_cluster_record,
    replace_all_machines,
    wait_for_log_line,
)
from tests.tools.apps.lab import NAME, hosted, records
from tests.tools.aws_check.operating import BAD

NO_SESSIONS = {"zookeeper": {"extra": BAD}, "timing": {"client_timeout": 3, "canary": 60}}
BOTH_RULES = pytest.mark.parametrize(
    "runs_hook",
    [pytest.param(True, id="termination hook"), pytest.param(False, id="no termination hook", marks=pytest.mark.long)],
)


def roll_back(zk: Group) -> None:
    """Do what `terraform apply` does with the former setting, before it waits."""
    zk.new_launch_template_version({})
    zk.cancel_refresh()


def wait_until_cancelled(zk: Group) -> None:
    zk.wait_until(lambda: zk.last_refresh()["Status"] == "Cancelled", "the refresh has ended", LONG_TIMEOUT_SECONDS)


def first_with_a_bad_setting(zk: Group) -> Machine:
    """Begin to replace all three machines, and return the first new one."""
    zk.new_launch_template_version(NO_SESSIONS)
    zk.refresh()
    zk.wait_until(lambda: len(zk.machines) == 4, "the first successor is launched")
    return newest_machine(zk)


@pytest.mark.slow
@BOTH_RULES
def test_a_bad_setting_stops_at_the_first_instance_and_the_former_setting_takes_it_back(region: Region, runs_hook: bool) -> None:
    region.autoscaling.termination_hook_after_abandon = runs_hook
    zk = region.group(3, heartbeat_timeout=900)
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
        roll_back(zk)
        wait_until_cancelled(zk)
        assert canary.said("Auto Scaling terminates it")
        assert zk.living == old and len(zk.members()) == 3


@pytest.mark.slow
@pytest.mark.timeout(900)
@BOTH_RULES
def test_canaries_that_vote_and_lead_without_sessions_leave_in_order(region: Region, runs_hook: bool) -> None:
    region.autoscaling.termination_hook_after_abandon = runs_hook
    zk = region.group(1, heartbeat_timeout=900)
    zk.wait_serving(1)
    (old,) = zk.living
    zk.new_launch_template_version(NO_SESSIONS)
    zk.scale(3)
    zk.wait_until(
        lambda: sum(bool(one.said("not as good as the others: .* gave no session")) for one in zk.living) == 2, "two fail"
    )
    canaries = [machine for machine in zk.living if machine is not old]
    zk.refresh()
    old.power_cut()
    zk.wait_until(lambda: "leader" in zk.modes().values(), "a canary leads")
    old.power_on()
    zk.wait_until(lambda: zk.modes().get(old.instance_id) == "follower", "the old member follows")
    with assert_no_write_lost(zk):
        roll_back(zk)
        wait_until_cancelled(zk)
    assert not set(canaries) & set(zk.living) and all(canary.said("leaves the configuration") for canary in canaries)
    assert read_cluster_record(zk)["generation"] == 1


@pytest.mark.slow
def test_a_refresh_whose_desired_configuration_is_an_older_version_gets_through(
    region: Region, monkeypatch: pytest.MonkeyPatch
) -> None:
    zk = region.group(0)
    zk.new_launch_template_version()
    zk.scale(1)
    zk.wait_serving(1)
    # With a desired configuration, Auto Scaling launches version 1 while the group still shows version 2.
    monkeypatch.setattr(autoscaling, "launch_template_version", lambda group: 1)
    zk.refresh()
    zk.wait_until(lambda: zk.last_refresh()["Status"] == "Successful" or len(zk.machines) > 2, "the first launch has ended")
    assert (zk.last_refresh()["Status"], len(zk.machines)) == ("Successful", 2)


@pytest.mark.slow
def test_dns_leads_to_the_last_old_member_while_it_stays_for_a_bad_canary(region: Region) -> None:
    dns = hosted(region)
    zk = region.group(1, settings={"dns": dns}, heartbeat_timeout=900)
    zk.wait_serving(1)
    (old,) = zk.living
    zk.new_launch_template_version({"dns": dns, **NO_SESSIONS})
    zk.scale(2)
    zk.wait_until(lambda: len(zk.machines) == 2, "the canary is launched")
    wait_for_log_line(newest_machine(zk), "not as good as the others: .* gave no session", region)
    region.autoscaling.take(old.instance_id, decrement=True)
    wait_for_log_line(old, "which stays until the ensemble can do without it", region)
    assert old.address in records(region.client("route53"), dns["zone_id"])[NAME]


@pytest.mark.slow
def test_an_instance_without_s3_does_not_hold_its_termination_hook(region: Region) -> None:
    zk = region.group(1, heartbeat_timeout=900)
    zk.wait_serving(1)
    with region.deny("s3:*"):
        zk.scale(2)
        zk.wait_until(lambda: len(zk.machines) == 2, "a second instance is launched")
        wait_for_log_line(new := newest_machine(zk), "its configuration could not be read: .*AccessDenied", region)
        region.autoscaling.complete(zk.plan.name, "zkboot-launch", new.instance_id, "ABANDON")
        zk.wait_until(lambda: region.ec2_state(new) == "terminated", "it is terminated")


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
