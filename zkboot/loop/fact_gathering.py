"""This module gathers the facts of one cycle, and decides and writes nothing. A fact that could not be read is `Unknown`.

The order matters: first the record, then this node's disk, then EC2, then all reports until two listings return the same ETags.
A decision is then written by compare-and-set against the same revision of the record. So no node that was counted as lost can
have started again meanwhile.
"""

import os
from collections.abc import Mapping
from typing import NamedTuple

from zkboot.errors import UnknownFact
from zkboot.host.log_hints import format_troubleshooting_hint
from zkboot.loop.backup_lookup import add_backup_if_relevant
from zkboot.loop.lost_acls import add_lost_acls
from zkboot.loop.node_state import NodeState
from zkboot.loop.quorum_discovery import addresses_of_terminated_members, candidate_addresses, find_quorum
from zkboot.loop.report_reading import (
    read_needed_reports,
    reporting_instances_to_describe,
)
from zkboot.loop.server_health import add_member_health_probes, assess_own_server_health, try_health_probe
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import (
    SERVING_MODES,
    CanaryComparison,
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
from zkboot.node_protocols import ServerStats
from zkboot.policy import canary, rolling_restart
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import server_start_has_timed_out
from zkboot.policy.terminating import needs_dns_lookup
from zkboot.policy.terms import servers_without_claim
from zkboot.policy.trust import describe_files_deleted_while_serving, mark_damaged_if_foreign_disk
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.tls.stage_selection import choose_desired_stage
from zkboot.world import World

NO_SERVER_STATS: Mapping[str, ServerStats | None] = {}


class ObservedState(NamedTuple):
    """An observation, with the record's ETag for a later compare-and-set, and the servers' answers by address."""

    observation: Observation
    record_etag: str
    server_stats: Mapping[str, ServerStats | None] = NO_SERVER_STATS


def observe_cluster(world: World, settings: Settings, node_state: NodeState) -> ObservedState:
    """Gather all facts once. Raises UnknownFact only if this node cannot read its own identity."""
    me = read_instance_identity(world, node_state)
    record, etag, date = read_record_or_unknown(world, settings)
    disk = mark_damaged_if_foreign_disk(world.disk.inspect(), record, me.instance_id)
    server = world.server.inspect_process()
    if "copied" in node_state.fields:
        disk = disk._replace(server_id=None)
    terminating = world.asked_to_leave or read_or_unknown(world.metadata.is_terminating)

    recorded_ids = instance_ids_in_record(record) if isinstance(record, ClusterRecord) else frozenset()
    # Voters of an older configuration may be known only by their reports, which the previous cycle has read.
    instance_ids = recorded_ids | {me.instance_id, *node_state.fields.get("reporters", ())}
    group = read_or_unknown(lambda: world.group.describe_group(instance_ids))
    # AWS does not say what the instance metadata shows after an abandoned launch, so the group's word counts too.
    if isinstance(group, Group) and (own := group.instances.get(me.instance_id)) and own.lifecycle.startswith("Terminating"):
        terminating = True

    # Terminated members are not queried: waiting for their answer would take a second in each cycle.
    dead_addresses = addresses_of_terminated_members(me, record, group)
    server_stats = {
        **dict.fromkeys(dead_addresses),
        **world.server.query_stats(candidate_addresses(me, disk, record, group) - dead_addresses),
    }

    start_limit = settings.timing.start_limit
    is_generation_starting = (
        isinstance(record, ClusterRecord) and record.state is not GenerationState.CREATED and server.age < start_limit
    )
    is_managed = disk.identity is not None or (disk.state is DiskState.UNKNOWN and "created" in node_state.fields)
    should_probe = server.mode in SERVING_MODES and is_managed and not is_generation_starting
    vitals = assess_own_server_health(
        node_state, server, try_health_probe(world, me.address) if should_probe else None, start_limit
    )

    stalled_address = me.address if vitals.symptom is Symptom.STALLED else ""
    quorum, foreign = find_quorum(world, me, disk, record, server_stats, stalled_address)
    own_stats = server_stats.get(me.address) if isinstance(quorum, Quorum) else None
    disk = mark_damaged_if_files_deleted(disk, own_stats, node_state, settings.build_policy_limits().staleness)

    unclaimed_members = (
        servers_without_claim(record, quorum.configuration)
        if isinstance(record, ClusterRecord) and isinstance(quorum, Quorum)
        else ()
    )
    is_observer = isinstance(group, Group) and me.instance_id in group.observers
    reports = read_needed_reports(world, settings, me, quorum, unclaimed_members, is_observer)
    if not isinstance(reports, Unknown):
        node_state.fields["reporters"] = reporting_instances_to_describe(reports, quorum, unclaimed_members)

    quarantine_folder = f"{os.path.dirname(settings.node.data_dir)}/archive"
    observation = Observation(
        me=me,
        limits=settings.build_policy_limits(),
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
        condition_ages=node_state.condition_ages(),
        restarts=node_state.fields.get("restarts", 0),
        bucket=settings.aws.bucket,
        resource_names=ResourceNames(
            settings.aws.launch_hook, settings.aws.termination_hook, quarantine_folder, format_troubleshooting_hint(settings)
        ),
        health=vitals,
        rapid_starts=node_state.fields.get("starts", 0),
        seconds_since_start=node_state.seconds_since("started"),
        seconds_since_report=node_state.seconds_since("reported"),
        desired_tls_stage=desired_tls_stage(world, settings),
        asked_to_leave=world.asked_to_leave,
        heap_hold=node_state.fields.get("heap_hold", ""),
        may_have_served=bool(server_stats.get(me.address) or node_state.fields.keys() & {"created", "started"}),
    )
    if record is None:
        # The record is written before all other traces of a cluster. So traces count only if there is still no record afterwards.
        observation = add_cluster_traces(world, settings, observation, server_stats)
        has_record = read_or_unknown(lambda: records.record_exists(world.store, settings.cluster))
        if isinstance(has_record, Unknown):
            observation = observation._replace(record=has_record)
        elif has_record:
            return observe_cluster(world, settings, node_state)
    observation = add_reports_if_tls_change_due(world, settings, recheck_unresponsive_server(world, observation))
    record_restart_due(node_state, ClusterView(observation))
    observation = add_member_health_probes(world, node_state, ClusterView(observation), server_stats)
    observation = add_backup_if_relevant(world, observation)
    if needs_dns_lookup(ClusterView(observation)):
        observation = observation._replace(
            listed_in_dns=read_or_unknown(lambda: world.dns.follow_stack().resolves_to(me.address))
        )
    if canary.is_canary_under_comparison(ClusterView(observation)):
        observation = observation._replace(comparison=read_or_unknown(lambda: compare_canary(world, ClusterView(observation))))
    return ObservedState(add_lost_acls(world, observation), etag, server_stats)


def compare_canary(world: World, view: ClusterView) -> CanaryComparison:
    """Compare this node's server with the leader's, and its heap with that of the members that it replaces."""
    assert view.quorum is not None
    leader_address = next(s.address for s in view.quorum.configuration.servers if s.id == view.quorum.leader)
    comparison = world.server.compare_with_leader(view.observation.me.address, leader_address)
    heap = world.heaps.compare_with_fullest(canary.find_replaced_members(view))
    if heap is None:
        return comparison
    if canary.would_fill_heap(heap):
        member_bytes = read_or_unknown(lambda: world.heaps.read_member_heap(heap, view.observation.date))
        return comparison._replace(heap=heap._replace(member_bytes=member_bytes))
    most_used_bytes = estimate_most_used_bytes(world, view) if view.observation.heap_hold else None
    return comparison._replace(heap=heap, most_used_bytes=most_used_bytes)


def estimate_most_used_bytes(world: World, view: ClusterView) -> float | None:
    """Return the most heap that a member of this node's group needs, or None if one of them does not answer."""
    estimates = []
    for address, instance_id in canary.find_members_of_own_group(view).items():
        heap = world.heaps.compare_with_fullest({address: instance_id})
        if heap is None:
            return None
        estimates.append(heap.used_bytes)
    return max(estimates, default=None)


def read_record_or_unknown(world: World, settings: Settings) -> tuple[ClusterRecord | None | Unknown, str, float]:
    """Return the cluster record, its ETag and the store's time. Without a record, the ETag is "" and the time is 0."""
    dated_record = read_or_unknown(lambda: records.read_record_with_date(world.store, settings.cluster))
    if dated_record is None or isinstance(dated_record, Unknown):
        return dated_record, "", 0.0
    return dated_record


def add_cluster_traces(
    world: World, settings: Settings, observation: Observation, server_stats: dict[str, ServerStats | None]
) -> Observation:
    """Add the signs that a cluster exists although its record is missing: the cluster id marker, backups, a serving server."""
    traces = read_or_unknown(lambda: find_cluster_traces(world, settings))
    if isinstance(traces, Unknown):
        return observation._replace(witnesses=traces)
    return observation._replace(witnesses=(*filter(None, traces), *describe_unmanaged_server(server_stats)), ssm_marker=traces[0])


def recheck_unresponsive_server(world: World, observation: Observation) -> Observation:
    """Query this node's server again with a longer timeout before it is stopped as hung: the server may only be overloaded."""
    if not observation.server.unresponsive or not server_start_has_timed_out(ClusterView(observation)):
        return observation
    process = world.server.inspect_process(wait_longer=True)
    return observation if process.mode is Mode.NONE else observation._replace(server=process)


def desired_tls_stage(world: World, settings: Settings) -> TlsStage:
    """Return the TLS stage that this node wants to reach.

    Without the setting only this node's own stage counts, so that a member in plain text never switches unasked.
    """
    current_stage = read_or_unknown(world.tls.current_stage)
    return choose_desired_stage(settings.zookeeper, [TlsStage.PLAIN if isinstance(current_stage, Unknown) else current_stage])


def add_reports_if_tls_change_due(world: World, settings: Settings, observation: Observation) -> Observation:
    """Add all reports if this member could move to another TLS stage now. The reports tell which stage the other members want."""
    view = ClusterView(observation)
    if not view.needs_tls_stage_change or rolling_restart.why_no_member_may_restart(view):
        return observation
    reports = read_or_unknown(lambda: records.read_reports(world.store, settings.cluster))
    return observation if isinstance(reports, Unknown) else observation._replace(reports=reports | view.reports)


def record_restart_due(node_state: NodeState, view: ClusterView) -> None:
    """Store whether this member has a rolling restart ahead.

    Nobody notifies a member when it is next, so such a member runs a full check every minute.
    """
    if view.record is not None:
        node_state.fields["restart_due"] = rolling_restart.restart_is_upcoming(view)


def mark_damaged_if_files_deleted(disk: Disk, own_stats: ServerStats | None, node_state: NodeState, grace_seconds: float) -> Disk:
    """Return the disk, marked as damaged if files were deleted beneath this node's running server.

    `own_stats` is the server's answer while a quorum serves, else None. The server goes on with its open files, but after its
    next start it would lack what it has acknowledged. Two cycles must find the files missing, more than `grace_seconds` apart,
    because a server may serve its first transaction shortly before it has a log.
    """
    deleted = describe_files_deleted_while_serving(disk, own_stats.zxid) if own_stats is not None else ""
    if not deleted:
        node_state.fields.pop("deleted", None)
        return disk
    if "deleted" not in node_state.fields:
        node_state.set_timestamp("deleted")
    return disk._replace(state=DiskState.DAMAGED, why=deleted) if node_state.seconds_since("deleted") > grace_seconds else disk


def instance_ids_in_record(record: ClusterRecord) -> frozenset[str]:
    """Return all instances that the record names. The seed, or the node of an operator's intent, may have no server id."""
    intent_ids = {record.intent.instance_id} if record.intent else set()
    return frozenset({*(claim.instance_id for claim in record.members.values()), record.seed, *intent_ids}) - {""}


def read_instance_identity(world: World, node_state: NodeState) -> LocalNode:
    """Return this instance's identity from the instance metadata, or from the node state if the metadata does not answer."""
    try:
        me = world.metadata.get_instance_identity()
    except UnknownFact:
        cached_identity = node_state.cached_instance_identity()
        if cached_identity is None:
            raise
        return cached_identity
    node_state.cache_instance_identity(me)
    return me


def find_cluster_traces(world: World, settings: Settings) -> tuple[str, str]:
    """Describe the traces of a cluster outside its record: the cluster id marker in SSM, and the backups. Each may be ""."""
    cluster_id = world.store.get_secret(settings.aws.witness)
    return (
        "" if cluster_id is None else f"the parameter {settings.aws.witness} (cluster {cluster_id})",
        world.backups.describe_existing_backups(),
    )


def describe_unmanaged_server(server_stats: dict[str, ServerStats | None]) -> tuple[str, ...]:
    """Describe at most one server that serves in this group without a record. Its ensemble was built without zkboot."""
    serving = (address for address, stats in sorted(server_stats.items()) if stats is not None and stats.mode is not Mode.NONE)
    return tuple(f"a server that serves at {address}" for address in serving)[:1]
