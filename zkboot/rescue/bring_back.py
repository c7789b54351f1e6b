"""The decisions of `zkboot rescue`, which brings dead hosts back with their disks. This module does no I/O.

A stop and a start move an instance to other hardware. But Auto Scaling terminates an instance in service as soon as it stops. So
a host is stopped only while the replacement is suspended, and the suspension lasts until the host is back, or until a quorum
with every write serves beside a host that cannot return. AWS does not say whether a stop ends a termination hook, so a host that
waits in that hook is stopped only if the operator names it.

The pause and the suspension also keep the hosts that have not returned. So a rescue that cannot go on leaves both in place.
"""

from collections.abc import Container, Iterable, Iterator

from zkboot.errors import Halted, UnknownFact, ZkbootError
from zkboot.remote.fact_types import Condition
from zkboot.rescue import steps
from zkboot.rescue.facts import HEALTH_PROCESSES, IN_TERMINATION_HOOK, Host, RescueFacts
from zkboot.rescue.steps import PAGE, Consent, Operation, Plan, Step, describe_conditions, list_ids

PAUSE_RENEWAL_SECONDS = 1800.0  # a pause with less time left is renewed
HOOK_RISK = "AWS does not promise that an instance in Terminating:Wait outlives a stop, so its disk may be deleted"


def propose(facts: RescueFacts, named: frozenset[str]) -> Consent:
    """Return what the operator is asked to confirm. Raises UnknownFact if an outage has no sign of dead hosts or of a rescue."""
    has_begun = facts.cluster.pause or steps.is_suspension_in_force(facts) or _list_booting_voters(facts)
    if facts.enough_voters_are_up and not (facts.quorum_serves or has_begun or list_hosts_to_start(facts)):
        raise UnknownFact(
            "no quorum is known to serve, but enough voters have lately given a sign of life",
            "see `zkboot status`. If hosts have just died, run the command again in two minutes",
        )
    hosts = list_hosts_to_stop(facts, named)
    if not facts.quorum_serves and any(host.member.state == "pending" for host in facts.voters):
        # That start may fall back, and the named hosts are then needed after all.
        hosts += [host for host in list_hosts_to_name(facts, ()) if host.id in named]
    return Consent({host.id: host.ec2.started_at for host in hosts}, named, facts.record.generation)


def decide(facts: RescueFacts, consent: Consent) -> Plan:
    """Return the next steps. Raises ZkbootError, with the operator's choices, if no step and no wait can bring a quorum."""
    to_start = list_hosts_to_start(facts)
    starts = [Step(Operation.START, (host.id,)) for host in to_start if host.condition is Condition.STOPPED]
    if facts.is_adopting and consent.started_at_by_host and to_start:
        return Plan(tuple(starts), describe_conditions(to_start))
    steps.refuse_during_adoption(facts)
    if facts.failed_calls:
        return Plan(tuple(starts), f"an answer of AWS: {facts.failed_calls[0]}")
    to_stop = [host for host in list_hosts_to_stop(facts, consent.named) if consent.covers(host)]
    protection = list(_protect_hosts(facts, is_rescuing=bool(consent.started_at_by_host or to_start)))
    stops = [Step(Operation.STOP if host.is_in_service else Operation.STOP_IN_HOOK, (host.id,)) for host in to_stop]
    stops += [Step(Operation.FORCE_STOP, (host.id,)) for host in to_start if _is_stop_unforced(facts, host)]
    # The stops come before the starts, because a quorum is no longer ruled out while enough hosts boot.
    due = (*(protection or stops), *starts, *_end_protection(facts))
    waiting_for = _describe_wait(facts, [*to_stop, *to_start])
    if not due and not waiting_for and not facts.quorum_serves:
        raise _explain_dead_end(facts, consent)
    return Plan(due, waiting_for)


def _is_stop_unforced(facts: RescueFacts, host: Host) -> bool:
    """A stop can hang until it is forced. AWS does not say what a repeated `Force` does, so a run forces each stop only once."""
    return host.condition is Condition.STOPPING and facts.run.forced_stops.get(host.id) != host.ec2.started_at


