"""These actions join, reconfigure and leave the ensemble, and end this instance's lifecycle hooks."""

from collections.abc import Callable
from contextlib import suppress

from zkboot.actions.context import ActionContext, password
from zkboot.actions.server import archive, prepare_tls, release, start, stop
from zkboot.actions.writing import claim, look_again, replace_record, report_joining, report_membership
from zkboot.errors import Denied, Stale, UnknownFact
from zkboot.model import ClusterIdentity, Configuration, DiskState, Mode, ReplacementRequest
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.joining import must_quarantine_before_join
from zkboot.policy.start_configuration import address_of_server, seed_only_configuration, with_self_as_observer
from zkboot.policy.terminating import quorum_survives_termination
from zkboot.policy.terms import majority_of
from zkboot.policy.trust import mark_damaged_if_foreign_disk
from zkboot.steps import step


def join(a: ActionContext) -> str | None:
    """Start this node as a joining server, which cannot vote until the ensemble makes it a member.

    The steps are: report `joining`, claim a server id, build the disk, and start the server.
    """
    quorum = a.view.quorum
    stop(a)
    secret = password(a)
    # Read the disk again: data that the running server was still syncing may have looked damaged.
    disk = mark_damaged_if_foreign_disk(a.world.disk.read(), a.record, a.me.instance_id)
    must_quarantine = must_quarantine_before_join(a.view, disk)
    if must_quarantine:
        archive(a)
    report_joining(a)
    record, server_id = claim(a)
    known = quorum.configuration if quorum else seed_only_configuration(a, record)
    configuration = with_self_as_observer(known, a.view.make_voter_entry(server_id, a.me.address))
    with step("set up"):
        a.world.disk.build_joiner(ClusterIdentity(record.cluster_id, record.generation), server_id, configuration)
    kept = prepare_tls(a, record)
    # The promise is cleared last: without it, the server could start from an old volume while AWS cannot be reached.
    release(a)
    start(a, secret)
    quarantine_note = " (old data archived)" if must_quarantine else ""
    disk_note = f"; {disk.why}" if disk.state is DiskState.EMPTY and disk.why else ""
    return f"{a.decision.reason}: server {server_id} started{quarantine_note}{disk_note}{kept}"


def rejoin(a: ActionContext) -> str | None:
    """Join again as a member that cannot use its disk.

    First the leader must prove its quorum with a write. Otherwise an outdated leader and this emptied voter could be a majority.
    """
    quorum = a.view.quorum
    assert quorum is not None
    with step("prove the leader"):
        a.world.server.confirm(
            address_of_server(quorum.configuration, quorum.leader), ClusterIdentity(a.record.cluster_id, a.record.generation)
        )
    return join(a)


def reconfigure(a: ActionContext) -> str:
    """Change the members of the ensemble, and report the new configuration."""
    after = change_members(a)
    disk = a.seen.disk
    if disk.data is not None:
        # Report the change at once. A power cut may undo it on the members' disks, and a former single voter would lead alone.
        known = a.seen._replace(disk=disk._replace(data=disk.data._replace(committed=after)))
        with suppress(Stale, UnknownFact):  # the change is made; the next cycle reports it
            report_membership(a.world, a.settings, known, a.view)
    return with_voters(a, after)


def with_voters(a: ActionContext, after: Configuration) -> str:
    return f"{a.decision.reason}; voters now {', '.join(str(v.id) for v in after.voters)}"


def change_members(a: ActionContext, done: Callable[[], None] = lambda: None) -> Configuration:
    """Ask the quorum for the decision's reconfiguration, and return the new configuration."""
    quorum, change = a.view.quorum, a.decision.change
    assert quorum is not None and change is not None
    if a.view.own_server_entry is None:
        # A seed shows the former generation until it has proved its quorum, and a node of the former generation must not join.
        look_again(a)
    with step("reconfigure"):
        return a.world.server.reconfigure(server_to_ask(a), password(a), change, done)


def server_to_ask(a: ActionContext) -> str:
    """Return the address of the server that gets the request: this node's own server if possible, else the leader.

    A server whose own role changes is avoided, because it closes its clients' connections even if the change succeeds.
    """
    quorum, change = a.view.quorum, a.decision.change
    assert quorum is not None and change is not None
    if takes_password(a.view):
        return a.me.address
    changing = {s.id for s in change.joining} | set(change.leaving)
    order = [quorum.leader, *sorted(v.id for v in quorum.configuration.voters if v.id in quorum.serving)]
    chosen = next((i for i in order if i not in changing), quorum.leader)
    return address_of_server(quorum.configuration, chosen)


