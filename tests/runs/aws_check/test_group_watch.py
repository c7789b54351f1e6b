"""`make aws-check` reports which rule Auto Scaling follows, and claims no rule that it has not seen."""

from types import SimpleNamespace
from typing import cast

import pytest

from tests.lab.autoscaling import ABANDON_SKIPS_HOOK_VARIABLE
from tests.lab.region import Region
from tests.lab.scenario_helpers import newest_machine
from tests.tools.aws_check import assumptions, group_watch
from tests.tools.aws_check.group_watch import GroupSample, judge_scale_in, judge_termination_hook, watch_group
from tests.tools.aws_check.report import public
from tests.tools.aws_check.scene import Scene


@pytest.mark.parametrize(("runs_hook", "cancel_waits"), [(True, True), (False, True), (True, False)])
def test_the_rules_of_a_rollback_are_reported(runs_hook: bool, cancel_waits: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(ABANDON_SKIPS_HOOK_VARIABLE, "0" if runs_hook else "1")
    monkeypatch.setattr(group_watch, "SAMPLE_INTERVAL_SECONDS", 0.05)
    monkeypatch.setattr(group_watch, "MAX_GAP_SECONDS", 3600)
    with Region() as region:
        zk, api = region.group(1, command=("/bin/true",)), region.client("autoscaling")
        (old,) = zk.wait_until(lambda: zk.living, "one is launched")
        region.autoscaling.complete("zk", "zkboot-launch", old.instance_id, "CONTINUE")
        zk.asg.termination_policies = ["OldestLaunchTemplate"]
        zk.new_launch_template_version()
        zk.refresh()
        zk.wait_until(lambda: len(zk.machines) == 2, "the canary is launched")
        canary = newest_machine(zk).instance_id
        with watch_group(api, "zk") as samples:
            api.cancel_instance_refresh(AutoScalingGroupName="zk", WaitForTransitioningInstances=cancel_waits)
            zk.wait_until(lambda: "InProgress" not in samples[-1].refreshes.values(), "the cancellation is seen")
            region.autoscaling.complete("zk", "zkboot-launch", canary, "ABANDON")
    findings = list(assumptions.look(assumptions.AFTER["back"], cast(Scene, SimpleNamespace(samples=samples, ended=[canary]))))
    assert [finding.holds for finding in findings] == [runs_hook, cancel_waits]
    assert all(public(finding.found) == finding.found for finding in findings)


def sampled(*lines: str) -> list[GroupSample]:
    """Return a sample a minute. Each line has the states of the instances `i-0`, `i-1`, and so on."""
    states = ({f"i-{number}": state for number, state in enumerate(line.split())} for line in lines)
    return [GroupSample(60.0 * minute, {}, one) for minute, one in enumerate(states)]


@pytest.mark.parametrize("story", ["terminate", "shrink", "back"])
def test_without_samples_no_rule_is_reported(story: str) -> None:
    scene = cast(Scene, SimpleNamespace(samples=[], ended=["i-0"]))
    assert {finding.holds for finding in assumptions.look(assumptions.AFTER[story], scene)} == {None}


def test_a_hook_may_have_run_in_a_gap_between_two_samples() -> None:
    assert judge_termination_hook(sampled("Pending:Wait", ""), "i-0")[1] is None


@pytest.mark.parametrize(
    ("two", "at_once"),
    [("Terminating:Wait Terminating", True), ("Terminating:Proceed InService", False), ("Terminating:Wait InService", None)],
)
def test_the_order_of_a_scale_in_is_reported(two: str, at_once: bool | None) -> None:
    assert judge_scale_in(sampled("InService " * 5, "InService " * 3 + two, "InService " * 3))[1] is at_once
