"""This module gathers the facts of one cycle, and decides and writes nothing. A fact that could not be read is `Unknown`.

The order matters: first the record, then this node's disk, then EC2, then all reports until two listings return the same ETags.
A decision is then written by compare-and-set against the same revision of the record. So no node that was counted as lost can
have started again meanwhile.
"""

import os
from collections.abc import Mapping
from typing import NamedTuple

from zkboot.errors import UnknownFact
from zkboot.host.logs import where_to_look
from zkboot.loop.backup_lookup import with_backup
from zkboot.loop.memory import Notes
from zkboot.loop.quorum_discovery import candidates, find_quorum, of_terminated
from zkboot.loop.report_reading import read_reports, reporters
from zkboot.loop.unknown_facts import learn
from zkboot.loop.vitals import own_vitals, pulse_of, with_others
from zkboot.model import (
    SERVING_MODES,
    ClusterRecord,
    Disk,
    DiskState,
    GenerationState,
    Group,
    LocalNode,
    Mode,
    Observation,
    Quorum,
    ResourceNames,
    Symptom,
    TlsStage,
    Unknown,
)
from zkboot.node_protocols import Peer
from zkboot.policy import canary, rolling_restart
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import server_start_has_timed_out
from zkboot.policy.terminating import needs_dns_lookup
from zkboot.policy.terms import servers_without_claim
from zkboot.policy.trust import describe_files_deleted_while_serving, mark_damaged_if_foreign_disk
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.tls.wish import wished
from zkboot.world import World

NOBODY: Mapping[str, Peer | None] = {}


class Seen(NamedTuple):
    """An observation, with the record's ETag for a later compare-and-set, and the servers' answers by address."""

    observation: Observation
    etag: str
    peers: Mapping[str, Peer | None] = NOBODY


def observe(world: World, settings: Settings, notes: Notes) -> Seen:
    """Gather all facts once. Raises UnknownFact only if this node cannot read its own identity."""
    me = own_identity(world, notes)
    record, etag, date = read_record_or_unknown(world, settings)
    disk = mark_damaged_if_foreign_disk(world.disk.read(), record, me.instance_id)
    server = world.server.process()
    if "copied" in notes.state:
        disk = disk._replace(server_id=None)
    terminating = world.asked_to_leave or learn(world.metadata.terminating)

    recorded_ids = named_in(record) if isinstance(record, ClusterRecord) else frozenset()
    # Voters of an older configuration may be known only by their reports, which the previous cycle has read.
    instance_ids = recorded_ids | {me.instance_id, *notes.state.get("reporters", ())}
    group = learn(lambda: world.group.describe(instance_ids))

    # Terminated members are not queried: waiting for their answer would take a second in each cycle.
    dead_addresses = of_terminated(me, record, group)
    peers = {**dict.fromkeys(dead_addresses), **world.server.ask(candidates(me, disk, record, group) - dead_addresses)}

    start_limit = settings.timing.start_limit
    is_generation_starting = (
        isinstance(record, ClusterRecord) and record.state is not GenerationState.CREATED and server.age < start_limit
    )
    is_managed = disk.identity is not None or (disk.state is DiskState.UNKNOWN and "created" in notes.state)
    should_probe = server.mode in SERVING_MODES and is_managed and not is_generation_starting
    vitals = own_vitals(notes, server, pulse_of(world, me.address) if should_probe else None, start_limit)

    stalled_address = me.address if vitals.symptom is Symptom.STALLED else ""
    quorum, foreign = find_quorum(world, me, disk, record, peers, stalled_address)
    own_stats = peers.get(me.address) if isinstance(quorum, Quorum) else None
    disk = damaged_if_deleted(disk, own_stats, notes, settings.limits().staleness)

    strangers = (
        servers_without_claim(record, quorum.configuration)
        if isinstance(record, ClusterRecord) and isinstance(quorum, Quorum)
        else ()
    )
    is_observer = isinstance(group, Group) and me.instance_id in group.observers
    reports = read_reports(world, settings, me, quorum, strangers, is_observer)
    if not isinstance(reports, Unknown):
        notes.state["reporters"] = reporters(reports, quorum, strangers)

    quarantine_folder = f"{os.path.dirname(settings.node.data_dir)}/archive"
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
        resource_names=ResourceNames(
            settings.aws.launch_hook, settings.aws.termination_hook, quarantine_folder, where_to_look(settings)
        ),
        health=vitals,
        rapid_starts=notes.state.get("starts", 0),
        seconds_since_start=notes.since("started"),
        seconds_since_report=notes.since("reported"),
        desired_tls_stage=tls_wish(world, settings),
        asked_to_leave=world.asked_to_leave,
    )
    if record is None:
        # The record is written before all other traces of a cluster. So traces count only if there is still no record afterwards.
        seen = add_cluster_traces(world, settings, seen, peers)
        has_record = learn(lambda: records.exists(world.store, settings.cluster))
        if isinstance(has_record, Unknown):
            seen = seen._replace(record=has_record)
        elif has_record:
            return observe(world, settings, notes)
    seen = with_wishes(world, settings, with_late_answer(world, seen))
    note_restart(notes, ClusterView(seen))
    seen = with_backup(world, with_others(world, ClusterView(seen), peers))
    if needs_dns_lookup(ClusterView(seen)):
        seen = seen._replace(listed_in_dns=learn(lambda: world.names.lead_to(me.address)))
    if canary.is_canary_under_comparison(ClusterView(seen)):
        assert isinstance(quorum, Quorum)
        leader_address = next(s.address for s in quorum.configuration.servers if s.id == quorum.leader)
        seen = seen._replace(comparison=learn(lambda: world.server.compare(me.address, leader_address)))
    return Seen(seen, etag, peers)


