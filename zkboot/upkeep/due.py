"""These checks find out whether a backup is due, and which node makes it. `upkeep.schedule` has the rules without I/O."""

import os

from zkboot import files
from zkboot.backup import age_file
from zkboot.backup.catalogue import Catalogue
from zkboot.backup.repository import Repository
from zkboot.backup.survey import following
from zkboot.errors import UnknownFact
from zkboot.restore import reach
from zkboot.settings.loading import Settings
from zkboot.upkeep import schedule
from zkboot.upkeep.node import Node, identity_on_disk, read_node
from zkboot.world import World
from zkboot.zookeeper.file_formats import data_files


def by_time(repository: Repository, settings: Settings, listed: Catalogue, interval: float) -> float:
    """Return for how many seconds a backup has been due, or a negative number if no backup is due yet.

    The value also grows if there is no backup at all, or none of the present generation. So if a node cannot make the backup,
    other nodes take over.
    """
    overdue = schedule.due(listed, interval)
    if listed.newest is None:
        with files.unknown_on_error():
            known = age_file.read(settings.node.state_dir)
        return max(listed.date - known.as_of, 0.0) if known else overdue
    return max(overdue, 0.0) if superseded(repository, settings, listed) else overdue


def superseded(repository: Repository, settings: Settings, listed: Catalogue) -> bool:
    """Whether the newest backup is of an earlier generation than this node's data.

    zkboot never restores such a backup by itself, so a new backup is needed at once.
    """
    own = identity_on_disk(settings)
    if own is None or listed.newest is None:
        return False
    manifest = repository.manifest_or_mark(listed.newest.name, os.uname().nodename)
    return manifest.cluster_id == own.cluster_id and manifest.generation < own.generation


def by_volume(repository: Repository, settings: Settings, listed: Catalogue) -> float | None:
    """Return for how many seconds a backup has been due because a restore would replay too much, or None if it is not due."""
    newest = listed.newest_verified
    if newest is None or not repository.streamed:
        return None
    manifest = repository.manifest(newest.name)
    snapshot_bytes = manifest.files[0].size
    log_bytes = sum(file.size for file in manifest.files[1:])
    longest = schedule.longest_stream(snapshot_bytes, log_bytes)
    with files.unknown_on_error():
        logs = following(manifest.last, data_files.list_data_files(f"{settings.node.log_dir}/version-2", data_files.LOG_PREFIX))
        if logs and logs[0].zxid <= manifest.last + 1 and sum(os.stat(log.path).st_size for log in logs) < longest:
            return None  # the local logs prove that little was written since the backup, so the stream need not be listed
    late = schedule.due_by_volume(listed.date - newest.as_of, reach.volume(repository, manifest), snapshot_bytes, log_bytes)
    return late if late >= 0 else None


def why_not_now(node: Node, listed: Catalogue, overdue: float) -> str:
    """Return why this node leaves the backup to another node, or "". Raises UnknownFact without a quorum."""
    if node.quorum is None:
        raise UnknownFact(
            "this node makes no backup: no quorum was found", "to back up this node's data anyway, run zkboot backup"
        )
    if listed.newest is None and is_first_follower(node):
        return ""
    return schedule.refusal(node.quorum, node.server_id, max(overdue, 0.0))


def if_first(world: World, settings: Settings) -> Node | None:
    """Return this node's facts if the node ranks first for backups and is not terminating, else None. Raises UnknownFact."""
    if world.metadata.terminating():
        return None
    node = read_node(world, settings)
    return None if node.quorum is None or schedule.refusal(node.quorum, node.server_id, 0.0) else node


def is_first_follower(node: Node) -> bool:
    """Whether this node is the serving follower with the lowest server id.

    That follower does not leave a cluster's first backup to an observer, because a new cluster's observers are about to become
    voters.
    """
    if node.quorum is None:
        return False
    voters = {voter.id for voter in node.quorum.configuration.voters}
    return node.server_id == min(voters & node.quorum.serving - {node.quorum.leader}, default=-1)


def is_kept(world: World, settings: Settings, date: float) -> bool:
    """Whether this instance cannot leave the ensemble, although Auto Scaling is terminating it. Also True if this is unknown.

    A termination is stalled if its lifecycle hook has waited for longer than a node needs to leave. In the end AWS will terminate
    the instance with its data, which may be the last data that exists.
    """
    try:
        wait = world.group.wait(settings.aws.termination_hook)
    except UnknownFact:
        return True
    return wait is not None and date - wait.began > schedule.TIMER_PERIOD
