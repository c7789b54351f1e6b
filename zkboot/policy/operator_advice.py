"""The next step that a waiting node offers to an operator.

An operator may take the step at once, and overlook each "if". A node cannot tell a dead instance from one that serves in a quorum
which this node cannot see, and it cannot know that a wait will end. So the step only starts what EC2 calls stopped, or reads. It
never says to wait, and never reboots, stops or terminates: the pages have those steps, and `zkboot status --cluster` has the
facts that they need.
"""

from collections.abc import Sequence

from zkboot.model import Action, Decision, Unknown
from zkboot.policy import dead_hosts, majority_lost
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import condition_has_lasted
from zkboot.policy.terms import CONDITION_WAITING, restore_due_condition_name

DEAD_HOSTS_PAGE = "docs/dead-hosts.md"
NO_QUORUM_PAGE = "docs/troubleshooting.md#no-quorum"


def add_operator_advice(view: ClusterView, decision: Decision) -> Decision:
    """Add the next step to a wait, unless its reason names a command already."""
    if decision.action is not Action.WAIT:
        return decision
    if decision.name == "restore":
        chosen = list_awaited_instances(view, decision)
        decision = decision._replace(conditions=(*decision.conditions, *map(restore_due_condition_name, chosen)))
    step = "" if decision.has_advice else choose_next_step(view, decision)
    return decision._replace(choices=(step,)) if step else decision


def choose_next_step(view: ClusterView, decision: Decision) -> str:
    """Return the step, or "" if this wait needs none yet. During a pause, members may be away on purpose."""
    is_paused = bool(view.observation.pause_notice)
    awaits_peers = decision.name in dead_hosts.ROWS_AWAITING_A_PEER and not is_paused
    if awaits_peers and (stopped := list_stopped_peers(view, decision)):
        return advise_start(stopped)
    has_reports = view.record is not None and not isinstance(view.observation.reports, Unknown)
    if has_reports and (decision.hosts_to_keep or (awaits_peers and dead_hosts.list_dead_hosts(view))):
        return f"see {DEAD_HOSTS_PAGE}"
    lasts = condition_has_lasted(view, CONDITION_WAITING, view.observation.limits.start)
    return suggest_diagnosis(view, decision) if lasts and not is_paused else ""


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


def list_stopped_peers(view: ClusterView, decision: Decision) -> list[str]:
    """Return the ids of the stopped instances for which this wait, or the recovery after it, waits."""
    needed = set(list_awaited_instances(view, decision))
    if decision.name != "await_seed":
        needed |= {i for i in view.surviving_instances if not majority_lost.has_reported_empty_disk(view, i)}
    return [peer.id for peer in dead_hosts.list_other_instances(view) if peer.id in needed and peer.state == "stopped"]


def advise_start(stopped: Sequence[str]) -> str:
    return f"start the stopped {', '.join(stopped)}: `aws ec2 start-instances --instance-ids {' '.join(stopped)}`"


def suggest_diagnosis(view: ClusterView, decision: Decision) -> str:
    """Return a command that changes nothing, and shows why this wait lasts."""
    awaited = [i for i in list_awaited_instances(view, decision) if i != view.observation.me.instance_id]
    if decision.name == "await_election" and not awaited:
        return "check that the voters reach each other: `zkboot status --live` shows who answers"
    if decision.name == "await_seed" and awaited:
        return f"a large tree takes minutes: `zkboot logs --instance {awaited[0]}` shows the progress; see {NO_QUORUM_PAGE}"
    if awaited:
        return f"`zkboot status --cluster {view.observation.cluster}` shows which instances are alive; see {NO_QUORUM_PAGE}"
    if decision.name == "await_instances":
        group = view.observation.me.scope.group
        return f"`aws autoscaling describe-scaling-activities --auto-scaling-group-name {group}` shows the launches"
    if view.observation.server.running and not view.is_serving and view.quorum is not None:
        return f"`zkboot logs --unit zookeeper --instance {view.observation.me.instance_id}` shows what its server does"
    return "`zkboot status` shows all members; see docs/troubleshooting.md#log-messages-that-last"