def read_record_or_unknown(world: World, settings: Settings) -> tuple[ClusterRecord | None | Unknown, str, float]:
    """Return the cluster record, its ETag and the store's time. Without a record, the ETag is "" and the time is 0."""
    dated_record = learn(lambda: records.read_dated(world.store, settings.cluster))
    if dated_record is None or isinstance(dated_record, Unknown):
        return dated_record, "", 0.0
    return dated_record


def add_cluster_traces(world: World, settings: Settings, seen: Observation, server_stats: dict[str, Peer | None]) -> Observation:
    """Add the signs that a cluster exists although its record is missing: the cluster id marker, backups, a serving server."""
    traces = learn(lambda: witnesses(world, settings))
    if isinstance(traces, Unknown):
        return seen._replace(witnesses=traces)
    return seen._replace(witnesses=(*filter(None, traces), *serving_unrecorded(server_stats)), ssm_marker=traces[0])


def with_late_answer(world: World, seen: Observation) -> Observation:
    """Query this node's server again with a longer timeout before it is stopped as hung: the server may only be overloaded."""
    if not seen.server.unresponsive or not server_start_has_timed_out(ClusterView(seen)):
        return seen
    again = world.server.process(patient=True)
    return seen if again.mode is Mode.NONE else seen._replace(server=again)


def tls_wish(world: World, settings: Settings) -> TlsStage:
    """Return the TLS stage that this node wants to reach.

    Without the setting only this node's own stage counts, so that a member in plain text never switches unasked.
    """
    level = learn(world.tls.level)
    return wished(settings.zookeeper, [TlsStage.PLAIN if isinstance(level, Unknown) else level])


def with_wishes(world: World, settings: Settings, seen: Observation) -> Observation:
    """Add all reports if this member could move to another TLS stage now. The reports tell which stage the other members want."""
    view = ClusterView(seen)
    if not view.needs_tls_stage_change or rolling_restart.why_no_member_may_restart(view):
        return seen
    reports = learn(lambda: records.read_reports(world.store, settings.cluster))
    return seen if isinstance(reports, Unknown) else seen._replace(reports=reports | view.reports)


def note_restart(notes: Notes, view: ClusterView) -> None:
    """Store whether this member has a rolling restart ahead.

    Nobody notifies a member when it is next, so such a member runs a full check every minute.
    """
    if view.record is not None:
        notes.state["restart_due"] = rolling_restart.restart_is_upcoming(view)


def damaged_if_deleted(disk: Disk, server: Peer | None, notes: Notes, patience: float) -> Disk:
    """Return the disk, marked as damaged if files were deleted beneath this node's running server.

    `own_stats` is the server's answer while a quorum serves, else None. The server goes on with its open files, but after its
    next start it would lack what it has acknowledged. Two cycles must find the files missing, more than `grace_seconds` apart,
    because a server may serve its first transaction shortly before it has a log.
    """
    deleted = describe_files_deleted_while_serving(disk, server.zxid) if server is not None else ""
    if not deleted:
        notes.state.pop("deleted", None)
        return disk
    if "deleted" not in notes.state:
        notes.mark("deleted")
    return disk._replace(state=DiskState.DAMAGED, why=deleted) if notes.since("deleted") > patience else disk


def named_in(record: ClusterRecord) -> frozenset[str]:
    """Return all instances that the record names. The seed, or the node of an operator's intent, may have no server id."""
    operator = {record.intent.instance_id} if record.intent else set()
    return frozenset({*(c.instance_id for c in record.members.values()), record.seed, *operator}) - {""}


def own_identity(world: World, notes: Notes) -> LocalNode:
    """Return this instance's identity from the instance metadata, or from the node state if the metadata does not answer."""
    try:
        me = world.metadata.me()
    except UnknownFact:
        kept = notes.me()
        if kept is None:
            raise
        return kept
    notes.keep_me(me)
    return me


def witnesses(world: World, settings: Settings) -> tuple[str, str]:
    """Describe the traces of a cluster outside its record: the cluster id marker in SSM, and the backups. Each may be ""."""
    value = world.store.secret(settings.aws.witness)
    return "" if value is None else f"the parameter {settings.aws.witness} (cluster {value})", world.backups.traces()


def serving_unrecorded(peers: dict[str, Peer | None]) -> tuple[str, ...]:
    """Describe at most one server that serves in this group without a record. Its ensemble was built without zkboot."""
    serving = (a for a, p in sorted(peers.items()) if p is not None and p.mode is not Mode.NONE)
    return tuple(f"a server that serves at {a}" for a in serving)[:1]
