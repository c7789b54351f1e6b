"""For a cold backup, this node's server is stopped while its files are copied. It is started again even if the backup fails."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from zkboot import files
from zkboot.backup.log_messages import LogCallback
from zkboot.errors import UnknownFact
from zkboot.loop.lock import hold_node_lock
from zkboot.model import Quorum, Role, majority_of
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.upkeep.node_facts import NodeFacts
from zkboot.world import World
from zkboot.zookeeper.config.pending_config import next_file_path


def reason_not_to_stop(quorum: Quorum | None, server_id: int | None) -> str:
    """Return why this server must not be stopped now, or "". The ensemble must keep its quorum and its leader."""
    own_server = quorum.configuration.find_server(server_id) if quorum is not None and server_id is not None else None
    if quorum is None or own_server is None or own_server.id not in quorum.serving:
        return "this node does not serve in an ensemble with a quorum"
    if own_server.id == quorum.leader:
        return "this node is the leader: make the cold backup on another member"
    voters = {server.id for server in quorum.configuration.voters}
    remaining_voters = len((voters & quorum.serving) - {own_server.id})
    if own_server.role is not Role.OBSERVER and remaining_voters < majority_of(len(voters)):
        return f"only {remaining_voters} of {len(voters)} voters would be left, which is not a quorum"
    return ""


@contextmanager
def keep_server_stopped(
    world: World, settings: Settings, observe_node: Callable[[], NodeFacts], log: LogCallback
) -> Iterator[NodeFacts]:
    """Stop the server until the context ends, and yield the node's facts from right before the stop.

    The node's lock is held meanwhile, so that the reconciliation loop does not start the server during the copy. If zkboot is
    killed here, the lock becomes free, and the next cycle starts the server. Raises UnknownFact if the server must not be stopped
    now.
    """
    with hold_node_lock(settings.node.state_dir, settings.timing.start_limit, log, world.clock):
        node = observe_node()
        reason = reason_not_to_stop(node.quorum, node.server_id)
        if not reason and has_pending_reconfiguration(settings):
            reason = "a reconfiguration is under way"
        if reason:
            raise UnknownFact(f"no cold backup: {reason}")
        try:
            log(f"stopping server {node.server_id} for a cold backup; the other servers keep serving")
            with step("stop server"):
                world.server.stop()
            yield node
        finally:
            start_server_again(world, settings, log)


def start_server_again(world: World, settings: Settings, log: LogCallback) -> None:
    """Start the server with the configuration that it had before, which is still in place.

    If a reconfiguration is pending, the reconciliation loop starts the server instead. A start deletes the pending configuration,
    and only the loop keeps a copy of that file.
    """
    if has_pending_reconfiguration(settings):
        log("a reconfiguration has begun during the backup: the next run of zkboot recover starts the server")
        return
    with step("start server"):
        world.disk.prepare_snapshots_for_start()
        world.server.start()
    log("the server is started again")


def has_pending_reconfiguration(settings: Settings) -> bool:
    with files.os_errors_as_unknown_fact():
        return files.exists(next_file_path(settings.node.conf_dir))
