"""The decisions of a node that is a member of a serving quorum."""

from zkboot.model import Action, Decision, DiskState, Record, Role, State, Unknown
from zkboot.policy import canary
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.joining import undecided
from zkboot.policy.leader import next_change, why_it_stays
from zkboot.policy.pending import without_lost_proposal
from zkboot.policy.shared import (
    BACK,
    hung,
    not_adopted,
    not_serving_for,
    replaced_generation,
    say,
    to_be_adopted,
    why_it_cannot_follow,
)
from zkboot.policy.terminating import leave, way_out
from zkboot.policy.terms import majority


def restore_record(w: ClusterView) -> Decision:
    """Write the missing record again from the live ensemble, or wait until a member with data does so."""
    identity = w.seen.disk.identity
    if w.own_server is not None and identity is not None:
        return say(
            Action.ADOPT,
            f"the record is missing while cluster {identity.cluster_id} serves: written again from the live ensemble",
        )
    return say(Action.WAIT, "waiting: an ensemble serves but its record is missing; one of its members writes it again")


def idle(w: ClusterView) -> bool:
    """Whether the server is stopped, or is not adopted yet and does not serve. A restart would not help in these cases."""
    return not w.seen.server.running or (not w.serves and not_adopted(w) is not None)


def start(w: ClusterView) -> Decision:
    """Start this member's stopped server with its own data, or let it join again if its disk cannot be used."""
    disk = w.seen.disk
    own = w.own_server
    assert own is not None
    if (member := not_adopted(w)) is not None:
        return to_be_adopted(w, member)
    if disk.state is DiskState.DATA and (w.of_generation or (w.record is None and disk.identity is not None and not disk.over)):
        if w.promised and (w.record is None or isinstance(w.seen.reports, Unknown)):
            fact = undecided(w)
            text = f"server {own.id} had reported an empty disk and holds data again, and it is unknown {fact}"
            return say(Action.WAIT, f"waiting: {text}")
        if w.promised and w.own_report is not None and w.own_report.last:
            return say(Action.WITHDRAW, BACK)
        if w.promised:
            return say(
                Action.WITHDRAW,
                f"server {own.id} had reported an empty disk and holds data again: the report is corrected first",
            )
        return without_lost_proposal(
            w, say(Action.START, f"server {own.id} is in the configuration and stopped: started with its data")
        )
    if w.record is None:
        return say(
            Action.WAIT,
            f"waiting: server {own.id} has no usable disk ({disk.state}{replaced_generation(w)}), "
            f"and the record is {why(w.seen.record)}",
        )
    if disk.state is DiskState.EMPTY:
        return say(Action.REJOIN, f"server {own.id} is in the configuration, but its disk is empty: the server joins again")
    held = disk.why if disk.state is DiskState.DAMAGED else "data of another generation"
    return say(
        Action.REJOIN,
        f"server {own.id} is in the configuration, but its disk cannot be used ({held}): "
        "the disk is archived, and the server joins again",
    )


def wait_or_restart(w: ClusterView) -> Decision:
    """Wait for this member's running server to serve. After the start timeout, restart the server or let it join again."""
    assert w.own_server is not None
    disk = w.seen.disk
    if (end := canary.no_longer_wanted(w)) is not None:
        return end
    if not hung(w):
        seen = "leads by an outdated configuration" if w.leads_by_old_configuration else "runs but does not serve yet"
        return say(Action.WAIT, f"waiting: server {w.own_server.id} {seen}")
    seconds = round(not_serving_for(w))
    if w.leads_by_old_configuration:
        text = f"server {w.own_server.id} has led by an outdated configuration for {seconds} s"
    else:
        text = f"server {w.own_server.id} has run {seconds} s without serving while a quorum does"
    if disk.state is DiskState.DATA and w.epoch_ahead:
        cause = why_it_cannot_follow(w)
        return say(Action.REJOIN, f"{text}, because {cause}: the disk is archived, and the server joins again")
    if disk.state is DiskState.DATA and (w.of_generation or (w.record is None and not disk.over)):
        return without_lost_proposal(w, say(Action.RESTART, f"{text}: restarted"))
    if disk.state is DiskState.UNKNOWN or w.record is None:
        return say(Action.WAIT, f"waiting: {text}, and it is unknown {undecided(w)}")
    held = "of another generation" if disk.state is DiskState.DATA else disk.state
    old = "" if disk.state is DiskState.EMPTY else ", after the disk is archived"
    return say(Action.REJOIN, f"{text}, and its disk is {held}: it joins again{old}")


