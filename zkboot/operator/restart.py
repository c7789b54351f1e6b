"""`zkboot restart`: the request for a rolling restart.

The command lists all members in the cluster record. The members then restart by themselves (`zkboot.policy.rolling_restart`).
"""

import math
import secrets
from collections.abc import Callable, Iterable

from zkboot.errors import StaleState, UnknownFact, ZkbootError
from zkboot.loop import pause
from zkboot.loop.fact_gathering import observe_cluster
from zkboot.loop.node_state import NodeState
from zkboot.model import ClusterRecord, RollingRestart
from zkboot.node_protocols import ServerStats
from zkboot.operator.member_wakeup import wake_members
from zkboot.operator.renewal import overwrite
from zkboot.policy import rolling_restart
from zkboot.policy.cluster_view import ClusterView
from zkboot.record import store as records
from zkboot.settings.keys import Settings
from zkboot.steps import step
from zkboot.world import StateStore, World

LATER = "see `zkboot status`, then run the command again"
ELECTION = 1.0
SHORT_SESSION = 4  # a server grants no shorter session by default


def begin(world: World, settings: Settings, confirm: Callable[[str], None]) -> str:
    """Begin a rolling restart, unless one is in progress, and return the message for the operator.

    Raises ZkbootError if nothing was done.
    """
    try:
        world.tls.check_secrets()
    except UnknownFact as error:
        problem = f"nothing was done, and the former passwords and certificates still work, because {error.problem}"
        raise StaleState(problem, error.next_step or LATER) from error
    seen, etag, peers = observe_cluster(world, settings, NodeState(world))
    view = ClusterView(seen)
    if view.record and view.instances_due_for_restart.intersection(view.record.restart.waiting):
        said = (
            f"a rolling restart is under way already, with {len(view.instances_due_for_restart)} to restart; no server restarts twice, so if you"
            " have taken access away since it began, run the command again after its end"
        )
    else:
        obstacle = rolling_restart.why_no_member_may_restart(view) or pause.read_pause(world.store, settings.cluster)
        if obstacle:
            raise StaleState(f"nothing was done: {obstacle}", LATER)
        assert view.record is not None and view.quorum is not None
        members = sorted(claim.instance_id for claim in view.living_claims.values())
        expect_able(world.store, settings.cluster, members)
        few = len(view.quorum.configuration.voters) < 3
        felt = "WARNING: nobody is served while a voter restarts" if few else pause_of_writes(peers.values())
        confirm(f"restarts all servers one after the other, the leader last; {felt}")
        _write(world, settings, view.record._replace(restart=view.record.restart._replace(waiting=tuple(members))), etag)
        said = f"the rolling restart has begun, with {len(members)} to restart; {felt}"
    if not wake_members(world, settings, seen):
        said += "; WARNING: the members could not be told, and may need an hour to notice it"
    return f"{said}; `zkboot status --cluster {settings.cluster} --wait` follows it"


def pause_of_writes(peers: Iterable[ServerStats | None]) -> str:
    """Describe how long clients wait during the change of leader.

    A new leader writes a snapshot before it serves. The estimate is the time that the present leader needed for its snapshot.
    """
    snapshot = max((peer.snapshot_seconds for peer in peers if peer and peer.snapshot_seconds is not None), default=None)
    if snapshot is None:
        return "clients reconnect, and wait for one election and one snapshot"
    seconds = math.ceil(ELECTION + snapshot)
    waits = f"clients reconnect, and wait about {seconds} s for a new leader (a snapshot takes {snapshot:.1f} s)"
    return waits if seconds < SHORT_SESSION else f"{waits}; WARNING: clients may give up sessions of {seconds} s or less"


def abort(world: World, settings: Settings) -> str:
    """Cancel the restarts that have not begun, and return the message for the operator. A restart that has begun is finished."""
    record, etag = records.read_record(world.store, settings.cluster) or (None, "")
    if record is None or not record.restart.waiting:
        return "no `zkboot restart` is under way; restarts for TLS wait during `zkboot pause`"
    _write(world, settings, record._replace(restart=RollingRestart((), record.restart.current)), etag)
    return "the rolling restart is cancelled; a server that has not restarted keeps its super password"


def expect_able(store: StateStore, cluster: str, members: Iterable[str]) -> None:
    """Raise ZkbootError if a member's zkboot is too old to take part in a rolling restart."""
    reports = records.read_reports(store, cluster)
    if old := [i for i in members if i not in reports or reports[i].desired_tls_stage is None]:
        raise ZkbootError(f"nothing was done, because zkboot on {', '.join(old)} is too old to restart", "apply a newer image")


def replace_password(settings: Settings) -> None:
    overwrite(settings.aws, settings.aws.secret, secrets.token_hex(32))


def _write(world: World, settings: Settings, record: ClusterRecord, etag: str) -> None:
    try:
        with step("ask for restart"):
            records.replace_record(world.store, settings.cluster, record, etag)
    except StaleState as error:
        raise StaleState("nothing was done, because the cluster's record has just changed", LATER) from error
