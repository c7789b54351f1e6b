"""The rule for dead hosts, in every combination of the facts that it depends on.

This node is a new instance without data. The two voters of three that have failed are i-2 and i-3, and the third is i-4.
The expectations follow from the words of a case, and use nothing of the policy.
"""

from itertools import product
from typing import NamedTuple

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
)
from zkboot.policy import plan_cycle
from zkboot.policy.terms import CONDITION_NO_QUORUM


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
    ("dead", "healthy", "reports", "stopped", "unknown"),
    ("survives", "dead", "healthy", "stopped"),
    ("none", "ahead", "ahead, too old", "unknown"),
    ("Pending:Wait", "InService"),
    ("", "Pending:Wait", "InService"),
    (True, False),
    ("", "pause", "setting", "moved"),
)


def describe_voter(server_id: int, word: str) -> tuple[Instance, Report]:
    instance, report = instance_of(server_id, "runs"), report_of(server_id, "data", "three")
    assert instance and report and report.data
    data = report.data._replace(committed=Configuration(5, tuple(map(server, (2, 3, 4)))))
    state = word if word in ("stopped", "unknown") else "running"
    return (
        instance._replace(state=state, unhealthy=word not in ("survives", "healthy")),
        report._replace(data=data, read=NOW if word in ("survives", "reports", "stopped") else 0.0),
    )


def observe_case(case: Case) -> Observation:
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
        backup=BACKUP[case.backup],
        condition_ages={CONDITION_NO_QUORUM: ConditionAge(121.0 if case.waited else 119.0, 0.0)},
        limits=seen.limits._replace(require_lossless=case.brake == "setting"),
        pause_notice="paused" * (case.brake == "pause"),
        move_notice="moved" * (case.brake == "moved"),
        resource_names=ResourceNames("launch", "termination"),
    )


def test_a_new_instance_goes_into_service_early_exactly_if_that_heals() -> None:
    for case in map(Case._make, product(*DOMAINS)):
        voters = {case.second, case.third}
        only_dead_hosts_are_missing = "dead" in voters and voters <= {"dead", "survives", "reports"}
        data_remains = case.backup == "ahead" or (case.backup == "none" and voters != {"dead"})
        is_needed = case.lifecycle == "Pending:Wait" and not case.other_successor
        heals = only_dead_hosts_are_missing and data_remains and is_needed and case.waited and not case.brake
        decision = plan_cycle(observe_case(case))
        assert decision.action is (Action.COMPLETE_LAUNCH_HOOK if heals else Action.WAIT), (case, decision)
        assert decision.pausable or not heals, case


def test_only_a_pause_and_the_setting_keep_a_dead_host() -> None:
    for case in map(Case._make, product(*DOMAINS)):
        keeps = case.brake == "pause" or (
            case.brake == "setting" and case.waited and (case.second, case.third) != ("reports", "survives")
        )
        decision = plan_cycle(observe_case(case))
        assert decision.hosts_to_keep == (("i-2",) if keeps else ()), (case, decision)
        assert (decision.hook_to_extend == "launch") == (keeps and case.lifecycle == "Pending:Wait"), case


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
