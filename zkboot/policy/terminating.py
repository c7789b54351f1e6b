"""The decisions of an instance that Auto Scaling is terminating."""

from zkboot.model import Action, Change, Decision, DiskState, Role, Server, State, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.leader import next_change
from zkboot.policy.shared import as_voters, lasting, not_adopted, say, why_it_goes
from zkboot.policy.terms import LEFT, NO_QUORUM, majority


def can_go(w: ClusterView) -> bool:
    """Whether the termination may continue: nothing is lost by it, or nothing more can be saved."""
    if holds_nothing(w):
        return True
    going_to_zero = w.group is not None and w.group.desired == 0
    if w.quorum is not None and w.record is not None and w.record.state is State.CREATED and w.group is not None:
        own = place(w)
        return own is None or own.role is Role.OBSERVER or stands_without_me(w) is not None or going_to_zero
    return going_to_zero and w.seen.quorum is None and lasting(w, NO_QUORUM, w.seen.limits.staleness)


def is_dispensable(w: ClusterView) -> bool:
    """Whether this instance is terminating, and a quorum continues without it. Its disk then needs no repair."""
    return w.seen.terminating is True and w.quorum is not None and w.group is not None and w.group.desired > 0 and can_go(w)


def asks_dns(w: ClusterView) -> bool:
    """Whether the decision depends on whether a DNS record resolves to this instance."""
    return w.seen.terminating is True and w.seen.limits.named > 0 and LEFT not in w.seen.condition_ages


def is_still_named(w: ClusterView) -> bool:
    """Whether DNS records may still send clients to this instance, which can serve them, or at least refuse them at once."""
    goes_on = w.quorum is not None and w.group is not None and w.group.desired > 0
    return w.seen.named is not False and goes_on and ((w.serves and place(w) is not None) or is_outside(w))


def to_be_named(w: ClusterView) -> tuple[Server, ...]:
    """Return the members that get DNS records: those that are not terminating, or all members if none of those serves."""
    assert w.quorum is not None
    members = w.quorum.configuration.servers
    me = w.seen.me.address if w.seen.terminating is True else ""
    staying = tuple(server for server in members if server.address != me and not w.leaving(server))
    return staying if any(server.id in w.quorum.serving for server in staying) else members


def has_left(w: ClusterView) -> bool:
    """Whether this former member is in no DNS record. From then on only the caches of clients have its address."""
    return is_outside(w) and w.seen.named is False


def is_outside(w: ClusterView) -> bool:
    """Whether Auto Scaling waits for this former member, whose server is stopped, while the other members serve."""
    own = w.group.instances.get(w.seen.me.instance_id) if w.group and w.group.desired else None
    if own is None or own.lifecycle != "Terminating:Wait" or w.quorum is None:
        return False
    return w.seen.disk.state is DiskState.DATA and not w.seen.server.running and place(w) is None


def go(w: ClusterView) -> Decision:
    """Return the next step of the termination: wait for DNS, leave the ensemble, or complete the termination hook."""
    if holds_nothing(w):
        return say(Action.LET_GO, f"{why_it_goes(w)}. It holds no cluster data, so it may go")
    if is_still_named(w):
        return stay_for_clients(w)
    own = place(w)
    if w.quorum is None:
        return to_zero(w, "no quorum serves")
    if own is None:
        return say(
            Action.LET_GO,
            f"{why_it_goes(w)}. It is not in the configuration, so its server is stopped, and it may go",
        )
    change = way_out(w, own)
    if change is None:
        return to_zero(w, "no other voter is left")
    return before_leaving(w) or leave(w, why_it_goes(w), own, change)


def before_leaving(w: ClusterView) -> Decision | None:
    """Return the reconfiguration that a terminating leader makes first if another voter is terminating too, or else None.

    The other voter might be elected next, and would cause another election when it leaves. If the ensemble has no surplus voter,
    a spare is promoted before that voter is demoted.
    """
    assert w.quorum is not None
    configuration = w.quorum.configuration
    if not (w.leads and w.own_server and w.group and w.group.desired) or w.voters_serving != configuration.voters:
        return None
    other = next((v for v in configuration.voters if v != w.own_server and w.leaving(v)), None)
    if other is None:
        return None
    if len(configuration.voters) <= w.target:
        return next_change(w) if w.spares else None  # a spare becomes a voter
    demoted = w.name(other)
    text = f"{why_it_goes(w)}. First {demoted} loses its vote: it is terminating too, and must not lead next"
    return say(Action.RECONFIGURE, text, Change((other._replace(role=Role.OBSERVER),), (), configuration.version))


