"""The decisions of a node that joins a serving quorum."""

from zkboot.model import Action, Change, Decision, Disk, DiskState, Role, Server, Unknown
from zkboot.policy.canary import no_longer_wanted
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.pending import without_lost_proposal
from zkboot.policy.shared import (
    hung,
    lasting,
    not_adopted,
    not_serving_for,
    say,
    to_be_adopted,
    why_it_cannot_follow,
    why_it_goes,
)
from zkboot.policy.terms import ALONE, REGISTERED


def wait_for_fact(w: ClusterView) -> Decision:
    return say(Action.WAIT, f"waiting: an ensemble serves, but it is unknown {undecided(w)}")


def undecided(w: ClusterView) -> str:
    """Return the first unknown fact that this node needs before it can join, in words, or "" if all are known."""
    if isinstance(w.seen.record, Unknown):
        return f"what the record says ({w.seen.record.why})"
    if w.seen.disk.state is DiskState.UNKNOWN:
        return f"what this node's disk holds ({w.seen.disk.why})"
    if isinstance(w.seen.group, Unknown):
        return f"which instances are terminated ({w.seen.group.why})"
    if isinstance(w.seen.terminating, Unknown):
        return f"whether Auto Scaling is terminating this instance ({w.seen.terminating.why})"
    if isinstance(w.seen.reports, Unknown):
        return f"what this node last reported ({w.seen.reports.why})"
    return ""


def is_in_the_way(w: ClusterView, disk: Disk) -> bool:
    """Whether the data on this disk must go into quarantine before the node joins. `disk` may be newer than the observation."""
    usable = w.of_generation and not w.epoch_ahead
    return disk.state is DiskState.DAMAGED or (disk.state is DiskState.DATA and not usable)


def what_is_archived(w: ClusterView) -> str:
    identity = w.seen.disk.identity
    if w.seen.disk.state is DiskState.DAMAGED:
        return "its damaged disk"
    return f"its data of generation {identity.generation}" if identity else "what its disk holds"


def join(w: ClusterView) -> Decision:
    """Return the next step of joining: start the server, wait until it is synced, or add it to the ensemble."""
    assert w.quorum is not None and w.record is not None
    if (member := not_adopted(w)) is not None:
        return to_be_adopted(w, member)
    if w.seen.terminating is True:
        return say(Action.WAIT, f"waiting: {why_it_goes(w)}, so it does not join")
    if (end := no_longer_wanted(w)) is not None:
        return end
    older = older_members(w) if w.observes else ()
    if older:
        text = f"{w.names(older)} may run an older zkboot, which could make this observer a voter"
        return say(Action.WAIT, f"waiting: {text}; it joins when all members are upgraded and have reported")
    if not runs_as_joiner(w):
        return begin(w, f"joining the ensemble led by server {w.quorum.leader}")
    if not w.in_step(w.seen.me.address):
        if hung(w):
            seconds = not_serving_for(w)
            return begin(w, f"server {w.own_id} has run {seconds:.0f} s without following: set up again and restarted")
        return say(Action.WAIT, f"waiting: server {w.own_id} does not follow server {w.quorum.leader} yet")
    if waits_alone(w) and not patience_over(w):
        return say(
            Action.WAIT,
            f"waiting: server {w.own_id} has all data; a second new server joins with it, so that one voter becomes three",
        )
    return enter(w)


def older_members(w: ClusterView) -> tuple[Server, ...]:
    """Return the members whose report does not show a zkboot that knows the observers' group.

    As the leader, such a member could make this observer a voter.
    """
    assert w.quorum is not None
    reports = {s: w.reports.get(w.instance_of(s) or "") for s in w.quorum.configuration.servers if not w.never_votes(s)}
    return tuple(s for s, report in reports.items() if not w.server_terminated(s) and (report is None or not report.observers))


def begin(w: ClusterView, text: str) -> Decision:
    """Start this node's server as a joiner. If this disk has accepted a later epoch, the leader must first prove its quorum."""
    if is_in_the_way(w, w.seen.disk):
        text += f"; {what_is_archived(w)} is archived first"
    if w.epoch_ahead:
        return say(Action.REJOIN, f"{text}; {why_it_cannot_follow(w)}")
    found = say(Action.JOIN, text)
    return without_lost_proposal(w, found) if w.of_generation else found


def runs_as_joiner(w: ClusterView) -> bool:
    """Whether the server already runs as a joiner.

    The disk is not checked, because it looks damaged while the server syncs.
    """
    return w.seen.server.running and w.claimed_id is not None and w.of_generation


def waits_alone(w: ClusterView) -> bool:
    """Whether this node needs a second joining server, so that both join a single voter in one reconfiguration.

    An ensemble of two voters would lose its quorum with either of them.
    """
    assert w.quorum is not None
    if w.record is None or w.group is None or w.own_server is not None or w.observes:
        return False
    return len(w.quorum.configuration.voters) == 1 and not w.terminated_voters and w.target >= 3 and not w.claimants


def patience_over(w: ClusterView) -> bool:
    """Whether no second joining server exists, or that server was not ready within the time that a start may take."""
    assert w.group is not None and w.quorum is not None
    members = {s.address for s in w.quorum.configuration.servers} | {w.seen.me.address}
    others = any(
        i.lifecycle in REGISTERED and i.state in ("pending", "running") and i.address not in members
        for i in w.group.instances.values()
        if i.id not in w.observers
    )
    return lasting(w, ALONE, w.seen.limits.start) or not others


def enter(w: ClusterView) -> Decision:
    """Return the reconfiguration that makes this node a member, or a wait while a living server has its id or address."""
    assert w.quorum is not None and w.own_id is not None
    configuration = w.quorum.configuration
    terminated = w.terminated_voters
    me = w.line(w.own_id, w.seen.me.address)
    alive = sum(v not in terminated and not w.leaving(v) and not w.never_votes(v) for v in configuration.voters)
    out = tuple(s.id for s in configuration.servers if s.address == me.address and s.id != me.id)
    if not all(w.server_terminated(v) for v in configuration.voters if v.id in out):
        displaced = w.names(tuple(s for s in configuration.servers if s.id in out))
        return say(Action.WAIT, f"waiting: {displaced} has this node's address and is not known to be terminated")
    before = configuration.server(me.id)
    if before is not None and not w.server_terminated(before):
        owner = w.name(before)
        return say(Action.WAIT, f"waiting: this node's id {me.id} is still that of {owner}, which is not known to be terminated")
    if w.observes or alive >= w.target:
        spare = f"a spare: {alive} voters serve the target of {w.target}"
        return say(
            Action.RECONFIGURE,
            f"joined as server {me.id}, {'an observer that never votes' if w.observes else spare}",
            Change((me._replace(role=Role.OBSERVER),), out, configuration.version),
        )
    if len(configuration.voters) == 1 and not terminated and w.target >= 3 and w.claimants:
        second = w.claimants[0]
        change = Change((me, second), out, configuration.version)
        return say(Action.RECONFIGURE, f"joined as server {me.id}, together with {w.name(second)}", change)
    replaced = next((v for v in terminated if v.id in out), terminated[0] if terminated else None)
    leaving = tuple(sorted({*out, replaced.id})) if replaced else out
    text = f", replacing {replaced.id} ({w.instance_of(replaced)} is terminated)" if replaced else ""
    return say(Action.RECONFIGURE, f"joined as server {me.id}{text}", Change((me,), leaving, configuration.version))
