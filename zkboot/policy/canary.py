"""The canary: the first instance with a new image or setting. Pure.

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
    """What is worse on the canary than on the leader; "" for nothing."""
    if found is None:
        return "it was not compared yet"
    if isinstance(found, Unknown):
        return found.why
    if found.behind is None:
        return "a leader was elected during the comparison"
    return f"it is {found.behind} transactions behind the leader" if found.behind else ""


def still_compared(w: ClusterView) -> Decision | None:
    """Why the canary does not come into service yet; None if it may, or if this node is not the canary."""
    if not is_compared(w):
        return None
    assert w.own_server is not None
    found, name = w.seen.comparison, f"server {w.own_server.id} is the first with a new image or setting"
    if worse := shortcoming(found):
        return say(
            Action.WAIT,
            f"waiting: {name}, and not as good as the others: {worse}. It stays out of service, and no other member is replaced. "
            "To go back, apply the former image or setting",
        )._replace(code=Code.BAD_CANARY, detail=worse)
    if lasting(w, AS_GOOD, w.seen.limits.canary):
        return None
    assert isinstance(found, Comparison)
    versions = f" (ZooKeeper {found.version}, the leader has {found.leaders_version})"
    told = versions if found.version != found.leaders_version else ""
    return say(Action.WAIT, f"waiting: {name}{told}, and is compared with the others for {w.seen.limits.canary:g} s")


def about_others(w: ClusterView) -> str:
    """The end of a healthy member's sentence while another instance is the canary; "" if none is."""
    found = next((i for i in sorted(w.group.instances) if is_canary(w.group, i)), "") if w.group is not None else ""
    told = "is the first with a new image or setting, and not in service yet"
    return f"; {found} {told}: `zkboot logs --instance {found}` says why" if found else ""


def no_longer_wanted(w: ClusterView) -> Decision | None:
    """End the launch of a canary if the group has a third image or setting by now. An instance refresh that is canceled waits
    for that.

    The group may also have the others' version: a refresh with a desired configuration changes the group only at its end.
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
