"""The policy: `plan_cycle` turns one observation into one decision. It does no I/O, waits for nothing and reads no clock.

table.py is the whole policy on one page. `ClusterView` derives the facts that the table's conditions use.
"""

from zkboot.model import Decision, DiskState, Holds, Observation, Unknown
from zkboot.policy import canary, health, joining, terminating
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.reports import due_report, report_of, with_report
from zkboot.policy.table import BY_NUMBER, ROWS, RULES, Row, why_not
from zkboot.policy.terms import (
    ALONE,
    AS_GOOD,
    DIFFERS,
    LEFT,
    NO_QUORUM,
    SILENT,
    STUCK,
    TOO_FEW,
    UNSEEN,
    UNWELL,
    absent,
    too_few_at,
    unclaimed,
)


def plan(seen: Observation) -> Decision:
    """Return everything that a cycle does: the report that is due, and the table's decision after the common rules."""
    report, after = reported(seen)
    decision = decide(after)._replace(report=report)
    view = ClusterView(after)
    for rule in RULES:
        decision = rule(view, decision)
    return decision


def explain(seen: Observation) -> list[tuple[Row, str]]:
    """Return each row above the matching row, together with its first condition that does not hold."""
    after = reported(seen)[1]
    return [(BY_NUMBER[number], text) for number, text in why_not(ClusterView(after), decide(after).row)]


def reported(seen: Observation) -> tuple[Holds | None, Observation]:
    """Return the state that a cycle reports first, if any, and the observation after that report, on which the table decides."""
    view = ClusterView(seen)
    holds = None if seen.disk.state is DiskState.DAMAGED else due_report(view)  # damaged data is quarantined first
    if holds is None:
        return None, seen
    return holds, with_report(seen, report_of(seen, view, holds))


def decide(seen: Observation, rows: tuple[Row, ...] | None = None) -> Decision:
    """Return the decision of the first row whose conditions all hold. Tests pass another table as `rows`."""
    view = ClusterView(seen)
    for row in rows or ROWS:
        if row.when(view):
            return row.then(view)._replace(row=row.number, name=row.name, conditions=conditions(view))
    raise AssertionError("the last row must match everything")


def conditions(w: ClusterView) -> tuple[str, ...]:
    """Return the names of the conditions whose duration later cycles need.

    These are the conditions that hold now, and those that held before and whose state is unknown now.
    """
    if isinstance(w.seen.quorum, Unknown):
        judged = (STUCK, DIFFERS, UNWELL, NO_QUORUM, SILENT, UNSEEN)
        earlier = (name for name in w.seen.condition_ages if name not in judged and not name.startswith(TOO_FEW))
        return (*_of_this_node(w), *earlier)
    return (*_of_this_node(w), *(_beside_a_quorum(w) if w.quorum else _without_a_quorum(w)), *_not_listed(w))


def _of_this_node(w: ClusterView) -> list[str]:
    """Return the timed conditions that hold for this node and its server."""
    found = [SILENT] if w.seen.server.running and not w.serves else []
    found += health.ailments(w)
    if w.seen.limits.named and terminating.has_left(w):
        found.append(LEFT)
    if w.quorum is None:
        found.append(UNSEEN)
    return found


def _beside_a_quorum(w: ClusterView) -> list[str]:
    if joining.waits_alone(w):
        return [ALONE]
    return [AS_GOOD] if canary.is_compared(w) and not canary.shortcoming(w.seen.comparison) else []


def _without_a_quorum(w: ClusterView) -> list[str]:
    if w.record is None or w.group is None or isinstance(w.seen.reports, Unknown):
        return [NO_QUORUM, *_as_before(w, TOO_FEW)]
    return [NO_QUORUM, too_few_at(w.record.revision)] if w.too_few else [NO_QUORUM]


def _not_listed(w: ClusterView) -> list[str]:
    """Return a timed condition for each instance of the cluster that EC2 does not list.

    An instance that EC2 still lists as terminated counts too. EC2 forgets such an instance later, and its timer must not start
    from zero then.
    """
    if w.record is None or w.group is None or not w.group.lists_me:
        return _as_before(w, absent(""))
    listed = w.group.instances
    unnamed = w.voters if w.quorum is None else unclaimed(w.record, w.quorum.configuration)
    holders = {claim.instance_id for claim in w.record.members.values()}
    holders |= {instance_id for instance_id in map(w.instance_of, unnamed) if instance_id is not None}
    holders |= {w.record.seed} - {""}  # the seed may have been terminated before it claimed a server id
    return [absent(i) for i in sorted(holders) if i not in listed or listed[i].state == "terminated"]


def _as_before(w: ClusterView, beginning: str) -> list[str]:
    """Return the conditions with that prefix that held in the previous cycle, so that their timers keep running."""
    return [name for name in w.seen.condition_ages if name.startswith(beginning)]
