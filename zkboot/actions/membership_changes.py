"""These actions join, reconfigure and leave the ensemble, and end this instance's lifecycle hooks."""

from collections.abc import Callable
from contextlib import suppress

from zkboot.actions.context import ActionContext, read_super_password
from zkboot.actions.local_server import (
    clear_promise_on_disk,
    configure_and_start_server,
    prepare_tls,
    stop_server,
    stop_server_and_quarantine_data,
)
from zkboot.actions.log_tail import try_upload_log_tail
from zkboot.actions.state_writes import (
    claim_server_id,
    replace_observed_record,
    report_joining,
    report_membership_if_changed,
    require_record_unchanged,
)
from zkboot.errors import AccessDenied, NoSession, StaleState, UnknownFact
from zkboot.model import Action, ClusterIdentity, Configuration, DiskState, Mode, ReplacementRequest, majority_of
from zkboot.policy.canary_choice import node_is_superseded
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.joining import must_quarantine_before_join
from zkboot.policy.start_configuration import address_of_server, seed_only_configuration, with_self_as_observer
from zkboot.policy.terminating import quorum_survives_termination
from zkboot.policy.trust import mark_damaged_if_foreign_disk
from zkboot.steps import step


def join_ensemble(context: ActionContext) -> str | None:
    """Start this node as a joining server, which cannot vote until the ensemble makes it a member.

    The steps are: report `joining`, claim a server id, build the disk, and start the server.
    """
    quorum = context.view.quorum
    stop_server(context)
    super_password = read_super_password(context)
    # Read the disk again: data that the running server was still syncing may have looked damaged.
    disk = mark_damaged_if_foreign_disk(context.world.disk.inspect(), context.record, context.this_instance.instance_id)
    must_quarantine = must_quarantine_before_join(context.view, disk)
    if must_quarantine:
        stop_server_and_quarantine_data(context)
    report_joining(context)
    record, server_id = claim_server_id(context)
    known_configuration = quorum.configuration if quorum else seed_only_configuration(context, record)
    configuration = with_self_as_observer(
        known_configuration, context.view.make_voter_entry(server_id, context.this_instance.address)
    )
    with step("set up"):
        context.world.disk.build_joiner(ClusterIdentity(record.cluster_id, record.generation), server_id, configuration)
    tls_note = prepare_tls(context, record)
    # The promise is cleared last: without it, the server could start from an old volume while AWS cannot be reached.
    clear_promise_on_disk(context)
    configure_and_start_server(context, super_password)
    quarantine_note = " (old data quarantined)" if must_quarantine else ""
    disk_note = f"; {disk.why}" if disk.state is DiskState.EMPTY and disk.why else ""
    return f"{context.decision.reason}: server {server_id} started{quarantine_note}{disk_note}{tls_note}"


def confirm_quorum_and_rejoin(context: ActionContext) -> str | None:
    """Join again as a member that cannot use its disk.

    First the leader must prove its quorum with a write. Otherwise an outdated leader and this emptied voter could be a majority.
    """
    quorum = context.view.quorum
    assert quorum is not None
    with step("prove the leader"):
        context.world.server.confirm_quorum(
            address_of_server(quorum.configuration, quorum.leader),
            ClusterIdentity(context.record.cluster_id, context.record.generation),
        )
    return join_ensemble(context)


def reconfigure_and_report(context: ActionContext) -> str:
    """Change the members of the ensemble, and report the new configuration."""
    new_configuration = request_reconfiguration(context)
    disk = context.observation.disk
    if disk.data is not None:
        # Report the change at once. A power cut may undo it on the members' disks, and a former single voter would lead alone.
        updated_observation = context.observation._replace(
            disk=disk._replace(data=disk.data._replace(committed=new_configuration))
        )
        with suppress(StaleState, UnknownFact):  # the change is made; the next cycle reports it
            report_membership_if_changed(context.world, context.settings, updated_observation, context.view)
    return format_reason_with_voters(context, new_configuration)


