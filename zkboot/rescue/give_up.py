"""The decisions of `zkboot rescue --accept-data-loss`, which goes on without the dead hosts. This module does no I/O.

A termination is final. So the hosts are terminated only if all other instances are alive, and data survives that is as new as the
question said. The members then halt, and offer a recovery. It is run only if it keeps that data.
"""

import re
from collections.abc import Container
from typing import NamedTuple

from zkboot.errors import Halted, UnknownFact, ZkbootError
from zkboot.remote.cluster_health import MemberHalted
from zkboot.remote.health_reasons import UnhealthyReason, parse_reason_from_metrics
from zkboot.rescue import bring_back, steps
from zkboot.rescue.facts import Condition, Host, RescueFacts
from zkboot.rescue.steps import PAGE, Consent, Operation, Plan, Step, describe_conditions, list_ids
from zkboot.text import escape_unprintable

# The first command of a halt's choice, if it is one of the two that continue from the cluster's own newest data.
OFFERED_RECOVERY_PATTERN = re.compile(r"[^`]*`zkboot (?:reseed` on (?P<instance>i-\w+)|restore(?: (?P<backup>\w[\w.-]*))?`)")


class SurvivingData(NamedTuple):
    zxid: int
    place: str  # an instance's id, or "the bucket"
    current_at: float | None  # when this data was last known to have every acknowledged write


def find_surviving_data(facts: RescueFacts) -> SurvivingData | None:
    """Return the newest data outside the missing hosts. A disk that has all that the bucket has is at least as current."""
    backup = facts.backup
    current_at = facts.cluster.now - backup.age if backup and backup.age is not None else None
    candidates = [SurvivingData(disk.rank[1], disk.instance_id, current_at) for disk in facts.surviving_disks[:1]]
    candidates += [SurvivingData(backup.zxid, "the bucket", current_at)] if backup else []
    return max(candidates, key=lambda data: data.zxid, default=None)


def propose(facts: RescueFacts, named: frozenset[str]) -> Consent:
    """Return what the operator is asked to confirm."""
    if facts.quorum_serves:
        return Consent({}, named, facts.record.generation)
    hosts = {host.id: host.ec2.started_at for host in facts.hosts if _is_dead(host, named)}
    needs_no_recovery = not hosts and (facts.enough_voters_are_up or facts.command_in_progress)
    data = None if needs_no_recovery else find_surviving_data(facts)
    return Consent(hosts, named, facts.record.generation, data.zxid if data else None)


def _is_dead(host: Host, named: Container[str]) -> bool:
    """Somebody may be rescuing a host that is off, so it counts only if the operator names it."""
    if host.condition is Condition.SHUTTING_DOWN:  # the termination may hang until it is forced
        return host.member.is_overdue
    return (host.condition is Condition.SILENT and host.has_failed) or (host.is_off and host.id in named)


def decide(facts: RescueFacts, consent: Consent) -> Plan:
    """Return the next steps. Raises ZkbootError if the hosts may not be given up, or the operator must choose the recovery."""
    if facts.quorum_serves:
        return bring_back.decide(facts, consent._replace(started_at_by_host={}))
    steps.refuse_during_adoption(facts)
    if facts.failed_calls:
        return Plan(waiting_for=f"an answer of AWS: {facts.failed_calls[0]}")
    doomed = [host for host in facts.hosts if consent.covers(host) and _is_dead(host, consent.named)]
    terminations = (Step(Operation.TERMINATE, tuple(host.id for host in doomed)),) if doomed else ()
    _refuse_if_hosts_may_return(facts, doomed)
    if any(host.is_missing for host in doomed):
        _refuse_unsafe_termination(facts, consent)
        return Plan(terminations, describe_conditions(doomed))
    release = (*([Step(Operation.END_PAUSE)] if facts.cluster.pause else []), *steps.end_suspension(facts))
    if release or doomed:
        return Plan((*release, *terminations), describe_conditions(doomed))
    return _decide_recovery(facts, consent)


