"""The leader's part of `member_serving`: one change of the ensemble's members per turn."""

from zkboot.model import Action, Change, Decision, Quorum, Role, Server
from zkboot.policy.canary import about_others
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.health import better_placed, crowded_zone, is_calm
from zkboot.policy.shared import as_voters, say, why_it_goes
from zkboot.policy.terms import majority, tolerance


def why_it_stays(w: ClusterView) -> str:
    """Why an instance that Auto Scaling is terminating stays."""
    if w.seen.terminating is not True:
        return ""
    return f"; {why_it_goes(w)}, which stays until the ensemble can do without it"


def next_change(w: ClusterView) -> Decision:
    """The leader's change for this turn: the first one that applies. Terminating instances are left out."""
    assert w.quorum is not None and w.own_server is not None
    configuration = w.quorum.configuration
    voters, terminated, serving = configuration.voters, w.terminated_voters, len(w.voters_serving)

    def change(joining: tuple[Server, ...], leaving: tuple[Server, ...], reason: str) -> Decision:
        return say(Action.RECONFIGURE, reason, Change(joining, tuple(s.id for s in leaving), configuration.version))

    if terminated and w.spares:
        text = f"spare {w.name(w.spares[0])} becomes a voter in place of the terminated {w.name(terminated[0])}"
        return change(as_voters(w.spares[:1]), terminated[:1], text)
    left = len(voters) - len(terminated)
    if terminated and left and (tolerance(serving, left) > tolerance(serving, len(voters)) or len(voters) > w.target):
        return change((), terminated, f"terminated voters are removed: {w.names(terminated)}")
    staying = [v for v in voters if not w.leaving(v) and not w.never_votes(v)]
    if len(staying) < w.target and w.spares:
        # ZooKeeper requires that a majority of the new voters has all data, and it does not count observers.
        if serving < majority(len(voters) + 1):
            out = w.spares[: w.target - len(staying)]
            return change(
                (), out, f"spares {w.names(out)} are removed and join again as voters: too few voters serve to promote them"
            )
        return change(as_voters(w.spares[:1]), (), f"spare {w.name(w.spares[0])} becomes a voter: {len(staying)} of {w.target}")
    if len(staying) > w.target and (surplus := demotable(w)) is not None:
        return change(
            (surplus._replace(role=Role.OBSERVER),),
            (),
            f"{w.name(surplus)} becomes a spare: {len(voters)} voters, {w.target} wanted",
        )
    if (spare := better_placed(w)) is not None and is_calm(w):
        return change(as_voters((spare,)), (), f"spare {w.name(spare)} becomes a voter: most voters are in {crowded_zone(w)}")
    gone = tuple(o for o in configuration.observers if w.server_terminated(o))
    if gone:
        return change((), gone, f"terminated observers are removed: {w.names(gone)}")
    missing = tuple(v for v in voters if v not in w.voters_serving)
    left_over = tolerance(serving, len(voters))
    tail = (f"; not serving: {w.names(missing)}" if missing else "") + why_it_stays(w) + about_others(w)
    ids = ", ".join(str(v.id) for v in voters)
    return say(Action.HEALTHY, f"healthy: server {w.own_server.id} leads, voters {ids}; {left_over} more may fail{tail}")


def demotable(w: ClusterView) -> Server | None:
    """The voter to demote if there are more than the target: first a silent one, and a serving one only if all voters serve.

    The leader is never demoted.
    """
    assert w.quorum is not None
    quorum: Quorum = w.quorum
    stay = [v for v in quorum.configuration.voters if v.id != quorum.leader and not w.leaving(v) and not w.server_terminated(v)]
    silent = [v for v in stay if v.id not in quorum.serving]
    if silent:
        return silent[-1]
    if len(w.voters_serving) < len(quorum.configuration.voters) or not stay:
        return None
    zones = [w.zone(v) for v in quorum.configuration.voters]
    return max(stay, key=lambda v: (zones.count(w.zone(v)), v.id))