def stay_for_clients(w: ClusterView) -> Decision:
    """Wait until no DNS record resolves to this instance.

    The wait lasts as long as Route 53 is unavailable, so a leader continues with its reconfigurations.
    """
    if w.leads and w.own_server is not None:
        step = next_change(w)
        if step.action is Action.RECONFIGURE:
            return step
    unknown = f"; they cannot be read: {w.seen.named.why}" if isinstance(w.seen.named, Unknown) else ""
    return say(Action.WAIT, f"waiting: {why_it_goes(w)}, which stays until the DNS records no longer lead to it{unknown}")


def leave(w: ClusterView, why: str, own: Server, change: Change) -> Decision:
    other_changes = described(w, change, own)
    return say(Action.LEAVE, f"{why}: server {own.id} leaves the configuration{other_changes}", change)


def place(w: ClusterView) -> Server | None:
    """Return this node's entry in the quorum's configuration, even if its server is not adopted yet."""
    return w.own_server or not_adopted(w)


def to_zero(w: ClusterView, left: str) -> Decision:
    """Let one of the last members of a group that scales to zero terminate, after a final backup if backups are enabled.

    Whether an older backup already holds everything is checked after the server has stopped: until then it accepts writes. A
    backup that fails is tried again until the termination hook ends.
    """
    disk = w.seen.disk
    known = w.backup
    # If the record is unknown, the backup itself checks whether the data is current.
    counts = isinstance(w.seen.record, Unknown) or w.counts(disk.identity)
    held = disk.state is DiskState.UNKNOWN or (disk.state is not DiskState.EMPTY and counts)
    due = w.seen.limits.backups and held
    if due:
        goes = "the server is stopped, a last backup is made, then termination continues"
    elif known is not None:
        goes = (
            f"the server is stopped, then termination continues; the backup {known.name} holds everything up to {known.zxid:#x}"
        )
    else:
        goes = (
            "the server is stopped, then termination continues. "
            f"WARNING: no backup of cluster {w.seen.cluster} is known; this instance's copy is deleted with it"
        )
    return say(Action.LET_GO, f"the group's desired capacity is 0 and {left}: {goes}")._replace(back_up=due)


def holds_nothing(w: ClusterView) -> bool:
    """Whether this node has an empty disk, an empty quarantine, and no entry in the quorum's configuration.

    Its server may run only as a joiner that never became a member.
    """
    disk = w.seen.disk
    if disk.state is not DiskState.EMPTY or disk.seeded or disk.archives or isinstance(w.seen.quorum, Unknown):
        return False
    return place(w) is None and (not w.seen.server.running or joiner(w))


def joiner(w: ClusterView) -> bool:
    """Whether no configuration of the generation is known to have this node as a voter."""
    if w.quorum is not None:
        return True
    return w.record is not None and not isinstance(w.seen.reports, Unknown) and all(v.id != w.own_id for v in w.voters)


def way_out(w: ClusterView, own: Server) -> Change | None:
    """Return the reconfiguration by which this node leaves, or None if the ensemble would have no quorum without it."""
    assert w.quorum is not None
    return stands_without_me(w) if own.role is Role.PARTICIPANT else Change((), (own.id,), w.quorum.configuration.version)


def stands_without_me(w: ClusterView) -> Change | None:
    """Return a reconfiguration that removes this node and the terminated voters, and promotes a spare if the target needs one.

    Return None if no such reconfiguration leaves a quorum and a majority of the target serving.
    """
    own = place(w)
    assert w.quorum is not None and own is not None
    gone = {own.id} | {v.id for v in w.terminated_voters}
    stay = [v for v in w.quorum.configuration.voters if v.id not in gone]
    serving = sum(v in w.voters_serving for v in stay)
    wanted = w.spares[:1] if len(stay) < w.target and serving >= majority(len(stay) + 1) else ()
    if not stay or serving < majority(len(stay)) or serving + len(wanted) < majority(w.target):
        return None
    return Change(as_voters(wanted), tuple(sorted(gone)), w.quorum.configuration.version)


def described(w: ClusterView, change: Change, own: Server) -> str:
    terminated = tuple(v for v in w.terminated_voters if v.id in change.leaving and v.id != own.id)
    spare = f", server {change.joining[0].id} becomes a voter" if change.joining else ""
    return (f", with the terminated {w.names(terminated)}" if terminated else "") + spare
