"""Finds out whether servers work, by comparing them with the notes of the last check. `zkboot.policy.health` decides."""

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

PROGRESS = 8 << 20  # bytes that a server must read or write: more than its log messages and votes
TRIES = (Action.START, Action.RESTART, Action.JOIN, Action.REJOIN, Action.MEND)


def pulse_of(world: World, address: str) -> Pulse | None:
    with suppress(UnknownFact):
        return world.server.pulse(address)
    return None


def own_vitals(notes: Notes, server: Process, pulse: Pulse | None, start_limit: float) -> Vitals:
    state, earlier, lately = notes.state, last_pulse(notes.state), 10 * start_limit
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
        cures=state.get("cures", 0) if notes.since("stuck") < lately else 0,
        tries=state.get("tries", 0),
        idle=notes.since("progressed") if loading else float("inf"),
        out_of_memory=notes.since("out_of_memory") < lately,
        names=pulse.names if pulse else 0,
    )


def with_others(world: World, view: ClusterView, peers: Mapping[str, Peer | None]) -> Observation:
    """The observation with the pulses of the other members that say that they serve, if these matter."""
    members = [one for one in health.members_to_try(view) if (peer := peers.get(one.address)) and peer.mode in SERVING]
    if not members:
        return view.seen
    taken = parallel.read(lambda one: pulse_of(world, one.address), members, len(members))
    vitals = health.with_pulses(view, {one.id: pulse for one, pulse in zip(members, taken, strict=True) if pulse})
    quorum = health.working(view.quorum, vitals, view.leads) if view.quorum else view.seen.quorum
    return view.seen._replace(vitals=vitals, quorum=quorum)


def note_vitals(notes: Notes, view: ClusterView, decision: Decision) -> None:
    """Note what later turns and the metrics need to know."""
    state, vitals = notes.state, view.seen.vitals
    if STUCK in decision.conditions:
        state["cures"] = vitals.cures + (decision.action is Action.STOP_STUCK)
        notes.mark("stuck")
    state["tries"] = vitals.tries + (decision.action in TRIES) if UNWELL in decision.conditions else 0
    state["impaired"] = health.impaired(view)
    tried = {voter.id for voter in health.known_voters(view)} & vitals.others.keys()
    state["mute"] = len(tried - view.quorum.serving) if view.quorum else 0
    if view.group is not None and view.record is not None:
        state["crowded"] = bool(health.crowded_zone(view))
