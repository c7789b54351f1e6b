"""The decisions of the canary, the first instance with a new image or setting.

Auto Scaling replaces the other members only after the canary is in service. So its server is compared with the leader's first.
"""

from zkboot.model import Action, Code, Comparison, Decision, Role, State, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.shared import lasting, say
from zkboot.policy.terms import AS_GOOD, in_service, is_canary


def is_compared(w: ClusterView) -> bool:
    """Whether this node is the canary, and its server follows the leader as a member."""
    if w.record is None or w.record.state is not State.CREATED or w.group is None or not w.seen.limits.canary:
        return False
    follows = w.own_server is not None and w.serves and not w.leads
    return follows and is_canary(w.group, w.seen.me.instance_id)


def shortcoming(found: Comparison | None | Unknown) -> str:
    """Return what is worse on the canary than on the leader, or "" if nothing is."""
    if found is None:
        return "it was not compared yet"
    if isinstance(found, Unknown):
        return found.why
    if found.behind is None:
        return "a leader was elected during the comparison"
    return f"it is {found.behind} transactions behind the leader" if found.behind else ""


def still_compared(w: ClusterView) -> Decision | None:
    """Return the wait that keeps the canary out of service, or None if the canary has passed or this node is not the canary."""
    if not is_compared(w):
        return None
    assert w.own_server is not None
    comparison = w.seen.comparison
    subject = f"server {w.own_server.id} is the first with a new image or setting"
    if worse := shortcoming(comparison):
        return say(
            Action.WAIT,
            f"waiting: {subject}, and not as good as the others: {worse}. "
            "It stays out of service, and no other member is replaced. To go back, apply the former image or setting",
        )._replace(code=Code.BAD_CANARY, detail=worse)
    if lasting(w, AS_GOOD, w.seen.limits.canary):
        return None
    assert isinstance(comparison, Comparison)
    if comparison.version != comparison.leaders_version:
        subject += f" (ZooKeeper {comparison.version}, the leader has {comparison.leaders_version})"
    return say(Action.WAIT, f"waiting: {subject}, and is compared with the others for {w.seen.limits.canary:g} s")


def about_others(w: ClusterView) -> str:
    """Return the suffix of a healthy member's message while another instance is the canary, or "" if there is no canary."""
    if w.group is None:
        return ""
    canary_id = next((i for i in sorted(w.group.instances) if is_canary(w.group, i)), "")
    status = "is the first with a new image or setting, and not in service yet"
    return f"; {canary_id} {status}: `zkboot logs --instance {canary_id}` says why" if canary_id else ""


def no_longer_wanted(w: ClusterView) -> Decision | None:
    """Abandon the canary's launch if its group has a third launch template version by now, or else return None.

    A canceled instance refresh waits until that launch has ended. If the group has the other members' version, the canary stays:
    a refresh with a desired configuration changes the group only at its end.
    """
    if w.record is None or w.record.state is not State.CREATED or w.group is None or not w.group.template:
        return None
    me = w.seen.me.instance_id
    votes = w.own_server is not None and w.own_server.role is Role.PARTICIPANT
    if votes or not is_canary(w.group, me) or w.group.template in in_service(w.group, me) | {w.group.instances[me].template}:
        return None
    return say(
        Action.ABANDON,
        f"{me} was the first with a new image or setting, and the group has another one by now: Auto Scaling terminates it",
    )
