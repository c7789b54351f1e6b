"""The rule for dead hosts, in every combination of the facts that it depends on.

This node is a new instance without data. The two voters of three that have failed are i-2 and i-3, and the third is i-4.
The expectations follow from the words of a case, and use nothing of the policy.
"""

from itertools import product
from typing import NamedTuple

import pytest

from tests.policy.scenery import BACKUP, NEWER, NOW, PROCESSES, Alone, instance_of, observe, record_of, report_of, server
from zkboot.model import (
    Action,
    BackupSummary,
    ClusterRecord,
    ConditionAge,
    Configuration,
    GenerationState,
    Group,
    Instance,
    Observation,
    Report,
    ReportedState,
    ResourceNames,
    Unknown,
)
from zkboot.policy import plan_cycle
from zkboot.policy.dead_hosts import estimate_recovery_seconds
from zkboot.policy.terms import CONDITION_DEAD_HOSTS_NEEDED, CONDITION_NO_QUORUM


class Case(NamedTuple):
    """The defaults are the case in which Auto Scaling and this node would wait for each other."""

    second: str = "dead"  # i-3; Auto Scaling is already terminating the dead host i-2
    third: str = "survives"
    backup: str = "none"
    lifecycle: str = "Pending:Wait"
    other_successor: str = ""  # the lifecycle state of i-0, if it exists
    waited: bool = True
    brake: str = ""


DOMAINS = (
    ("dead", "unmarked", "reports", "stopped", "unknown"),
    ("survives", "dead", "unmarked", "stopped"),
    ("none", "ahead", "ahead, too old", "unknown"),
    ("Pending:Wait", "InService"),
    ("", "Pending:Wait", "InService"),
    (True, False),
    ("", "pause", "setting", "moved", "forked"),
)


def describe_voter(server_id: int, word: str) -> tuple[Instance, Report]:
    instance, report = instance_of(server_id, "runs"), report_of(server_id, "data", "three")
    assert instance and report and report.data
    data = report.data._replace(committed=Configuration(5, tuple(map(server, (2, 3, 4)))))
    state = word if word in ("stopped", "unknown") else "running"
    return (
        instance._replace(state=state, unhealthy=word not in ("survives", "unmarked")),
        report._replace(data=data, read=NOW if word in ("survives", "reports", "stopped") else 0.0),
    )


def observe_case(case: Case, obstacle_has_lasted: bool = True) -> Observation:
    backup = BACKUP[case.backup]  # a lost quorum has uploaded nothing for some minutes
    lasting = {CONDITION_DEAD_HOSTS_NEEDED: ConditionAge(61.0 if obstacle_has_lasted else 59.0, 0.0)}
    waited = {CONDITION_NO_QUORUM: ConditionAge(121.0 if case.waited else 119.0, 0.0)}
    seen = observe(Alone(disk="empty", own="empty", promise=True))
    assert isinstance(seen.group, Group) and isinstance(seen.reports, dict)
    voters = [describe_voter(2, "dead"), describe_voter(3, case.second), describe_voter(4, case.third)]
    instances = {instance.id: instance for instance, _ in voters}
    instances["i-2"] = instances["i-2"]._replace(lifecycle="Terminating:Wait")
    instances["i-1"] = seen.group.instances["i-1"]._replace(lifecycle=case.lifecycle)
    if case.other_successor:
        instances["i-0"] = Instance("i-0", "10.0.0.100", "", "running", case.other_successor)
    return seen._replace(
        date=NOW,
        record=record_of("created, seed other", "none", "none", (2, 3, 4), ()),
        group=seen.group._replace(instances=instances),
        reports=seen.reports | {report.instance_id: report for _, report in voters},
        backup=backup._replace(age=200.0, streamed=True) if isinstance(backup, BackupSummary) and backup.age == 100 else backup,
        condition_ages=waited | lasting,
        limits=seen.limits._replace(require_lossless=case.brake == "setting"),
        pause_notice="paused" * (case.brake == "pause"),
        move_notice="moved" * (case.brake == "moved"),
        is_forked=case.brake == "forked",
        resource_names=ResourceNames("launch", "termination"),
    )


def recovery_is_possible(case: Case) -> bool:
    """Whether the ensemble would serve by itself once the hosts that do not respond are terminated."""
    voters = {case.second, case.third}
    if not voters <= {"dead", "unmarked", "survives", "reports"}:
        return False
    if voters == {"reports", "survives"}:
        return True  # these two can elect a leader
    data_remains = case.backup == "ahead" or (case.backup == "none" and bool(voters & {"survives", "reports"}))
    return data_remains and case.brake not in ("setting", "moved", "forked")


