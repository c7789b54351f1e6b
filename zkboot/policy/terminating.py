"""The decisions of an instance that Auto Scaling is terminating."""

from zkboot.model import Action, Decision, DiskState, GenerationState, Reconfiguration, Role, Server, Unknown, majority_of
from zkboot.policy.canary_choice import stays_for_canary
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.leader_reconfiguration import decide_next_reconfiguration, find_due_reconfiguration
from zkboot.policy.row_helpers import (
    as_voters,
    condition_has_lasted,
    find_own_unadopted_server,
    make_decision,
    termination_reason,
)
from zkboot.policy.terms import CONDITION_LEFT_ENSEMBLE, CONDITION_NO_QUORUM, CONDITION_WAITING


def termination_may_continue(view: ClusterView) -> bool:
    """Whether the termination may continue: nothing is lost by it, or nothing more can be saved."""
    if node_has_no_cluster_data(view):
        return True
    going_to_zero = view.group is not None and view.group.desired == 0
    if (
        view.quorum is not None
        and view.record is not None
        and view.record.state is GenerationState.CREATED
        and view.group is not None
    ):
        own_entry = own_entry_even_if_unadopted(view)
        if own_entry is None or going_to_zero:
            return True
        return plan_own_removal(view, own_entry) is not None and not stays_for_canary(view.group, view.observation.me.instance_id)
    return (
        going_to_zero
        and view.observation.quorum is None
        and condition_has_lasted(view, CONDITION_NO_QUORUM, view.observation.limits.staleness)
    )


def quorum_survives_termination(view: ClusterView) -> bool:
    """Whether this instance is terminating, and a quorum continues without it. Its disk then needs no repair."""
    return (
        view.observation.terminating is True
        and view.quorum is not None
        and view.group is not None
        and view.group.desired > 0
        and termination_may_continue(view)
    )


def needs_dns_lookup(view: ClusterView) -> bool:
    """Whether the decision depends on whether a DNS record resolves to this instance."""
    return (
        view.observation.terminating is True
        and view.observation.limits.dns_drain_seconds > 0
        and CONDITION_LEFT_ENSEMBLE not in view.observation.condition_ages
    )


def must_wait_for_dns_removal(view: ClusterView) -> bool:
    """Whether DNS records may still send clients to this instance, which can serve them, or at least refuse them at once."""
    ensemble_continues = view.quorum is not None and view.group is not None and view.group.desired > 0
    return (
        view.observation.listed_in_dns is not False
        and ensemble_continues
        and ((view.is_serving and own_entry_even_if_unadopted(view) is not None) or has_left_ensemble(view))
    )


def is_routine_wait_for_dns(view: ClusterView) -> bool:
    """Whether the ensemble can do without this terminating instance, which waits for DNS no longer than every such instance."""
    return has_left_ensemble_and_dns(view) or (
        view.observation.listed_in_dns is True
        and must_wait_for_dns_removal(view)
        and termination_may_continue(view)
        and not condition_has_lasted(view, CONDITION_WAITING, view.observation.limits.start)
    )


def members_to_publish_in_dns(view: ClusterView) -> tuple[Server, ...]:
    """Return the members that get DNS records: those that stay, or all members if none of those serves.

    A terminating member stays too while it waits for a canary, which may give no session.
    """
    assert view.quorum is not None
    members = view.quorum.configuration.servers
    terminating_address = view.observation.me.address if view.observation.terminating is True else ""

    def stays(server: Server) -> bool:
        if server.address != terminating_address and not view.server_is_terminating(server):
            return True
        waits = view.group is not None and stays_for_canary(view.group, view.instance_id_of(server) or "")
        return waits and not view.server_is_terminated(server)

    staying = tuple(filter(stays, members))
    return staying if any(server.id in view.quorum.serving for server in staying) else members


def has_left_ensemble_and_dns(view: ClusterView) -> bool:
    """Whether this former member is in no DNS record. From then on only the caches of clients have its address."""
    return has_left_ensemble(view) and view.observation.listed_in_dns is False


