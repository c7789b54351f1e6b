"""The policy's table under its former names: for each row the functions `row_N` and `then_N`, and its conditions by number."""

from zkboot.model import Observation, Report, State, Unknown
from zkboot.policy import table
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.shared import lasting
from zkboot.policy.table import MEMBER, NO_RECORD, QUORUM, ROWS, Condition, When, failing
from zkboot.policy.terms import UNSEEN

PARAMETER = "the parameter "
CONDITIONS = {row.number: row.when for row in ROWS}
NO_QUORUM: Condition = Condition("no quorum is seen", lambda w: w.seen.quorum is None)
UNFINISHED, ELSE = (row.when[0] for row in (table.BY_NUMBER[15], table.BY_NUMBER[22]) if isinstance(row.when, When))
globals().update({f"row_{row.number}": row.when for row in ROWS} | {f"then_{row.number}": row.then for row in ROWS})

__all__ = ["CONDITIONS", "ELSE", "MEMBER", "NO_QUORUM", "NO_RECORD", "QUORUM", "UNFINISHED", "Condition", "failing"]


def not_created(w: ClusterView) -> bool:
    return w.record is not None and w.record.state is not State.CREATED


def stopped_by_command(w: ClusterView) -> list[Report]:
    """Members that an operator command has stopped, and whose data counts."""
    return [w.reports[i] for i in w.living if i in w.reports and w.stopped_with_data(w.reports[i])]


def too_soon_to_tell(w: ClusterView) -> bool:
    return isinstance(w.seen.quorum, Unknown) and not lasting(w, UNSEEN, w.patience)


def why_not(seen: Observation, row: int) -> list[tuple[int, str]]:
    return table.why_not(ClusterView(seen), row)
