"""The advice that a waiting node gives: the steps that an operator can take, and the page that explains them.

An operator may take any step at once, and overlook each "if". So the advice keeps these rules, which the simulation checks:

- The steps that lose nothing come first. The log and `zkboot status` show only the first step, and `zkboot plan` shows all.
- Silence is only a suspicion: an instance also writes no report while it builds a seed, cannot reach S3, or serves in a quorum
  that this node cannot see. So a termination is offered only for instances that AWS also calls unhealthy or stopped.
- No termination is offered while the wait ends by itself, or for a seed, whose progress this node cannot see.
"""

from collections.abc import Iterable, Iterator

from zkboot.model import Action, Decision, Instance, ReportedState, Unknown
from zkboot.model.cycle import NEXT_STEP_PREFIX
from zkboot.policy import dead_hosts, majority_lost
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import condition_has_lasted
from zkboot.policy.terms import CONDITION_NO_QUORUM, CONDITION_REPORTS_DUE, CONDITION_WAITING, restore_due_condition_name

DEAD_HOSTS_PAGE = "docs/dead-hosts.md"
NO_QUORUM_PAGE = "docs/troubleshooting.md#no-quorum"
START_LIMITS_PER_SEED = 10  # a seed gets so many times `timing.start_limit` before the advice doubts its progress


def add_operator_advice(view: ClusterView, decision: Decision) -> Decision:
    """Add the steps for an operator to a wait for other instances, or else a command that says why a long wait lasts."""
    if view.quorum is None and view.group is not None:  # in each cycle, because a restart of the server interrupts the wait
        shutting_down = (instance for instance in view.group.instances.values() if instance.state == "shutting-down")
        decision = decision._replace(conditions=(*decision.conditions, *map(shutdown_condition_name, shutting_down)))
    if decision.action is not Action.WAIT:
        return decision
    if decision.name == "restore":
        chosen = list_awaited_instances(view, decision)
        decision = decision._replace(conditions=(*decision.conditions, *map(restore_due_condition_name, chosen)))
    if waits_for_peers(view, decision):
        decision = add_steps(view, decision)
        decision = decision._replace(heals_by_itself=decision.heals_by_itself or seed_is_at_work(view, decision))
    lasts = condition_has_lasted(view, CONDITION_WAITING, view.observation.limits.start)
    if not lasts or decision.has_advice or view.observation.pause_notice:
        return decision
    return decision._replace(reason=f"{decision.reason}; {suggest_diagnosis(view, decision)}")


def waits_for_peers(view: ClusterView, decision: Decision) -> bool:
    """Whether this node waits for other instances. During a pause, members may be away on purpose, so only dead hosts count."""
    if not view.observation.pause_notice:
        return decision.name in dead_hosts.ROWS_AWAITING_A_PEER
    return bool(decision.hosts_to_keep) and view.record is not None and not isinstance(view.observation.reports, Unknown)


def add_steps(view: ClusterView, decision: Decision) -> Decision:
    """Add the steps that bring the absent instances back or give them up, and the page that explains these steps."""
    absent = list_absent_peers(view, decision)
    shutting_down = [peer for peer in absent if peer.state == "shutting-down"]
    silence_seconds = majority_lost.silence_timeout_seconds(view)
    hanging = [peer for peer in shutting_down if condition_has_lasted(view, shutdown_condition_name(peer), silence_seconds)]
    savable = [peer for peer in absent if peer not in shutting_down]
    steps = list(suggest_lossless_steps(view, decision, savable)) if savable or not hanging else []
    if hanging:
        command = format_command("terminate-instances --force", hanging)
        steps.append(f"force the hanging termination of {join_ids(hanging)}, which loses nothing more: {command}")
    if only_termination_ends_wait(view, decision, savable):
        steps.append(suggest_termination(view, savable))
    if not steps:
        return decision
    has_dead_host = hanging or any(peer.unhealthy or is_suspect(view, decision, peer) for peer in savable)
    page = DEAD_HOSTS_PAGE if has_dead_host or decision.heals_by_itself else NO_QUORUM_PAGE
    return decision._replace(
        reason=f"{decision.reason}; see {page}{NEXT_STEP_PREFIX}{steps[0]}",
        choices=tuple(steps),
        has_advice=True,
        heals_by_itself=decision.heals_by_itself and not hanging,
    )