def has_left_ensemble(view: ClusterView) -> bool:
    """Whether Auto Scaling waits for this former member, whose server is stopped, while the other members serve.

    While a load balancer drains the instance, its state is `Terminating`, and the termination hook can begin at any moment.
    """
    instance = view.group.instances.get(view.observation.me.instance_id) if view.group and view.group.desired else None
    if instance is None or instance.lifecycle not in ("Terminating", "Terminating:Wait") or view.quorum is None:
        return False
    return (
        view.observation.disk.state is DiskState.DATA
        and not view.observation.server.running
        and own_entry_even_if_unadopted(view) is None
    )


def decide_termination_step(view: ClusterView) -> Decision:
    """Return the next step of the termination: wait for DNS, leave the ensemble, or complete the termination hook."""
    if node_has_no_cluster_data(view):
        return make_decision(
            Action.COMPLETE_TERMINATION_HOOK, f"{termination_reason(view)}. It holds no cluster data, so it may go"
        )
    if must_wait_for_dns_removal(view):
        return wait_for_dns_removal(view)
    own_entry = own_entry_even_if_unadopted(view)
    if view.quorum is None:
        return terminate_last_member(view, "no quorum serves")
    if own_entry is None:
        return make_decision(
            Action.COMPLETE_TERMINATION_HOOK,
            f"{termination_reason(view)}. It is not in the configuration, so its server is stopped, and it may go",
        )
    change = plan_own_removal(view, own_entry)
    if change is None:
        return terminate_last_member(view, "no other voter is left")
    return demote_other_terminating_voter(view) or leave_ensemble(view, termination_reason(view), own_entry, change)


def demote_other_terminating_voter(view: ClusterView) -> Decision | None:
    """Return the reconfiguration that a terminating leader makes first if another voter is terminating too, or else None.

    The other voter might be elected next, and would cause another election when it leaves. If the ensemble has no surplus voter,
    a spare is promoted before that voter is demoted.
    """
    assert view.quorum is not None
    configuration = view.quorum.configuration
    if (
        not (view.is_leader and view.own_server_entry and view.group and view.group.desired)
        or view.serving_voters != configuration.voters
    ):
        return None
    other = next((v for v in configuration.voters if v != view.own_server_entry and view.server_is_terminating(v)), None)
    if other is None:
        return None
    if len(configuration.voters) <= view.target_voter_count:
        return decide_next_reconfiguration(view) if view.promotable_spares else None  # a spare becomes a voter
    demoted = view.describe_server(other)
    text = f"{termination_reason(view)}. First {demoted} loses its vote: it is terminating too, and must not lead next"
    return make_decision(
        Action.RECONFIGURE, text, Reconfiguration((other._replace(role=Role.OBSERVER),), (), configuration.version)
    )


def wait_for_dns_removal(view: ClusterView) -> Decision:
    """Wait until no DNS record resolves to this instance.

    The wait lasts as long as Route 53 is unavailable, so a leader continues with its reconfigurations.
    """
    if reconfiguration := find_due_reconfiguration(view):
        return reconfiguration
    unknown = (
        f"; they cannot be read: {view.observation.listed_in_dns.why}"
        if isinstance(view.observation.listed_in_dns, Unknown)
        else ""
    )
    return make_decision(
        Action.WAIT, f"waiting: {termination_reason(view)}, which stays until the DNS records no longer lead to it{unknown}"
    )


def leave_ensemble(view: ClusterView, reason: str, own_entry: Server, reconfiguration: Reconfiguration) -> Decision:
    other_changes = describe_other_member_changes(view, reconfiguration, own_entry)
    return make_decision(
        Action.LEAVE, f"{reason}: server {own_entry.id} leaves the configuration{other_changes}", reconfiguration
    )


def own_entry_even_if_unadopted(view: ClusterView) -> Server | None:
    """Return this node's entry in the quorum's configuration, even if its server is not adopted yet."""
    return view.own_server_entry or find_own_unadopted_server(view)