def test_a_new_instance_goes_into_service_early_exactly_if_that_heals() -> None:
    for case in map(Case._make, product(*DOMAINS)):
        voters = {case.second, case.third}
        may_go_on = recovery_is_possible(case) and case.waited and case.brake != "pause"
        is_needed = case.lifecycle == "Pending:Wait" and not case.other_successor and bool(voters & {"dead", "unmarked"})
        if case.lifecycle == "Pending:Wait" and case.other_successor and voters & {"dead", "unmarked"}:
            is_needed = bool(voters - {"survives", "unmarked"})  # `launchBeforeTerminate` needs three healthy instances
        decision = plan_cycle(observe_case(case))
        assert decision.action is (Action.COMPLETE_LAUNCH_HOOK if may_go_on and is_needed else Action.WAIT), (case, decision)
        assert decision.pausable or not may_go_on, case


def test_a_rolling_replacement_gets_no_surplus_instance_for_which_it_would_take_the_survivor() -> None:
    seen = observe_case(Case(other_successor="InService"))
    assert isinstance(seen.group, Group)
    for outdated, action in (("i-3", Action.COMPLETE_LAUNCH_HOOK), ("i-4", Action.WAIT)):
        instances = {**seen.group.instances, outdated: seen.group.instances[outdated]._replace(template="former")}
        assert plan_cycle(seen._replace(group=seen.group._replace(instances=instances))).action is action


def test_a_dead_host_is_kept_exactly_during_a_pause_and_if_no_recovery_would_follow() -> None:
    for case in map(Case._make, product(*DOMAINS)):
        keeps = case.brake == "pause" or (case.waited and not recovery_is_possible(case))
        decision = plan_cycle(observe_case(case))
        assert decision.hosts_to_keep == (("i-2",) if keeps else ()), (case, decision)
        assert (decision.hook_to_extend == "launch") == (keeps and case.lifecycle == "Pending:Wait"), case


def test_the_next_step_for_kept_hosts_is_their_page() -> None:
    assert plan_cycle(observe_case(Case(brake="setting"))).choices == ("see docs/dead-hosts.md",)


@pytest.mark.parametrize("fact", ("record", "reports", "backup", "termination_timeout"))
def test_an_unknown_fact_keeps_a_dead_host_once_it_has_lasted(fact: str) -> None:
    for has_lasted in (False, True):
        seen = observe_case(Case(backup="ahead"), has_lasted)._replace(**{fact: Unknown("timeout")})  # type: ignore[arg-type]
        decision = plan_cycle(seen)
        assert (decision.action, decision.hosts_to_keep) == (Action.WAIT, ("i-2",) * has_lasted)
        assert CONDITION_DEAD_HOSTS_NEEDED in decision.conditions


@pytest.mark.parametrize(
    ("second_lifecycle", "age_minutes", "hook_minutes", "is_kept"),
    [
        ("InService", 30, 15, False),
        ("InService", 40, 15, True),
        ("InService", 5, 60, True),
        ("Terminating:Wait", 50, 15, False),
        ("Terminating:Wait", 58, 15, True),
    ],
)
def test_the_data_in_the_bucket_must_be_recent_enough_when_the_hook_ends(
    second_lifecycle: str, age_minutes: int, hook_minutes: int, is_kept: bool
) -> None:
    seen = observe_case(Case(backup="ahead"))
    assert isinstance(seen.backup, BackupSummary) and isinstance(seen.group, Group)
    second = seen.group.instances["i-3"]._replace(lifecycle=second_lifecycle)
    decision = plan_cycle(
        seen._replace(
            group=seen.group._replace(instances={**seen.group.instances, "i-3": second}),
            backup=seen.backup._replace(age=60.0 * age_minutes),
            limits=seen.limits._replace(auto_restore=3600.0),
            termination_timeout=60.0 * hook_minutes,
        )
    )
    assert bool(decision.hosts_to_keep) == is_kept
    assert (decision.action is Action.COMPLETE_LAUNCH_HOOK) == (second_lifecycle == "InService" and not is_kept)


@pytest.mark.parametrize(("lead_seconds", "is_kept"), ((10, True), (1, False)))
def test_a_copy_bucket_keeps_the_dead_hosts_only_if_it_would_halt_the_recovery(lead_seconds: int, is_kept: bool) -> None:
    seen = observe_case(Case(backup="ahead"))
    assert isinstance(seen.backup, BackupSummary) and seen.backup.age is not None
    decision = plan_cycle(seen._replace(newer_backup_in_copy=seen.backup._replace(age=seen.backup.age - lead_seconds)))
    assert (decision.action, decision.hosts_to_keep) == (
        (Action.WAIT, ("i-2",)) if is_kept else (Action.COMPLETE_LAUNCH_HOOK, ())
    )


