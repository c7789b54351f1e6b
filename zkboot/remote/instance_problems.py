"""The reasons why an instance is not in service or does not serve, as far as the operator's machine can know them.

The cause always comes from the instance itself: from its metrics (`zkboot.loop.blockers`), or else from its console, which needs
neither a network nor a permission of the instance. Without both, the cause is called unknown. This module does no I/O.
"""

from collections.abc import Sequence
from typing import NamedTuple

from zkboot.errors import ZkbootError
from zkboot.model import ReasonCode
from zkboot.remote import health_reasons
from zkboot.remote.cluster_facts import MAX_METRICS_AGE_SECONDS, ClusterFacts, GroupInstance

BLOCKING_CODES = (ReasonCode.BLOCKED, ReasonCode.CRASH_LOOP)


class InstanceProblem(NamedTuple):
    """The reason why one instance is not in service or does not serve.

    The text in `problem` begins with the instance's id. A problem is `serious` unless it can be part of a normal launch or
    restart.
    """

    member: GroupInstance
    problem: str
    next_step: str
    serious: bool


def find_instance_problems(facts: ClusterFacts) -> list[InstanceProblem]:
    """Return the problems of all instances, the serious problems first."""
    problems = (_diagnose_instance(member, facts) for member in facts.members)
    return sorted(filter(None, problems), key=lambda problem: not problem.serious)


def find_problems_not_covered_by(facts: ClusterFacts, obstacles: Sequence[ZkbootError]) -> list[InstanceProblem]:
    """Return the problems of the instances that none of the `obstacles` mentions."""
    return [
        problem for problem in find_instance_problems(facts) if not any(problem.member.id in error.problem for error in obstacles)
    ]


def find_failing_launches(facts: ClusterFacts) -> list[str]:
    """Return the ids of the new instances that report that they cannot join, or that have reported nothing for too long."""
    return [problem.member.id for problem in find_instance_problems(facts) if problem.serious and problem.member.is_launching]


def _diagnose_instance(member: GroupInstance, facts: ClusterFacts) -> InstanceProblem | None:
    if member.is_launching and not member.metrics:
        return _diagnose_launch_without_metrics(member, facts) if member.console_summary else None
    reason = health_reasons.parse_reason_from_metrics(member.metrics)
    if not member.is_launching and (member.serves or member.lifecycle != "InService"):
        return None
    logs = f"`zkboot logs --instance {member.id}` has the details"
    if reason.code in BLOCKING_CODES:
        state = "cannot join" if member.is_launching else "does not serve"
        cause = (reason.detail or reason.text).removeprefix("waiting: ")
        return InstanceProblem(member, f"{member.id} {state}: {cause}", logs, serious=True)
    if not reason.text or member.metrics.get("Halted"):  # a halt is shown with its choices
        return None
    return InstanceProblem(member, f"{member.id}: {reason.text.removeprefix('waiting: ')}", logs, serious=False)


def _diagnose_launch_without_metrics(member: GroupInstance, facts: ClusterFacts) -> InstanceProblem:
    problem = f"{member.id} is not in service, and no fresh metrics of it are known; {member.console_summary}"
    next_step = f"`aws ec2 get-console-output --latest --instance-id {member.id}` shows its boot"
    return InstanceProblem(member, problem, next_step, serious=facts.seconds_since_launch(member) > MAX_METRICS_AGE_SECONDS)
