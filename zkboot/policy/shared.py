"""The functions that the modules of several rows share: to make decisions, and to judge this node's server."""

from zkboot.model import Action, Change, Decision, DiskState, Role, Server, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terms import SILENT

TERMINATING = "Auto Scaling is terminating this instance"
TAKEN_OUT = "`zkboot leave` takes out this instance"
BACK = "this instance was shut down and runs again: it takes its last report back before it starts its server"


def say(action: Action, reason: str, change: Change | None = None) -> Decision:
    """Return a decision without its row. `decide_by_table` adds the row's number and name."""
    return Decision(row=0, action=action, reason=reason, change=change)


def wait_with_advice(reason: str) -> Decision:
    """Return a wait whose reason already names the command that the operator must run."""
    return Decision(0, Action.WAIT, reason, advises=True)


def why_it_goes(w: ClusterView) -> str:
    return TAKEN_OUT if w.seen.asked_to_leave else TERMINATING


def halt(why: str, *choices: str) -> Decision:
    return Decision(0, Action.HALT, f"halted: {why} {'; '.join(choices)}", choices=choices)


def lasting(w: ClusterView, condition: str, seconds: float) -> bool:
    """Whether the timed condition has held without interruption for longer than `seconds`."""
    held = w.seen.condition_ages.get(condition)
    return held is not None and held.seconds > seconds


def as_voters(servers: tuple[Server, ...]) -> tuple[Server, ...]:
    return tuple(s._replace(role=Role.PARTICIPANT) for s in servers)


def not_adopted(w: ClusterView) -> Server | None:
    """Return this node's entry in the quorum's configuration if `zkboot adopt` has not taken over its server yet, or else None.

    The sign is data with ZooKeeper's own myid file, or a server that serves at this address, perhaps from another folder. The
    sign does not count if another instance has that server id, or if this node has already reported data of this cluster.
    """
    disk = w.seen.disk
    report = w.own_report
    if w.quorum is None or w.record is None or disk.state not in (DiskState.DATA, DiskState.EMPTY) or disk.identity is not None:
        return None
    if report is not None and report.identity is not None and report.identity.cluster_id == w.record.cluster_id:
        return None
    for server in w.quorum.configuration.servers:
        if server.address == w.seen.me.address and w.instance_of(server) in (None, w.seen.me.instance_id):
            left = disk.state is DiskState.DATA and server.id == disk.myid
            return server if left or server.id in w.quorum.serving else None
    return None


def to_be_adopted(w: ClusterView, member: Server) -> Decision:
    """Ask the operator to adopt the server. The server must be stopped first, and zkboot does not know how it is run."""
    assert w.quorum is not None
    if w.seen.disk.state is DiskState.EMPTY:
        return wait_with_advice(
            f"waiting: server {member.id} serves on this machine, but node.data_dir is empty, so its data is in another folder. "
            "Correct node.data_dir, then run `zkboot adopt --through MEMBER` here",
        )
    servers = w.quorum.configuration.servers
    serving = w.quorum.serving
    through = next((server for server in servers if server.id in serving and server.id != member.id), member)
    return wait_with_advice(
        f"waiting: this disk holds the data that server {member.id} had before zkboot. Stop that server while the others serve, "
        f"then run `zkboot adopt --through {through.address}` here. If the data is not that server's, move it away",
    )


def why_it_cannot_follow(w: ClusterView) -> str:
    """Return the two epochs that keep this node's server from following the leader, in words."""
    data = w.seen.disk.data
    quorum = w.quorum
    assert data is not None and quorum is not None
    return f"its disk has accepted epoch {data.accepted_epoch}, and the leader's is {quorum.epoch}"


def hung(w: ClusterView) -> bool:
    """Whether this node's server runs, but has not served within the start timeout. One missed answer does not count."""
    return w.seen.server.running and not w.serves and not_serving_for(w) > w.patience and not loads(w)


def loads(w: ClusterView) -> bool:
    """Whether the server makes progress with loading or syncing data.

    Progress counts only for a limited time, because a server may start over again and again.
    """
    return w.seen.vitals.idle < w.seen.limits.start / 2 and not_serving_for(w) < 64 * w.seen.limits.start


def not_serving_for(w: ClusterView) -> float:
    """Return for how many seconds this node's server is known to have run without serving."""
    held = w.seen.condition_ages.get(SILENT)
    return min(w.seen.server.age, held.seconds) if held is not None else 0.0


def replaced_generation(w: ClusterView) -> str:
    """Return why this disk's server may not start while the record cannot be read, or "" if it may."""
    disk = w.seen.disk
    if not disk.over or disk.identity is None or not isinstance(w.seen.record, Unknown):
        return ""
    return f" of generation {disk.identity.generation}, which was replaced"