def list_hosts_to_start(facts: RescueFacts) -> list[Host]:
    """Return the hosts that are off, and that the quorum needs or that the end of the suspension would terminate."""
    needed = [] if facts.quorum_serves else facts.voters
    at_risk = steps.list_hosts_that_need_the_suspension(facts) if steps.is_suspension_in_force(facts) else []
    return [host for host in facts.hosts if host.is_off and (host in needed or host in at_risk)]


def list_hosts_to_stop(facts: RescueFacts, named: Container[str]) -> list[Host]:
    if facts.enough_voters_are_up or _find_obstacle_to_stops(facts):
        return []
    return [host for host in facts.voters if host.condition is Condition.SILENT and not why_not_stopped(host, named)]


def _find_obstacle_to_stops(facts: RescueFacts) -> ZkbootError | None:
    """Return why no host at all may be stopped now."""
    if not facts.is_quorum_ruled_out:
        return UnknownFact(
            "a quorum may still serve, so no host is stopped",
            f"if your clients cannot write, run the command again in two minutes; see {PAGE}#an-instance-hangs",
        )
    if facts.is_refreshing:
        cancel = f"aws autoscaling cancel-instance-refresh --auto-scaling-group-name {facts.group}"
        return ZkbootError(
            "an instance refresh is under way, and may terminate a stopped host",
            f"cancel it with `{cancel}`, and run the command again",
        )
    return refuse_for_other_command(facts)


def refuse_for_other_command(facts: RescueFacts) -> ZkbootError | None:
    if not (command := facts.cluster.running_command):
        return None
    abort = f"zkboot {command.command} --abort"
    return ZkbootError(f"an operator's {command} is under way", f"if it waits for a dead host, cancel it with `{abort}` first")


def why_not_stopped(host: Host, named: Container[str]) -> str:
    """Return why this silent voter may not be stopped, or ""."""
    if not host.ec2.is_impaired:
        return "EC2 does not call it impaired"
    if host.ec2.is_spot:
        return "EC2 cannot stop a spot instance"
    if host.member.lifecycle == IN_TERMINATION_HOOK:
        return "" if host.id in named else "it is stopped only with --instance"
    return "" if host.is_in_service else f"Auto Scaling has it in the state {host.member.lifecycle}"


def _protect_hosts(facts: RescueFacts, is_rescuing: bool) -> Iterator[Step]:
    """Yield the suspension and the pause if they are needed, also after another operator has ended them.

    The policy `operator` allows only the pause. It comes second, so that a refused rescue leaves no pause behind.
    """
    if facts.quorum_serves:
        return
    lacks_hosts = is_rescuing and not facts.enough_voters_are_up and any(host.is_missing for host in facts.voters)
    is_needed = lacks_hosts or (is_rescuing and steps.list_hosts_that_need_the_suspension(facts))
    if is_needed and not all(name in facts.suspended_processes for name in HEALTH_PROCESSES):
        yield Step(Operation.SUSPEND)
    pause = facts.cluster.pause
    if lacks_hosts and (pause is None or pause.seconds_left < PAUSE_RENEWAL_SECONDS):
        yield Step(Operation.PAUSE)


def _end_protection(facts: RescueFacts) -> Iterator[Step]:
    """No server starts during the pause, so it ends as soon as enough hosts run. The suspension ends last.

    A host that is `pending` does not run yet, and may still fall back to `stopped`.
    """
    starting = [host for host in facts.voters if host.member.state == "pending"]
    has_nothing_to_keep = not starting and not any(host.is_missing for host in facts.voters)
    enough_voters_run = facts.are_enough(host for host in facts.hosts if host.is_up and host not in starting)
    if facts.cluster.pause and (facts.quorum_serves or enough_voters_run or has_nothing_to_keep):
        yield Step(Operation.END_PAUSE)
    # Without a quorum, terminated instances need their successors before a recovery can begin.
    needs_successors = has_nothing_to_keep and (facts.is_seeding or not facts.enough_voters_are_up)
    if facts.quorum_serves or needs_successors:
        yield from steps.end_suspension(facts)


