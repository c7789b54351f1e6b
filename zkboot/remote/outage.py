"""What an operator must know while no quorum serves: who is missing, who has data, whether it heals, and the next step.

The members' policy decides whether the outage heals by itself, and what the next step is. This module only passes that on, adds
what AWS knows about the instances, and does no I/O.
"""

from collections.abc import Iterator

from zkboot.model import GenerationState, Instance, ReportedState
from zkboot.policy import dead_hosts
from zkboot.policy.operator_advice import DEAD_HOSTS_PAGE, NO_QUORUM_PAGE
from zkboot.policy.ranking import candidates_on_disk, sort_newest_first
from zkboot.policy.table import ROWS_BY_NUMBER
from zkboot.policy.terms import lowest_possible_voter_count
from zkboot.remote.causes import summarize_cause
from zkboot.remote.cluster_facts import ClusterFacts, GroupInstance
from zkboot.remote.current_metrics import Metrics
from zkboot.remote.health_reasons import parse_reason_from_metrics
from zkboot.text import format_duration

MAX_DEAD_HOSTS_REASON_CHARACTERS = 160
SLOW_TERMINATION_SECONDS = 600.0  # a host that is still there this long after the end of its hook may stay for hours


def is_quorum_ruled_out(facts: ClusterFacts) -> bool:
    """Whether the facts prove that no quorum serves. Metrics that are only missing prove nothing."""
    return _has_signs_of_outage(facts) and not _may_serve_unseen(facts)


def is_in_outage(facts: ClusterFacts) -> bool:
    """Whether a cluster that has served has lost its quorum, or may have lost it."""
    return bool(facts.desired) and _has_served(facts) and _has_signs_of_outage(facts)


def has_missing_members(facts: ClusterFacts) -> bool:
    return any(_is_unaccounted_for(member) or member.is_off for member in facts.members)


def _has_served(facts: ClusterFacts) -> bool:
    return facts.record is not None and bool(facts.record.created)


def _has_signs_of_outage(facts: ClusterFacts) -> bool:
    if any(member.serves or member.metrics.get("Quorum") == 1 for member in facts.members):
        return False
    return any(not member.may_serve for member in facts.members) or (_has_served(facts) and not _may_serve_unseen(facts))


def _may_serve_unseen(facts: ClusterFacts) -> bool:
    """Whether the instances that are not known to be without a quorum are enough for one."""
    if facts.record is None:  # an ensemble that has lost its record serves on
        return any(member.may_serve and not member.is_launching for member in facts.members)
    claimed = {claim.instance_id for claim in facts.record.members.values()}
    candidates = [member for member in facts.members if member.may_serve and member.may_vote]
    if facts.record.state is not GenerationState.CREATED:  # the seed serves alone at first
        return any(member.id in claimed or member.id == facts.record.seed for member in candidates)
    candidates += [member for member in facts.members if member not in candidates and _has_awaited_seed(member)]
    return 2 * sum(member.id in claimed for member in candidates) > _count_voters(facts)


def _has_awaited_seed(member: GroupInstance) -> bool:
    """Whether the member's newest metrics are from before its generation was created. It may have become a voter since."""
    row = ROWS_BY_NUMBER.get(member.metrics.get("Row", 0))
    return row is not None and row.name == "await_seed"


def _count_voters(facts: ClusterFacts) -> int:
    """Return how few voters there may be, by the newest configuration that a member has reported. Without one, that is 1."""
    generation = facts.record.generation if facts.record else 0
    disks = (r.data for r in facts.reports.values() if r.data and r.identity and r.identity.generation == generation)
    newest = max((data.committed for data in disks if data.committed), key=lambda c: c.version, default=None)
    return lowest_possible_voter_count(len(newest.voters) if newest else 1, facts.desired)


def describe_outage(facts: ClusterFacts) -> list[str]:
    """Return a few short lines about the outage. A halt has its own choices, so it gets only the lines about the instances."""
    lines = [*_describe_missing_instances(facts), *_describe_data(facts)]
    if any(member.metrics.get("Halted") for member in facts.members):
        return lines
    witness = _select_witness(facts)
    witness_metrics = witness.metrics if witness else {}
    reason = parse_reason_from_metrics(witness_metrics)
    if witness and not reason.heals_by_itself:
        has_dead_hosts = any(member.is_dead for member in facts.members)
        cause = reason.headline.removesuffix(f"; see {DEAD_HOSTS_PAGE}").removesuffix(f"; see {NO_QUORUM_PAGE}")
        lines.append(f"{witness.id} says: {_keep_last_clauses(cause) if has_dead_hosts else summarize_cause(cause)}")
    concerns_hosts = DEAD_HOSTS_PAGE in reason.text or any(map(_is_unaccounted_for, facts.members))
    page = DEAD_HOSTS_PAGE if concerns_hosts else NO_QUORUM_PAGE
    # Without a word of a member that knows steps (images up to 0.12.0 do not), waiting may be wrong.
    step = next(iter(reason.choices), "wait" if "HealsByItself" in witness_metrics else "not known")
    return [*lines, f"heals by itself: {_describe_outlook(facts, witness_metrics)}", f"next step: {step}; see {page}"]


