"""The decisions of the canary, the first instance with a new image or setting.

Auto Scaling replaces the other members only after the canary is in service. So its server is compared with the leader's first.
"""

from zkboot.model import Action, CanaryComparison, Decision, GenerationState, ReasonCode, Role, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import condition_has_lasted, make_decision
from zkboot.policy.terms import CONDITION_CANARY_HEALTHY, is_canary, launch_templates_in_service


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


def describe_canary_defect(comparison: CanaryComparison | None | Unknown) -> str:
    """Return what is worse on the canary than on the leader, or "" if nothing is."""
    if comparison is None:
        return "it was not compared yet"
    if isinstance(comparison, Unknown):
        return comparison.why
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
            "It stays out of service, and no other member is replaced. To go back, apply the former image or setting",
        )._replace(code=ReasonCode.BAD_CANARY, detail=defect)
    if condition_has_lasted(view, CONDITION_CANARY_HEALTHY, view.observation.limits.canary):
        return None
    assert isinstance(comparison, CanaryComparison)
    if comparison.version != comparison.leaders_version:
        subject += f" (ZooKeeper {comparison.version}, the leader has {comparison.leaders_version})"
    return make_decision(
        Action.WAIT, f"waiting: {subject}, and is compared with the others for {view.observation.limits.canary:g} s"
    )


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
