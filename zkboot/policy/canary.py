"""The decisions of the canary, the first instance with a new image or setting.

Auto Scaling replaces the other members only after the canary is in service. So its server is compared with the leader's first.
The canary has no clients yet, and so none of their watches. So its heap is judged by what the members hold.
"""

from zkboot.model import Action, CanaryComparison, Decision, GenerationState, HeapComparison, ReasonCode, Role, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import condition_has_lasted, make_decision
from zkboot.policy.terms import CONDITION_CANARY_HEALTHY, instances_in_service, is_canary, launch_templates_in_service
from zkboot.text import format_size

# The limit of the alarm `heap-filling`. While one of three members is away, each other member gets half as many watches again.
MAX_HEAP_SHARE = 0.6
# A heap that is smaller by less than this share counts as the same. A new kernel can leave a little less memory for the heap.
HEAP_TOLERANCE = 0.1


def is_canary_under_comparison(view: ClusterView) -> bool:
    """Whether this node is the canary, and its server follows the leader as a member."""
    if (
        view.record is None
        or view.record.state is not GenerationState.CREATED
        or view.group is None
        or not view.observation.limits.canary
    ):
        return False
    follows = view.own_server_entry is not None and view.is_serving and not view.is_leader
    return follows and is_canary(view.group, view.observation.me.instance_id)


def find_replaced_members(view: ClusterView) -> dict[str, str]:
    """Return the serving members that the canary's launch template replaces: their instance ids, by address."""
    assert view.group is not None and view.quorum is not None
    serving = {server.address for server in view.quorum.configuration.servers if server.id in view.quorum.serving}
    return {i.address: i.id for i in instances_in_service(view.group, view.observation.me.instance_id) if i.address in serving}


def would_fill_heap(heap: HeapComparison) -> bool:
    return heap.used_bytes > MAX_HEAP_SHARE * heap.own_bytes


def describe_too_small_heap(heap: HeapComparison | None) -> str:
    """Return why the canary's heap is too small, or "" if it is not known to be.

    The estimate is too high for shared watches, and a full cluster must still take a patch. So only a heap that is smaller than
    the member's can be too small.
    """
    if heap is None or not would_fill_heap(heap) or heap.member_bytes is None or isinstance(heap.member_bytes, Unknown):
        return ""
    if heap.own_bytes >= (1 - HEAP_TOLERANCE) * heap.member_bytes:
        return ""
    return (
        f"it has a heap of {format_size(heap.own_bytes)}, but the members need {format_size(heap.used_bytes / MAX_HEAP_SHARE)}, "
        f"because the znodes and watches on {heap.member} take an estimated {format_size(heap.used_bytes)} "
        "(docs/operations.md#a-smaller-heap)"
    )


def describe_canary_defect(comparison: CanaryComparison | None | Unknown) -> str:
    """Return what is worse on the canary than on the other members, or "" if nothing is."""
    if comparison is None:
        return "it was not compared yet"
    if isinstance(comparison, Unknown):
        return comparison.why
    if too_small := describe_too_small_heap(comparison.heap):
        return too_small
    if comparison.behind is None:
        return "a leader was elected during the comparison"
    return f"it is {comparison.behind} transactions behind the leader" if comparison.behind else ""


def wait_for_comparison(view: ClusterView) -> Decision | None:
    """Return the wait that keeps the canary out of service, or None if the canary has passed or this node is not the canary."""
    if not is_canary_under_comparison(view):
        return None
    assert view.own_server_entry is not None
    comparison = view.observation.comparison
    subject = f"server {view.own_server_entry.id} is the first with a new image or setting"
    if defect := describe_canary_defect(comparison):
        return make_decision(
            Action.WAIT,
            f"waiting: {subject}, and not as good as the others: {defect}. "
            "It stays out of service, and no other member is replaced. "
            "To go back, apply the former image, instance type or setting",
        )._replace(code=ReasonCode.BAD_CANARY, detail=defect)
    if condition_has_lasted(view, CONDITION_CANARY_HEALTHY, view.observation.limits.canary):
        return None
    assert isinstance(comparison, CanaryComparison)
    if comparison.version != comparison.leaders_version:
        subject += f" (ZooKeeper {comparison.version}, the leader has {comparison.leaders_version})"
    text = f"waiting: {subject}, and is compared with the others for {view.observation.limits.canary:g} s"
    if comparison.heap is not None and isinstance(comparison.heap.member_bytes, Unknown):
        text += f"; its heap may be too small, but the members' heap is unknown ({comparison.heap.member_bytes.why})"
    return make_decision(Action.WAIT, text)


def describe_waiting_canary(view: ClusterView) -> str:
    """Return the suffix of a healthy member's message while another instance is the canary, or "" if there is no canary."""
    if view.group is None:
        return ""
    canary_id = next((i for i in sorted(view.group.instances) if is_canary(view.group, i)), "")
    status = "is the first with a new image or setting, and not in service yet"
    return f"; {canary_id} {status}: `zkboot logs --instance {canary_id}` says why" if canary_id else ""


def abandon_if_superseded(view: ClusterView) -> Decision | None:
    """Abandon the canary's launch if its group has a third launch template version by now, or else return None.

    A canceled instance refresh waits until that launch has ended. If the group has the other members' version, the canary stays:
    a refresh with a desired configuration changes the group only at its end.
    """
    if view.record is None or view.record.state is not GenerationState.CREATED or view.group is None or not view.group.template:
        return None
    own_instance_id = view.observation.me.instance_id
    is_voter = view.own_server_entry is not None and view.own_server_entry.role is Role.PARTICIPANT
    if (
        is_voter
        or not is_canary(view.group, own_instance_id)
        or view.group.template
        in launch_templates_in_service(view.group, own_instance_id) | {view.group.instances[own_instance_id].template}
    ):
        return None
    return make_decision(
        Action.ABANDON_LAUNCH,
        f"{own_instance_id} was the first with a new image or setting, and the group has another one by now: "
        "Auto Scaling terminates it",
    )
