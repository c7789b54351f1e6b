"""The decisions about dead hosts: instances that do not respond, and that EC2 has not terminated yet.

A recovery waits until such a member is terminated, because it may return with the newest data. Auto Scaling terminates one
unhealthy instance at a time, and takes the next one only when the replacement is in service. But a replacement normally goes into
service only when it serves. So each side would wait for the other, unless the replacement completes its launch hook early.

No node terminates another. A dead host still gets the whole timeout of its termination hook, and extends the hook if it returns.
The other nodes keep it beyond that timeout if the ensemble could not recover by itself afterwards.
"""

import math
from collections.abc import Collection

from zkboot.model import Action, ConditionAge, Decision, GenerationState, Instance, ReportedState, Unknown
from zkboot.policy import majority_lost
from zkboot.policy.cluster_creation import should_wait_for_seed
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.member import is_waiting_in_launch_hook
from zkboot.policy.row_helpers import condition_has_lasted
from zkboot.policy.terms import (
    CONDITION_DEAD_HOSTS_NEEDED,
    CONDITION_NO_QUORUM,
    CONDITION_WAITING,
    instances_in_same_group,
    majority_lost_condition_name,
)

# The rows that wait for another instance while there is no quorum.
ROWS_AWAITING_A_PEER = ("await_seed", "await_election", "await_reports", "reseed", "restore")
KEPT_FOR_LAST_WRITES = "the last writes may be only there (ensemble.require_lossless)"
STOPPED_STATES = ("stopping", "stopped")
START_LIMITS_PER_BOOT = 5  # an instance counts as booting for so many times `timing.start_limit` after EC2 has started it

# Estimates of the times in AWS, in seconds.
MARKING_SECONDS = 300.0  # until Auto Scaling calls a dead host unhealthy
TURN_SECONDS = 300.0  # until it takes the next host: the replacement boots, goes into service, and passes a health check
DRAINING_SECONDS = 120.0  # until a load balancer has deregistered the host, and its hook begins
LAST_STEPS_SECONDS = 240.0  # after the hook: EC2 terminates the host, and the next generation starts
DEFAULT_TERMINATION_TIMEOUT_SECONDS = 900.0  # of the Terraform module


def release_or_keep_dead_hosts(view: ClusterView, decision: Decision) -> Decision:
    """Let Auto Scaling replace the dead hosts for which this node waits, unless there is a reason to keep them."""
    if view.group is None:
        return decision
    if decision.action is Action.WAIT:
        return decide_for_waiting_node(view, decision)
    if decision.action is Action.STOP_FOR_INTENT:
        return decide_during_command(view, decision)
    if decision.action is Action.RESTART and waits_for_dead_hosts(view, decision):
        # The restart stays due for as long as S3 refuses this node's report.
        waiting = decide_for_waiting_node(view, decision)
        return decision._replace(hosts_to_keep=waiting.hosts_to_keep, conditions=waiting.conditions)
    return decision


def decide_for_waiting_node(view: ClusterView, decision: Decision) -> Decision:
    if view.observation.pause_notice:
        return decision if view.quorum else keep_dead_hosts(view, decision, "the cluster is paused")
    if decision.name == "fact_unknown":
        return keep_dead_hosts_if_lasting(view, decision, "it cannot tell whether the ensemble would recover")
    if not waits_for_dead_hosts(view, decision):
        return decision
    decision = decision._replace(pausable=True)
    if view.quorum is not None:
        return release_dead_hosts(view, decision)
    if any(is_starting_again(view, host) for host in list_dead_hosts(view)):
        return keep_dead_hosts(view, decision, "a host is starting again")
    obstacle = why_termination_would_not_help(view)
    if not obstacle:
        return release_dead_hosts(view, decision)
    if not list_hosts_at_risk(view):
        return decision if decision.name == "await_seed" else with_obstacle(view, decision, obstacle)
    if view.observation.limits.require_lossless:
        return keep_dead_hosts(view, decision, KEPT_FOR_LAST_WRITES)
    return keep_dead_hosts_if_lasting(view, decision, obstacle)


