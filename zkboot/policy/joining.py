"""The decisions of a node that joins a serving quorum."""

from zkboot.model import Action, Decision, Disk, DiskState, Reconfiguration, Role, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.pending_reconfiguration import set_aside_obsolete_proposal
from zkboot.policy.row_helpers import (
    condition_has_lasted,
    describe_epoch_conflict,
    find_own_unadopted_server,
    make_decision,
    seconds_without_serving,
    server_start_has_timed_out,
    termination_reason,
    wait_for_adoption,
)
from zkboot.policy.terms import ACTIVE_LIFECYCLE_STATES, CONDITION_AWAITING_SECOND_JOINER


def wait_for_unknown_join_fact(view: ClusterView) -> Decision:
    return make_decision(Action.WAIT, f"waiting: an ensemble serves, but it is unknown {describe_unknown_join_fact(view)}")


def describe_unknown_join_fact(view: ClusterView) -> str:
    """Return the first unknown fact that this node needs before it can join, in words, or "" if all are known."""
    if isinstance(view.observation.record, Unknown):
        return f"what the record says ({view.observation.record.why})"
    if view.observation.disk.state is DiskState.UNKNOWN:
        return f"what this node's disk holds ({view.observation.disk.why})"
    if isinstance(view.observation.group, Unknown):
        return f"which instances are terminated ({view.observation.group.why})"
    if isinstance(view.observation.terminating, Unknown):
        return f"whether Auto Scaling is terminating this instance ({view.observation.terminating.why})"
    if isinstance(view.observation.reports, Unknown):
        return f"what this node last reported ({view.observation.reports.why})"
    return ""


def must_quarantine_before_join(view: ClusterView, disk: Disk) -> bool:
    """Whether the data on this disk must go into quarantine before the node joins. `disk` may be newer than the observation."""
    usable = view.disk_is_of_current_generation and not view.accepted_epoch_is_ahead_of_leader
    return disk.state is DiskState.DAMAGED or (disk.state is DiskState.DATA and not usable)


def describe_data_to_quarantine(view: ClusterView) -> str:
    identity = view.observation.disk.identity
    if view.observation.disk.state is DiskState.DAMAGED:
        return "its damaged disk"
    return f"its data of generation {identity.generation}" if identity else "what its disk holds"


def decide_join_step(view: ClusterView) -> Decision:
    """Return the next step of joining: start the server, wait until it is synced, or add it to the ensemble."""
    assert view.quorum is not None and view.record is not None
    if (member := find_own_unadopted_server(view)) is not None:
        return wait_for_adoption(view, member)
    if view.observation.terminating is True:
        return make_decision(Action.WAIT, f"waiting: {termination_reason(view)}, so it does not join")
    if not server_runs_as_joiner(view):
        return start_joining(view, f"joining the ensemble led by server {view.quorum.leader}")
    if not view.joiner_is_synced(view.observation.me.address):
        if server_start_has_timed_out(view):
            seconds = seconds_without_serving(view)
            return start_joining(
                view, f"server {view.own_server_id} has run {seconds:.0f} s without following: set up again and restarted"
            )
        return make_decision(Action.WAIT, f"waiting: server {view.own_server_id} does not follow server {view.quorum.leader} yet")
    if needs_second_joiner(view) and not should_stop_awaiting_second_joiner(view):
        return make_decision(
            Action.WAIT,
            f"waiting: server {view.own_server_id} has all data; a second new server joins with it, "
            "so that one voter becomes three",
        )
    return add_self_to_ensemble(view)


def start_joining(view: ClusterView, reason: str) -> Decision:
    """Start this node's server as a joiner. If this disk has accepted a later epoch, the leader must first prove its quorum."""
    if must_quarantine_before_join(view, view.observation.disk):
        reason += f"; {describe_data_to_quarantine(view)} is quarantined first"
    if view.accepted_epoch_is_ahead_of_leader:
        return make_decision(Action.REJOIN, f"{reason}; {describe_epoch_conflict(view)}")
    decision = make_decision(Action.JOIN, reason)
    return set_aside_obsolete_proposal(view, decision) if view.disk_is_of_current_generation else decision


