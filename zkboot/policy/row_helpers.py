"""The functions that the modules of several rows share: to make decisions, and to judge this node's server."""

from zkboot.model import Action, Decision, DiskState, Reconfiguration, Role, Server, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terms import CONDITION_SERVER_NOT_SERVING

TERMINATING_REASON = "Auto Scaling is terminating this instance"
LEAVE_COMMAND_REASON = "an operator takes out this instance"
ADVICE_ON_MISSING_REPORT = "see docs/halted.md#an-instance-does-not-report"
MAY_LOSE_WRITES = "and may lose later writes"  # ends a choice that is not proved to be lossless
# This follows an "if". A node knows only the present locations of the backups, so it cannot fill in the former one.
ADVICE_ON_MOVED_BACKUPS = (
    "the backups or their copies were in another bucket or prefix before, add that location to the module's read_backups: "
    f"`zkboot restore --from s3://BUCKET/PREFIX/` then continues from there, {MAY_LOSE_WRITES} "
    "(docs/halted.md#the-backups-were-moved)"
)
WITHDRAW_SHUTDOWN_REPORT_REASON = (
    "this instance was shut down and runs again: it takes its last report back before it starts its server"
)


def make_decision(action: Action, reason: str, reconfiguration: Reconfiguration | None = None) -> Decision:
    """Return a decision without its row. `decide_by_table` adds the row's number and name."""
    return Decision(row=0, action=action, reason=reason, change=reconfiguration)


def wait_with_advice(reason: str) -> Decision:
    """Return a wait whose reason already names the command that the operator must run."""
    return Decision(0, Action.WAIT, reason, has_advice=True)


def termination_reason(view: ClusterView) -> str:
    return LEAVE_COMMAND_REASON if view.observation.asked_to_leave else TERMINATING_REASON


def make_halt_decision(reason: str, *choices: str) -> Decision:
    return Decision(0, Action.HALT, f"halted: {reason}", choices=choices)


def condition_has_lasted(view: ClusterView, condition: str, seconds: float) -> bool:
    """Whether the timed condition has held without interruption for longer than `seconds`."""
    age = view.observation.condition_ages.get(condition)
    return age is not None and age.seconds > seconds


def as_voters(servers: tuple[Server, ...]) -> tuple[Server, ...]:
    return tuple(s._replace(role=Role.PARTICIPANT) for s in servers)


def find_own_unadopted_server(view: ClusterView) -> Server | None:
    """Return this node's entry in the quorum's configuration if `zkboot adopt` has not taken over its server yet, or else None.

    The sign is data with ZooKeeper's own myid file, or a server that serves at this address, perhaps from another folder. The
    sign does not count if another instance has that server id, or if this node has already reported data of this cluster.
    """
    disk = view.observation.disk
    report = view.own_report
    if (
        view.quorum is None
        or view.record is None
        or disk.state not in (DiskState.DATA, DiskState.EMPTY)
        or disk.identity is not None
    ):
        return None
    if report is not None and report.identity is not None and report.identity.cluster_id == view.record.cluster_id:
        return None
    for server in view.quorum.configuration.servers:
        if server.address == view.observation.me.address and view.instance_id_of(server) in (
            None,
            view.observation.me.instance_id,
        ):
            has_its_data = disk.state is DiskState.DATA and server.id == disk.myid
            return server if has_its_data or server.id in view.quorum.serving else None
    return None


def wait_for_adoption(view: ClusterView, member: Server) -> Decision:
    """Ask the operator to adopt the server. The server must be stopped first, and zkboot does not know how it is run."""
    assert view.quorum is not None
    if view.observation.disk.state is DiskState.EMPTY:
        return wait_with_advice(
            f"waiting: server {member.id} serves on this machine, but node.data_dir is empty, so its data is in another folder. "
            "Correct node.data_dir, then run `zkboot adopt --through MEMBER` here",
        )
    servers = view.quorum.configuration.servers
    serving = view.quorum.serving
    through = next((server for server in servers if server.id in serving and server.id != member.id), member)
    return wait_with_advice(
        f"waiting: this disk holds the data that server {member.id} had before zkboot. Stop that server while the others serve, "
        f"then run `zkboot adopt --through {through.address}` here. If the data is not that server's, move it away",
    )


def describe_epoch_conflict(view: ClusterView) -> str:
    """Return the two epochs that keep this node's server from following the leader, in words."""
    data = view.observation.disk.data
    quorum = view.quorum
    assert data is not None and quorum is not None
    return f"its disk has accepted epoch {data.accepted_epoch}, and the leader's is {quorum.epoch}"


def server_start_has_timed_out(view: ClusterView) -> bool:
    """Whether this node's server runs, but has not served within the start timeout. One missed answer does not count."""
    return (
        view.observation.server.running
        and not view.is_serving
        and seconds_without_serving(view) > view.start_timeout_seconds
        and not server_is_loading_data(view)
    )


def server_is_loading_data(view: ClusterView) -> bool:
    """Whether the server makes progress with loading or syncing data.

    Progress counts only for a limited time, because a server may start over again and again. A server with damaged data
    does just that: it reads its files up to the damage, and begins again. It gets less time, because the other members may be
    waiting for its vote. It gets some time, because it may instead be syncing from its memory, or receiving a snapshot.
    """
    disk = view.observation.disk
    start_limits = 4 if disk.state is DiskState.DAMAGED and disk.logged else 64
    return (
        view.observation.health.seconds_since_progress < view.observation.limits.start / 2
        and seconds_without_serving(view) < start_limits * view.observation.limits.start
    )


def seconds_without_serving(view: ClusterView) -> float:
    """Return for how many seconds this node's server is known to have run without serving."""
    age = view.observation.condition_ages.get(CONDITION_SERVER_NOT_SERVING)
    return min(view.observation.server.age, age.seconds) if age is not None else 0.0


def describe_replaced_generation(view: ClusterView) -> str:
    """Return why this disk's server may not start while the record cannot be read, or "" if it may."""
    disk = view.observation.disk
    if not disk.over or disk.identity is None or not isinstance(view.observation.record, Unknown):
        return ""
    return f" of generation {disk.identity.generation}, which was replaced"