def decide_during_command(view: ClusterView, decision: Decision) -> Decision:
    """An operator's command waits for the dead hosts too. It may be canceled, so it overrides neither a pause nor the setting."""
    if view.observation.pause_notice:
        return keep_dead_hosts(view, decision, "the cluster is paused")
    if view.observation.limits.require_lossless:
        return keep_dead_hosts(view, decision, KEPT_FOR_LAST_WRITES)
    return decision._replace(pausable=bool(list_hosts_at_risk(view)))


def with_obstacle(view: ClusterView, decision: Decision, obstacle: str) -> Decision:
    return decision._replace(
        reason=f"{decision.reason}; {describe_dead_hosts(view)}, but a replacement does not help yet: {obstacle}"
    )


# --- which hosts


def list_dead_hosts(view: ClusterView) -> list[Instance]:
    """Return the other instances that do not respond, and that Auto Scaling calls unhealthy or is terminating."""
    return [
        instance
        for instance in list_other_instances(view)
        if (instance.unhealthy and majority_lost.instance_is_silent(view, instance.id))
        or (is_being_terminated(instance) and is_unresponsive_member(view, instance))
    ]


def list_awaited_hosts(view: ClusterView) -> list[Instance]:
    """Return the dead hosts, and the unresponsive members that Auto Scaling may only not have called unhealthy yet.

    Auto Scaling may put off its verdict while it replaces another instance. This suspicion terminates nothing: it only lets a
    replacement go into service, and Auto Scaling still takes only an instance that fails its health check.
    """
    dead = list_dead_hosts(view)
    instances = view.group.instances.values() if view.group else ()
    is_replacing = bool(dead) or any(instance.lifecycle.startswith("Pending") for instance in instances)
    return [
        instance
        for instance in list_other_instances(view)
        if instance in dead
        or (is_replacing and instance.lifecycle in ("InService", "Pending:Wait") and is_unresponsive_member(view, instance))
    ]


def list_other_instances(view: ClusterView) -> list[Instance]:
    instances = view.group.instances.values() if view.group else ()
    return sorted(i for i in instances if i.id != view.observation.me.instance_id and i.state != "terminated")


def is_being_terminated(instance: Instance) -> bool:
    return instance.lifecycle.startswith("Terminating") or instance.state == "shutting-down"


def is_starting_again(view: ClusterView, host: Instance) -> bool:
    """Whether EC2 has just started the host, which may still be booting. A host that has reported since then has booted."""
    assert view.group is not None
    if host.id in view.reports and view.reports[host.id].read >= host.started_at > 0:
        return False
    is_booting = host.state == "running" and may_still_boot(host.started_at, view.group.date, view.observation.limits.start)
    return host.state == "pending" or is_booting


def may_still_boot(started_at: float, now: float, start_limit: float) -> bool:
    """Whether an instance that EC2 started at that time may send nothing yet. `started_at` is 0 if it is not known."""
    return started_at > 0 and now - started_at < START_LIMITS_PER_BOOT * start_limit


def is_unresponsive_member(view: ClusterView, instance: Instance) -> bool:
    """Whether a member that ought to report, to restore, or to join a new generation, has not done so for a long time."""
    record, seconds = view.record, majority_lost.silence_timeout_seconds(view)
    if record is None:
        return False
    if view.quorum is not None:
        serving = {server.address for server in view.quorum.configuration.servers if server.id in view.quorum.serving}
        is_missing = record.state is not GenerationState.CREATED and instance.address not in serving
        return is_missing and condition_has_lasted(view, CONDITION_WAITING, seconds)
    if not condition_has_lasted(view, CONDITION_NO_QUORUM, seconds) or not majority_lost.instance_is_silent(view, instance.id):
        return False
    if majority_lost.is_restore_overdue(view, instance.id):
        return True
    if should_wait_for_seed(view):
        return instance.id == record.seed or (instance.id in view.surviving_instances and reports_data(view, instance.id))
    return instance.id in view.surviving_instances and not majority_lost.has_reported_empty_disk(view, instance.id)


