"""The reasons why an instance is not in service or does not serve, as far as the operator's machine can know them.

The cause always comes from the instance itself: from its metrics (`zkboot.loop.blockers`), or else from its console, which needs
neither a network nor a permission of the instance. Without both, the cause is called unknown. This module does no I/O.
"""

from collections.abc import Sequence
from typing import NamedTuple

from zkboot.errors import ZkbootError
from zkboot.model import ReasonCode
from zkboot.remote import console, health_reasons
from zkboot.remote.causes import summarize_cause
from zkboot.remote.current_metrics import MAX_METRICS_AGE_SECONDS
from zkboot.remote.fact_types import ClusterFacts, GroupInstance
from zkboot.text import format_duration

BLOCKING_CODES = (ReasonCode.BLOCKED, ReasonCode.CRASH_LOOP)


class InstanceProblem(NamedTuple):
    """The reason why one instance is not in service, does not serve, or has a blocked zkboot.

    `state` stands between the instance's id and the cause. A problem is `serious` unless it can be part of a normal launch or
    restart.
    """

    member: GroupInstance
    state: str
    cause: str
    next_step: str
    serious: bool

    @property
    def problem(self) -> str:
        return f"{self.member.id} {self.state}".rstrip() + (f": {self.cause}" if self.cause else "")


def find_instance_problems(facts: ClusterFacts) -> list[InstanceProblem]:
    """Return the problems of all instances, the serious problems first, and among them those of new instances."""
    problems = (_diagnose_instance(member, facts) for member in facts.members)
    return sorted(filter(None, problems), key=lambda problem: (not problem.serious, not problem.member.is_launching))


def find_problems_not_covered_by(facts: ClusterFacts, obstacles: Sequence[ZkbootError]) -> list[InstanceProblem]:
    """Return the problems of the instances that none of the `obstacles` is about. An equal cause is spelled out only once."""
    problems = []
    first_instance_by_cause: dict[str, str] = {}
    for problem in find_instance_problems(facts):
        first_instance = first_instance_by_cause.setdefault(problem.cause, problem.member.id)
        if not any(problem.member.id in error.problem for error in obstacles):
            is_repeated = problem.cause and first_instance != problem.member.id
            problems.append(problem._replace(cause=f"the same as on {first_instance}") if is_repeated else problem)
    return problems


def find_failing_launches(facts: ClusterFacts) -> list[str]:
    """Return the ids of the new instances that report that they cannot join, or that have reported nothing for long."""
    return [problem.member.id for problem in find_instance_problems(facts) if problem.serious and problem.member.is_launching]


def _diagnose_instance(member: GroupInstance, facts: ClusterFacts) -> InstanceProblem | None:
    if member.is_launching and not member.metrics and not member.reasons:
        return _diagnose_launch_without_metrics(member, facts)
    if not member.is_launching and member.lifecycle != "InService":
        return None
    reason = health_reasons.parse_reason_from_metrics(member.metrics)
    logs = f"`zkboot logs --instance {member.id}` has the details"
    if reason.code in BLOCKING_CODES:
        state_in_service = "serves, but zkboot on it is blocked" if member.serves else "does not serve"
        state = "cannot join" if member.is_launching else state_in_service
        return InstanceProblem(member, state, summarize_cause(reason.detail or reason.text), logs, serious=True)
    # A halt is shown with its choices.
    if not reason.text or member.metrics.get("Halted") or (member.serves and not member.is_launching):
        return None
    return InstanceProblem(member, "", summarize_cause(reason.text), logs, serious=False)


def _diagnose_launch_without_metrics(member: GroupInstance, facts: ClusterFacts) -> InstanceProblem:
    next_step = console.advise_reading_console(member.id)
    if facts.seconds_since_launch(member) > MAX_METRICS_AGE_SECONDS and member.console_summary:
        state = f"is still booting after {format_duration(facts.seconds_since_launch(member))}, or sends no metrics"
        return InstanceProblem(member, state, member.console_summary, next_step, serious=True)
    quote = member.console_summary if member.console_summary.startswith(console.QUOTE_PREFIX) else ""
    return InstanceProblem(member, "is booting", quote, next_step, serious=False)
