"""The advice that a waiting node gives: the command that an operator can run if the wait does not end by itself."""

from zkboot.model import Action, Decision
from zkboot.policy import majority_lost
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.shared import lasting
from zkboot.policy.terms import WAITS


def name_a_command(w: ClusterView, d: Decision) -> Decision:
    """Append a command for the operator to the reason of a long wait.

    Most waits end within seconds, and need no advice. A wait for a stopped instance gets advice at once, because a stopped
    instance never continues by itself.
    """
    if d.action is not Action.WAIT or w.seen.pause:
        return d
    instances = w.group.instances if w.group else {}
    awaited = [i for i in awaited_instances(w, d) if i != w.seen.me.instance_id]
    stopped = [i for i in awaited if i in instances and instances[i].state in ("stopping", "stopped")]
    if stopped:
        advice = "".join(f"; {i} is stopped: start it (`aws ec2 start-instances --instance-ids {i}`)" for i in stopped)
        return d._replace(reason=f"{d.reason}{advice}. If it cannot start, terminate it")
    if not lasting(w, WAITS, w.seen.limits.start) or d.advises:
        return d
    return d._replace(reason=f"{d.reason}; {what_to_type(w, d, awaited)}")


def awaited_instances(w: ClusterView, d: Decision) -> list[str]:
    """Return the ids of the instances that must act before this wait can end."""
    if d.name == "await_seed" and w.record is not None:
        return [w.record.seed]
    if d.name == "await_election":
        return [instance_id for instance_id in map(w.instance_of, w.remaining) if instance_id]
    if d.name == "await_reports":
        return majority_lost.without_valid_report(w)
    return [w.holdings[0].instance_id] if d.name == "reseed" else []


def what_to_type(w: ClusterView, d: Decision, awaited: list[str]) -> str:
    """Return the advice that fits the row which waits, and the instances for which it waits."""
    if d.name == "await_election":
        return "check that the voters reach each other: `zkboot status --live` shows who answers"
    if awaited:
        return (
            f"`zkboot logs --instance {awaited[0]}` says why. If that instance is beyond help, terminate it, which loses the "
            f"writes that only it has: `aws ec2 terminate-instances --instance-ids {awaited[0]}`"
        )
    if d.name == "await_instances":
        group = w.seen.me.scope.group
        return f"`aws autoscaling describe-scaling-activities --auto-scaling-group-name {group}` shows the launches"
    if w.seen.server.running and not w.serves and w.quorum is not None:
        return f"`zkboot logs --unit zookeeper --instance {w.seen.me.instance_id}` shows what its server does"
    return "`zkboot status` shows all members; see docs/troubleshooting.md#log-messages-that-last"