def reports_data(view: ClusterView, instance_id: str) -> bool:
    return instance_id in view.reports and view.reports[instance_id].holds is ReportedState.DATA


def describe_dead_hosts(view: ClusterView) -> str:
    hosts = list_awaited_hosts(view)
    unhealthy = ", ".join(host.id for host in hosts if host.unhealthy)
    others = ", ".join(host.id for host in hosts if not host.unhealthy)
    facts = (unhealthy and f"Auto Scaling calls {unhealthy} unhealthy", others and f"no sign of life comes from {others}")
    return ", and ".join(filter(None, facts))


def describe_state(instance: Instance) -> str:
    return f"the state of {instance.id} in EC2 is {instance.state}"


def waits_for_dead_hosts(view: ClusterView, decision: Decision) -> bool:
    """Whether this wait may last until the dead hosts are replaced."""
    awaited_ids = {host.id for host in list_awaited_hosts(view)}
    if not awaited_ids or view.record is None:
        return False
    if view.quorum is not None:
        # A new generation serves already, but it lacks the voters that it needs before any instance goes into service.
        return decision.name == "member_serving" and view.record.state is not GenerationState.CREATED
    return (
        decision.name in (*ROWS_AWAITING_A_PEER, "start_own_data")
        and condition_has_lasted(view, CONDITION_NO_QUORUM, majority_lost.silence_timeout_seconds(view))
        and (view.record.seed in awaited_ids or not should_wait_for_seed(view))
    )


# --- keep the hosts


def keep_dead_hosts(view: ClusterView, decision: Decision, cause: str) -> Decision:
    """Extend the termination hooks of the dead hosts, and this node's launch hook, so that Auto Scaling takes no further host."""
    hosts = list_hosts_at_risk(view)
    if not hosts:
        return decision
    return decision._replace(
        reason=f"{decision.reason}; {describe_replaced_hosts(hosts)}, but zkboot delays the termination because {cause}",
        hosts_to_keep=tuple(host.id for host in hosts if host.lifecycle == "Terminating:Wait"),
        hook_to_extend=view.observation.resource_names.launch_hook if is_waiting_in_launch_hook(view) else "",
    )


def keep_dead_hosts_if_lasting(view: ClusterView, decision: Decision, cause: str) -> Decision:
    """Keep the dead hosts once there has been a cause for `timing.start_limit`.

    Each heartbeat starts a hook's timeout again, so one failed request must not keep a host: it would prolong the outage by a
    whole timeout.
    """
    decision = decision._replace(conditions=(*decision.conditions, CONDITION_DEAD_HOSTS_NEEDED))
    has_lasted = condition_has_lasted(view, CONDITION_DEAD_HOSTS_NEEDED, view.observation.limits.start)
    return keep_dead_hosts(view, decision, cause) if has_lasted else decision


def list_hosts_at_risk(view: ClusterView) -> list[Instance]:
    """Return the dead hosts whose disks can still be saved. If the reports cannot be read, each host may be dead."""
    if view.record is None or isinstance(view.observation.reports, Unknown):
        hosts = [i for i in list_other_instances(view) if i.unhealthy or is_being_terminated(i)]
    else:
        hosts = list_dead_hosts(view)
    return [host for host in hosts if host.state != "shutting-down"]


def describe_replaced_hosts(hosts: Collection[Instance]) -> str:
    ids = ", ".join(host.id for host in hosts)
    return f"Auto Scaling calls {ids} unhealthy" if all(host.unhealthy for host in hosts) else f"Auto Scaling is replacing {ids}"


