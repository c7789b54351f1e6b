"""The conclusions from a cluster's facts: its health, the changes in progress, and whether they can still succeed.

This module does no I/O.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from itertools import takewhile
from typing import Any

from zkboot.errors import EXIT_DONE, EXIT_HALTED, EXIT_WAITING, Halted, ZkbootError
from zkboot.model import GenerationState, ReasonCode
from zkboot.remote import reasons
from zkboot.remote.facts import Facts, Member
from zkboot.remote.holdups import BLOCKING, failing_launches, find_holdups

REFRESHING = ("Pending", "InProgress", "Baking", "Cancelling", "RollbackInProgress")
LAUNCH_FIRST = "MinHealthyPercentage=100,MaxHealthyPercentage=110"  # or else AWS terminates first
SETTLED = 300.0  # a blocked instance ends a wait only this long after its launch, as a new IAM role needs time
NO_DNS = 180.0  # Route 53 throttles, and a new IAM role needs time
CROWDED = "most voters are in one zone, until Auto Scaling has moved one"
IN_A_ROW = 3  # in a row, because an election or a burst of writes can spoil one comparison
CURES = {  # each key is a regular expression for AWS's message about a failed launch
    "vCPU limit|VcpuLimitExceeded": (
        "raise the region's quota of vCPUs, and AWS tries again by itself; or run fewer instances. "
        "See docs/sizing-and-cost.md#quotas"
    ),
    "Free Tier": (
        "the account is on AWS's Free plan: upgrade the plan, or apply an instance_type that it allows, "
        "such as t3.small or m7i-flex.large"
    ),
    r"KMS|Client\.InternalError": (
        "Auto Scaling probably may not use the KMS key of the image or of a volume. If you have set none, "
        "`aws ec2 get-ebs-default-kms-key-id` names it. Enable the key, and grant it as in "
        "docs/company.md#one-image-for-several-accounts"
    ),
}


class MemberHalted(Halted):
    """A member has halted. The problem's text lists the `choices` in one line."""

    def __init__(self, problem: str, choices: tuple[str, ...]) -> None:
        super().__init__(problem, "see docs/halted.md")
        self.choices = choices


class Health(StrEnum):
    HEALTHY = "healthy"
    DEGRADED = "degraded"  # a quorum serves, but a member does not, or is missing, or a new instance cannot join
    DOWN = "down"
    HALTED = "halted"
    OFF = "off"  # the group is scaled to zero
    UNKNOWN = "unknown"

    @property
    def exit_code(self) -> int:
        return {Health.HEALTHY: EXIT_DONE, Health.HALTED: EXIT_HALTED}.get(self, EXIT_WAITING)


def health_of(metrics: Mapping[str, Any], desired: int, serving: int) -> Health:
    """Classify the health from the fresh `metrics` of the whole ensemble. `serving` is the number of instances that serve."""
    if not desired:
        return Health.OFF
    if metrics.get("Halted"):
        return Health.HALTED
    if metrics.get("Quorum") == 0:
        return Health.DOWN
    if not {"Quorum", "Tolerance", "Voters"} <= metrics.keys():
        return Health.UNKNOWN
    whole = metrics["Tolerance"] >= (metrics["Voters"] - 1) // 2 and serving >= desired
    return Health.HEALTHY if whole else Health.DEGRADED


def health(facts: Facts) -> Health:
    serving = _health_of_members(facts)
    return Health.DEGRADED if serving is Health.HEALTHY and failing_launches(facts) else serving


def _health_of_members(facts: Facts) -> Health:
    return health_of(of_ensemble(facts), facts.desired, sum(one.serves and not _differs(one) for one in facts.members))


def _differs(member: Member) -> bool:
    return bool(member.metrics.get("Code") == ReasonCode.DIVERGENCE)