@pytest.mark.parametrize("brake", ("", "pause", "setting"))
def test_a_command_that_waits_overrides_neither_a_pause_nor_require_lossless(brake: str) -> None:
    seen = observe_case(Case(brake=brake))._replace(record=record_of("created, seed other", "none", "intent", (2, 3, 4), ()))
    decision = plan_cycle(seen)
    assert (decision.action, decision.hosts_to_keep) == (Action.STOP_FOR_INTENT, ("i-2",) if brake else ())
    assert brake or decision.pausable, "or else the cycle does not read the pause"


def test_a_member_that_dies_during_its_termination_is_kept_too() -> None:
    """Auto Scaling no longer checks the health of such an instance."""
    seen = observe_case(Case(brake="setting"))
    assert isinstance(seen.group, Group)
    leaving = seen.group.instances["i-2"]._replace(unhealthy=False)
    seen = seen._replace(group=seen.group._replace(instances={**seen.group.instances, "i-2": leaving}))
    assert plan_cycle(seen).hosts_to_keep == ("i-2",)


@pytest.mark.parametrize(
    ("lifecycles", "unhealthy", "minutes"),
    [
        (["InService"] * 2, False, 31),
        (["InService"] * 3, False, 36),
        (["Terminating:Wait", "InService"], True, 26),
        (["Terminating:Wait"] * 2, True, 9),
        (["Terminating:Proceed"], True, 4),
    ],
)
def test_the_estimate_includes_what_aws_adds(lifecycles: list[str], unhealthy: bool, minutes: int) -> None:
    hosts = [Instance("i", "", "", "running", lifecycle, unhealthy=unhealthy) for lifecycle in lifecycles]
    assert estimate_recovery_seconds(hosts, hook_seconds=600) == 60 * minutes


def test_a_new_instance_that_is_only_cut_off_from_a_serving_ensemble_stays_out_of_service() -> None:
    seen = observe_case(Case(second="unmarked", third="unmarked", backup="ahead"))
    assert isinstance(seen.backup, BackupSummary) and plan_cycle(seen).action is Action.COMPLETE_LAUNCH_HOOK
    decision = plan_cycle(seen._replace(backup=seen.backup._replace(age=65.0)))
    assert decision.action is Action.WAIT
    assert plan_cycle(seen._replace(backup=seen.backup._replace(streamed=False))).action is Action.WAIT


@pytest.mark.parametrize(
    ("started_ago", "is_kept"), ((100.0, True), (250.0, False)), ids=("restarted", "died soon after its launch")
)
def test_a_host_is_kept_while_it_boots(started_ago: float, is_kept: bool) -> None:
    seen = observe_case(Case())
    assert isinstance(seen.group, Group) and isinstance(seen.reports, dict)
    seen.reports["i-2"] = seen.reports["i-2"]._replace(read=NOW - 200)
    host = seen.group.instances["i-2"]._replace(started_at=NOW - started_ago)
    seen = seen._replace(group=seen.group._replace(instances={**seen.group.instances, "i-2": host}, date=NOW))
    assert bool(plan_cycle(seen).hosts_to_keep) == is_kept


def test_an_unreadable_stream_keeps_the_second_host() -> None:
    seen = observe_case(Case(backup="behind"))
    assert isinstance(seen.backup, BackupSummary) and plan_cycle(seen).action is Action.COMPLETE_LAUNCH_HOOK
    assert plan_cycle(seen._replace(backup=seen.backup._replace(stream_read_error="denied"))).action is Action.WAIT


def test_an_instance_helps_only_its_own_group() -> None:
    seen = observe_case(Case())
    assert isinstance(seen.group, Group)
    for observers in ({"i-1"}, {"i-3"}, {"i-1", "i-3"}):
        decision = plan_cycle(seen._replace(group=seen.group._replace(observers=frozenset(observers))))
        assert (decision.action is Action.COMPLETE_LAUNCH_HOOK) == (len(observers) == 2)


def test_a_living_seed_needs_no_help() -> None:
    for seed, action in (("i-3", Action.COMPLETE_LAUNCH_HOOK), ("i-4", Action.WAIT)):
        seen = observe_case(Case(backup="ahead"))
        assert isinstance(seen.record, ClusterRecord) and isinstance(seen.reports, dict)
        seen.reports[seed] = seen.reports[seed]._replace(holds=ReportedState.JOINING, data=None)
        record = seen.record._replace(generation=3, state=GenerationState.RESEEDING, seed=seed, started=False)
        disk = seen.disk._replace(identity=NEWER)
        assert plan_cycle(seen._replace(record=record, disk=disk, server=PROCESSES["young"])).action is action
