"""The reasons why an instance is not in service or does not serve, as far as the operator's machine can know them.

The cause always comes from the instance itself: from its metrics (`zkboot.loop.blockers`), or else from its console, which needs
neither a network nor a permission of the instance. Without both, the cause is called unknown. This module does no I/O.
"""

from collections.abc import Sequence
from typing import NamedTuple

from zkboot.errors import ZkbootError
from zkboot.model import ReasonCode
from zkboot.remote import reasons
from zkboot.remote.facts import FRESH, Facts, Member

BLOCKING = (ReasonCode.BLOCKED, ReasonCode.CRASH_LOOP)


class Holdup(NamedTuple):
    """The reason why one instance is not in service or does not serve.

    The text in `problem` begins with the instance's id. A problem is `serious` unless it can be part of a normal launch or
    restart.
    """

    member: Member
    problem: str
    next_step: str
    serious: bool


def find_holdups(facts: Facts) -> list[Holdup]:
    """Return the problems of all instances, the serious problems first."""
    holdups = (_holdup_of(member, facts) for member in facts.members)
    return sorted(filter(None, holdups), key=lambda holdup: not holdup.serious)


def other_holdups(facts: Facts, obstacles: Sequence[ZkbootError]) -> list[Holdup]:
    """Return the problems of the instances that none of the `obstacles` mentions."""
    return [holdup for holdup in find_holdups(facts) if not any(holdup.member.id in error.problem for error in obstacles)]


def failing_launches(facts: Facts) -> list[str]:
    """Return the ids of the new instances that report that they cannot join, or that have reported nothing for too long."""
    return [holdup.member.id for holdup in find_holdups(facts) if holdup.serious and holdup.member.is_launching]


def _holdup_of(member: Member, facts: Facts) -> Holdup | None:
    if member.is_launching and not member.metrics:
        return _holdup_of_silence(member, facts) if member.console else None
    reason = reasons.of_metrics(member.metrics)
    if not member.is_launching and (member.serves or member.lifecycle != "InService"):
        return None
    logs = f"`zkboot logs --instance {member.id}` has the details"
    if reason.code in BLOCKING:
        state = "cannot join" if member.is_launching else "does not serve"
        cause = (reason.detail or reason.text).removeprefix("waiting: ")
        return Holdup(member, f"{member.id} {state}: {cause}", logs, serious=True)
    if not reason.text or member.metrics.get("Halted"):  # a halt is shown with its choices
        return None
    return Holdup(member, f"{member.id}: {reason.text.removeprefix('waiting: ')}", logs, serious=False)


def _holdup_of_silence(member: Member, facts: Facts) -> Holdup:
    problem = f"{member.id} is not in service, and no fresh metrics of it are known; {member.console}"
    next_step = f"`aws ec2 get-console-output --latest --instance-id {member.id}` shows its boot"
    return Holdup(member, problem, next_step, serious=facts.launching_for(member) > FRESH)
