"""The decisions of the canary, the first instance with a new image or setting. `canary_choice.py` says which one that is.

Auto Scaling replaces the other members only after the canary is in service. So its server is compared with the leader's first.
The canary has few clients yet, and so few of their watches. So its heap is judged by what the members hold.

A canary joins like any new node: as a spare, or as a voter if the ensemble lacks one. As a voter it may be elected, and then does
the leader's work in each state. Its role never decides whether it passes.

state        it begins when                 a spare                          a voter or the leader
compared     the canary serves as a member  passes after `timing.canary`     the same
                                            without a defect
held         its heap is found too small    passes only if its heap is       the same
                                            known to suffice for that time
superseded   the group gets another launch  leaves the ensemble, and then    the same, once the ensemble can do without it;
             template, as in a rollback,    abandons its launch              if no other voter comes, it goes into service
             or is scaled to zero
terminating  Auto Scaling takes it          goes as any member does          the same
                                            (`terminating.py`)

An instance is no canary any more if an operator completes its launch hook, or if only new instances are left. So the last
old members do not leave while a canary waits (`terminating.py`). A recovery that must get dead hosts replaced puts even a held
canary into service (`dead_hosts.py`).
"""

from zkboot.model import Action, CanaryComparison, Decision, GenerationState, HeapComparison, ReasonCode, Unknown
from zkboot.policy.canary_choice import is_scaled_to_zero, list_predecessors, node_is_canary, node_is_superseded
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import condition_has_lasted, make_decision
from zkboot.policy.terminating import leave_ensemble, own_entry_even_if_unadopted, plan_own_removal
from zkboot.policy.terms import ACTIVE_LIFECYCLE_STATES, CONDITION_CANARY_HEALTHY, CONDITION_CANARY_SUPERSEDED
from zkboot.text import format_size

# The limit of the alarm `heap-filling`. While one of three members is away, each other member gets half as many watches again.
MAX_HEAP_SHARE = 0.6
# A heap that is smaller by less than this share counts as the same. A new kernel can leave a little less memory for the heap.
HEAP_TOLERANCE = 0.1
# A superseded voter waits so many times `timing.start_limit` for a successor. By default that is enough for a launch, and a third
# of the time for which Terraform waits.
START_LIMITS_FOR_SUCCESSOR = 5


def is_serving_canary(view: ClusterView) -> bool:
    """Whether this node is a canary, and its server serves as a member of a created generation."""
    if view.record is None or view.record.state is not GenerationState.CREATED:
        return False
    serves = view.own_server_entry is not None and view.is_serving
    return serves and node_is_canary(view.observation)


def is_canary_under_comparison(view: ClusterView) -> bool:
    return bool(view.observation.limits.canary) and is_serving_canary(view) and not node_is_superseded(view.observation)


# --- compared and held


def find_replaced_members(view: ClusterView) -> dict[str, str]:
    """Return the serving members that the canary's launch template replaces: their instance ids, by address."""
    assert view.group is not None and view.quorum is not None
    serving = {server.address for server in view.quorum.configuration.servers if server.id in view.quorum.serving}
    return {i.address: i.id for i in list_predecessors(view.group, view.observation.me.instance_id) if i.address in serving}


def find_members_of_own_group(view: ClusterView) -> dict[str, str]:
    """Return each living member of the canary's group, also the canary: the instance ids, by address.

    After an election or a death, the clients may have taken their watches to any of them.
    """
    assert view.quorum is not None
    return {
        server.address: view.instance_id_of(server) or server.address
        for server in view.quorum.configuration.servers
        if view.server_is_in_observer_group(server) == view.is_in_observer_group and not view.server_is_terminated(server)
    }


def would_fill_heap(heap: HeapComparison) -> bool:
    return heap.used_bytes > MAX_HEAP_SHARE * heap.own_bytes


def is_smaller_than_members_heap(heap: HeapComparison) -> bool | None:
    """Whether the canary's heap is smaller than the member's, or None if that is unknown."""
    if heap.member_bytes is None or isinstance(heap.member_bytes, Unknown):
        return None
    return heap.own_bytes < (1 - HEAP_TOLERANCE) * heap.member_bytes