def _describe_wait(facts: RescueFacts, returning: list[Host]) -> str:
    if facts.quorum_serves:
        awaited = steps.list_hosts_that_need_the_suspension(facts) if steps.is_suspension_in_force(facts) else []
        doubt = steps.why_quorum_may_lack_writes(facts)
        if doubt and any(host.is_missing or host.id in facts.run.start_failures for host in awaited):
            return f"{describe_conditions(awaited)}, whose data may be needed, because {doubt}"
        return describe_conditions(awaited)
    booting = _list_booting_voters(facts)
    if awaited := [host for host in facts.hosts if host in returning or host in booting]:
        return describe_conditions(awaited)
    is_halted = any(member.metrics.get("Halted") for member in facts.cluster.members)
    return "a quorum; enough voters run" if facts.enough_voters_are_up and not is_halted else ""


def _list_booting_voters(facts: RescueFacts) -> list[Host]:
    return [host for host in facts.voters if host.condition is Condition.BOOTING]


def list_hosts_to_name(facts: RescueFacts, named: Container[str]) -> list[Host]:
    """Return the hosts that a rescue would stop if the operator named them too."""
    silent = (host for host in facts.voters if host.condition is Condition.SILENT)
    return [host for host in silent if why_not_stopped(host, named) and not why_not_stopped(host, [host.id])]


def advise_naming(hosts: list[Host]) -> str:
    instances = " --instance ".join(host.id for host in hosts)
    return f"`zkboot rescue --instance {instances}` stops and starts {list_ids(hosts)} too. {HOOK_RISK}"


def list_other_ways(facts: RescueFacts, consent: Consent) -> list[str]:
    """Return the commands that can bring a quorum without the hosts for which this run waits, the safest first.

    Each of them risks data, so none is offered while enough other hosts are on their way.
    """
    failed = facts.run.start_failures
    on_their_way = (h for h in facts.hosts if h.id not in failed and (h.is_up or (h.is_off and not facts.run.has_timed_out)))
    if facts.quorum_serves or facts.are_enough(on_their_way):
        return []
    off = [host for host in facts.hosts if host.is_off or host.id in failed]
    to_name = list_hosts_to_name(facts, consent.named)
    return [advise_naming(to_name), _advise_giving_up(off)] if to_name else [_advise_giving_up(off)]


def _advise_giving_up(off: Iterable[Host] = ()) -> str:
    instances = "".join(f" --instance {host.id}" for host in off)
    return f"`zkboot rescue --accept-data-loss{instances}` goes on without the missing hosts and their last writes"


def _explain_dead_end(facts: RescueFacts, consent: Consent) -> ZkbootError:
    missing = [host for host in facts.voters if host.is_missing]
    if facts.enough_voters_are_up:
        return Halted("enough voters run, but the cluster has halted", "`zkboot status` shows the choices")
    if not missing:
        return Halted("too few voters are left, and no host can be brought back", f"{_advise_giving_up()}; see {PAGE}")
    if obstacle := _find_obstacle_to_stops(facts):
        return obstacle
    problem = f"a quorum needs more hosts: {'; '.join(_describe_missing_host(host, consent) for host in missing)}"
    if to_name := list_hosts_to_name(facts, consent.named):
        return Halted(problem, f"{advise_naming(to_name)}; see {PAGE}#a-host-in-terminatingwait")
    return Halted(problem, f"run the command again to try once more, or see {PAGE}#limits. {_advise_giving_up()}")


def _describe_missing_host(host: Host, consent: Consent) -> str:
    if host.condition is not Condition.SILENT:
        return f"the state of {host.id} in EC2 is {host.condition}"
    if host.id in consent.started_at_by_host and not consent.covers(host):
        return f"{host.id} is still silent after its start"
    return f"{host.id} is silent, but {why_not_stopped(host, consent.named) or 'it was not part of the question'}"