def of_ensemble(facts: Facts) -> dict[str, Any]:
    """Return the leader's metrics, with the halts and the backup age of all members.

    The result says that there is no quorum if so many members have seen none since the leader's metrics that it cannot still
    lead.
    """
    told = [member.metrics for member in facts.members]
    leader = max((one for one in told if "Tolerance" in one), key=lambda one: one["Time"], default={})
    # A new instance that reaches nobody says nothing about a leader that is known.
    witnesses = [member.metrics for member in facts.members if not leader or not member.is_launching or member.serves]
    later = [one.get("Quorum") for one in witnesses if one and one["Time"] > leader.get("Time", 0)]
    is_quorum_lost = 1 not in later and 2 * later.count(0) > leader.get("Voters", 0)
    found = {"Quorum": 0} if is_quorum_lost else dict(leader)
    if "Voters" in found:  # a member may have ended since
        spare = sum(member.serves and not member.observer for member in facts.members) - (found["Voters"] // 2 + 1)
        found["Tolerance"] = min(found["Tolerance"], max(spare, 0))
    ages = [one["BackupAge"] + facts.now - one["Time"] for one in told if "BackupAge" in one]
    return found | {"Halted": any(one.get("Halted") for one in told), "BackupAge": min(ages, default=None)}


def group_changes(members: Sequence[Member], desired: int) -> Iterator[str]:
    """Describe the launches, terminations and replacements that Auto Scaling has not finished."""
    launching = sum(member.lifecycle.startswith("Pending") for member in members)
    in_service = sum(member.lifecycle == "InService" for member in members)
    counts = {
        "to launch": desired - in_service - launching,
        "launching": launching,
        "to terminate": in_service - desired,
        "terminating": sum(member.lifecycle.startswith("Terminat") for member in members),
        "to replace": sum(member.outdated and member.lifecycle == "InService" for member in members),
    }
    return (f"{count} {what}" for what, count in counts.items() if count > 0)


def changes(facts: Facts) -> Iterator[str]:
    yield from (f"instance refresh at {one.percent} %" for one in facts.refreshes if one.status in REFRESHING)
    yield from group_changes(facts.members, facts.desired)
    if facts.record and facts.desired:
        if facts.record.intent:
            yield f"{facts.record.intent.command} on {facts.record.intent.instance_id}"
        if facts.record.state is not GenerationState.CREATED:
            yield f"{facts.record.state} generation {facts.record.generation}"
        due = {*facts.record.restart.waiting, facts.record.restart.current} & {member.id for member in facts.members}
        if due:
            yield f"{len(due)} to restart"
        if facts.tls_steps:
            yield f"{facts.tls_steps} more steps of TLS"


def auth_problems(facts: Facts) -> list[str]:
    """Describe why revoked access may still work, or why logins fail. Members with the same problem share one sentence."""
    instances: dict[str, list[str]] = {}
    for member in facts.members:
        if member.metrics.get("AuthProblem"):
            instances.setdefault(str(member.metrics.get("AuthError") or "a secret cannot be used"), []).append(member.id)
    return [f"on {', '.join(ids)}, {problem}" for problem, ids in instances.items()]


def awaited(facts: Facts) -> list[str]:
    """Return the conditions that `status --wait` still waits for. The list is empty if all is done."""
    in_progress = [*changes(facts), *auth_problems(facts), *facts.unknown]
    if in_progress or not facts.desired:
        return in_progress
    found = health(facts)
    if found is Health.DEGRADED:  # after each change, until the next metrics have come
        silent = [f"{member.id} has not reported yet that it serves" for member in facts.members if not member.serves]
        wrong = [f"the tree of {member.id} differs from the others'" for member in facts.members if _differs(member)]
        return silent + wrong or ["the leader has not reported yet that all voters serve"]
    if found is not Health.HEALTHY:
        return [f"the health is {found}"]
    leader = of_ensemble(facts)
    if leader["Decision"] != "healthy" or max([facts.recorded, *(one.time for one in facts.activities)]) > leader["Time"]:
        return ["the leader has not confirmed the last change yet"]
    unfinished = {"DnsFailure": "the DNS records are not up to date", "ZoneMajority": CROWDED}
    return [what for metric, what in unfinished.items() if leader.get(metric)]


def obstacles(facts: Facts, since: float = 0.0, halts_since: float = 0.0, patience: float = 0.0) -> Iterator[ZkbootError]:
    """Yield an error, with its fix, for each reason why further waiting will not help.

    A launch that failed before `since` does not count, nor a halt or a blocker from before `halts_since`: the cause may be gone.
    AWS retries a launch that it has refused, so refusals count only after `refusal_grace_seconds` without a success.
    """
    logs = f"zkboot logs --cluster {facts.cluster}"
    for member in facts.members:
        said = reasons.of_metrics(member.metrics)
        reason = said.text or f"`{logs} --instance {member.id}` says why"
        if member.metrics.get("Halted") and facts.desired and member.metrics["Time"] >= halts_since:
            yield MemberHalted(f"{member.id}: {reason}", said.choices)
    yield from _blocked_launches(facts, halts_since)
    for member in (member for member in facts.members if member.id in facts.mute):
        cure = (
            f"`aws ec2 get-console-output --latest --instance-id {member.id}` shows its boot: the subnets may lack a way to AWS "
            "(endpoints, NAT or http_proxy), or the image may not know a setting"
        )
        problem = f"{member.id} has sent no log message since its launch"
        yield ZkbootError(f"{problem}; {member.console}" if member.console else problem, cure)
    leader = of_ensemble(facts)
    if leader.get("DnsFailure", 0) > NO_DNS and facts.desired:
        cure = "give the subnets a way to Route 53 (an endpoint, NAT or http_proxy), and let the role change the records"
        yield ZkbootError(f"the leader cannot update the DNS records: {leader.get('DnsError')}", cure)
    if not facts.rebalances and CROWDED in awaited(facts):
        cure = "apply the Terraform module of this version, with adopting = false; or scale up by one, and back"
        yield ZkbootError("most voters stay in one zone, because the group's process AZRebalance is suspended", cure)
    refreshing = any(refresh.status in REFRESHING for refresh in facts.refreshes)
    if refreshing or leader.get("ZoneMajority") or any(group_changes(facts.members, facts.desired)):
        yield from _failed_launches(facts, max([since, *(refresh.began for refresh in facts.refreshes)]), patience, logs)
    if refreshing or any(member.lifecycle != "InService" for member in facts.members):
        return
    if outdated := [member.id for member in facts.members if member.outdated]:
        ended = [
            f"the instance refresh is {one.status} {one.reason}".strip() for one in facts.refreshes if one.status != "Successful"
        ]
        group = min(member.group for member in facts.members if member.outdated)
        refresh = f"aws autoscaling start-instance-refresh --auto-scaling-group-name {group} --preferences {LAUNCH_FIRST}"
        cure = f"correct the cause, then apply again or run `{refresh}`"
        yield ZkbootError(f"{', '.join(outdated)} will not be replaced: {'; '.join(ended) or 'no instance refresh runs'}", cure)
    elif facts.tls_holdouts:
        why = "the image is too old, or the members' settings differ"
        yield ZkbootError(
            f"{', '.join(facts.tls_holdouts)} cannot switch TLS: {why}", "apply a newer image, with zookeeper.tls set"
        )


def _blocked_launches(facts: Facts, since: float) -> Iterator[ZkbootError]:
    """Yield an error for each new instance that was blocked in its last two metrics, if the newer ones are from after `since`."""
    for member, problem, next_step, serious in find_holdups(facts):
        if not serious or not member.metrics or member.metrics["Time"] < since or facts.launching_for(member) <= SETTLED:
            continue
        if all(reason.code in BLOCKING for reason in member.reasons[-2:]) and not _is_in_crash_loop(member):
            cure = "correct the cause, and the instance joins by itself; or apply the former image and settings again"
            if member.metrics.get("RecordUnknown"):
                cure = "give the subnets a way to S3 (a gateway endpoint, NAT or http_proxy), and let the role read the bucket"
            yield ZkbootError(problem, f"{cure}; {next_step}")


def _is_in_crash_loop(member: Member) -> bool:
    """Whether the server of an instance with the newest launch template exits soon after each start. That ends a wait at once.

    Images up to 0.10.0 give no detail, and do not report a crash loop in the cycle of a start. So their earlier metrics count
    too.
    """
    telling = [*(reason for reason in member.reasons if not reason.detail), *member.reasons[-1:]]
    return not member.outdated and not member.serves and any(reason.code == ReasonCode.CRASH_LOOP for reason in telling)


def _failed_launches(facts: Facts, since: float, patience: float, logs: str) -> Iterator[ZkbootError]:
    for new in (member for member in facts.members if member.lifecycle.startswith("Pending") and not member.outdated):
        codes = [reason.code for reason in new.reasons]
        its_logs = f"{logs} --instance {new.id}"
        if codes[-IN_A_ROW:] == [ReasonCode.BAD_CANARY] * IN_A_ROW:
            problem = f"the canary {new.id} is bad, so no member is replaced: {new.reasons[-1].detail}"
            yield ZkbootError(problem, _go_back(its_logs))
        elif _is_in_crash_loop(new):
            cause = new.reasons[-1].detail
            problem = f"{new.id} cannot join: {cause}" if cause else f"the server on {new.id} ends soon after each start"
            yield ZkbootError(problem, _go_back(f"{its_logs} --unit zookeeper"))
    launches = [one for one in facts.activities if one.description.startswith("Launching") and one.time > since]
    ended = [one for one in launches if one.status in ("Successful", "Failed", "Cancelled")]
    if refused := list(takewhile(lambda one: one.status == "Failed", launches)):
        if facts.now - refused[-1].time >= patience or not patience:
            cure = _cure(refused[0].message) or "AWS tries again; if this stays, correct the cause, then apply again"
            yield ZkbootError(f"AWS refuses to launch an instance: {refused[0].message}", cure)
    elif ended and ended[0].status == "Cancelled":  # seldom the newest launch, as a successor is launched at once
        cure = _cure(ended[0].message) or _go_back(logs)
        yield ZkbootError(f"a new instance did not come into service: {ended[0].message}", cure)


def _go_back(logs: str) -> str:
    return f"`{logs}` has the details; apply the former image and settings again"


def _cure(message: str) -> str:
    return next((cure for words, cure in CURES.items() if re.search(words, message)), "")
