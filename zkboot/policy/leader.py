"""The leader's part of the row `member_serving`: at most one reconfiguration in each cycle."""

from zkboot.model import Action, Change, Decision, Quorum, Role, Server
from zkboot.policy.canary import about_others
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.health import better_placed, crowded_zone, is_calm
from zkboot.policy.shared import as_voters, say, why_it_goes
from zkboot.policy.terms import majority, tolerance


def why_it_stays(w: ClusterView) -> str:
    """Return the suffix of a message that says why this terminating instance still stays, or "" if it is not terminating."""
    if w.seen.terminating is not True:
        return ""
    return f"; {why_it_goes(w)}, which stays until the ensemble can do without it"


def next_change(w: ClusterView) -> Decision:
    """Return the first reconfiguration that is due, or the healthy decision if none is.

    The leader does not remove a terminating member that serves: such a member leaves by itself.
    """
    assert w.quorum is not None and w.own_server is not None
    configuration = w.quorum.configuration
    voters = configuration.voters
    terminated = w.terminated_voters
    serving = len(w.voters_serving)

    def change(joining: tuple[Server, ...], leaving: tuple[Server, ...], reason: str) -> Decision:
        return say(Action.RECONFIGURE, reason, Change(joining, tuple(s.id for s in leaving), configuration.version))

    if terminated and w.spares:
        promoted = w.name(w.spares[0])
        text = f"spare {promoted} becomes a voter in place of the terminated {w.name(terminated[0])}"
        return change(as_voters(w.spares[:1]), terminated[:1], text)
    if are_a_burden(w, terminated):
        return change((), terminated, f"terminated voters are removed: {w.names(terminated)}")
    given_up = tuple(v for v in voters if v in terminated or (w.leaving(v) and v.id not in w.quorum.serving))
    # A majority follows every leader. So if fewer voters seem to serve, this node has missed some answers.
    if serving >= majority(len(voters)) and are_a_burden(w, given_up):
        # EC2 cannot call an instance terminated while its zone is lost. As an observer it can still come back, and leave.
        silent = next(v for v in given_up if v not in terminated)
        text = f"{w.name(silent)} loses its vote: it does not serve, and Auto Scaling is terminating its instance"
        return change((silent._replace(role=Role.OBSERVER),), (), text)
    staying = [v for v in voters if not w.leaving(v) and not w.never_votes(v)]
    if len(staying) < w.target and w.spares:
        # ZooKeeper requires that a majority of the new voters has all data, and it does not count observers.
        if serving < majority(len(voters) + 1):
            out = w.spares[: w.target - len(staying)]
            removed = w.names(out)
            return change((), out, f"spares {removed} are removed and join again as voters: too few voters serve to promote them")
        promoted = w.name(w.spares[0])
        return change(as_voters(w.spares[:1]), (), f"spare {promoted} becomes a voter: {len(staying)} of {w.target}")
    surplus = demotable(w) if len(staying) > w.target else None
    if surplus is not None:
        return change(
            (surplus._replace(role=Role.OBSERVER),),
            (),
            f"{w.name(surplus)} becomes a spare: {len(voters)} voters, {w.target} wanted",
        )
    spare = better_placed(w)
    if spare is not None and is_calm(w):
        return change(as_voters((spare,)), (), f"spare {w.name(spare)} becomes a voter: most voters are in {crowded_zone(w)}")
    gone = tuple(o for o in configuration.observers if w.server_terminated(o))
    if gone:
        return change((), gone, f"terminated observers are removed: {w.names(gone)}")
    missing = tuple(v for v in voters if v not in w.voters_serving)
    left_over = tolerance(serving, len(voters))
    tail = (f"; not serving: {w.names(missing)}" if missing else "") + why_it_stays(w) + about_others(w)
    ids = ", ".join(str(v.id) for v in voters)
    return say(Action.HEALTHY, f"healthy: server {w.own_server.id} leads, voters {ids}; {left_over} more may fail{tail}")


def are_a_burden(w: ClusterView, silent: tuple[Server, ...]) -> bool:
    """Whether the ensemble would tolerate more failures without those voters, or has more voters than the target."""
    assert w.quorum is not None
    voters = len(w.quorum.configuration.voters)
    serving = len(w.voters_serving)
    stronger = tolerance(serving, voters - len(silent)) > tolerance(serving, voters)
    return 0 < len(silent) < voters and (stronger or voters > w.target)


def demotable(w: ClusterView) -> Server | None:
    """Return the voter to demote if there are more voters than the target, or None.

    An unresponsive voter comes first. A serving voter is demoted only if all voters serve. The leader is never demoted.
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
