"""This module gathers the evidence of whether servers work, by comparing them with the node state of the last check.

`zkboot.policy.server_health` decides what follows from the evidence.
"""

from collections.abc import Mapping
from contextlib import suppress

from zkboot import parallel
from zkboot.errors import UnknownFact
from zkboot.loop.memory import Notes, last_pulse
from zkboot.model import SERVING_MODES, Action, Decision, Observation, ProbeResult, ServerHealth, ServerProcess, Symptom
from zkboot.node_protocols import Peer
from zkboot.policy import server_health
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terms import CONDITION_ONLY_FAILING_MEMBER, CONDITION_SERVER_STUCK
from zkboot.world import World

PROGRESS = 8 << 20  # a server that reads or writes this much does more than log messages and vote
TRIES = (Action.START, Action.RESTART, Action.JOIN, Action.REJOIN, Action.REPAIR_LOG)


def pulse_of(world: World, address: str) -> ProbeResult | None:
    """Return the health probe of that server, or None if the probe could not be made."""
    with suppress(UnknownFact):
        return world.server.pulse(address)
    return None


def own_vitals(notes: Notes, server: ServerProcess, pulse: ProbeResult | None, start_limit: float) -> ServerHealth:
    """Compare this node's server with the last check, update the node state, and return the evidence of the server's health."""
    state = notes.state
    earlier = last_pulse(state)
    recent_seconds = 10 * start_limit
    state["pulse"] = pulse._asdict() if pulse else {}
    state["stalled"] = pulse is not None and earlier is not None and pulse.seconds is None and pulse.zxid == earlier.zxid
    loading = server.running and server.mode not in SERVING_MODES
    if not loading:
        state.pop("moved", None)
    elif abs(server.io_bytes - state.setdefault("moved", server.io_bytes)) >= PROGRESS:
        state["moved"] = server.io_bytes
        notes.mark("progressed")
    if server.out_of_memory:
        notes.mark("out_of_memory")
    return ServerHealth(
        symptom=pulse.diagnose(earlier) if pulse else Symptom.NONE,
        symptom_restarts=state.get("cures", 0) if notes.since("stuck") < recent_seconds else 0,
        start_attempts=state.get("tries", 0),
        seconds_since_progress=notes.since("progressed") if loading else float("inf"),
        out_of_memory=notes.since("out_of_memory") < recent_seconds,
        top_level_znodes=pulse.names if pulse else 0,
    )


def with_others(world: World, view: ClusterView, peers: Mapping[str, Peer | None]) -> Observation:
    """Return the observation with health probes of the other members that claim to serve, if the decision needs such probes."""
    serving_addresses = {address for address, peer in peers.items() if peer and peer.mode in SERVING_MODES}
    members = [one for one in server_health.list_members_to_probe(view) if one.address in serving_addresses]
    if not members:
        return view.observation
    taken = parallel.read(lambda one: pulse_of(world, one.address), members, len(members))
    vitals = server_health.health_with_peer_probes(
        view, {one.id: pulse for one, pulse in zip(members, taken, strict=True) if pulse}
    )
    quorum = (
        server_health.quorum_without_failed_probes(view.quorum, vitals, view.is_leader)
        if view.quorum
        else view.observation.quorum
    )
    return view.observation._replace(health=vitals, quorum=quorum)


def note_vitals(notes: Notes, view: ClusterView, decision: Decision) -> None:
    """Store in the node state what later cycles and the metrics need to know about the servers' health."""
    state = notes.state
    vitals = view.observation.health
    if CONDITION_SERVER_STUCK in decision.conditions:
        state["cures"] = vitals.symptom_restarts + 1 if decision.action is Action.STOP_STUCK else vitals.symptom_restarts
        notes.mark("stuck")
    if CONDITION_ONLY_FAILING_MEMBER in decision.conditions:
        state["tries"] = vitals.start_attempts + 1 if decision.action in TRIES else vitals.start_attempts
    else:
        state["tries"] = 0
    state["impaired"] = server_health.describe_impairment(view)
    tried = {voter.id for voter in server_health.last_known_voters(view)} & vitals.peer_probe_succeeded.keys()
    state["mute"] = len(tried - view.quorum.serving) if view.quorum else 0
    if view.group is not None and view.record is not None:
        state["crowded"] = bool(server_health.find_quorum_critical_zone(view))
