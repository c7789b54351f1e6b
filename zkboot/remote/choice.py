"""The selection of the member that executes a command. This module does no I/O."""

from collections.abc import Mapping

from zkboot.errors import UsageError, ZkbootError
from zkboot.model import GenerationState, Report
from zkboot.policy.ranking import candidates_in_quarantine, candidates_on_disk, sort_newest_first
from zkboot.remote.facts import FRESH, Facts, Member


def named(facts: Facts, beginning: str) -> Member:
    fitting = [member for member in facts.members if beginning and member.id.startswith(beginning)]
    if len(fitting) != 1:
        known = ", ".join(member.id for member in facts.members) or "none"
        raise UsageError(f"--instance {beginning} does not name one instance of {facts.cluster}", f"choose one of: {known}")
    return fitting[0]


def suitable(facts: Facts) -> list[Member]:
    """Return the members that can execute a command, the most suitable first.

    In this order, a member is preferred if it runs, has fresh metrics, has begun the command in progress, serves, and does not
    lead.
    """
    staying = [member for member in _staying(facts) if not member.observer]
    if not staying:
        raise ZkbootError(f"cluster {facts.cluster} has no instance that could do this", "raise the group's desired capacity")
    record = facts.record
    begun = ""
    if record and (record.intent or record.state is not GenerationState.CREATED):
        begun = record.intent.instance_id if record.intent else record.seed

    def merit(one: Member) -> tuple[bool, ...]:
        return one.state == "running", bool(one.metrics), one.id == begun, one.serves, "Tolerance" not in one.metrics

    return sorted(staying, key=merit, reverse=True)


def with_newest_data(facts: Facts, reports: Mapping[str, Report]) -> str:
    """Return the instance from which a reseed loses the least data. Raises UsageError if the reports do not show that.

    Members that serve write no reports. So the reports count only if the cluster has halted, or if all reports are fresh.
    """
    members = _staying(facts)
    fresh = all(member.id in reports and facts.now - reports[member.id].modified < FRESH for member in members)
    halted = any(member.metrics.get("Halted") for member in members)
    if not (halted or fresh) or facts.record is None:
        raise UsageError("it is not known which instance has the newest data", "name one with --instance; see `zkboot plan`")
    reported = (reports[member.id] for member in members if member.id in reports)
    found = (held for report in reported for held in candidates_on_disk(report) + candidates_in_quarantine(report))
    ours = [(identity, held) for identity, held in found if identity.cluster_id == facts.record.cluster_id]
    if not ours:
        raise UsageError("no instance has reported data to continue from", "`zkboot restore` continues from the backups")
    return sort_newest_first(ours, facts.record, {member.id for member in members if member.observer})[0].instance_id


def _staying(facts: Facts) -> list[Member]:
    return [member for member in facts.members if not member.lifecycle.startswith("Terminat")]
