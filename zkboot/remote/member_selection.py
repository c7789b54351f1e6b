"""The selection of the member that executes a command. This module does no I/O."""

from collections.abc import Mapping

from zkboot.errors import UsageError, ZkbootError
from zkboot.model import GenerationState, Report
from zkboot.monitoring.notices import Notice
from zkboot.policy.ranking import candidates_in_quarantine, candidates_on_disk, sort_newest_first
from zkboot.remote.current_metrics import MAX_METRICS_AGE_SECONDS
from zkboot.remote.fact_types import ClusterFacts, GroupInstance


def find_member_by_id_prefix(facts: ClusterFacts, id_prefix: str) -> GroupInstance:
    matches = [member for member in facts.members if id_prefix and member.id.startswith(id_prefix)]
    if len(matches) != 1:
        known = ", ".join(member.id for member in facts.members) or "none"
        raise UsageError(f"--instance {id_prefix} does not name one instance of {facts.cluster}", f"choose one of: {known}")
    return matches[0]


def rank_members_for_command(facts: ClusterFacts) -> list[GroupInstance]:
    """Return the members that can execute a command, the most suitable first.

    In this order, a member is preferred if it runs, still reports, is healthy for Auto Scaling, has begun the command in
    progress, serves, is in service, and does not lead.
    """
    staying = [member for member in _members_not_terminating(facts) if not member.observer]
    if not staying:
        raise ZkbootError(f"cluster {facts.cluster} has no instance that could do this", "raise the group's desired capacity")
    record = facts.record
    initiator = ""
    if record and (record.intent or record.state is not GenerationState.CREATED):
        initiator = record.intent.instance_id if record.intent else record.seed

    def suitability(candidate: GroupInstance) -> tuple[bool, ...]:
        return (
            candidate.state == "running",
            bool(candidate.metrics),
            not candidate.is_overdue,
            not candidate.unhealthy,
            candidate.id == initiator,
            candidate.serves,
            not candidate.is_launching,
            "Tolerance" not in candidate.metrics,
        )

    return sorted(staying, key=suitability, reverse=True)


def find_instance_with_newest_data(facts: ClusterFacts, reports: Mapping[str, Report]) -> str:
    """Return the instance from which a reseed loses the least data. Raises UsageError if the reports do not show that.

    Members that serve write no reports. So the reports count only if the cluster has halted, or if all reports are fresh.
    A reseed that ends a fork continues from the leader.
    """
    members = _members_not_terminating(facts)
    leader = next((member for member in facts.members if member.metrics is facts.leader_metrics), None)
    if leader and Notice.FORKED_STREAM in leader.notices:
        return leader.id
    fresh = all(member.id in reports and facts.now - reports[member.id].modified < MAX_METRICS_AGE_SECONDS for member in members)
    halted = any(member.metrics.get("Halted") for member in members)
    if not (halted or fresh) or facts.record is None:
        raise UsageError("it is not known which instance has the newest data", "name one with --instance; see `zkboot plan`")
    reported = (reports[member.id] for member in members if member.id in reports)
    copies = (copy for report in reported for copy in candidates_on_disk(report) + candidates_in_quarantine(report))
    own_copies = [(identity, copy) for identity, copy in copies if identity.cluster_id == facts.record.cluster_id]
    if not own_copies:
        raise UsageError("no instance has reported data to continue from", "`zkboot restore` continues from the backups")
    return sort_newest_first(own_copies, facts.record, {member.id for member in members if member.observer})[0].instance_id


def _members_not_terminating(facts: ClusterFacts) -> list[GroupInstance]:
    return [member for member in facts.members if not member.lifecycle.startswith("Terminat")]
