"""Gathers the facts of one turn. It decides nothing and writes nothing. A fact that could not be learned is `Unknown`.

The order matters: first the record, then this node's disk, then EC2, then all reports twice until both passes return the same
ETags. A decision is then written by compare-and-set against the same revision of the record. So no node that was counted as lost
can have started again meanwhile.
"""

import os
from collections.abc import Callable, Mapping
from typing import NamedTuple, TypeVar

from zkboot.errors import UnknownFact
from zkboot.host.logs import where_to_look
from zkboot.loop.memory import Notes
from zkboot.loop.vitals import own_vitals, pulse_of, with_others
from zkboot.model import (
    SERVING,
    Backup,
    Configuration,
    Disk,
    DiskState,
    Foreign,
    Group,
    Identity,
    Level,
    Me,
    Mode,
    Observation,
    Places,
    Quorum,
    Record,
    Report,
    Server,
    State,
    Symptom,
    Unknown,
)
from zkboot.policy import canary, losses, plan, reported, rolling
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.majority_lost import may_lose_writes
from zkboot.policy.ranking import Rank
from zkboot.policy.shared import hung
from zkboot.policy.table import BY_NUMBER
from zkboot.policy.terminating import asks_dns
from zkboot.policy.terms import majority, unclaimed
from zkboot.policy.trust import damaged_if_foreign, deleted_beneath, is_ours, is_outdated
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.tls.wish import wished
from zkboot.world import Peer, World
from zkboot.zookeeper.fourletter import WHITELIST

PASSES = 4  # over the reports, until two agree: several nodes often report at the same time

NOBODY: Mapping[str, Peer | None] = {}

T = TypeVar("T")


class Seen(NamedTuple):
    """An observation, the ETag of its record for a later compare-and-set, and the servers' answers by address."""

    observation: Observation
    etag: str
    peers: Mapping[str, Peer | None] = NOBODY


def learn(ask: Callable[[], T]) -> T | Unknown:
    """The fact, or why it could not be learned."""
    try:
        return ask()
    except UnknownFact as e:
        return Unknown(str(e))


def observe(world: World, settings: Settings, notes: Notes) -> Seen:
    """Gather all facts once. Raises UnknownFact only if this node cannot learn its own identity."""
    me = own_identity(world, notes)
    found = learn(lambda: records.read_dated(world.store, settings.cluster))
    record, etag, date = (found, "", 0.0) if isinstance(found, Unknown) else (found or (None, "", 0.0))
    disk, server = damaged_if_foreign(world.disk.read(), record, me.instance_id), world.server.process()
    if "copied" in notes.state:
        disk = disk._replace(server_id=None)
    terminating = world.asked_to_leave or learn(world.metadata.terminating)
    named = named_in(record) if isinstance(record, Record) else frozenset()
    # Voters of an older configuration may be known only by their reports, which the previous turn has read.
    asked = named | {me.instance_id, *notes.state.get("reporters", ())}
    group = learn(lambda: world.group.describe(asked))
    gone = of_terminated(me, record, group)  # to wait for an answer of these would take a second in each turn
    peers = {**dict.fromkeys(gone), **world.server.ask(candidates(me, disk, record, group) - gone)}
    begins = isinstance(record, Record) and record.state is not State.CREATED and server.age < settings.timing.start_limit
    managed = disk.identity is not None or (disk.state is DiskState.UNKNOWN and "created" in notes.state)
    in_use = server.mode in SERVING and managed and not begins
    vitals = own_vitals(notes, server, pulse_of(world, me.address) if in_use else None, settings.timing.start_limit)
    stalled = me.address if vitals.symptom is Symptom.STALLED else ""
    quorum, foreign = find_quorum(world, me, disk, record, peers, stalled)
    serving = peers.get(me.address) if isinstance(quorum, Quorum) else None
    disk = damaged_if_deleted(disk, serving, notes, settings.limits().staleness)
    strangers = unclaimed(record, quorum.configuration) if isinstance(record, Record) and isinstance(quorum, Quorum) else ()
    reports = read_reports(world, settings, me, quorum, strangers, isinstance(group, Group) and me.instance_id in group.observers)
    if not isinstance(reports, Unknown):
        notes.state["reporters"] = reporters(reports, quorum, strangers)
    archives = f"{os.path.dirname(settings.node.data_dir)}/archive"
    seen = Observation(
        me=me,
        limits=settings.limits(),
        cluster=settings.cluster,
        terminating=terminating,
        record=record,
        reports=reports,
        group=group,
        witnesses=(),
        backup=None,
        disk=disk,
        server=server,
        quorum=quorum,
        foreign=foreign,
        date=date,
        condition_ages=notes.condition_ages(),
        restarts=notes.state.get("restarts", 0),
        bucket=settings.aws.bucket,
        places=Places(settings.aws.launch_hook, settings.aws.termination_hook, archives, where_to_look(settings)),
        vitals=vitals,
        starts=notes.state.get("starts", 0),
        since_start=notes.since("started"),
        since_report=notes.since("reported"),
        tls_wish=tls_wish(world, settings),
        asked_to_leave=world.asked_to_leave,
    )
    if record is None:
        # The record is written before all other traces of a cluster. So these count only if there is still no record afterwards.
        found_there = learn(lambda: witnesses(world, settings))
        if isinstance(found_there, Unknown):
            seen = seen._replace(witnesses=found_there)
        else:
            seen = seen._replace(witnesses=(*filter(None, found_there), *serving_unrecorded(peers)), parameter=found_there[0])
        again = learn(lambda: records.exists(world.store, settings.cluster))
        if isinstance(again, Unknown):
            seen = seen._replace(record=again)
        elif again:
            return observe(world, settings, notes)
    seen = with_wishes(world, settings, with_late_answer(world, seen))
    note_restart(notes, ClusterView(seen))
    seen = with_backup(world, with_others(world, ClusterView(seen), peers))
    if asks_dns(ClusterView(seen)):
        seen = seen._replace(named=learn(lambda: world.names.lead_to(me.address)))
    if canary.is_compared(ClusterView(seen)):
        assert isinstance(quorum, Quorum)
        leader = next(s.address for s in quorum.configuration.servers if s.id == quorum.leader)
        seen = seen._replace(comparison=learn(lambda: world.server.compare(me.address, leader)))
    return Seen(seen, etag, peers)