# --- which instances


def list_awaited_instances(view: ClusterView, decision: Decision) -> list[str]:
    """Return the ids of the instances that must act before this wait can end."""
    if decision.name == "await_seed" and view.record is not None:
        return [view.record.seed]
    if decision.name == "await_election":
        unreported = [] if majority_lost.enough_voters_report(view) else majority_lost.voters_without_recent_report(view)
        return [instance_id for instance_id in map(view.instance_id_of, unreported) if instance_id]
    if decision.name == "await_reports":
        return majority_lost.instances_without_valid_report(view)
    if decision.name == "restore":
        return list(filter(None, [majority_lost.choose_restoring_instance(view)]))
    return [view.ranked_survivor_data[0].instance_id] if decision.name == "reseed" else []


def list_absent_peers(view: ClusterView, decision: Decision) -> list[Instance]:
    """Return the other instances that do not run or report, and for which this wait or the recovery after it waits."""
    assert view.group is not None
    needed = set(list_awaited_instances(view, decision))
    if decision.name != "await_seed":
        needed |= {i for i in view.surviving_instances if not majority_lost.has_reported_empty_disk(view, i)}
    peers = (view.group.instances[i] for i in sorted(needed - {view.observation.me.instance_id}) if i in view.group.instances)
    return [
        peer
        for peer in peers
        if peer.state in (*dead_hosts.STOPPED_STATES, "shutting-down")
        or (peer.state != "terminated" and not majority_lost.has_recent_report(view, peer.id))
    ]


def shutdown_condition_name(instance: Instance) -> str:
    """Return the name of the timed condition that EC2 is terminating that instance."""
    return f"shutting down {instance.id}"


def is_returning(view: ClusterView, peer: Instance) -> bool:
    """Whether somebody has just started that instance after a stop. A new instance has just started too, but is not unhealthy."""
    return dead_hosts.is_starting_again(view, peer) and (peer.unhealthy or peer.state == "pending")


def is_silent(view: ClusterView, peer: Instance) -> bool:
    """Whether that instance has had the time to notice the lost quorum and to report, and has not done so."""
    has_lasted = condition_has_lasted(view, CONDITION_REPORTS_DUE, majority_lost.silence_timeout_seconds(view))
    return has_lasted and majority_lost.instance_is_silent(view, peer.id) and not dead_hosts.is_starting_again(view, peer)


def is_dead(view: ClusterView, peer: Instance) -> bool:
    """Whether AWS confirms what the silence of that instance suggests."""
    is_confirmed = peer.state in dead_hosts.STOPPED_STATES or (peer.state == "running" and peer.unhealthy)
    return is_confirmed and is_silent(view, peer)


def is_suspect(view: ClusterView, decision: Decision, peer: Instance) -> bool:
    """Whether that instance may hang, although AWS finds no fault. A seed writes no report while it builds its disk."""
    may_be_building = decision.name == "await_seed" and not has_waited_too_long_for_seed(view)
    may_still_begin = decision.name == "restore" and not majority_lost.is_restore_overdue(view, peer.id)
    return peer.state == "running" and not peer.unhealthy and is_silent(view, peer) and not (may_be_building or may_still_begin)


def seed_is_at_work(view: ClusterView, decision: Decision) -> bool:
    """Whether this node waits for a seed that reports, and that has not taken too long yet."""
    return decision.name == "await_seed" and not list_absent_peers(view, decision) and not has_waited_too_long_for_seed(view)


def has_waited_too_long_for_seed(view: ClusterView) -> bool:
    """Whether the generation, and this node's wait, are older than even a large tree explains."""
    assert view.record is not None
    seconds, origin = START_LIMITS_PER_SEED * view.observation.limits.start, view.record.origin
    is_old = origin is None or view.observation.date - origin.at > seconds
    return is_old and condition_has_lasted(view, CONDITION_NO_QUORUM, seconds)


# --- which steps