def terminate_last_member(view: ClusterView, situation: str) -> Decision:
    """Let one of the last members of a group that scales to zero terminate, after a final backup if backups are enabled.

    Whether an older backup already holds everything is checked after the server has stopped: until then it accepts writes. A
    backup that fails is tried again until the termination hook ends.
    """
    disk = view.observation.disk
    backup = view.newest_backup
    # If the record is unknown, the backup itself checks whether the data is current.
    is_current = isinstance(view.observation.record, Unknown) or view.data_is_current(disk.identity)
    may_have_data = disk.state is DiskState.UNKNOWN or (disk.state is not DiskState.EMPTY and is_current)
    needs_backup = view.observation.limits.backups and may_have_data
    if needs_backup:
        steps = "the server is stopped, a last backup is made, then termination continues"
    elif backup is not None:
        steps = (
            f"the server is stopped, then termination continues; the backup {backup.name} holds everything up to {backup.zxid:#x}"
        )
    else:
        steps = (
            "the server is stopped, then termination continues. "
            f"WARNING: no backup of cluster {view.observation.cluster} is known; this instance's copy is deleted with it"
        )
    return make_decision(
        Action.COMPLETE_TERMINATION_HOOK, f"the group's desired capacity is 0 and {situation}: {steps}"
    )._replace(back_up=needs_backup)


def node_has_no_cluster_data(view: ClusterView) -> bool:
    """Whether this node has an empty disk, an empty quarantine, and no entry in the quorum's configuration.

    Its server may run only as a joiner that never became a member.
    """
    disk = view.observation.disk
    if isinstance(view.observation.quorum, Unknown):
        return view.has_never_joined
    if disk.state is not DiskState.EMPTY or disk.seeded or disk.archives:
        return False
    return own_entry_even_if_unadopted(view) is None and (not view.observation.server.running or is_not_a_known_voter(view))


def is_not_a_known_voter(view: ClusterView) -> bool:
    """Whether no configuration of the generation is known to have this node as a voter."""
    if view.quorum is not None:
        return True
    return (
        view.record is not None
        and not isinstance(view.observation.reports, Unknown)
        and all(v.id != view.own_server_id for v in view.newest_known_voters)
    )


def plan_own_removal(view: ClusterView, own_entry: Server) -> Reconfiguration | None:
    """Return the reconfiguration by which this node leaves, or None if the ensemble would have no quorum without it."""
    assert view.quorum is not None
    return (
        plan_removal_keeping_quorum(view)
        if own_entry.role is Role.PARTICIPANT
        else Reconfiguration((), (own_entry.id,), view.quorum.configuration.version)
    )


def plan_removal_keeping_quorum(view: ClusterView) -> Reconfiguration | None:
    """Return a reconfiguration that removes this node and the terminated voters, and promotes a spare if the target needs one.

    Return None if no such reconfiguration leaves a quorum and a majority of the target serving.
    """
    own_entry = own_entry_even_if_unadopted(view)
    assert view.quorum is not None and own_entry is not None
    removed_ids = {own_entry.id} | {v.id for v in view.terminated_voters}
    staying = [v for v in view.quorum.configuration.voters if v.id not in removed_ids]
    serving = sum(v in view.serving_voters for v in staying)
    promoted = (
        view.promotable_spares[:1] if len(staying) < view.target_voter_count and serving >= majority_of(len(staying) + 1) else ()
    )
    if not staying or serving < majority_of(len(staying)) or serving + len(promoted) < majority_of(view.target_voter_count):
        return None
    return Reconfiguration(as_voters(promoted), tuple(sorted(removed_ids)), view.quorum.configuration.version)


def describe_other_member_changes(view: ClusterView, reconfiguration: Reconfiguration, own_entry: Server) -> str:
    terminated = tuple(v for v in view.terminated_voters if v.id in reconfiguration.leaving and v.id != own_entry.id)
    spare = f", server {reconfiguration.joining[0].id} becomes a voter" if reconfiguration.joining else ""
    return (f", with the terminated {view.describe_servers(terminated)}" if terminated else "") + spare