def _refuse_if_hosts_may_return(facts: RescueFacts, doomed: list[Host]) -> None:
    """Raise an error if another instance is missing too. The recovery would wait for it, and it may have the newest data."""
    others = [host for host in facts.hosts if host.is_missing and host not in doomed]
    if off := [host for host in others if host.is_off]:
        instances = " --instance ".join(host.id for host in facts.hosts if host.is_off)
        raise Halted(
            f"somebody may be bringing {describe_conditions(off)} back",
            f"`zkboot rescue` starts such a host, and `zkboot rescue --accept-data-loss --instance {instances}` deletes its disk",
        )
    # A new instance that hangs in its launch has no data, and its launch hook ends it.
    if undecided := [host for host in others if host.id in facts.voter_ids or not host.member.is_launching]:
        raise UnknownFact(
            f"it is not confirmed that {describe_conditions(undecided)} is dead",
            f"run the command again in two minutes; if that does not help, see {PAGE}#an-instance-hangs",
        )


def _refuse_unsafe_termination(facts: RescueFacts, consent: Consent) -> None:
    if booting := [host for host in facts.voters if host.condition is Condition.BOOTING]:
        raise UnknownFact(f"{list_ids(booting)} is booting, and may bring the quorum back", "`zkboot rescue` waits for that")
    if facts.enough_voters_are_up:
        raise ZkbootError("enough voters are alive for a quorum", "`zkboot rescue` goes on without a loss")
    if not facts.is_quorum_ruled_out:
        raise UnknownFact("a quorum may still serve", "if your clients cannot write, run the command again in two minutes")
    if refusal := bring_back.refuse_for_other_command(facts):
        raise refusal
    data = find_surviving_data(facts)
    if data is None:
        raise Halted(
            "no data is known outside the dead hosts: no living member reports any, and the bucket has no backup",
            f"bring a host back with `zkboot rescue`; see {PAGE}#limits",
        )
    if facts.record.generation != consent.generation or consent.surviving_zxid is None or data.zxid < consent.surviving_zxid:
        raise UnknownFact("the surviving data is no longer the data that the question named", "run the command again")


def _decide_recovery(facts: RescueFacts, consent: Consent) -> Plan:
    if facts.command_in_progress or facts.is_seeding:
        awaited = facts.command_in_progress or f"generation {facts.record.generation}"
    else:
        awaited = "the members to elect a leader, to recover by themselves, or to offer a recovery"
    halt = _find_current_halt(facts)
    has_recovered = facts.record.generation != consent.generation and facts.enough_voters_are_up
    if halt is None or has_recovered or facts.command_in_progress:
        return Plan(waiting_for=awaited)
    if recovery := _accept_offered_recovery(facts, consent, halt.choices):
        return Plan((recovery,), awaited)
    choices = tuple(map(escape_unprintable, halt.choices))
    raise MemberHalted(f"no recovery is offered that surely keeps the confirmed data: {escape_unprintable(halt.text)}", choices)


def _find_current_halt(facts: RescueFacts) -> UnhealthyReason | None:
    """Return the newest halt, unless the record has changed since: a recovery may then have ended it."""
    halts = (member.metrics for member in facts.cluster.members if member.metrics.get("Halted"))
    newest = max(halts, key=lambda metrics: metrics["Time"], default=None)
    return parse_reason_from_metrics(newest) if newest and newest["Time"] > facts.cluster.record_written_at else None


def _accept_offered_recovery(facts: RescueFacts, consent: Consent, choices: tuple[str, ...]) -> Step | None:
    """Return the halt's first choice, which has the newest data, if that is the data which the operator has confirmed."""
    offer = OFFERED_RECOVERY_PATTERN.match(choices[0]) if choices else None
    if offer is None or consent.surviving_zxid is None or facts.record.generation != consent.generation:
        return None
    if instance := offer["instance"]:
        keeps_data = any(
            disk.instance_id == instance and disk.rank[1] >= consent.surviving_zxid for disk in facts.surviving_disks
        )
        return Step(Operation.RESEED, (instance,)) if keeps_data else None
    backup = facts.backup
    keeps_data = backup is not None and backup.zxid >= consent.surviving_zxid and offer["backup"] in (None, backup.name)
    return Step(Operation.RESTORE, backup_name=offer["backup"] or "") if keeps_data else None