def describe_too_small_heap(heap: HeapComparison | None) -> str:
    """Return why the canary's heap is too small, or "" if it is not known to be.

    The estimate is too high for shared watches, and a full cluster must still take a patch. So only a heap that is smaller than
    the member's can be too small.
    """
    if heap is None or not would_fill_heap(heap) or not is_smaller_than_members_heap(heap):
        return ""
    return (
        f"it has a heap of {format_size(heap.own_bytes)}, but the members need {format_size(heap.used_bytes / MAX_HEAP_SHARE)}, "
        f"because the znodes and watches on {heap.member} take an estimated {format_size(heap.used_bytes)} "
        "(docs/operations.md#a-smaller-heap)"
    )


def heap_is_known_to_suffice(comparison: CanaryComparison) -> bool:
    """Whether the canary has as much heap as a full member, or enough for every member.

    A member's heap is read only while its znodes and watches would fill the canary's heap.
    """
    heap = comparison.heap
    if heap is None:
        return False
    if would_fill_heap(heap):
        return is_smaller_than_members_heap(heap) is False
    return comparison.most_used_bytes is not None and not would_fill_heap(heap._replace(used_bytes=comparison.most_used_bytes))


def describe_heap_hold(view: ClusterView) -> str:
    """Return why the canary is held for its heap, or "". An earlier finding counts in each cycle that cannot refute it."""
    comparison = view.observation.comparison
    if not isinstance(comparison, CanaryComparison):
        return view.observation.heap_hold
    if heap_is_known_to_suffice(comparison):
        return ""
    return describe_too_small_heap(comparison.heap) or view.observation.heap_hold


def describe_why_canary_fails(view: ClusterView) -> str:
    return describe_heap_hold(view) or describe_canary_defect(view.observation.comparison)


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
    if defect := describe_why_canary_fails(view):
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


# --- superseded


def describe_superseded(view: ClusterView) -> str:
    assert view.group is not None
    own_id = view.observation.me.instance_id
    change = "is scaled to zero" if is_scaled_to_zero(view.group, own_id) else "has another one"
    return f"{own_id} was the first with a new image or setting, and the group {change} by now"


def ensemble_can_do_without_canary(view: ClusterView) -> bool:
    """Whether this node may leave the ensemble, or is known to be no member."""
    if view.quorum is not None and view.record is not None:
        own_entry = own_entry_even_if_unadopted(view)
        return own_entry is None or plan_own_removal(view, own_entry) is not None
    # The change itself may have cut this node off from S3 or from the members.
    has_waited = condition_has_lasted(view, CONDITION_CANARY_SUPERSEDED, view.observation.limits.start)
    return view.has_never_joined and has_waited and not may_have_to_keep_dead_hosts(view)


def may_have_to_keep_dead_hosts(view: ClusterView) -> bool:
    """Whether no leader answers while Auto Scaling replaces an instance. No other node may be left to extend its hook."""
    assert view.group is not None
    living = (i for i in view.group.instances.values() if i.state != "terminated")
    return view.observation.quorum is None and any(i.unhealthy or i.lifecycle.startswith("Terminating") for i in living)


def leave_or_abandon_launch(view: ClusterView) -> Decision:
    """Return the superseded canary's next step. A canceled instance refresh waits until its launch has ended.

    Auto Scaling may skip the termination hook after an abandoned launch, so the canary leaves the ensemble first. A spare does so
    too, because it could otherwise get a vote in its last moment.
    """
    own_entry = own_entry_even_if_unadopted(view)
    if own_entry is None:
        return make_decision(Action.ABANDON_LAUNCH, f"{describe_superseded(view)}: Auto Scaling terminates it")
    removal = plan_own_removal(view, own_entry)
    assert removal is not None
    return leave_ensemble(view, describe_superseded(view), own_entry, removal)


def wait_for_successor(view: ClusterView) -> Decision | None:
    """Return the wait of a superseded canary whose vote is needed, or None if it goes into service, or is not superseded.

    Auto Scaling launches no successor while the group is complete, so the canary goes into service in the end, and the next
    refresh replaces it. It never does so in a group above its desired capacity, where Auto Scaling would terminate an old member.
    """
    if not node_is_superseded(view.observation):
        return None
    assert view.group is not None
    size = sum(i.lifecycle in ACTIVE_LIFECYCLE_STATES and i.id not in view.group.observers for i in view.group.instances.values())
    seconds = START_LIMITS_FOR_SUCCESSOR * view.observation.limits.start
    if size <= view.group.desired and condition_has_lasted(view, CONDITION_CANARY_SUPERSEDED, seconds):
        return None
    return make_decision(Action.WAIT, f"waiting: {describe_superseded(view)}. It stays until another member can take its vote")