def with_late_answer(world: World, seen: Observation) -> Observation:
    """The observation with a late answer of this node's server, before that is stopped as hung. It may only be overloaded."""
    if not seen.server.unanswered or not hung(ClusterView(seen)):
        return seen
    again = world.server.process(patient=True)
    return seen if again.mode is Mode.NONE else seen._replace(server=again)


def tls_wish(world: World, settings: Settings) -> Level:
    """Without the setting only this node's own level counts, so that a member in plain text never switches unasked."""
    level = learn(world.tls.level)
    return wished(settings.zookeeper, [Level.PLAIN if isinstance(level, Unknown) else level])


def with_wishes(world: World, settings: Settings, seen: Observation) -> Observation:
    """The observation with all reports, if this member could take a step of TLS now. They tell what the others wish."""
    view = ClusterView(seen)
    if not view.wishes_other_tls or rolling.unsettled(view):
        return seen
    reports = learn(lambda: records.read_reports(world.store, settings.cluster))
    return seen if isinstance(reports, Unknown) else seen._replace(reports=reports | view.reports)


def note_restart(notes: Notes, view: ClusterView) -> None:
    """Nobody tells a member when its turn has come. So it looks every minute while it has a restart ahead."""
    if view.record is not None:
        notes.state["restart_due"] = rolling.is_coming(view)


def damaged_if_deleted(disk: Disk, server: Peer | None, notes: Notes, patience: float) -> Disk:
    """The disk, marked as damaged if files were deleted beneath this node's server. `server` is its answer, in a quorum.

    The server goes on with its open files, but after its next start it would lack what it has acknowledged. Two turns must find
    this, more than `patience` seconds apart: a server may serve its first transaction shortly before it has a log.
    """
    deleted = deleted_beneath(disk, server.zxid) if server is not None else ""
    if not deleted:
        notes.state.pop("deleted", None)
        return disk
    if "deleted" not in notes.state:
        notes.mark("deleted")
    return disk._replace(state=DiskState.DAMAGED, why=deleted) if notes.since("deleted") > patience else disk


def with_backup(world: World, seen: Observation) -> Observation:
    """The observation with the newest backup, if that can matter and was not found before."""
    record = seen.record
    if seen.backup is not None or not isinstance(record, Record) or not backup_decides(seen):
        return seen
    seen = seen._replace(moved=world.backups.moved(record.cluster_id))
    seen = seen._replace(backup=learn(lambda: best_backup(world, ClusterView(reported(seen)[1]), record)))
    return seen if seen.moved else with_copy(world, seen, record)


def with_copy(world: World, seen: Observation, record: Record) -> Observation:
    """The observation with what the second bucket has, if the turn would otherwise halt, or go on without a proof."""
    row, view = plan(seen).name, ClusterView(reported(seen)[1])
    at_hand = max([view.backup.zxid if view.backup else 0, *(held.rank[1] for held in view.holdings)])
    if row in ("reseed", "restore") and may_lose_writes(view):
        seen = seen._replace(copy_ahead=learn(lambda: world.backups.copy_ahead(record.cluster_id, at_hand)))
        row = plan(seen).name
    return seen._replace(copy=world.backups.better_copy(record.cluster_id, at_hand)) if row == "operator_chooses" else seen