def serve(w: ClusterView) -> Decision:
    """Return a serving member's routine duty. If none is due, handle a pending adoption, a damaged disk or a surplus vote."""
    found = serving_member(w)
    if found.action is not Action.HEALTHY:
        return found
    if (member := not_adopted(w)) is not None:
        return to_be_adopted(w, member)
    if w.seen.disk.state is DiskState.DAMAGED:
        return serves_from_memory(w)
    return stops_voting(w) or found


def stops_voting(w: ClusterView) -> Decision | None:
    """Leave the ensemble to join again as an observer, if this instance of the observers' group votes. Else return None.

    Such an instance votes only after it began a generation with its data, and only until enough other voters serve.
    """
    assert w.own_server is not None
    if not w.observes or w.own_server.role is Role.OBSERVER or w.record is None or w.seen.terminating is not False:
        return None
    others = [v for v in w.voters_serving if not w.never_votes(v)]
    change = way_out(w, w.own_server) if len(others) >= w.target else None
    text = f"{len(others)} other voters serve, and this instance is to be an observer"
    return leave(w, f"{text}, as which it joins again", w.own_server, change) if change is not None else None


def serves_from_memory(w: ClusterView) -> Decision:
    """Let a serving member with a damaged disk leave and join again, as soon as the other members are a quorum without it.

    Its server runs from memory, but could not start again.
    """
    assert w.own_server is not None
    damage = w.seen.disk.why
    text = f"server {w.own_server.id} serves from memory because its disk is damaged ({damage})"
    if w.seen.terminating is True:
        return say(Action.WAIT, f"waiting: {text}{why_it_stays(w)}")
    if w.record is None or w.group is None or isinstance(w.seen.terminating, Unknown):
        return say(Action.WAIT, f"waiting: {text}; before it joins again, it must be known {undecided(w)}")
    change = way_out(w, w.own_server)
    if change is None:
        then = "the group has grown to three" if w.target < 3 else "the ensemble has a quorum without it"
        return say(Action.WAIT, f"waiting: {text}; it joins again as soon as {then}")
    return leave(w, f"{text}, and joins again", w.own_server, change)


def serving_member(w: ClusterView) -> Decision:
    """Return the first duty that is due: prove the quorum, mark the generation created, end the launch, or reconfigure."""
    assert w.quorum is not None and w.own_server is not None
    own = w.own_server
    record = w.record
    if w.leads and not w.quorum.proved and record is not None:
        return say(Action.PROVE, f"server {own.id} leads generation {record.generation}: a test write proves the quorum")
    if w.leads and not w.quorum.proved:
        record_status = why(w.seen.record)
        return say(Action.WAIT, f"waiting: server {own.id} leads, and the record to prove it by is {record_status}")
    if record is not None and w.group is not None:
        if record.state is not State.CREATED:
            return count_created(w, record)
        if launching(w):
            return (
                canary.no_longer_wanted(w)
                or canary.still_compared(w)
                or say(
                    Action.LET_IN,
                    f"server {own.id} serves as a member: Auto Scaling may put this instance into service",
                )
            )
        if w.leads:
            return next_change(w)
    voters = ", ".join(str(v.id) for v in w.quorum.configuration.voters)
    notes = why_it_stays(w) + canary.about_others(w)
    return say(Action.HEALTHY, f"healthy: server {own.id} serves as {w.seen.server.mode}, voters {voters}{notes}")


def count_created(w: ClusterView, record: Record) -> Decision:
    """Mark the generation as created if a majority of the target serves. Until then the leader adds voters, and others wait."""
    serving = len(w.voters_serving)
    needed = majority(w.target)
    if serving >= needed:
        return say(Action.SET_CREATED, f"{serving} of {w.target} voters serve: generation {record.generation} is created")
    if w.leads:
        step = next_change(w)
        if step.action is Action.RECONFIGURE:
            return step
    return say(Action.WAIT, f"waiting: {serving} of {w.target} voters serve; generation {record.generation} needs {needed}")


def launching(w: ClusterView) -> bool:
    assert w.group is not None
    instance = w.group.instances.get(w.seen.me.instance_id)
    return instance is not None and instance.lifecycle == "Pending:Wait"


def why(fact: object) -> str:
    return f"unknown ({fact.why})" if isinstance(fact, Unknown) else "known"
