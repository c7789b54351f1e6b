"""The decisions about dead hosts: instances that Auto Scaling calls unhealthy, but that EC2 has not stopped or terminated.

A recovery waits until such a member is terminated, because it may return with the newest data. Auto Scaling terminates one
unhealthy instance at a time, and takes the next one only when the replacement is in service. But a replacement normally goes into
service only when it serves. So each side would wait for the other, unless the replacement completes its launch hook early.

No node terminates another. A dead host still gets the whole timeout of its termination hook, and extends the hook if it returns.
"""

from zkboot.model import Action, ConditionAge, Decision, GenerationState, Instance, ReportedState, Unknown
from zkboot.policy import majority_lost
from zkboot.policy.cluster_creation import should_wait_for_seed
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.member import is_waiting_in_launch_hook
from zkboot.policy.row_helpers import condition_has_lasted
from zkboot.policy.terms import CONDITION_NO_QUORUM, majority_lost_condition_name

# The rows that wait for another instance while there is no quorum.
ROWS_AWAITING_A_PEER = ("await_seed", "await_election", "await_reports", "reseed", "restore")


def release_or_keep_dead_hosts(view: ClusterView, decision: Decision) -> Decision:
    """Let Auto Scaling replace the dead hosts for which this node waits, unless there is a reason to keep them."""
    if decision.action is not Action.WAIT or not list_dead_hosts(view):
        return decision
    if view.observation.pause_notice:
        return decision if view.quorum else keep_dead_hosts(view, decision, "the cluster is paused")
    if not waits_for_dead_hosts(view, decision):
        return decision
    decision = decision._replace(pausable=True)
    if view.quorum is None:
        obstacle = why_termination_would_not_help(view)
        if obstacle and view.observation.limits.require_lossless:
            return keep_dead_hosts(view, decision, "ensemble.require_lossless is set")
        if obstacle:
            return decision._replace(
                reason=f"{decision.reason}; {describe_dead_hosts(view)}, but a replacement does not help yet: {obstacle}"
            )
    if auto_scaling_waits_for_this_node(view):
        reason = f"{describe_dead_hosts(view)}: this instance goes into service early, so that Auto Scaling replaces the next one"
        return decision._replace(action=Action.COMPLETE_LAUNCH_HOOK, reason=reason, has_advice=False)
    return decision._replace(reason=f"{decision.reason}; {describe_dead_hosts(view)}, and replaces one instance at a time")


def list_dead_hosts(view: ClusterView) -> list[Instance]:
    """Return the other instances that Auto Scaling calls unhealthy, that may still run, and that write no reports."""
    instances = view.group.instances.values() if view.group else ()
    return sorted(
        instance
        for instance in instances
        if instance.unhealthy
        and instance.id != view.observation.me.instance_id
        and instance.state in ("running", "shutting-down", "unknown")
        and majority_lost.instance_is_silent(view, instance.id)
    )


def describe_dead_hosts(view: ClusterView) -> str:
    return f"Auto Scaling calls {', '.join(host.id for host in list_dead_hosts(view))} unhealthy"


def waits_for_dead_hosts(view: ClusterView, decision: Decision) -> bool:
    """Whether this wait may last until the dead hosts are replaced."""
    dead_ids = {host.id for host in list_dead_hosts(view)}
    if not dead_ids or view.record is None:
        return False
    if view.quorum is not None:
        # A new generation serves already, but it lacks the voters that it needs before any instance goes into service.
        return decision.name == "member_serving" and view.record.state is not GenerationState.CREATED
    return (
        decision.name in ROWS_AWAITING_A_PEER
        and condition_has_lasted(view, CONDITION_NO_QUORUM, majority_lost.silence_timeout_seconds(view))
        and (view.record.seed in dead_ids or not should_wait_for_seed(view))
    )


def keep_dead_hosts(view: ClusterView, decision: Decision, cause: str) -> Decision:
    """Extend the termination hooks of the dead hosts, and this node's launch hook, so that Auto Scaling takes no further host."""
    return decision._replace(
        reason=f"{decision.reason}; {describe_dead_hosts(view)}, but zkboot delays the termination because {cause}",
        hosts_to_keep=tuple(host.id for host in list_dead_hosts(view) if host.lifecycle == "Terminating:Wait"),
        hook_to_extend=view.observation.resource_names.launch_hook if is_waiting_in_launch_hook(view) else "",
        pausable=True,
    )


def view_after_termination(view: ClusterView) -> ClusterView:
    """Return the view as it would be if the dead hosts were terminated, and the members that report now reported again."""
    assert view.group is not None and view.record is not None
    observation = view.observation
    terminated = {host.id: host._replace(state="terminated") for host in list_dead_hosts(view)}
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
    for instance_id in view.surviving_instances:
        instance = view.group.instances.get(instance_id)
        if instance is not None and instance.state in ("stopping", "stopped", "unknown"):
            return f"the state of {instance_id} in EC2 is {instance.state}"
    afterwards = view_after_termination(view)
    for instance_id in majority_lost.instances_without_valid_report(afterwards):
        # A joining node reports its disk only when its seed is gone.
        if instance_id not in view.reports or view.reports[instance_id].holds is not ReportedState.JOINING:
            return f"the data of {instance_id} is unknown"
    if afterwards.majority_is_lost and not recovers_by_itself(afterwards):
        return "no other data is known from which zkboot may continue by itself"
    return ""


def recovers_by_itself(view: ClusterView) -> bool:
    """Whether a new generation may begin without an operator, after the majority is lost."""
    if view.observation.move_notice or isinstance(view.observation.backup, Unknown):
        return False
    if majority_lost.backup_is_newer_than_survivors(view):
        return majority_lost.may_restore_automatically(view) and majority_lost.restore_is_safe_enough(view)
    if view.ranked_survivor_data:
        return majority_lost.reseed_is_safe_enough(view) and not majority_lost.unreadable_stream_may_be_newer(view)
    return majority_lost.cluster_never_had_data(view) and majority_lost.new_creation_is_safe_enough(view)


def auto_scaling_waits_for_this_node(view: ClusterView) -> bool:
    """Whether Auto Scaling needs this instance in service before it terminates the next dead host of the same group.

    The voters' group is only filled up to its desired capacity. With one more instance in service, a rolling replacement would
    terminate a surviving member.
    """
    assert view.group is not None
    if not is_waiting_in_launch_hook(view):
        return False
    same_group = [i for i in view.group.instances.values() if (i.id in view.group.observers) == view.is_in_observer_group]
    if not any(host.lifecycle == "InService" and host in same_group for host in list_dead_hosts(view)):
        return False
    in_service = sum(i.lifecycle in ("InService", "Pending:Proceed") for i in same_group)
    ahead = sum(
        (i.state, i.lifecycle) == ("running", "Pending:Wait") and i.id < view.observation.me.instance_id for i in same_group
    )
    return view.is_in_observer_group or in_service + ahead < view.group.desired
