"""What `plan` adds to the table, in a sample of all situations: its explanation, and the rules for every row."""

import re
from itertools import islice

import pytest

from tests.lab.sim.printed_steps import find_faults_of_wording, parse_steps
from tests.policy.scenery import Alone, observe
from tests.policy.space import PIECES, alone_other_side, crossed, piece
from zkboot.loop.cycle import format_decision_multiline
from zkboot.model import Action, ConditionAge, DiskState, Mode, Observation, ResourceNames, ServerHealth, Symptom
from zkboot.policy import decide_by_table, explain_skipped_rows, plan_cycle
from zkboot.policy.table import ROWS
from zkboot.policy.terms import CONDITION_NO_QUORUM, CONDITION_SERVER_STUCK, CONDITION_WAITING


@pytest.fixture(scope="module")
def sample() -> list[Observation]:
    situations = (*crossed(1_000), *(s for number in range(len(PIECES)) for s in islice(piece(number), 0, 3_000, 100)))
    return [observe(s)._replace(resource_names=ResourceNames("launch", "termination")) for s in situations]


def test_each_row_above_the_one_that_matched_has_a_condition_that_does_not_hold(sample: list[Observation]) -> None:
    for seen in sample:
        above = explain_skipped_rows(seen)
        assert all(text for _, text in above) and ROWS[len(above)].name == plan_cycle(seen).name, seen


def test_a_paused_node_only_reports_stops_or_ends_what_was_begun(sample: list[Observation]) -> None:
    allowed = {"wait", "halt", "healthy", "obey", "report", "withdraw", "stop", "prove", "set created", "let in", "abandon"}
    for seen in sample:
        paused = plan_cycle(seen._replace(pause_notice="paused"))
        assert paused.action in allowed | (
            {"leave", "let go"} if seen.terminating is True or paused.name == "superseded" else set()
        ), seen
        assert (paused.hook_to_extend == "termination") == (
            seen.terminating is True and paused.action is not Action.COMPLETE_TERMINATION_HOOK
        ), seen


def test_require_lossless_only_turns_unproved_recoveries_into_halts(sample: list[Observation]) -> None:
    recoveries = ("reseed", "restore", "create_again")
    lost_majorities = (s for record in ("created, seed other", "creating, seed gone, started") for s in alone_other_side(record))
    halted = set()
    for seen in (*sample, *map(observe, islice(lost_majorities, 0, None, 29))):
        default, strict = (
            decide_by_table(seen),
            decide_by_table(seen._replace(limits=seen.limits._replace(require_lossless=True))),
        )
        assert strict.lossless == default.lossless, seen
        assert strict.lossless or strict.action not in (Action.RESEED, Action.RESTORE), seen
        if strict.action is not default.action:
            assert strict.action is Action.HALT and default.name in recoveries, seen
            halted.add(default.name)
    assert halted == set(recoveries)


def test_a_server_that_keeps_ending_is_not_started_at_once(sample: list[Observation]) -> None:
    stopped = (seen._replace(rapid_starts=5, seconds_since_start=1.0) for seen in sample if not seen.server.running)
    assert not {plan_cycle(seen).action for seen in stopped} & {Action.START, Action.JOIN}


def test_a_wait_knows_whether_it_names_a_command(sample: list[Observation]) -> None:
    waits = [decision for decision in map(decide_by_table, sample) if decision.action is Action.WAIT]
    assert all(wait.has_advice == bool(re.search("`(zkboot|aws) ", wait.reason)) for wait in waits)


def test_each_wait_that_lasts_names_a_command(sample: list[Observation]) -> None:
    for seen in sample:
        first = plan_cycle(seen)
        if first.action is Action.WAIT:
            later = plan_cycle(seen._replace(condition_ages={**seen.condition_ages, CONDITION_WAITING: ConditionAge(61.0, 0.0)}))
            assert CONDITION_WAITING in first.conditions and re.search(
                r"`(zkboot|aws) [a-z]|docs/", format_decision_multiline(later)
            )


@pytest.mark.parametrize(
    "situation",
    [
        Alone(server="young", other=("stopped", "data"), third=("terminated", "data")),
        Alone(server="young", other=("stopped", "data stale"), third=("terminated", "data"), disk="empty", own="empty"),
        Alone(record="reseeding, seed other, not started", disk="data of an older generation", other=("stopped", "joining")),
    ],
    ids=["an election", "a report", "a seed"],
)
def test_a_wait_for_a_stopped_instance_says_start_it(situation: Alone) -> None:
    assert plan_cycle(observe(situation)).choices == ("start the stopped i-2: `aws ec2 start-instances --instance-ids i-2`",)


def test_each_step_that_can_lose_writes_says_so_and_comes_last(sample: list[Observation]) -> None:
    lasting = dict.fromkeys((CONDITION_WAITING, CONDITION_NO_QUORUM), ConditionAge(1000.0, 0.0))
    for seen in sample:
        decision = plan_cycle(seen._replace(condition_ages={**seen.condition_ages, **lasting}))
        assert not list(find_faults_of_wording(parse_steps(format_decision_multiline(decision)))), decision


def test_digests_change_no_decision(sample: list[Observation]) -> None:
    for seen in (one for one in sample if one.disk.state is DiskState.DATA and one.disk.data):
        right, wrong = plan_cycle(seen), plan_cycle(seen._replace(disk=seen.disk._replace(mismatch=5)))
        assert (wrong.action, wrong.change) == (right.action, right.change), seen
        assert wrong.has_warning or wrong.action is not Action.HEALTHY, seen


def test_a_stuck_leader_is_restarted_or_halts(sample: list[Observation]) -> None:
    reached = set()
    for seen in (one for one in sample if one.server.mode is Mode.LEADER and not (one.disk.data and one.disk.data.pending)):
        ages = {**seen.condition_ages, CONDITION_SERVER_STUCK: ConditionAge(100.0, 0.0)}
        reached.add(plan_cycle(seen._replace(health=ServerHealth(Symptom.STALLED), condition_ages=ages)).name)
    assert {"stuck", "stuck_alone"} <= reached <= {"stuck", "stuck_alone", "conflict", "terminating", "superseded"}


def test_the_numbers_of_the_rows_keep_their_meaning() -> None:
    """Users have them in queries and dashboards."""
    released = (
        "conflict terminating rewrite_record member_stopped member_silent member_serving join_unknown join start_own_data "
        "correct_report fact_unknown record_lost await_instances create build_seed await_seed await_election await_reports "
        "reseed restore create_again operator_chooses"
    )
    names = {row.number: row.name for row in ROWS}
    assert len(names) == len(ROWS) and " ".join(names[number] for number in range(1, 23)) == released
