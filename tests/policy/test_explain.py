"""What `plan` adds to the table, in a sample of all situations: its explanation, and the rules for every row."""

from itertools import islice

import pytest

from tests.policy.scenery import observe
from tests.policy.space import PIECES, crossed, piece
from zkboot.model import Action, Observation, Places
from zkboot.policy import explain, plan
from zkboot.policy.table import ROWS


@pytest.fixture(scope="module")
def sample() -> list[Observation]:
    situations = (*crossed(1_000), *(s for number in range(len(PIECES)) for s in islice(piece(number), 0, 3_000, 100)))
    return [observe(s)._replace(places=Places("launch", "termination")) for s in situations]


def test_each_row_above_the_one_that_matched_has_a_condition_that_does_not_hold(sample: list[Observation]) -> None:
    for seen in sample:
        above = explain(seen)
        assert all(text for _, text in above) and ROWS[len(above)].name == plan(seen).name, seen


def test_a_paused_node_only_reports_stops_or_ends_what_was_begun(sample: list[Observation]) -> None:
    allowed = {"wait", "halt", "healthy", "obey", "report", "withdraw", "stop", "prove", "set created", "let in", "abandon"}
    for seen in sample:
        paused = plan(seen._replace(pause="paused"))
        assert paused.action in allowed | ({"leave", "let go"} if seen.terminating is True else set()), seen
        assert (paused.hook == "termination") == (seen.terminating is True and paused.action is not Action.LET_GO), seen


def test_a_server_that_keeps_ending_is_not_started_at_once(sample: list[Observation]) -> None:
    stopped = (seen._replace(starts=5, since_start=1.0) for seen in sample if not seen.server.running)
    assert not {plan(seen).action for seen in stopped} & {Action.START, Action.JOIN}


def test_the_numbers_of_the_rows_keep_their_meaning() -> None:
    """Users have them in queries and dashboards."""
    released = (
        "conflict terminating rewrite_record member_stopped member_silent member_serving join_unknown join start_own_data "
        "correct_report fact_unknown record_lost await_instances create build_seed await_seed await_election await_reports "
        "reseed restore create_again operator_chooses"
    )
    names = {row.number: row.name for row in ROWS}
    assert len(names) == len(ROWS) and " ".join(names[number] for number in range(1, 23)) == released
