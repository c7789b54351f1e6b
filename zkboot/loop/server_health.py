"""This module gathers the evidence of whether servers work, by comparing them with the node state of the last check.

`zkboot.policy.server_health` decides what follows from the evidence.
"""

from collections.abc import Mapping
from contextlib import suppress

from zkboot import parallel
from zkboot.errors import UnknownFact
from zkboot.loop.node_state import NodeState, last_health_probe, last_timed_out_peer_probes
from zkboot.model import SERVING_MODES, Action, Decision, Observation, ProbeResult, ServerHealth, ServerProcess, Symptom
from zkboot.node_protocols import ServerStats
from zkboot.policy import connectivity, server_health
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terms import CONDITION_ONLY_FAILING_MEMBER, CONDITION_SERVER_STUCK
from zkboot.world import World

MIN_PROGRESS_BYTES = 8 << 20  # a server that reads or writes this much does more than log messages and vote
START_ATTEMPT_ACTIONS = (Action.START, Action.RESTART, Action.JOIN, Action.REJOIN, Action.REPAIR_LOG)


def try_health_probe(world: World, address: str) -> ProbeResult | None:
    """Return the health probe of that server, or None if the probe could not be made."""
    with suppress(UnknownFact):
        return world.server.probe_health(address)
    return None


def assess_own_server_health(
    node_state: NodeState, process: ServerProcess, probe: ProbeResult | None, start_limit: float
) -> ServerHealth:
    """Compare this node's server with the last check, update the node state, and return the evidence of the server's health."""
    state = node_state.fields
    previous_probe = last_health_probe(state)
    recent_seconds = 10 * start_limit
    state["pulse"] = probe._asdict() if probe else {}
    state["stalled"] = (
        probe is not None and previous_probe is not None and probe.seconds is None and probe.zxid == previous_probe.zxid
    )
    loading = process.running and process.mode not in SERVING_MODES
    if not loading:
        state.pop("moved", None)
    elif abs(process.io_bytes - state.setdefault("moved", process.io_bytes)) >= MIN_PROGRESS_BYTES:
        state["moved"] = process.io_bytes
        node_state.set_timestamp("progressed")
    if process.out_of_memory:
        node_state.set_timestamp("out_of_memory")
    return ServerHealth(
        symptom=probe.diagnose(previous_probe) if probe else Symptom.NONE,
        symptom_restarts=state.get("cures", 0) if node_state.seconds_since("stuck") < recent_seconds else 0,
        start_attempts=state.get("tries", 0),
        seconds_since_progress=node_state.seconds_since("progressed") if loading else float("inf"),
        out_of_memory=node_state.seconds_since("out_of_memory") < recent_seconds,
        top_level_znodes=probe.names if probe else 0,
    )


def add_member_health_probes(
    world: World, node_state: NodeState, view: ClusterView, server_stats: Mapping[str, ServerStats | None]
) -> Observation:
    """Return the observation with health probes of the other members that claim to serve, if the decision needs such probes.

    The node state keeps the probes that time out, because only the next probe tells an overloaded server from a stuck one.
    """
    previous_probes = last_timed_out_peer_probes(node_state.fields)
    node_state.fields.pop("late_pulses", None)
    serving_addresses = {address for address, stats in server_stats.items() if stats and stats.mode in SERVING_MODES}
    members = [member for member in server_health.list_members_to_probe(view) if member.address in serving_addresses]
    if not members:
        return view.observation
    results = parallel.map_in_threads(lambda member: try_health_probe(world, member.address), members, len(members))
    probes = {member.id: probe for member, probe in zip(members, results, strict=True) if probe}
    node_state.fields["late_pulses"] = {str(member): probe._asdict() for member, probe in probes.items() if probe.seconds is None}
    vitals = server_health.health_with_peer_probes(view, probes, previous_probes)
    quorum = server_health.quorum_without_failed_probes(view, vitals) if view.quorum else view.observation.quorum
    return view.observation._replace(health=vitals, quorum=quorum)


def record_server_health(node_state: NodeState, view: ClusterView, decision: Decision) -> None:
    """Store in the node state what later cycles and the metrics need to know about the servers' health."""
    state = node_state.fields
    vitals = view.observation.health
    if CONDITION_SERVER_STUCK in decision.conditions:
        state["cures"] = vitals.symptom_restarts + 1 if decision.action is Action.STOP_STUCK else vitals.symptom_restarts
        node_state.set_timestamp("stuck")
    if CONDITION_ONLY_FAILING_MEMBER in decision.conditions:
        state["tries"] = vitals.start_attempts + 1 if decision.action in START_ATTEMPT_ACTIONS else vitals.start_attempts
    else:
        state["tries"] = 0
    state["impaired"] = server_health.describe_impairment(view)
    probed_voter_ids = {voter.id for voter in server_health.last_known_voters(view)} & vitals.peer_probe_succeeded.keys()
    state["mute"] = len(probed_voter_ids - view.quorum.serving) if view.quorum else 0
    if connectivity.find_broken_links(view):
        state["connected"] = connectivity.count_connected_voters(view)
    elif view.quorum is None or not view.is_leader or not connectivity.list_voters_without_report(view):
        # A report that could not be read does not show that a port is open again.
        state.pop("connected", None)
    state["not_in_dns"] = connectivity.list_instances_missing_in_dns(view)
    if view.group is not None and view.record is not None:
        state["crowded"] = bool(server_health.find_quorum_critical_zone(view))
