"""The output of `zkboot status --cluster` and `zkboot clusters`, as text and as JSON."""

import json
from typing import Any

from zkboot.cli.hints import AS_SAID, Hints
from zkboot.cli.schema import plain
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.model import Action
from zkboot.policy import data_loss
from zkboot.remote import verdict
from zkboot.remote.clusters import Cluster
from zkboot.remote.facts import Facts, Member
from zkboot.remote.holdups import failing_launches, other_holdups
from zkboot.text import escape_unprintable, format_duration, format_table

WARNINGS = {  # a warning is shown if its metric is above 0
    "Impaired": "a server is stuck, was just restarted for that, or its tree differs",
    "DrillFailed": "the last test restore failed",
    "Moved": "this cluster's data goes on elsewhere, or it is a rehearsal; see docs/disaster-recovery.md#the-old-region-returns",
    "ZoneMajority": "the loss of one zone would end the quorum",
    "StreamStalled": "a voter does not send its transactions to the bucket",
    "SlowFailover": "a member cannot set timing.silence_limit, so it notices a dead host late",
    "DnsFailure": "the DNS records cannot be updated",
}
IN_WORDS: dict[str, str] = {  # for the routine actions whose names do not explain themselves
    Action.COMPLETE_LAUNCH_HOOK: "go into service",
    Action.COMPLETE_TERMINATION_HOOK: "accept its termination",
    Action.PROVE_QUORUM: "test the quorum",
    Action.SET_CREATED: "complete the generation",
    Action.STOP_FOR_INTENT: "stop for a command",
}


def status(facts: Facts, place: Hints = AS_SAID) -> str:
    told = _status(facts, place)
    lines = [
        f"cluster {facts.cluster}: "
        + (f"generation {facts.record.generation}, {facts.record.state}" if facts.record else "no record yet")
    ]
    if facts.record and facts.record.origin:
        lines.append(data_loss.describe_data_losses(facts.record))
    if facts.members:
        keys = ("instance", "zone", "lifecycle", "server", "zkboot", "behind", "connections")
        rows = [(*(_cell(one[key]) for key in keys), _doing(one["action"]), _ago(one["age"])) for one in told["members"]]
        lines += format_table([(*keys[:-1], "clients", "zkboot does", "reported"), *rows], "  ")
    lines += [f"image: {version}" for version in told["versions"]]
    lines.append(f"age of the newest backup: {_age(told['backup_age'])}")
    if facts.pause:
        lines.append(f"{facts.pause}: no node changes the ensemble by itself; `zkboot resume` ends this")
    if told["changes"]:
        lines.append(f"under way: {'; '.join(told['changes'])}")
    for metric, warning in WARNINGS.items():
        if senders := [member.id for member in facts.members if member.metrics.get(metric)]:
            lines.append(f"WARNING: {warning}; `zkboot status --instance {senders[0]}` has the details")
    problems = _problems(facts)
    lines += [escape_unprintable(holdup.problem) for holdup in other_holdups(facts, problems)]
    lines += [_in_lines(problem, place) for problem in problems]
    serving = f"{sum(member.serves for member in facts.members)} of {facts.desired} instances are known to serve"
    more = "" if told["tolerance"] is None else f"; {told['tolerance']} more may fail"
    if told["health"] is verdict.Health.UNKNOWN:
        more = "; no fresh metrics of a leader are known: see `zkboot logs`, or ask a member: `zkboot status --live`"
    if failing := failing_launches(facts):
        more += f"; not coming into service: {', '.join(failing)}"
    return escape_unprintable(place.text("\n".join([*lines, f"{told['health']}: {serving}{more}"])), "\n")


def _in_lines(problem: ZkbootError, place: Hints) -> str:
    """Format a problem. A halt gets a line for each of the operator's choices."""
    if not isinstance(problem, verdict.MemberHalted) or not problem.choices:
        return place.text(escape_unprintable(str(problem)))
    why, _, rest = str(problem).partition("; ".join(problem.choices))
    return place.text("\n  - ".join(map(escape_unprintable, (why.rstrip(), *problem.choices))) + escape_unprintable(rest))


def _problems(facts: Facts) -> list[ZkbootError]:
    obstacles = {error.next_step: error for error in verdict.obstacles(facts)}  # all members report the same halt
    holdups = (holdup for holdup in other_holdups(facts, list(obstacles.values())) if holdup.serious)
    blocked = (UnknownFact(holdup.problem, holdup.next_step) for holdup in holdups)
    auth = (UnknownFact(f"WARNING: {problem}") for problem in verdict.auth_problems(facts))
    return [*obstacles.values(), *blocked, *auth, *(UnknownFact(f"some facts are missing: {why}") for why in facts.unknown)]


def status_json(facts: Facts, place: Hints = AS_SAID) -> str:
    return json.dumps(_status(facts, place))


def _status(facts: Facts, place: Hints) -> dict[str, Any]:
    ensemble = verdict.of_ensemble(facts)
    return {
        "cluster": facts.cluster,
        "health": verdict.health(facts),
        "tolerance": _whole(ensemble.get("Tolerance")) if ensemble.get("Quorum") else None,
        "desired": facts.desired,
        "generation": facts.record.generation if facts.record else None,
        "origin": plain(facts.record.origin) if facts.record else None,
        "losses": plain(facts.record.losses) if facts.record else [],
        "backup_age": _whole(ensemble["BackupAge"]),
        "paused_for": round(facts.pause.seconds_left) if facts.pause else None,
        "versions": list(facts.versions),
        "changes": list(verdict.changes(facts)),
        "problems": [place.error(error).json_fields for error in _problems(facts)],
        "members": [_member(member, facts.now) for member in facts.members],
    }


def _member(member: Member, now: float) -> dict[str, Any]:
    told = member.metrics
    return {
        "instance": member.id,
        "zone": member.zone,
        "lifecycle": member.lifecycle,
        "outdated": member.outdated,
        "server": _describe_server_state(member),
        "zkboot": told.get("Version"),
        "behind": _whole(told.get("ZxidLag")),
        "connections": _whole(told.get("Connections")),
        "action": told.get("Decision"),
        "age": max(round(now - told["Time"]), 0) if told else None,
    }


def _describe_server_state(member: Member) -> str | None:
    if member.serves:
        return "leads" if "Tolerance" in member.metrics else "serves"  # only the leader publishes Tolerance
    return "silent" if member.metrics else None


def clusters(found: list[Cluster]) -> str:
    rows = [
        (
            c.name,
            c.health,
            _cell(c.tolerance),
            f"{c.in_service} of {c.desired}",
            "; ".join(c.versions),
            _age(c.backup_age),
            "; ".join(c.changes),
        )
        for c in found
    ]
    lines = format_table([("cluster", "health", "tolerance", "in service", "version", "backup age", "under way"), *rows])
    return escape_unprintable("\n".join(lines), "\n") if found else "there is no cluster in this region and account"


def clusters_json(found: list[Cluster]) -> str:
    keys = ("health", "tolerance", "in_service", "desired", "versions", "backup_age", "changes")
    return "\n".join(json.dumps({"cluster": one.name, **{key: getattr(one, key) for key in keys}}) for one in found)


def _whole(number: float | None) -> int | None:
    return None if number is None else round(number)


def _cell(value: object) -> str:
    return "?" if value is None else str(value)


def _doing(action: object) -> str:
    return IN_WORDS.get(_cell(action), _cell(action))


def _ago(seconds: float | None) -> str:
    return "?" if seconds is None else f"{format_duration(seconds)} ago"


def _age(seconds: float | None) -> str:
    return "unknown" if seconds is None else format_duration(seconds)
