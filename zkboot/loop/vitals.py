"""This module gathers the evidence of whether servers work, by comparing them with the node state of the last check.

`zkboot.policy.health` decides what follows from the evidence.
"""

from collections.abc import Mapping
from contextlib import suppress

from zkboot import parallel
from zkboot.errors import UnknownFact
from zkboot.loop.memory import Notes, last_pulse
from zkboot.model import SERVING, Action, Decision, Observation, Process, Pulse, Symptom, Vitals
from zkboot.policy import health
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terms import STUCK, UNWELL
from zkboot.world import Peer, World

PROGRESS = 8 << 20  # a server that reads or writes this much does more than log messages and vote
TRIES = (Action.START, Action.RESTART, Action.JOIN, Action.REJOIN, Action.MEND)


def pulse_of(world: World, address: str) -> Pulse | None:
    """Return the health probe of that server, or None if the probe could not be made."""
    with suppress(UnknownFact):
        return world.server.pulse(address)
    return None


def own_vitals(notes: Notes, server: Process, pulse: Pulse | None, start_limit: float) -> Vitals:
    """Compare this node's server with the last check, update the node state, and return the evidence of the server's health."""
    state = notes.state
    earlier = last_pulse(state)
    recent_seconds = 10 * start_limit
    state["pulse"] = pulse._asdict() if pulse else {}
    state["stalled"] = pulse is not None and earlier is not None and pulse.seconds is None and pulse.zxid == earlier.zxid
    loading = server.running and server.mode not in SERVING
    if not loading:
        state.pop("moved", None)
    elif abs(server.moved - state.setdefault("moved", server.moved)) >= PROGRESS:
        state["moved"] = server.moved
        notes.mark("progressed")
    if server.out_of_memory:
        notes.mark("out_of_memory")
    return Vitals(
        symptom=pulse.symptom(earlier) if pulse else Symptom.NONE,
        cures=state.get("cures", 0) if notes.since("stuck") < recent_seconds else 0,
        tries=state.get("tries", 0),
        idle=notes.since("progressed") if loading else float("inf"),
        out_of_memory=notes.since("out_of_memory") < recent_seconds,
        names=pulse.names if pulse else 0,
    )


def with_others(world: World, view: ClusterView, peers: Mapping[str, Peer | None]) -> Observation:
    """Return the observation with health probes of the other members that claim to serve, if the decision needs such probes."""
    serving_addresses = {address for address, peer in peers.items() if peer and peer.mode in SERVING}
    members = [one for one in health.members_to_try(view) if one.address in serving_addresses]
    if not members:
        return view.seen
    taken = parallel.read(lambda one: pulse_of(world, one.address), members, len(members))
    vitals = health.with_pulses(view, {one.id: pulse for one, pulse in zip(members, taken, strict=True) if pulse})
    quorum = health.working(view.quorum, vitals, view.leads) if view.quorum else view.seen.quorum
    return view.seen._replace(vitals=vitals, quorum=quorum)


def note_vitals(notes: Notes, view: ClusterView, decision: Decision) -> None:
    """Store in the node state what later cycles and the metrics need to know about the servers' health."""
    state = notes.state
    vitals = view.seen.vitals
    if STUCK in decision.conditions:
        state["cures"] = vitals.cures + 1 if decision.action is Action.STOP_STUCK else vitals.cures
        notes.mark("stuck")
    if UNWELL in decision.conditions:
        state["tries"] = vitals.tries + 1 if decision.action in TRIES else vitals.tries
    else:
        state["tries"] = 0
    state["impaired"] = health.impaired(view)
    tried = {voter.id for voter in health.known_voters(view)} & vitals.others.keys()
    state["mute"] = len(tried - view.quorum.serving) if view.quorum else 0
    if view.group is not None and view.record is not None:
        state["crowded"] = bool(health.crowded_zone(view))
