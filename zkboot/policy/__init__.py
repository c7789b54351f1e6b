"""The policy: `plan_cycle` turns one observation into one decision. It does no I/O, waits for nothing and reads no clock.

table.py is the whole policy on one page. `ClusterView` derives the facts that the table's conditions use.
"""

from zkboot.model import Decision, DiskState, Observation, ReportedState, Unknown
from zkboot.policy import canary, joining, restarting_members, server_health, terminating
from zkboot.policy.canary_choice import node_is_superseded
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.reports import build_own_report, due_report_state, observation_with_report
from zkboot.policy.table import COMMON_RULES, ROWS, ROWS_BY_NUMBER, Row, failed_conditions_above_row
from zkboot.policy.terms import (
    CONDITION_AWAITING_SECOND_JOINER,
    CONDITION_CANARY_HEALTHY,
    CONDITION_CANARY_SUPERSEDED,
    CONDITION_LEFT_ENSEMBLE,
    CONDITION_NO_QUORUM,
    CONDITION_NO_QUORUM_SEEN,
    CONDITION_ONLY_FAILING_MEMBER,
    CONDITION_PREFIX_MAJORITY_LOST,
    CONDITION_SERVER_NOT_SERVING,
    CONDITION_SERVER_STUCK,
    CONDITION_TREE_DIVERGED,
    majority_lost_condition_name,
    servers_without_claim,
    unlisted_condition_name,
)


def plan_cycle(observation: Observation) -> Decision:
    """Return everything that a cycle does: the report that is due, and the table's decision after the common rules."""
    report, after_report = apply_due_report(observation)
    decision = decide_by_table(after_report)._replace(report=report)
    view = ClusterView(after_report)
    for rule in COMMON_RULES:
        decision = rule(view, decision)
    return decision


def explain_skipped_rows(observation: Observation) -> list[tuple[Row, str]]:
    """Return each row above the matching row, together with its first condition that does not hold."""
    after_report = apply_due_report(observation)[1]
    return [
        (ROWS_BY_NUMBER[number], failed_condition)
        for number, failed_condition in failed_conditions_above_row(ClusterView(after_report), decide_by_table(after_report).row)
    ]


def apply_due_report(observation: Observation) -> tuple[ReportedState | None, Observation]:
    """Return the state that a cycle reports first, if any, and the observation after that report, on which the table decides."""
    view = ClusterView(observation)
    # Damaged data is quarantined first.
    reported_state = None if observation.disk.state is DiskState.DAMAGED else due_report_state(view)
    if reported_state is None:
        return None, observation
    return reported_state, observation_with_report(observation, build_own_report(observation, view, reported_state))


def decide_by_table(observation: Observation, rows: tuple[Row, ...] | None = None) -> Decision:
    """Return the decision of the first row whose conditions all hold. Tests pass another table as `rows`."""
    view = ClusterView(observation)
    for row in rows or ROWS:
        if row.when(view):
            return row.then(view)._replace(row=row.number, name=row.name, conditions=conditions_to_time(view))
    raise AssertionError("the last row must match everything")


def conditions_to_time(view: ClusterView) -> tuple[str, ...]:
    """Return the names of the conditions whose duration later cycles need.

    These are the conditions that hold now, and those that held before and whose state is unknown now.
    """
    if isinstance(view.observation.quorum, Unknown):
        reevaluated = (
            CONDITION_CANARY_HEALTHY,
            CONDITION_CANARY_SUPERSEDED,
            CONDITION_SERVER_STUCK,
            CONDITION_TREE_DIVERGED,
            CONDITION_ONLY_FAILING_MEMBER,
            CONDITION_NO_QUORUM,
            CONDITION_SERVER_NOT_SERVING,
            CONDITION_NO_QUORUM_SEEN,
        )
        carried_over = (
            name
            for name in view.observation.condition_ages
            if name not in reevaluated and not name.startswith(CONDITION_PREFIX_MAJORITY_LOST)
        )
        return (*_local_conditions(view), *carried_over)
    return (
        *_local_conditions(view),
        *(_conditions_with_quorum(view) if view.quorum else _conditions_without_quorum(view)),
        *_unlisted_instance_conditions(view),
        *restarting_members.list_restart_conditions(view),
    )


def _local_conditions(view: ClusterView) -> list[str]:
    """Return the timed conditions that hold for this node and its server."""
    names = [CONDITION_SERVER_NOT_SERVING] if view.observation.server.running and not view.is_serving else []
    names += server_health.list_health_conditions(view)
    if view.observation.limits.dns_drain_seconds and terminating.has_left_ensemble_and_dns(view):
        names.append(CONDITION_LEFT_ENSEMBLE)
    if view.quorum is None:
        names.append(CONDITION_NO_QUORUM_SEEN)
    if view.group is None:
        names += _previous_conditions(view, CONDITION_CANARY_SUPERSEDED)
    elif node_is_superseded(view.observation):
        names.append(CONDITION_CANARY_SUPERSEDED)
    return names


def _conditions_with_quorum(view: ClusterView) -> list[str]:
    if joining.needs_second_joiner(view):
        return [CONDITION_AWAITING_SECOND_JOINER]
    return (
        [CONDITION_CANARY_HEALTHY]
        if canary.is_canary_under_comparison(view) and not canary.describe_why_canary_fails(view)
        else []
    )


def _conditions_without_quorum(view: ClusterView) -> list[str]:
    if view.record is None or view.group is None or isinstance(view.observation.reports, Unknown):
        return [CONDITION_NO_QUORUM, *_previous_conditions(view, CONDITION_PREFIX_MAJORITY_LOST)]
    return [CONDITION_NO_QUORUM, *([majority_lost_condition_name(view.record.revision)] if view.majority_is_lost else [])]


def _unlisted_instance_conditions(view: ClusterView) -> list[str]:
    """Return a timed condition for each instance of the cluster that EC2 does not list.

    An instance that EC2 still lists as terminated counts too. EC2 forgets such an instance later, and its timer must not start
    from zero then.
    """
    if view.record is None or view.group is None or not view.group.lists_me:
        return _previous_conditions(view, unlisted_condition_name(""))
    listed = view.group.instances
    servers_to_resolve = (
        view.newest_known_voters if view.quorum is None else servers_without_claim(view.record, view.quorum.configuration)
    )
    instance_ids = {claim.instance_id for claim in view.record.members.values()}
    instance_ids |= {instance_id for instance_id in map(view.instance_id_of, servers_to_resolve) if instance_id is not None}
    instance_ids |= {view.record.seed} - {""}  # the seed may have been terminated before it claimed a server id
    return [unlisted_condition_name(i) for i in sorted(instance_ids) if i not in listed or listed[i].state == "terminated"]


def _previous_conditions(view: ClusterView, prefix: str) -> list[str]:
    """Return the conditions with that prefix that held in the previous cycle, so that their timers keep running."""
    return [name for name in view.observation.condition_ages if name.startswith(prefix)]