def server_runs_as_joiner(view: ClusterView) -> bool:
    """Whether the server already runs as a joiner.

    The disk is not checked, because it looks damaged while the server syncs.
    """
    return view.observation.server.running and view.claimed_server_id is not None and view.disk_is_of_current_generation


def needs_second_joiner(view: ClusterView) -> bool:
    """Whether this node needs a second joining server, so that both join a single voter in one reconfiguration.

    An ensemble of two voters would lose its quorum with either of them.
    """
    assert view.quorum is not None
    if view.record is None or view.group is None or view.own_server_entry is not None or view.is_in_observer_group:
        return False
    return (
        len(view.quorum.configuration.voters) == 1
        and not view.terminated_voters
        and view.target_voter_count >= 3
        and not view.other_synced_joiners
    )


def should_stop_awaiting_second_joiner(view: ClusterView) -> bool:
    """Whether no second joining server exists, or that server was not ready within the time that a start may take."""
    assert view.group is not None and view.quorum is not None
    known_addresses = {s.address for s in view.quorum.configuration.servers} | {view.observation.me.address}
    has_other_joiner = any(
        i.lifecycle in ACTIVE_LIFECYCLE_STATES and i.state in ("pending", "running") and i.address not in known_addresses
        for i in view.group.instances.values()
        if i.id not in view.observer_group_instances
    )
    return condition_has_lasted(view, CONDITION_AWAITING_SECOND_JOINER, view.observation.limits.start) or not has_other_joiner


def add_self_to_ensemble(view: ClusterView) -> Decision:
    """Return the reconfiguration that makes this node a member, or a wait while a living server has its id or address."""
    assert view.quorum is not None and view.own_server_id is not None
    configuration = view.quorum.configuration
    terminated = view.terminated_voters
    own_entry = view.make_voter_entry(view.own_server_id, view.observation.me.address)
    staying_voters = sum(
        v not in terminated and not view.server_is_terminating(v) and not view.server_is_in_observer_group(v)
        for v in configuration.voters
    )
    displaced_ids = tuple(s.id for s in configuration.servers if s.address == own_entry.address and s.id != own_entry.id)
    if not all(view.server_is_terminated(v) for v in configuration.voters if v.id in displaced_ids):
        displaced = view.describe_servers(tuple(s for s in configuration.servers if s.id in displaced_ids))
        return make_decision(Action.WAIT, f"waiting: {displaced} has this node's address and is not known to be terminated")
    server_with_own_id = configuration.find_server(own_entry.id)
    if server_with_own_id is not None and not view.server_is_terminated(server_with_own_id):
        owner = view.describe_server(server_with_own_id)
        return make_decision(
            Action.WAIT, f"waiting: this node's id {own_entry.id} is still that of {owner}, which is not known to be terminated"
        )
    if view.is_in_observer_group or staying_voters >= view.target_voter_count:
        spare = f"a spare: {staying_voters} voters serve the target of {view.target_voter_count}"
        return make_decision(
            Action.RECONFIGURE,
            f"joined as server {own_entry.id}, {'an observer that never votes' if view.is_in_observer_group else spare}",
            Reconfiguration((own_entry._replace(role=Role.OBSERVER),), displaced_ids, configuration.version),
        )
    if len(configuration.voters) == 1 and not terminated and view.target_voter_count >= 3 and view.other_synced_joiners:
        second = view.other_synced_joiners[0]
        change = Reconfiguration((own_entry, second), displaced_ids, configuration.version)
        return make_decision(
            Action.RECONFIGURE, f"joined as server {own_entry.id}, together with {view.describe_server(second)}", change
        )
    replaced = next((v for v in terminated if v.id in displaced_ids), terminated[0] if terminated else None)
    leaving = tuple(sorted({*displaced_ids, replaced.id})) if replaced else displaced_ids
    text = f", replacing {replaced.id} ({view.instance_id_of(replaced)} is terminated)" if replaced else ""
    return make_decision(
        Action.RECONFIGURE,
        f"joined as server {own_entry.id}{text}",
        Reconfiguration((own_entry,), leaving, configuration.version),
    )