def format_reason_with_voters(context: ActionContext, configuration: Configuration) -> str:
    return f"{context.decision.reason}; voters now {', '.join(str(voter.id) for voter in configuration.voters)}"


def request_reconfiguration(context: ActionContext, on_committed: Callable[[], None] = lambda: None) -> Configuration:
    """Ask the quorum for the decision's reconfiguration, and return the new configuration."""
    quorum, change = context.view.quorum, context.decision.change
    assert quorum is not None and change is not None
    if context.view.own_server_entry is None:
        # A seed shows the former generation until it has proved its quorum, and a node of the former generation must not join.
        require_record_unchanged(context)
        # A joining server has only now got the tree. As a member it may be elected, or as a spare get a vote first.
        context.world.disk.require_settings_keep_znodes()
    with step("reconfigure"):
        password = read_super_password(context)
        *preferred_addresses, last_address = list_reconfiguration_addresses(context)
        for address in preferred_addresses:
            with suppress(NoSession):
                return context.world.server.reconfigure(address, password, change, on_committed)
        return context.world.server.reconfigure(last_address, password, change, on_committed)


def list_reconfiguration_addresses(context: ActionContext) -> list[str]:
    """Return the servers to try, until one of them gives a session.

    Only a member on its way out tries more than one, because the password then crosses the network.
    """
    view, first = context.view, choose_reconfiguration_address(context)
    assert view.quorum is not None
    must_go = context.observation.terminating is True or node_is_superseded(view.observation)
    if not must_go and context.decision.action is not Action.LEAVE:
        return [first]
    return [first, *(server.address for server in (*view.serving_voters, *view.promotable_spares) if server.address != first)]


def choose_reconfiguration_address(context: ActionContext) -> str:
    """Return the address of the server that gets the request: this node's own server if possible, else the leader.

    A server whose own role changes is avoided, because it closes its clients' connections even if the change succeeds.
    """
    quorum, change = context.view.quorum, context.decision.change
    assert quorum is not None and change is not None
    if can_own_server_take_admin_request(context.view):
        return context.this_instance.address
    changing_ids = {s.id for s in change.joining} | set(change.leaving)
    preferred_ids = [quorum.leader, *sorted(voter.id for voter in quorum.configuration.voters if voter.id in quorum.serving)]
    chosen_id = next((i for i in preferred_ids if i not in changing_ids), quorum.leader)
    return address_of_server(quorum.configuration, chosen_id)


def can_own_server_take_admin_request(view: ClusterView) -> bool:
    """Whether this node's own server can take a request of the super user: it serves, and zkboot has started it.

    Otherwise the password goes over the network, in clear text without `zookeeper.tls`. This is needed for a member that Auto
    Scaling is terminating, which must leave the configuration in any case.
    """
    return view.observation.disk.identity is not None and (
        view.is_serving or (view.quorum is not None and view.observation.me.address in view.quorum.synced)
    )


def complete_launch_hook(context: ActionContext) -> str:
    """Complete the launch hook, so that Auto Scaling puts this instance into service."""
    hook = context.settings.aws.launch_hook
    with step("let in"):
        completed = context.world.group.complete_hook(hook)
    return context.decision.reason + ("" if completed else explain_hook_not_waiting(context, hook))


def abandon_launch_hook(context: ActionContext) -> str:
    """Stop the server, and abandon the launch hook, so that Auto Scaling terminates this instance."""
    hook = context.settings.aws.launch_hook
    stop_server(context)  # so that another joining server does not take this one along into the ensemble
    require_quorum_without_this_node(context)
    context.log(context.decision.reason)  # the instance may end before this cycle does
    with step("abandon"):
        abandoned = context.world.group.abandon_hook(hook)
    return context.decision.reason + ("" if abandoned else explain_hook_not_waiting(context, hook))


