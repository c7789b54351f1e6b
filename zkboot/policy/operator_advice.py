"""The advice that a waiting node gives: the command that an operator can run if the wait does not end by itself."""

from zkboot.model import Action, Decision
from zkboot.policy import majority_lost
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import condition_has_lasted
from zkboot.policy.terms import CONDITION_WAITING


def add_operator_advice(view: ClusterView, decision: Decision) -> Decision:
    """Append a command for the operator to the reason of a long wait.

    Most waits end within seconds, and need no advice. A wait for a stopped instance gets advice at once, because a stopped
    instance never continues by itself.
    """
    if decision.action is not Action.WAIT or view.observation.pause_notice:
        return decision
    instances = view.group.instances if view.group else {}
    awaited = [i for i in list_awaited_instances(view, decision) if i != view.observation.me.instance_id]
    stopped = [i for i in awaited if i in instances and instances[i].state in ("stopping", "stopped")]
    if stopped:
        advice = "".join(f"; {i} is stopped: start it (`aws ec2 start-instances --instance-ids {i}`)" for i in stopped)
        return decision._replace(reason=f"{decision.reason}{advice}. If it cannot start, terminate it")
    if not condition_has_lasted(view, CONDITION_WAITING, view.observation.limits.start) or decision.has_advice:
        return decision
    return decision._replace(reason=f"{decision.reason}; {suggest_command(view, decision, awaited)}")


def list_awaited_instances(view: ClusterView, decision: Decision) -> list[str]:
    """Return the ids of the instances that must act before this wait can end."""
    if decision.name == "await_seed" and view.record is not None:
        return [view.record.seed]
    if decision.name == "await_election":
        return [instance_id for instance_id in map(view.instance_id_of, view.remaining_voters) if instance_id]
    if decision.name == "await_reports":
        return majority_lost.instances_without_valid_report(view)
    return [view.ranked_survivor_data[0].instance_id] if decision.name == "reseed" else []


def suggest_command(view: ClusterView, decision: Decision, awaited: list[str]) -> str:
    """Return the advice that fits the row which waits, and the instances for which it waits."""
    if decision.name == "await_election":
        return "check that the voters reach each other: `zkboot status --live` shows who answers"
    if awaited:
        return (
            f"`zkboot logs --instance {awaited[0]}` says why. If that instance is beyond help, terminate it, which loses the "
            f"writes that only it has: `aws ec2 terminate-instances --instance-ids {awaited[0]}`"
        )
    if decision.name == "await_instances":
        group = view.observation.me.scope.group
        return f"`aws autoscaling describe-scaling-activities --auto-scaling-group-name {group}` shows the launches"
    if view.observation.server.running and not view.is_serving and view.quorum is not None:
        return f"`zkboot logs --unit zookeeper --instance {view.observation.me.instance_id}` shows what its server does"
    return "`zkboot status` shows all members; see docs/troubleshooting.md#log-messages-that-last"
