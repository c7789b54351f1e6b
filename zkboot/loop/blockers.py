"""Finds out why this node cannot go on, so that its log, `plan` and its metrics all name the same cause.

A node is blocked if its turns fail, if a fact that it needs stays unknown, or if its server cannot join. The metrics carry the
cause to the operator's machine (`zkboot.remote.holdups`). They need neither S3 nor SSM.
"""

from contextlib import suppress
from typing import NamedTuple

from zkboot import parallel
from zkboot.errors import UnknownFact
from zkboot.loop.memory import Notes
from zkboot.loop.observe import own_identity
from zkboot.model import Action, Code, Decision, Observation, Server
from zkboot.policy import blockers
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.table import Awaits, awaiting
from zkboot.world import Probes, World

WAITS_FOR_FACTS = awaiting(Awaits.FACTS)
TRYING = (Action.WAIT, Action.START, Action.RESTART, Action.JOIN, Action.REJOIN)
FIREWALLS = "check the security groups (ingress and egress), network ACLs and firewalls between the instances"


class Blocker(NamedTuple):
    """`cause` is empty if nothing blocks the node. `addition` is the part of it that the decision's reason does not have."""

    cause: str = ""
    addition: str = ""


def find_blocker(world: World, notes: Notes, seen: Observation, decision: Decision) -> Blocker:
    """What keeps this node from serving, although its turn has not failed. This does not save the notes."""
    view = ClusterView(seen)
    if decision.action not in TRYING or seen.pause or seen.terminating is True:
        return Blocker()
    if blockers.server_ends_at_start(view):
        output = quote_server_output(world.probes)
        cause = f"its server has ended soon after its last starts{output}"
        return Blocker(cause, output if decision.code is Code.CRASH_LOOP else f"; {cause}")
    if decision.row in WAITS_FOR_FACTS:
        return Blocker(decision.reason)
    if leader := blockers.unreached_leader(view, was_blocked="blocked" in notes.state):
        cause = probe_leader(world.probes, notes, view, leader) or explain_restarts(world.probes, view, leader)
    else:
        cause = probe_members(world.probes, view)
    return Blocker(cause, f"; {cause}") if cause else Blocker()


def probe_leader(probes: Probes, notes: Notes, view: ClusterView, leader: Server) -> str:
    """Name the leader's ports for other servers that this node cannot connect to; "" if there are none."""
    if notes.since("reached_leader") < view.seen.limits.start:  # the leader logs an error for each probe that arrives
        return ""
    ports = (leader.quorum_port, leader.election_port)
    errors = parallel.read(lambda port: probes.connect(leader.address, port), ports, len(ports))
    closed = [f"port {port} ({error.strerror or error})" for port, error in zip(ports, errors, strict=True) if error]
    if not closed:
        notes.mark("reached_leader")
        return ""
    return f"this node cannot connect to the leader {leader.address} at {' and '.join(closed)}: {FIREWALLS}"


def explain_restarts(probes: Probes, view: ClusterView, leader: Server) -> str:
    """Say what is known of a server that does not follow although the leader can be reached; "" if it may still do so."""
    if not blockers.restarts_did_not_help(view):
        return ""
    return (
        f"a restart has not made the server follow the leader {leader.address}, and the cause is unknown: check that the members "
        f"can connect to port {view.seen.limits.ports.election} of this node{quote_server_output(probes)}"
    )


def probe_members(probes: Probes, view: ClusterView) -> str:
    """Say so if no packet comes back from any member; else "". A refusal only shows that a member's server is stopped."""
    addresses, port = blockers.unseen_members(view), view.seen.limits.ports.client
    if not addresses:
        return ""
    errors = parallel.read(lambda address: probes.connect(address, port), addresses, len(addresses))
    if any(error is None or isinstance(error, ConnectionRefusedError) for error in errors):
        return ""
    return f"no member answers this node at port {port} ({', '.join(addresses)}), although EC2 calls them running: {FIREWALLS}"


def quote_server_output(probes: Probes) -> str:
    lines = probes.read_server_errors()
    return f"; the server's last messages: {' | '.join(lines)}" if lines else ""


def note_blocker(world: World, notes: Notes, cause: str, failed: bool, patience: float) -> str:
    """Save what blocks this node. Returns the cause once the node has been blocked for `patience` seconds; until then "".

    A single lost race or slow answer is part of a normal boot. `failed` says that the cause is the error of this turn: `plan`
    does not act, so it can learn that only from the notes.
    """
    notes.state.pop("failure", None)
    if failed:
        notes.state["failure"] = cause
        note_identity(world, notes)
    if not cause:
        notes.state.pop("blocked", None)
    elif "blocked" not in notes.state:
        notes.mark("blocked")
    with suppress(UnknownFact):  # the turn's own result matters more
        notes.save()
    return cause if cause and notes.since("blocked") >= patience else ""


def note_identity(world: World, notes: Notes) -> None:
    """Note this node's instance id, without which it writes no metrics. A turn that fails early has not saved it."""
    if notes.me() is None:
        with suppress(UnknownFact):
            own_identity(world, notes)
            notes.save()
