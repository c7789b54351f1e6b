"""The policy's table under its former names: for each row the functions `row_N` and `then_N`, and its conditions by number."""

from collections.abc import Callable

from zkboot.legacy.arguments import overloaded
from zkboot.model import Decision, GenerationState, Observation, Report, Unknown
from zkboot.policy import table
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import condition_has_lasted
from zkboot.policy.table import (
    NODE_IS_MEMBER,
    QUORUM_SERVES,
    RECORD_IS_ABSENT,
    ROWS,
    Condition,
    RowConditions,
    first_failed_condition_of_row,
)
from zkboot.policy.terms import CONDITION_NO_QUORUM_SEEN


def _with_parameter_w(function: Callable[[ClusterView], object]) -> Callable[[ClusterView], object]:
    """The cluster view was called `w`."""
    return lambda w: function(w)  # noqa: PLW0108


PARAMETER = "the parameter "
CONDITIONS = {row.number: row.when for row in ROWS}
NO_QUORUM: Condition = Condition("no quorum is seen", lambda w: w.observation.quorum is None)
UNFINISHED, ELSE = (
    row.when[0] for row in (table.ROWS_BY_NUMBER[15], table.ROWS_BY_NUMBER[22]) if isinstance(row.when, RowConditions)
)
globals().update({f"row_{row.number}": _with_parameter_w(row.when) for row in ROWS})
globals().update({f"then_{row.number}": _with_parameter_w(row.then) for row in ROWS})

__all__ = [
    "CONDITIONS",
    "ELSE",
    "NODE_IS_MEMBER",
    "NO_QUORUM",
    "QUORUM_SERVES",
    "RECORD_IS_ABSENT",
    "UNFINISHED",
    "Condition",
    "first_failed_condition_of_row",
]


def _abandon_if_superseded(view: ClusterView) -> Decision | None:
    row = table.ROWS_BY_NUMBER[30]
    return row.then(view) if row.when(view) else None


abandon_if_superseded = overloaded(_abandon_if_superseded, _with_parameter_w(_abandon_if_superseded))


def not_created(w: ClusterView) -> bool:
    return w.record is not None and w.record.state is not GenerationState.CREATED


def stopped_by_command(w: ClusterView) -> list[Report]:
    """Members that an operator command has stopped, and whose data counts."""
    return [w.reports[i] for i in w.surviving_instances if i in w.reports and w.report_is_stopped_with_current_data(w.reports[i])]


def too_soon_to_tell(w: ClusterView) -> bool:
    return isinstance(w.observation.quorum, Unknown) and not condition_has_lasted(
        w, CONDITION_NO_QUORUM_SEEN, w.start_timeout_seconds
    )


def why_not(seen: Observation, row: int) -> list[tuple[int, str]]:
    return table.failed_conditions_above_row(ClusterView(seen), row)
