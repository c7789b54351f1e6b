"""The steps of a rescue, and the steps that finish both of its forms. This module does no I/O."""

from collections.abc import Iterable, Iterator, Mapping
from enum import StrEnum
from typing import NamedTuple

from zkboot.errors import ZkbootError
from zkboot.remote import ensemble_facts
from zkboot.remote.fact_types import Condition
from zkboot.rescue.facts import HEALTH_PROCESSES, Host, RescueFacts

PAGE = "docs/dead-hosts.md"
HANGING_STOP_SECONDS = 900.0  # on broken hardware, a forced stop can take ten minutes


class Operation(StrEnum):
    """Each value describes the step to the operator. `{}` stands for the instances."""

    PAUSE = "pause the cluster"
    SUSPEND = "suspend Auto Scaling's replacement of unhealthy instances"
    STOP = "stop {}"
    STOP_IN_HOOK = "extend the termination hook of {0}, and stop {0}"
    FORCE_STOP = "force the stop of {}"
    START = "start {}"
    TERMINATE = "terminate {}"
    END_PAUSE = "end the pause"
    SET_HEALTHY = "tell Auto Scaling that {} is healthy"
    RESUME = "resume Auto Scaling's replacement of unhealthy instances"
    RESEED = "continue from the data of {}"
    RESTORE = "restore the data in the bucket"


STOPS = (Operation.STOP, Operation.STOP_IN_HOOK, Operation.FORCE_STOP)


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


def is_suspension_in_force(facts: RescueFacts) -> bool:
    """Whether at least one of the two processes is suspended."""
    return any(name in facts.suspended_processes for name in HEALTH_PROCESSES)


def list_hosts_at_risk(facts: RescueFacts) -> list[Host]:
    """Return the hosts that Auto Scaling may terminate as soon as it resumes, although they may still return."""
    return [
        host
        for host in facts.hosts
        if host.is_in_service
        and host.member.group == facts.group
        and (host.is_off or host.condition in (Condition.UNKNOWN, Condition.BOOTING))
    ]


def list_hosts_that_need_the_suspension(facts: RescueFacts) -> list[Host]:
    """A quorum that has every write needs no other disk. So beside it, a host that cannot return is left to Auto Scaling."""
    is_any_disk_needed = not facts.quorum_serves or why_quorum_may_lack_writes(facts)
    return [host for host in list_hosts_at_risk(facts) if is_any_disk_needed or not why_host_cannot_return(facts, host)]


def why_quorum_may_lack_writes(facts: RescueFacts) -> str:
    """Return why a missing host may have writes that the serving quorum lacks, or ""."""
    if ensemble_facts.may_have_two_pasts(facts.cluster):
        return "the cluster has two pasts; see docs/volume-snapshots.md"
    if ensemble_facts.may_have_diverged_trees(facts.cluster):
        return "a member is impaired, and its tree may differ from the others'; see `zkboot status`"
    if (ensemble_facts.find_last_sign_of_quorum(facts.cluster) or 0.0) <= facts.run.quorum_counts_after:
        return "the quorum has not reported again yet"
    return ""


def why_host_cannot_return(facts: RescueFacts, host: Host) -> str:
    """Return why a wait for this host may never end, or ""."""
    run = facts.run
    if host.condition is Condition.UNKNOWN:  # if EC2 describes no host at all, the fault is not that of a zone
        is_zone_lost = facts.cluster.failed_calls and any(other.condition is not Condition.UNKNOWN for other in facts.hosts)
        return "its zone does not answer" if is_zone_lost else ""
    if host.condition is Condition.STOPPED and host.id in run.start_failures and host.id not in run.accepted_starts:
        return f"its start has failed ({run.start_failures[host.id]})"
    if host.id in run.stopping_since:
        hangs = run.has_timed_out or facts.cluster.now - run.stopping_since[host.id] >= HANGING_STOP_SECONDS
        return "its stop hangs" if hangs else ""
    return ""


def end_suspension(facts: RescueFacts) -> Iterator[Step]:
    """Yield the steps that give the group back to Auto Scaling. It would replace a returned host that is still marked."""
    if not is_suspension_in_force(facts):
        return
    marked = [host for host in facts.hosts if host.is_in_service and host.condition is Condition.ALIVE and host.member.unhealthy]
    yield from (Step(Operation.SET_HEALTHY, (host.id,)) for host in marked)
    if not marked and not facts.cluster.pause and not list_hosts_that_need_the_suspension(facts):
        yield Step(Operation.RESUME)