# --- release the hosts


def release_dead_hosts(view: ClusterView, decision: Decision) -> Decision:
    """Complete this node's launch hook if Auto Scaling waits for that. A stopped member first gets its time to return."""
    assert view.group is not None
    hosts, dead = list_awaited_hosts(view), list_dead_hosts(view)
    all_are_taken = all(map(is_being_terminated, hosts))
    stopped = next((host for host in hosts if host.state in STOPPED_STATES), None) if view.quorum is None else None
    if stopped and not all_are_taken:
        return with_obstacle(view, decision, describe_state(stopped))
    if auto_scaling_waits_for_this_node(view):
        reason = f"{describe_dead_hosts(view)}: this instance goes into service early, so that Auto Scaling can take the next one"
        return decision._replace(action=Action.COMPLETE_LAUNCH_HOOK, reason=reason, has_advice=False)
    if not dead:
        return decision
    return decision._replace(reason=f"{decision.reason}; {describe_replaced_hosts(dead)}")


def auto_scaling_waits_for_this_node(view: ClusterView) -> bool:
    """Whether Auto Scaling needs this instance in service before it terminates the next dead host of the same group.

    The voters' group is only filled up to its desired capacity. With one more instance in service, a rolling replacement would
    terminate a surviving member. Otherwise the unhealthy instances do not count, because with the account setting
    `launchBeforeTerminate`, Auto Scaling takes one only when the group has more instances in service than it needs.
    """
    assert view.group is not None
    if not is_waiting_in_launch_hook(view):
        return False
    same_group = instances_in_same_group(view.group, view.observation.me.instance_id)
    hosts = list_dead_hosts(view) if ensemble_may_serve_unseen(view) else list_awaited_hosts(view)
    if not any(host.lifecycle == "InService" and host in same_group for host in hosts):
        return False
    staying = [i for i in same_group if i.lifecycle in ("InService", "Pending:Proceed")]
    healthy = [i for i in staying if not i.unhealthy]
    may_be_rolling = any(i.template != view.group.template for i in healthy)
    in_service = len(staying if may_be_rolling else healthy)
    ahead = sum(
        (i.state, i.lifecycle) == ("running", "Pending:Wait") and i.id < view.observation.me.instance_id for i in same_group
    )
    return view.is_in_observer_group or in_service + ahead < view.group.desired


def ensemble_may_serve_unseen(view: ClusterView) -> bool:
    """Whether this node may only be cut off from the members. Members that serve write no reports, so they look unresponsive.

    An ensemble that serves keeps its stream recent, and a member that has lost the quorum reports its data. A backup without a
    stream gets old in any case.
    """
    if view.quorum is not None or not view.surviving_instances:
        return False
    backup = view.newest_backup
    if backup is not None and backup.streamed and backup.age is not None:
        return backup.age <= majority_lost.silence_timeout_seconds(view)
    return not any(reports_data(view, i) and not majority_lost.instance_is_silent(view, i) for i in view.surviving_instances)


# --- what follows the termination


def estimate_recovery_seconds(
    hosts: Collection[Instance], termination_timeout: float = DEFAULT_TERMINATION_TIMEOUT_SECONDS, hook_seconds: float = 0.0
) -> float:
    """Return in about how many seconds the ensemble serves again, if Auto Scaling replaces these dead hosts of one group.

    `hook_seconds` is how long the newest of their termination hooks has waited. A termination that hangs takes hours longer.
    """
    turns = sum(not is_being_terminated(host) for host in hosts)
    if hosts and turns == len(hosts):  # the first host has no replacement to wait for
        until_taken = (turns - 1) * TURN_SECONDS + (0.0 if any(host.unhealthy for host in hosts) else MARKING_SECONDS)
    else:
        until_taken = turns * TURN_SECONDS
    lifecycles = {host.lifecycle for host in hosts if host.state != "shutting-down"}
    if turns or "Terminating" in lifecycles:
        return until_taken + DRAINING_SECONDS + termination_timeout + LAST_STEPS_SECONDS
    return (max(termination_timeout - hook_seconds, 0.0) if "Terminating:Wait" in lifecycles else 0.0) + LAST_STEPS_SECONDS


