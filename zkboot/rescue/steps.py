"""The steps of a rescue, and the steps that finish both of its forms. This module does no I/O."""

from collections.abc import Iterable, Iterator, Mapping
from enum import StrEnum
from typing import NamedTuple

from zkboot.errors import ZkbootError
from zkboot.rescue.facts import REPLACEMENT_PROCESSES, Condition, Host, RescueFacts

PAGE = "docs/dead-hosts.md"


class Operation(StrEnum):
    """Each value describes the step to the operator. `{}` stands for the instances."""

    PAUSE = "pause the cluster"
    SUSPEND = "suspend Auto Scaling's replacement of unhealthy instances"
    STOP = "stop {}"
    STOP_IN_HOOK = "extend the termination hook of {0}, and stop {0}"
    START = "start {}"
    TERMINATE = "terminate {}"
    END_PAUSE = "end the pause"
    SET_HEALTHY = "tell Auto Scaling that {} is healthy"
    RESUME = "resume Auto Scaling's replacement of unhealthy instances"
    RESEED = "continue from the data of {}"
    RESTORE = "restore the data in the bucket"


class Step(NamedTuple):
    operation: Operation
    instances: tuple[str, ...] = ()
    backup_name: str = ""  # for a restore without the stream

    def __str__(self) -> str:
        return self.operation.format(", ".join(self.instances))


class Plan(NamedTuple):
    """What a rescue does next. If there is neither a step nor anything to wait for, the rescue is done.

    Each step is safe by itself on the facts from which it was decided, so a step that AWS refuses does not hold up the next one.
    """

    steps: tuple[Step, ...] = ()
    waiting_for: str = ""


class Consent(NamedTuple):
    """What the operator has confirmed. A host that EC2 has started again since then is no longer covered."""

    started_at_by_host: Mapping[str, float]  # the hosts that may be stopped, or terminated
    named: frozenset[str]  # the instances of --instance
    generation: int
    surviving_zxid: int | None = None  # a recovery must keep the data up to this transaction; None allows no recovery

    def covers(self, host: Host) -> bool:
        return self.started_at_by_host.get(host.id) == host.ec2.started_at


def list_ids(hosts: Iterable[Host]) -> str:
    return ", ".join(host.id for host in hosts)


def describe_conditions(hosts: Iterable[Host]) -> str:
    return ", ".join(f"{host.id} ({host.condition})" for host in hosts)


def refuse_during_adoption(facts: RescueFacts) -> None:
    if facts.is_adopting:
        raise ZkbootError(
            f"the process Terminate is suspended in the group {facts.group}, as during an adoption",
            "an adoption has its own way back: see docs/adoption.md. If none is under way, resume that process first",
        )


def is_replacement_suspended(facts: RescueFacts) -> bool:
    """Whether at least one of the two processes is suspended."""
    return any(name in facts.suspended_processes for name in REPLACEMENT_PROCESSES)


def list_hosts_that_need_the_suspension(facts: RescueFacts) -> list[Host]:
    """Return the hosts that Auto Scaling may terminate as soon as it resumes, although they are on their way back."""
    return [
        host
        for host in facts.hosts
        if host.is_in_service
        and host.member.group == facts.group
        and (host.is_off or host.condition is Condition.UNKNOWN or (host.condition is Condition.BOOTING and host.has_failed))
    ]


def end_suspension(facts: RescueFacts) -> Iterator[Step]:
    """Yield the steps that give the group back to Auto Scaling. It would replace a returned host that is still marked."""
    if not is_replacement_suspended(facts):
        return
    marked = [host for host in facts.hosts if host.is_in_service and host.condition is Condition.ALIVE and host.member.unhealthy]
    yield from (Step(Operation.SET_HEALTHY, (host.id,)) for host in marked)
    if not marked and not facts.cluster.pause and not list_hosts_that_need_the_suspension(facts):
        yield Step(Operation.RESUME)