def request_instance_replacement(context: ActionContext) -> str | None:
    """Ask Auto Scaling to replace this instance. The record is written first, so that two members never ask at once."""
    replace_observed_record(
        context,
        context.record._replace(replacement=ReplacementRequest(context.this_instance.instance_id, context.observation.date)),
        "note replacement",
    )
    try:
        with step("set unhealthy"):
            context.world.group.set_instance_unhealthy()
    except AccessDenied as denied:
        command = (
            f"aws autoscaling set-instance-health --health-status Unhealthy --instance-id {context.this_instance.instance_id}"
        )
        return f"{context.decision.reason}; WARNING: that was refused ({denied}). Replace it yourself: `{command}`"
    return None


def explain_hook_not_waiting(context: ActionContext, hook: str) -> str:
    """Return why the instance may stay in Pending:Wait. If the group has a hook of this name, the setting is right."""
    other_hook = "if the instance stays in Pending:Wait, another launch hook of the group holds it"
    try:
        hook_exists = context.world.group.get_hook_timeout(hook) > 0
    except UnknownFact:
        return f"; no lifecycle hook {hook} waits for it: {other_hook}, or aws.launch_hook is wrong"
    return f"; its lifecycle hook {hook} has ended: {other_hook}" if hook_exists else format_hook_not_waiting_hint(hook)


def format_hook_not_waiting_hint(hook: str) -> str:
    return f"; no lifecycle hook {hook} waits for it: if the instance stays in Pending:Wait, correct aws.launch_hook"


def leave_ensemble(context: ActionContext) -> str:
    """Leave the configuration, stop the server, and upload its log tail. The next cycle ends the hook, or joins again."""
    # A leader that has left keeps its clients waiting until its next tick. It would not even close zkboot's session
    # before that tick, so the leader's server is stopped as soon as the change is committed.
    new_configuration = request_reconfiguration(context, lambda: stop_server(context) if context.view.is_leader else None)
    stop_server(context)
    return format_reason_with_voters(context, new_configuration) + try_upload_log_tail(context)


def require_quorum_without_this_node(context: ActionContext) -> None:
    """Raise StaleState if the ensemble that this node has left has no quorum: this node may have the last copy of the data."""
    quorum = context.view.quorum
    voter_addresses = frozenset(voter.address for voter in quorum.configuration.voters) if quorum else frozenset()
    if (
        not voter_addresses
        or context.this_instance.address in voter_addresses
        or context.observation.disk.state is DiskState.EMPTY
    ):
        return
    answers = context.world.server.query_stats(voter_addresses).values()
    if sum(peer is not None and peer.mode is not Mode.NONE for peer in answers) < majority_of(len(voter_addresses)):
        raise StaleState("the ensemble that this node has left no longer serves: the instance stays, with its data")


def require_no_new_data(context: ActionContext) -> None:
    """Raise StaleState if the disk has more data than this cycle has observed.

    The server may have synced since the disk was read. Or its torn log can be repaired now that the server has stopped.
    """
    state = context.observation.disk.state
    has_synced = state is DiskState.EMPTY and context.world.disk.inspect().state is not DiskState.EMPTY
    if has_synced or (
        state is DiskState.DAMAGED and not quorum_survives_termination(context.view) and context.world.disk.inspect().has_torn_log
    ):
        raise StaleState("the disk has more data than was seen while its server ran: checking again before termination continues")


def complete_termination_hook(context: ActionContext) -> None:
    """Stop the server, make the final backup if it is due, and complete the hook so that the termination continues."""
    stop_server(context)
    upload_failure = try_upload_log_tail(context)  # another member may have removed this one, or the last upload has failed
    require_no_new_data(context)
    require_quorum_without_this_node(context)
    context.log(context.decision.reason + upload_failure)
    if context.decision.back_up:
        with step("last backup"):
            context.world.backups.make_final_backup(context.log, context.keep_alive)
    if (
        context.view.group is not None
        and not context.view.group.desired
        and context.world.group.describe_group(frozenset()).desired
    ):
        raise StaleState(
            "the group's desired capacity is above 0 again, and new instances need this node's data: "
            "the instance stays until they have joined"
        )
    with step("let go"):
        context.world.group.complete_hook(context.settings.aws.termination_hook)
