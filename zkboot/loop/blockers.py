"""This module finds out why this node makes no progress, so that its log, `zkboot plan` and its metrics name the same cause.

A node is blocked if its cycles fail, if a fact that it needs stays unknown, or if its server cannot join. The metrics carry the
cause to the operator's machine (`zkboot.remote.instance_problems`), because they need neither S3 nor SSM.
"""

from contextlib import suppress
from typing import NamedTuple

from zkboot import parallel
from zkboot.errors import UnknownFact
from zkboot.loop.fact_gathering import read_instance_identity
from zkboot.loop.node_state import NodeState
from zkboot.model import Action, Decision, Observation, ReasonCode, Server
from zkboot.node_protocols import JoinDiagnostics
from zkboot.policy import connectivity, join_blockers
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.common_rules import OUT_OF_MEMORY_WARNING
from zkboot.policy.table import AwaitedEvent, row_numbers_awaiting
from zkboot.world import World

ROWS_AWAITING_FACTS = row_numbers_awaiting(AwaitedEvent.FACTS)
ACTIONS_THAT_CAN_BE_BLOCKED = (Action.WAIT, Action.START, Action.RESTART, Action.JOIN, Action.REJOIN)
ACL_CAUSE = (
    "the transfer of the tree fails again and again, because clients keep creating znodes with new ACLs: "
    "see docs/damaged-acls.md#a-new-member-cannot-join"
)
FIREWALL_ADVICE = "check the security groups (ingress and egress), network ACLs and firewalls"


class Blocker(NamedTuple):
    """What blocks a node. `cause` is empty if nothing does. `message_suffix` is the part that the decision's reason lacks."""

    cause: str = ""
    message_suffix: str = ""


def find_blocker(world: World, node_state: NodeState, observation: Observation, decision: Decision) -> Blocker:
    """Return what keeps this node from serving, although its cycle has not failed. The node state is not saved."""
    view = ClusterView(observation)
    if decision.action not in ACTIONS_THAT_CAN_BE_BLOCKED or observation.pause_notice or observation.terminating is True:
        return Blocker()
    is_late = join_blockers.is_overdue_to_serve(view) or observation.restarts > 0 or join_blockers.is_in_crash_loop(view)
    if view.quorum and not view.is_serving and is_late and world.diagnostics.has_logged_missing_acl():
        return Blocker(ACL_CAUSE, f"; {ACL_CAUSE}")
    if join_blockers.is_in_crash_loop(view):
        output = quote_server_errors(world.diagnostics)
        ended = "its server has ended soon after its last starts"
        # `zkboot status` shows the cause instead of the decision's reason, so the cause repeats this warning.
        warning = f"; {OUT_OF_MEMORY_WARNING}" if observation.health.out_of_memory else ""
        return Blocker(ended + warning + output, output if decision.code is ReasonCode.CRASH_LOOP else f"; {ended}{output}")
    if decision.row in ROWS_AWAITING_FACTS or decision.code is ReasonCode.BLOCKED:
        return Blocker(decision.reason)
    if leader := join_blockers.find_unreachable_leader(view, was_blocked="blocked" in node_state.fields):
        cause = (
            probe_leader_ports(world.diagnostics, leader)
            or probe_voter_ports(world.diagnostics, view)
            or explain_failed_restarts(world.diagnostics, view, leader)
        )
    else:
        cause = probe_member_ports(world.diagnostics, view)
    return Blocker(cause, f"; {cause}") if cause else Blocker()


def probe_leader_ports(diagnostics: JoinDiagnostics, leader: Server) -> str:
    """Describe the leader's quorum and election ports to which this node cannot connect. Return "" if both can be reached."""
    ports = (leader.quorum_port, leader.election_port)
    errors = parallel.map_in_threads(lambda port: diagnostics.try_connect(leader.address, port), ports, len(ports))
    closed = [f"port {port} ({error.strerror or error})" for port, error in zip(ports, errors, strict=True) if error]
    if not closed:
        return ""
    return f"this node cannot connect to the leader {leader.address} at {' and '.join(closed)}: {FIREWALL_ADVICE}"


def probe_voter_ports(diagnostics: JoinDiagnostics, view: ClusterView) -> str:
    """Describe the voters' ports to which this node cannot connect, or return "".

    A server follows a leader only after a majority of the voters has named that leader to it.
    """
    assert view.quorum is not None
    voters = connectivity.list_other_instances(view, view.quorum.configuration.voters)
    findings = diagnostics.find_closed_ports(view.quorum.configuration, voters.values(), view.observation.me.address) or {}
    closed = [
        f"{instance_id} at {connectivity.format_ports(ports)}"
        for instance_id, server_id in voters.items()
        if (ports := findings.get(server_id))
    ]
    return f"this node cannot connect to {' and '.join(closed)}: {FIREWALL_ADVICE}" if closed else ""


def explain_failed_restarts(diagnostics: JoinDiagnostics, view: ClusterView, leader: Server) -> str:
    """Describe a server that does not follow the leader although the leader can be reached. Return "" if it may still follow."""
    if not join_blockers.restarts_did_not_help(view):
        return ""
    return (
        f"a restart has not made the server follow the leader {leader.address}, and the cause is unknown: check that the members "
        f"can connect to port {view.observation.limits.ports.election} of this node{quote_server_errors(diagnostics)}"
    )


def probe_member_ports(diagnostics: JoinDiagnostics, view: ClusterView) -> str:
    """Describe the problem if no packet comes back from any member's client port, else return "".

    A refused connection is no network problem: it only shows that the member's server is stopped.
    """
    addresses = join_blockers.list_unreachable_member_addresses(view)
    port = view.observation.limits.ports.client
    if not addresses:
        return ""
    errors = parallel.map_in_threads(lambda address: diagnostics.try_connect(address, port), addresses, len(addresses))
    if any(error is None or isinstance(error, ConnectionRefusedError) for error in errors):
        return ""
    return (
        f"no member answers this node at port {port} ({', '.join(addresses)}), although EC2 calls them running: {FIREWALL_ADVICE}"
    )


def quote_server_errors(diagnostics: JoinDiagnostics) -> str:
    lines = diagnostics.read_server_errors()
    return f"; the server's last messages: {' | '.join(lines)}" if lines else ""


def record_blocker(world: World, node_state: NodeState, cause: str, cycle_failed: bool, grace_seconds: float) -> str:
    """Save what blocks this node. Return the cause once the node has been blocked for `grace_seconds`, and "" until then.

    A single lost race or slow answer is part of a normal boot. `cycle_failed` says that the cause is the error of this cycle:
    `zkboot plan` does not act, so it can learn of that error only from the node state.
    """
    node_state.fields.pop("failure", None)
    if cycle_failed:
        node_state.fields["failure"] = cause
        ensure_instance_identity_cached(world, node_state)
    if not cause:
        node_state.fields.pop("blocked", None)
    elif "blocked" not in node_state.fields:
        node_state.set_timestamp("blocked")
    with suppress(UnknownFact):  # the cycle's own result matters more
        node_state.save()
    return cause if cause and node_state.seconds_since("blocked") >= grace_seconds else ""


def ensure_instance_identity_cached(world: World, node_state: NodeState) -> None:
    """Store this node's instance id, without which it writes no metrics. A cycle that fails early has not saved the id."""
    if node_state.cached_instance_identity() is None:
        with suppress(UnknownFact):
            read_instance_identity(world, node_state)
            node_state.save()