def _keep_last_clauses(reason: str) -> str:
    """Shorten a reason about dead hosts. Its beginning only says who is missing, and its end says what zkboot does about it."""
    while len(reason) > MAX_DEAD_HOSTS_REASON_CHARACTERS and "; " in reason:
        reason = reason.partition("; ")[2]
    return reason


def _select_witness(facts: ClusterFacts) -> GroupInstance | None:
    """Return the member whose view of the outage counts: the last to report, among those that have waited long enough to tell."""

    def rank(member: GroupInstance) -> tuple[bool, bool, float]:
        reason = parse_reason_from_metrics(member.metrics)
        has_verdict = bool(reason.choices) or reason.heals_by_itself or reason.keeps_hosts
        return has_verdict, not member.is_launching, member.metrics["Time"]

    generation_began_at = facts.record.origin.at if facts.record and facts.record.origin else 0.0
    witnesses = (m for m in facts.members if m.metrics.get("Reason") and m.metrics["Time"] >= generation_began_at)
    return max(witnesses, key=rank, default=None)


def _is_unaccounted_for(member: GroupInstance) -> bool:
    """Whether a member may still run, but has given no sign of life since the outage began."""
    were_metrics_read = member.is_overdue or member.last_metrics_at is not None
    is_silent = were_metrics_read and not member.metrics and not member.has_fresh_report
    return member.is_dead or (is_silent and not member.is_launching and not member.is_off)


def _describe_missing_instances(facts: ClusterFacts) -> Iterator[str]:
    ids_by_label = {
        "dead hosts (unhealthy, and no report)": [member.id for member in facts.members if member.is_dead],
        "stopped": [member.id for member in facts.members if member.state == "stopped"],
        "no report, but not known to be dead": [m.id for m in facts.members if _is_unaccounted_for(m) and not m.is_dead],
    }
    return (f"{label}: {', '.join(ids)}" for label, ids in ids_by_label.items() if ids)


def _list_instances_with_data(facts: ClusterFacts) -> list[str]:
    """Return the instances that report the cluster's data now, the newest data first."""
    record = facts.record
    if record is None:
        return []
    reports = (facts.reports[member.id] for member in facts.members if member.has_fresh_report)
    copies = (
        (identity, copy)
        for report in reports
        if report.holds in (ReportedState.DATA, ReportedState.STOPPED)
        for identity, copy in candidates_on_disk(report)
        if identity.cluster_id == record.cluster_id and identity.generation >= max(record.created, default=0)
    )
    return [copy.instance_id for copy in sort_newest_first(copies, record, ())]


def _has_reported_data(facts: ClusterFacts, member: GroupInstance) -> bool:
    """Whether the member's last report has data, however old it is. A member that cannot reach S3 writes no newer one."""
    return member.id in facts.reports and facts.reports[member.id].holds is ReportedState.DATA


def _describe_data(facts: ClusterFacts) -> Iterator[str]:
    record = facts.record
    assert record is not None
    is_incomplete = has_missing_members(facts)
    caveat = "; the missing instances may have later writes" if is_incomplete else ""
    if record.state is not GenerationState.CREATED and any(m.id == record.seed and not m.is_dead for m in facts.members):
        yield f"seed of generation {record.generation}, do not terminate: {record.seed}"
    elif holders := _list_instances_with_data(facts):
        yield f"has the data, do not terminate: {', '.join(holders)}{caveat}"
    elif living := [member.id for member in facts.members if member.metrics and _has_reported_data(facts, member)]:
        yield f"had the data at its last report, do not terminate: {', '.join(living)}{caveat}"
    elif is_incomplete:
        yield "has the data: not known; perhaps only the missing instances"


def _describe_outlook(facts: ClusterFacts, witness_metrics: Metrics) -> str:
    reason = parse_reason_from_metrics(witness_metrics)
    if facts.pause:
        return "not during the pause"
    if reason.keeps_hosts:
        return "not while zkboot keeps the dead hosts, unless enough of them return"
    if not reason.heals_by_itself:
        hangs = any(member.is_dead and member.state == "shutting-down" for member in facts.members)
        return "not before the dead hosts have shut down, which can take hours" if hangs else "not known yet"
    if not any(member.is_dead for member in facts.members):
        return "yes, the recovery is under way"
    seconds = _estimate_recovery_seconds(facts, witness_metrics.get("TerminationTimeout"))
    return "yes, once EC2 has terminated the dead hosts" if seconds is None else f"yes, in about {format_duration(seconds)}"


def _estimate_recovery_seconds(facts: ClusterFacts, termination_timeout: object) -> float | None:
    """Return None if the hook's timeout is unknown, or if the termination of the hosts takes longer than it should."""
    if not isinstance(termination_timeout, int | float):
        return None
    hosts = [Instance(m.id, "", m.zone, m.state, m.lifecycle, unhealthy=True) for m in facts.members if m.is_dead]
    terminations = (activity for activity in facts.activities if activity.description.startswith("Terminating"))
    began = max((a.time for a in terminations if any(host.id in a.description for host in hosts)), default=facts.now)
    is_late = facts.now - began > termination_timeout + SLOW_TERMINATION_SECONDS
    if is_late and all(host.lifecycle != "InService" for host in hosts):
        return None
    return dead_hosts.estimate_recovery_seconds(hosts, termination_timeout, facts.now - began)