def best_backup(world: World, view: ClusterView, record: Record) -> Backup | None:
    """The state in the bucket that is proved to have every acknowledged write; else the newest one. Raises UnknownFact."""

    def reaching(ends: list[Rank]) -> Backup | None:
        states = ((epoch, world.backups.reaching(record.cluster_id, zxid)) for epoch, zxid in ends)
        return next((found._replace(epoch=epoch) for epoch, found in states if found), None)

    if proved := reaching(losses.wanted_ends(view)):
        return proved
    newest = world.backups.newest(record.cluster_id)
    return (reaching(losses.reported_ends(view, newest.zxid)) if newest else None) or newest


def backup_decides(seen: Observation) -> bool:
    """Whether a backup can matter for the decision: too few voters remain, or the group's last members are terminating.

    It does not matter while an operator command is in progress or a seed is at work: a row of the policy above those that compare
    backups decides then, and the search for the newest backup would only delay the turn.
    """
    view = ClusterView(seen)
    if view.group is None or isinstance(seen.reports, Unknown):
        return False
    if seen.terminating is True and view.group.desired == 0:
        return True
    return seen.quorum is None and BY_NUMBER[plan(seen).row].compares_backups


def named_in(record: Record) -> frozenset[str]:
    """All instances that the record names. The seed, or the node of an operator command, may have no server id."""
    operator = {record.intent.instance_id} if record.intent else set()
    return frozenset({*(c.instance_id for c in record.members.values()), record.seed, *operator}) - {""}


def own_identity(world: World, notes: Notes) -> Me:
    """This node's identity from the instance metadata; if that does not answer, from the notes."""
    try:
        me = world.metadata.me()
    except UnknownFact:
        kept = notes.me()
        if kept is None:
            raise
        return kept
    notes.keep_me(me)
    return me


def read_reports(
    world: World,
    settings: Settings,
    me: Me,
    quorum: Quorum | None | Unknown,
    strangers: tuple[Server, ...],
    observes: bool = False,
) -> dict[str, Report] | Unknown:
    """The reports that this turn needs.

    With a quorum that is usually this node's own report. All reports are needed if a member's instance is known only by its
    report, or if this node needs a second new server to join a single voter with. A new observer finds in them which zkboot the
    members run. Without a quorum all reports are read, in two passes that must agree.
    """
    if strangers or needs_second_server(me, quorum) or (observes and is_new(me, quorum)):
        return learn(lambda: records.read_reports(world.store, settings.cluster))
    if isinstance(quorum, Quorum):
        own = learn(lambda: records.read_report(world.store, settings.cluster, me.instance_id))
        return own if isinstance(own, Unknown) else ({me.instance_id: own} if own else {})
    return learn(lambda: settled_reports(world, settings, me))


def settled_reports(world: World, settings: Settings, me: Me) -> dict[str, Report]:
    """All reports, as two passes in a row found them. Raises UnknownFact."""
    listed, changed = records.list_reports(world.store, settings.cluster), list[str]()
    for _ in range(PASSES - 1):
        reports = records.read_reports(world.store, settings.cluster, listed)
        listed = records.list_reports(world.store, settings.cluster)
        if not (changed := rewritten(reports, {i: entry.etag for i, entry in listed.items()}, me)):
            return reports
    raise UnknownFact(f"the reports of {', '.join(changed)} are just being written")


def rewritten(reports: Mapping[str, Report], etags: Mapping[str, str], me: Me) -> list[str]:
    """The other instances whose reports were written, changed or deleted since they were read. `etags` is a newer listing."""
    either = etags.keys() | reports.keys()
    return sorted(i for i in either if i != me.instance_id and (i not in reports or etags.get(i) != reports[i].etag))


def needs_second_server(me: Me, quorum: Quorum | None | Unknown) -> bool:
    return isinstance(quorum, Quorum) and len(quorum.configuration.voters) == 1 and is_new(me, quorum)


def is_new(me: Me, quorum: Quorum | None | Unknown) -> bool:
    """Whether a quorum serves whose configuration does not have this node's address."""
    return isinstance(quorum, Quorum) and all(s.address != me.address for s in quorum.configuration.servers)


def reporters(reports: dict[str, Report], quorum: Quorum | None | Unknown, strangers: tuple[Server, ...]) -> list[str]:
    """The instances that the next turn asks EC2 about, besides those in the record."""
    places = {s.address for s in strangers}
    return sorted(i for i, r in reports.items() if not isinstance(quorum, Quorum) or r.address in places)


