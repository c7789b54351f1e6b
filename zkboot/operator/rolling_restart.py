"""`zkboot restart`: the request for a rolling restart.

The command lists all members in the cluster record. The members then restart by themselves (`zkboot.policy.rolling_restart`).
"""

import math
import secrets
from collections.abc import Callable, Iterable

from zkboot import versioned_json
from zkboot.aws.s3_store import S3Store
from zkboot.errors import StaleState, UnknownFact
from zkboot.loop import pause
from zkboot.loop.fact_gathering import observe_cluster
from zkboot.loop.node_state import NodeState
from zkboot.loop.port_checks import add_voter_reports
from zkboot.model import ClusterRecord, RollingRestart
from zkboot.node_protocols import ServerStats
from zkboot.operator.member_wakeup import wake_members
from zkboot.policy import rolling_restart
from zkboot.policy.cluster_view import ClusterView
from zkboot.record import store as records
from zkboot.settings.keys import Settings
from zkboot.steps import step
from zkboot.world import StateStore, World

RETRY_LATER_ADVICE = "see `zkboot status`, then run the command again"
ELECTION_SECONDS = 1.0
MIN_SESSION_TIMEOUT_SECONDS = 4  # a server grants no shorter session by default


def begin_rolling_restart(world: World, settings: Settings, confirm: Callable[[str], None]) -> str:
    """Begin a rolling restart, unless one is in progress, and return the message for the operator.

    Raises ZkbootError if nothing was done.
    """
    try:
        world.tls.check_secrets()
    except UnknownFact as error:
        problem = f"nothing was done, and the former passwords and certificates still work, because {error.problem}"
        raise StaleState(problem, error.next_step or RETRY_LATER_ADVICE) from error
    observation, etag, peers = observe_cluster(world, settings, NodeState(world))
    view = ClusterView(observation)
    if view.record and view.instances_due_for_restart.intersection(view.record.restart.waiting):
        message = (
            f"a rolling restart is under way already, with {len(view.instances_due_for_restart)} to restart; "
            "no server restarts twice, so if you have taken access away since it began, run the command again after its end"
        )
    else:
        view = _add_voter_reports(world, view)
        obstacle = rolling_restart.why_no_member_may_restart(view) or pause.read_pause(world.store, settings.cluster)
        if obstacle:
            raise StaleState(f"nothing was done: {obstacle}", RETRY_LATER_ADVICE)
        assert view.record is not None and view.quorum is not None
        members = sorted(claim.instance_id for claim in view.living_claims.values())
        too_few_voters = len(view.quorum.configuration.voters) < 3
        client_impact = (
            "WARNING: nobody is served while a voter restarts" if too_few_voters else describe_write_stall(peers.values())
        )
        confirm(f"restarts all servers one after the other, the leader last; {client_impact}")
        _write_restart_to_record(
            world, settings, view.record._replace(restart=view.record.restart._replace(waiting=tuple(members))), etag
        )
        message = f"the rolling restart has begun, with {len(members)} to restart; {client_impact}"
    if not wake_members(world, settings, observation):
        message += "; WARNING: the members could not be told, and may need an hour to notice it"
    return f"{message}; `zkboot status --cluster {settings.cluster} --wait` follows it"


def _add_voter_reports(world: World, view: ClusterView) -> ClusterView:
    """Return the view with the other voters' reports: only they tell whether this node's own ports are closed."""
    try:
        return ClusterView(add_voter_reports(world, view.observation))
    except UnknownFact as error:
        problem = f"nothing was done, because it is unknown whether the members can connect: {error.problem}"
        raise StaleState(problem, error.next_step or RETRY_LATER_ADVICE) from error


def describe_write_stall(peers: Iterable[ServerStats | None]) -> str:
    """Describe how long clients wait during the change of leader.

    A new leader writes a snapshot before it serves. The estimate is the time that the present leader needed for its snapshot.
    """
    snapshot_seconds = max((peer.snapshot_seconds for peer in peers if peer and peer.snapshot_seconds is not None), default=None)
    if snapshot_seconds is None:
        return "clients reconnect, and wait for one election and one snapshot"
    seconds = math.ceil(ELECTION_SECONDS + snapshot_seconds)
    description = f"clients reconnect, and wait about {seconds} s for a new leader (a snapshot takes {snapshot_seconds:.1f} s)"
    return (
        description
        if seconds < MIN_SESSION_TIMEOUT_SECONDS
        else f"{description}; WARNING: clients may give up sessions of {seconds} s or less"
    )


def abort_rolling_restart(world: World, settings: Settings) -> str:
    """Cancel the restarts that have not begun, and return the message for the operator. A restart that has begun is finished."""
    record, etag = records.read_record(world.store, settings.cluster) or (None, "")
    if record is None or not record.restart.waiting:
        return "no `zkboot restart` is under way; restarts for TLS wait during `zkboot pause`"
    note = versioned_json.dump({"revision": record.revision}).encode()
    records.put_and_confirm(world.store, _build_abort_key(settings.cluster), note, read_last_abort(world.store, settings.cluster))
    _write_restart_to_record(world, settings, record._replace(restart=RollingRestart((), record.restart.current)), etag)
    return "the rolling restart is cancelled; a server that has not restarted keeps its super password"


def read_last_abort(store: StateStore, cluster: str) -> str:
    """Return a value that changes each time that a restart is cancelled. In the record, such a restart looks finished."""
    stored = store.get(_build_abort_key(cluster))
    return stored.etag if stored else ""


def _build_abort_key(cluster: str) -> str:
    return f"control/{cluster}/restart-aborted.json"


def replace_super_password(settings: Settings) -> None:
    # The policy `rescuer` may not read the password.
    S3Store(settings).overwrite_secret(settings.aws.secret, secrets.token_hex(32), read_back=False)


def _write_restart_to_record(world: World, settings: Settings, record: ClusterRecord, etag: str) -> None:
    try:
        with step("ask for restart"):
            records.replace_record(world.store, settings.cluster, record, etag)
    except StaleState as error:
        raise StaleState("nothing was done, because the cluster's record has just changed", RETRY_LATER_ADVICE) from error