def takes_password(w: ClusterView) -> bool:
    """Whether this node's own server can take a request of the super user: it serves, and zkboot has started it.

    Otherwise the password goes over the network, in clear text without `zookeeper.tls`. This is needed for a member that Auto
    Scaling is terminating, which must leave the configuration in any case.
    """
    return w.observation.disk.identity is not None and (
        w.is_serving or (w.quorum is not None and w.observation.me.address in w.quorum.synced)
    )


def let_in(a: ActionContext) -> str:
    """Complete the launch hook, so that Auto Scaling puts this instance into service."""
    hook = a.settings.aws.launch_hook
    with step("let in"):
        completed = a.world.group.complete(hook)
    return a.decision.reason + ("" if completed else not_waiting(hook))


def abandon(a: ActionContext) -> str:
    """Abandon the launch hook, so that Auto Scaling terminates this instance."""
    hook = a.settings.aws.launch_hook
    a.tell(a.decision.reason)  # the instance may end before this cycle does
    with step("abandon"):
        abandoned = a.world.group.abandon(hook)
    return a.decision.reason + ("" if abandoned else not_waiting(hook))


def ask_for_replacement(a: ActionContext) -> str | None:
    """Ask Auto Scaling to replace this instance. The record is written first, so that two members never ask at once."""
    replace_record(a, a.record._replace(replacement=ReplacementRequest(a.me.instance_id, a.seen.date)), "note replacement")
    try:
        with step("set unhealthy"):
            a.world.group.set_unhealthy()
    except Denied as denied:
        command = f"aws autoscaling set-instance-health --health-status Unhealthy --instance-id {a.me.instance_id}"
        return f"{a.decision.reason}; WARNING: that was refused ({denied}). Replace it yourself: `{command}`"
    return None


def not_waiting(hook: str) -> str:
    return f"; no lifecycle hook {hook} waits for it: if the instance stays in Pending:Wait, correct aws.launch_hook"


def leave(a: ActionContext) -> str:
    """Leave the configuration and stop the server. The next cycle completes the termination hook."""
    # A leader that has left keeps its clients waiting until its next tick. It would not even close zkboot's session
    # before that tick, so the leader's server is stopped as soon as the change is committed.
    after = change_members(a, lambda: stop(a) if a.view.is_leader else None)
    stop(a)
    return with_voters(a, after)


def expect_quorum_without_me(a: ActionContext) -> None:
    """Raise StaleState if the ensemble that this node has left has no quorum: this node may have the last copy of the data."""
    quorum = a.view.quorum
    voters = frozenset(v.address for v in quorum.configuration.voters) if quorum else frozenset()
    if not voters or a.me.address in voters or a.seen.disk.state is DiskState.EMPTY:
        return
    answers = a.world.server.ask(voters).values()
    if sum(peer is not None and peer.mode is not Mode.NONE for peer in answers) < majority_of(len(voters)):
        raise Stale("the ensemble that this node has left no longer serves: the instance stays, with its data")


def expect_no_new_data(a: ActionContext) -> None:
    """Raise StaleState if the disk has more data than this cycle has observed.

    The server may have synced since the disk was read. Or its torn log can be repaired now that the server has stopped.
    """
    state = a.seen.disk.state
    taken_over = state is DiskState.EMPTY and a.world.disk.read().state is not DiskState.EMPTY
    if taken_over or (
        state is DiskState.DAMAGED and not quorum_survives_termination(a.view) and a.world.disk.read().has_torn_log
    ):
        raise Stale("the disk has more data than was seen while its server ran: checking again before termination continues")


def let_go(a: ActionContext) -> None:
    """Stop the server, make the final backup if it is due, and complete the hook so that the termination continues."""
    stop(a)
    expect_no_new_data(a)
    expect_quorum_without_me(a)
    a.tell(a.decision.reason)
    if a.decision.back_up:
        with step("last backup"):
            a.world.backups.last(a.tell, a.keep)
    if a.view.group is not None and not a.view.group.desired and a.world.group.describe(frozenset()).desired:
        raise Stale(
            "the group's desired capacity is above 0 again, and new instances need this node's data: "
            "the instance stays until they have joined"
        )
    with step("let go"):
        a.world.group.complete(a.settings.aws.termination_hook)