def witnesses(world: World, settings: Settings) -> tuple[str, str]:
    """Traces of a cluster outside its record, in SSM and among the backups; "" for none."""
    value = world.store.secret(settings.aws.witness)
    return "" if value is None else f"the parameter {settings.aws.witness} (cluster {value})", world.backups.traces()


def serving_unrecorded(peers: dict[str, Peer | None]) -> tuple[str, ...]:
    """A server that serves in this group without a record: it belongs to an ensemble that was built without zkboot."""
    serving = (a for a, p in sorted(peers.items()) if p is not None and p.mode is not Mode.NONE)
    return tuple(f"a server that serves at {a}" for a in serving)[:1]


def find_quorum(
    world: World, me: Me, disk: Disk, record: Record | None | Unknown, peers: dict[str, Peer | None], stalled: str = ""
) -> tuple[Quorum | None | Unknown, Foreign | None]:
    """Find the leader of this cluster and generation and its members, and a foreign leader that claims this node's server.

    No time is lost with a leader at the address `stalled`.
    """
    leaders = {
        a: p
        for a, p in peers.items()
        if p is not None and p.mode is Mode.LEADER and 1 + p.synced_followers >= majority(p.quorum_size)
    }
    expected = Identity(record.cluster_id, record.generation) if isinstance(record, Record) else disk.identity
    found: Quorum | None | Unknown = None
    foreign = None
    for address, leader in leaders.items():
        if leader.late:
            found = found or Unknown(f"the leader at {address} answers `mntr` too late: raise timing.ask_timeout if this lasts")
            continue
        if not leader.quorum_size:
            found = found or Unknown(f"the leader at {address} refuses `mntr`: write {WHITELIST} into its zoo.cfg, restart it")
            continue
        if address == stalled:
            found = found or Unknown(f"the leader at {address} commits nothing")
            continue
        view = learn(lambda at=address: world.server.view(at))  # type: ignore[misc]
        if isinstance(view, Unknown):
            found = found or Unknown(f"the leader at {address} answers, but its configuration could not be read: {view.why}")
            continue
        if is_ours(view.identity, expected, own=address == me.address and disk.identity == expected):
            if is_outdated(disk, expected, view.configuration, leader.epoch):
                continue
            if not isinstance(found, Quorum) or view.configuration.version > found.configuration.version:
                more = frozenset(s.address for s in view.configuration.servers) - peers.keys()
                everyone = {**peers, **(world.server.ask(more) if more else {})}
                found = assemble(address, everyone, view.configuration, view.identity == expected)
        elif view.identity is not None and expected is not None and view.identity.cluster_id != expected.cluster_id:
            own = view.configuration.server(disk.server_id) if disk.server_id is not None else None
            if own is not None and own.address == me.address:
                foreign = Foreign(address, view.identity.cluster_id)
    return found, foreign


def candidates(me: Me, disk: Disk, record: Record | None | Unknown, group: Group | Unknown) -> frozenset[str]:
    """Every address at which a member may answer."""
    found = {me.address}
    if isinstance(record, Record):
        found |= {c.address for c in record.members.values()}
    if isinstance(group, Group):
        found |= {i.address for i in group.instances.values() if i.lifecycle and i.state == "running" and i.address}
    for configuration in (disk.data.committed, disk.data.pending) if disk.data else ():
        found |= {s.address for s in configuration.servers} if configuration else set()
    return frozenset(found)


def of_terminated(me: Me, record: Record | None | Unknown, group: Group | Unknown) -> frozenset[str]:
    """The addresses that only terminated members have. AWS gives the address of a terminated instance to a new one later."""
    if not isinstance(record, Record) or isinstance(group, Unknown):
        return frozenset()
    ended = {i.id for i in group.instances.values() if i.state == "terminated"}
    claims = record.members.values()
    used = {me.address, *(c.address for c in claims if c.instance_id not in ended)}
    used |= {i.address for i in group.instances.values() if i.id not in ended}
    return frozenset(c.address for c in claims) - used


def assemble(leader: str, peers: dict[str, Peer | None], configuration: Configuration, proved: bool) -> Quorum | None:
    serving = {a for a, p in peers.items() if p is not None and p.mode in SERVING}
    leading = next((s.id for s in configuration.servers if s.address == leader), None)
    leads = peers.get(leader)
    if leading is None or leads is None:
        return None  # a leader that is not in its own configuration is leaving
    return Quorum(
        leader=leading,
        epoch=leads.epoch,
        configuration=configuration,
        serving=frozenset(s.id for s in configuration.servers if s.address in serving),
        synced=frozenset(serving - {leader}),
        proved=proved,
        znodes=leads.znodes,
    )