def view_after_termination(view: ClusterView) -> ClusterView:
    """Return the view as it would be if the awaited hosts were terminated, and the members that report now reported again."""
    assert view.group is not None and view.record is not None
    observation = view.observation
    terminated = {host.id: host._replace(state="terminated") for host in list_awaited_hosts(view)}
    seconds = majority_lost.silence_timeout_seconds(view)
    majority_lost_age = {majority_lost_condition_name(view.record.revision): ConditionAge(seconds, observation.date - seconds)}
    return ClusterView(
        observation._replace(
            group=view.group._replace(instances={**view.group.instances, **terminated}),
            condition_ages={**observation.condition_ages, **majority_lost_age},
        )
    )


def why_termination_would_not_help(view: ClusterView) -> str:
    """Return why the ensemble would still be down after the dead hosts and their disks are gone, or "" if it would recover."""
    assert view.group is not None
    for instance in list_other_instances(view):
        stays_stopped = instance.state in STOPPED_STATES and not is_being_terminated(instance)
        if instance.id in view.surviving_instances and (stays_stopped or instance.state == "unknown"):
            return describe_state(instance)
    afterwards = view_after_termination(view)
    for instance_id in majority_lost.instances_without_valid_report(afterwards):
        # A joining node reports its disk only when its seed is gone.
        if instance_id not in view.reports or view.reports[instance_id].holds is not ReportedState.JOINING:
            return f"the data of {instance_id} is unknown"
    if not afterwards.majority_is_lost:
        return ""
    if not recovers_by_itself(afterwards):
        return "no other data is known from which zkboot may continue by itself"
    if not recovers_by_itself(with_older_backup(afterwards, seconds_for_backup_to_age(view))):
        return "the data in the bucket would by then be older than ensemble.auto_restore allows"
    return ""


def seconds_for_backup_to_age(view: ClusterView) -> float:
    """Return by how many seconds the data in the bucket will have aged when the recovery begins.

    AWS does not tell how much of a running hook is left, so such a hook counts as over. That is enough: as soon as the data is
    too old for the last steps, the nodes extend the hook.
    """
    timeout, hosts = view.observation.termination_timeout, list_awaited_hosts(view)
    if isinstance(timeout, Unknown):
        return math.inf
    groups = ([host for host in hosts if (host.id in view.observer_group_instances) == observers] for observers in (False, True))
    return max(estimate_recovery_seconds(group, timeout, hook_seconds=timeout) for group in groups)


def with_older_backup(view: ClusterView, seconds: float) -> ClusterView:
    """Return the view with older data in the bucket. The copy bucket is left out, because its lead does not grow."""
    backup = view.newest_backup
    if backup is None or backup.age is None:
        return view
    return ClusterView(view.observation._replace(backup=backup._replace(age=backup.age + seconds), newer_backup_in_copy=None))


def recovers_by_itself(view: ClusterView) -> bool:
    """Whether a new generation may begin without an operator, after the majority is lost."""
    if view.observation.move_notice or view.observation.is_forked or isinstance(view.observation.backup, Unknown):
        return False
    if majority_lost.copy_bucket_is_ahead(view):
        return False
    if majority_lost.backup_is_newer_than_survivors(view):
        return majority_lost.may_restore_automatically(view) and majority_lost.restore_is_safe_enough(view)
    if view.ranked_survivor_data:
        return majority_lost.reseed_is_safe_enough(view) and not majority_lost.unreadable_stream_may_be_newer(view)
    return majority_lost.cluster_never_had_data(view) and majority_lost.new_creation_is_safe_enough(view)
