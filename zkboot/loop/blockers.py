"""This module finds out why this node makes no progress, so that its log, `zkboot plan` and its metrics name the same cause.

A node is blocked if its cycles fail, if a fact that it needs stays unknown, or if its server cannot join. The metrics carry the
cause to the operator's machine (`zkboot.remote.holdups`), because they need neither S3 nor SSM.
"""

from contextlib import suppress
from typing import NamedTuple

from zkboot import parallel
from zkboot.errors import UnknownFact
from zkboot.loop.memory import Notes
from zkboot.loop.observe import own_identity
from zkboot.model import Action, Decision, Observation, ReasonCode, Server
from zkboot.node_protocols import Probes
from zkboot.policy import join_blockers
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.table import AwaitedEvent, row_numbers_awaiting
from zkboot.world import World

WAITS_FOR_FACTS = row_numbers_awaiting(AwaitedEvent.FACTS)
TRYING = (Action.WAIT, Action.START, Action.RESTART, Action.JOIN, Action.REJOIN)
FIREWALLS = "check the security groups (ingress and egress), network ACLs and firewalls between the instances"


class Blocker(NamedTuple):
    """What blocks a node. `cause` is empty if nothing does. `message_suffix` is the part that the decision's reason lacks."""

    cause: str = ""
    addition: str = ""


def find_blocker(world: World, notes: Notes, seen: Observation, decision: Decision) -> Blocker:
    """Return what keeps this node from serving, although its cycle has not failed. The node state is not saved."""
    view = ClusterView(seen)
    if decision.action not in TRYING or seen.pause_notice or seen.terminating is True:
        return Blocker()
    if join_blockers.is_in_crash_loop(view):
        output = quote_server_output(world.probes)
        cause = f"its server has ended soon after its last starts{output}"
        return Blocker(cause, output if decision.code is ReasonCode.CRASH_LOOP else f"; {cause}")
    if decision.row in WAITS_FOR_FACTS:
        return Blocker(decision.reason)
    if leader := join_blockers.find_unreachable_leader(view, was_blocked="blocked" in notes.state):
        cause = probe_leader(world.probes, notes, view, leader) or explain_restarts(world.probes, view, leader)
    else:
        cause = probe_members(world.probes, view)
    return Blocker(cause, f"; {cause}") if cause else Blocker()


def probe_leader(probes: Probes, notes: Notes, view: ClusterView, leader: Server) -> str:
    """Describe the leader's quorum and election ports to which this node cannot connect. Return "" if both can be reached."""
    if notes.since("reached_leader") < view.observation.limits.start:  # the leader logs an error for each probe that arrives
        return ""
    ports = (leader.quorum_port, leader.election_port)
    errors = parallel.read(lambda port: probes.connect(leader.address, port), ports, len(ports))
    closed = [f"port {port} ({error.strerror or error})" for port, error in zip(ports, errors, strict=True) if error]
    if not closed:
        notes.mark("reached_leader")
        return ""
    return f"this node cannot connect to the leader {leader.address} at {' and '.join(closed)}: {FIREWALLS}"


def explain_restarts(probes: Probes, view: ClusterView, leader: Server) -> str:
    """Describe a server that does not follow the leader although the leader can be reached. Return "" if it may still follow."""
    if not join_blockers.restarts_did_not_help(view):
        return ""
    return (
        f"a restart has not made the server follow the leader {leader.address}, and the cause is unknown: check that the members "
        f"can connect to port {view.observation.limits.ports.election} of this node{quote_server_output(probes)}"
    )


def probe_members(probes: Probes, view: ClusterView) -> str:
    """Describe the problem if no packet comes back from any member's client port, else return "".

    A refused connection is no network problem: it only shows that the member's server is stopped.
    """
    addresses = join_blockers.list_unreachable_member_addresses(view)
    port = view.observation.limits.ports.client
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
    """Save what blocks this node. Return the cause once the node has been blocked for `grace_seconds`, and "" until then.

    A single lost race or slow answer is part of a normal boot. `cycle_failed` says that the cause is the error of this cycle:
    `zkboot plan` does not act, so it can learn of that error only from the node state.
    """
    notes.state.pop("failure", None)
    if failed:
        notes.state["failure"] = cause
        note_identity(world, notes)
    if not cause:
        notes.state.pop("blocked", None)
    elif "blocked" not in notes.state:
        notes.mark("blocked")
    with suppress(UnknownFact):  # the cycle's own result matters more
        notes.save()
    return cause if cause and notes.since("blocked") >= patience else ""


def note_identity(world: World, notes: Notes) -> None:
    """Store this node's instance id, without which it writes no metrics. A cycle that fails early has not saved the id."""
    if notes.me() is None:
        with suppress(UnknownFact):
            own_identity(world, notes)
            notes.save()