def suggest_lossless_steps(view: ClusterView, decision: Decision, absent: list[Instance]) -> Iterator[str]:
    """Yield the steps that keep every disk, the most useful step first."""
    dead = [peer for peer in absent if is_dead(view, peer)]
    # Auto Scaling terminates a stopped instance. So a stop is harmless only if the termination hook has begun already.
    to_move = [peer for peer in dead if peer.state != "stopped" and peer.lifecycle == "Terminating:Wait"]
    to_reboot = [peer for peer in dead if peer.state == "running" and peer not in to_move]
    resume = ", then `zkboot resume`" if view.observation.pause_notice else ""
    if stopped := [peer for peer in absent if peer.state in dead_hosts.STOPPED_STATES and peer not in to_move]:
        when = ", as soon as the stop has ended" if any(peer.state == "stopping" for peer in stopped) else ""
        yield f"start the stopped {join_ids(stopped)}{when}: {format_command('start-instances', stopped)}{resume}"
    if booting := [peer for peer in absent if is_returning(view, peer)]:
        yield f"wait for the boot of {join_ids(booting)}{resume}"
    elif decision.heals_by_itself:
        caveat = "" if view.observation.limits.require_lossless else ", but may lack the last writes unless a dead host returns"
        yield f"wait: the ensemble recovers by itself{caveat}"
    if to_move:
        stop, start = format_command("stop-instances --force", to_move), format_command("start-instances", to_move)
        yield f"move {join_ids(to_move)} to other hardware, which loses nothing: {stop}, and after the stop {start}{resume}"
    if to_reboot:
        yield suggest_reboot(to_reboot) + resume
    if suspects := [peer for peer in absent if is_suspect(view, decision, peer)]:
        sign = "no progress" if decision.name == "await_seed" else "no new line"
        yield f"if `zkboot logs --instance {suspects[0].id}` shows {sign}, {suggest_reboot(suspects)}"


def suggest_reboot(peers: list[Instance]) -> str:
    return f"reboot {join_ids(peers)} once, which deletes nothing: {format_command('reboot-instances', peers)}"


def only_termination_ends_wait(view: ClusterView, decision: Decision, absent: list[Instance]) -> bool:
    """Whether the nodes keep dead hosts, all absent instances are dead, and the recovery waits for nobody else."""
    if not decision.hosts_to_keep or view.observation.pause_notice or decision.name == "await_seed":
        return False
    awaited = set(list_awaited_instances(view, decision))
    dead_ids = {peer.id for peer in absent if is_dead(view, peer)}
    has_unreadable_disk = any(
        view.reports[i].holds is ReportedState.UNKNOWN for i in view.surviving_instances if i in view.reports.keys() - dead_ids
    )
    return len(dead_ids) == len(absent) and bool(awaited & dead_ids) and not has_unreadable_disk


def suggest_termination(view: ClusterView, dead: list[Instance]) -> str:
    others_have_data = any(data.instance_id not in {peer.id for peer in dead} for data in view.ranked_survivor_data)
    loss = "the writes that no other member has" if others_have_data else "all data that the bucket lacks"
    command = format_command("terminate-instances --force", dead)
    return f"if all that fails, and `zkboot status` shows no report from {join_ids(dead)}, give up and lose {loss}: {command}"


def suggest_diagnosis(view: ClusterView, decision: Decision) -> str:
    """Return a command that changes nothing, and shows why this wait lasts."""
    awaited = [i for i in list_awaited_instances(view, decision) if i != view.observation.me.instance_id]
    if decision.name == "await_election" and not awaited:
        return "check that the voters reach each other: `zkboot status --live` shows who answers"
    if decision.name == "await_seed" and awaited:
        return f"a large tree takes minutes: `zkboot logs --instance {awaited[0]}` shows the progress; see {NO_QUORUM_PAGE}"
    if awaited:
        return f"`zkboot logs --instance {awaited[0]}` may say why; see {NO_QUORUM_PAGE}"
    if decision.name == "await_instances":
        group = view.observation.me.scope.group
        return f"`aws autoscaling describe-scaling-activities --auto-scaling-group-name {group}` shows the launches"
    if view.observation.server.running and not view.is_serving and view.quorum is not None:
        return f"`zkboot logs --unit zookeeper --instance {view.observation.me.instance_id}` shows what its server does"
    return "`zkboot status` shows all members; see docs/troubleshooting.md#log-messages-that-last"


def join_ids(instances: Iterable[Instance]) -> str:
    return ", ".join(instance.id for instance in instances)


def format_command(command: str, instances: Iterable[Instance]) -> str:
    return f"`aws ec2 {command} --instance-ids {' '.join(instance.id for instance in instances)}`"
