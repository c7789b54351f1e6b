"""These checks find out whether a backup or a prune is due, and on which node. `upkeep.schedule` has the rules without I/O."""

import os
from contextlib import suppress

from zkboot import files
from zkboot.backup import age_file
from zkboot.backup.catalogue import Catalogue
from zkboot.backup.file_selection import logs_replayed_after
from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact
from zkboot.loop import pause
from zkboot.record import store as records
from zkboot.restore import stream_continuity
from zkboot.settings.loading import Settings
from zkboot.upkeep import prune, schedule
from zkboot.upkeep.node_facts import NodeFacts, read_disk_identity, read_node_facts
from zkboot.world import World
from zkboot.zookeeper.file_formats import data_files

PRUNE_CHECK_FILE = "prune-checked"  # in the state folder; it holds a time of the store's clock


def seconds_overdue_by_age(repository: BackupRepository, settings: Settings, backups: Catalogue, interval: float) -> float:
    """Return for how many seconds a backup has been due, or a negative number if no backup is due yet.

    The value also grows if there is no backup at all, or none of the present generation. So if a node cannot make the backup,
    other nodes take over.
    """
    overdue = schedule.seconds_backup_overdue(backups, interval)
    if backups.newest_undamaged is None:
        with files.os_errors_as_unknown_fact():
            cached = age_file.read_newest_backup(settings.node.state_dir)
        return max(backups.listed_at - cached.as_of, 0.0) if cached else overdue
    return max(overdue, 0.0) if is_backup_of_older_generation(repository, settings, backups) else overdue


def is_backup_of_older_generation(repository: BackupRepository, settings: Settings, backups: Catalogue) -> bool:
    """Whether the newest backup is of an earlier generation than this node's data.

    zkboot never restores such a backup by itself, so a new backup is needed at once.
    """
    identity = read_disk_identity(settings)
    if identity is None or backups.newest_undamaged is None:
        return False
    manifest = repository.read_manifest_or_mark_damaged(backups.newest_undamaged.name, os.uname().nodename)
    return manifest.cluster_id == identity.cluster_id and manifest.generation < identity.generation


def is_due_after_gap(repository: BackupRepository, settings: Settings, backups: Catalogue, missed_zxid: int = 0) -> bool:
    """Whether the stream of this node's generation has a gap after the newest backup. `has_gap_after` explains `missed_zxid`."""
    if backups.newest_undamaged is None:
        return False
    manifest = repository.read_manifest_or_mark_damaged(backups.newest_undamaged.name, os.uname().nodename)
    is_of_this_generation = read_disk_identity(settings) == manifest.identity
    return is_of_this_generation and stream_continuity.has_gap_after(repository, manifest, missed_zxid)


def seconds_overdue_by_stream_size(repository: BackupRepository, settings: Settings, backups: Catalogue) -> float | None:
    """Return for how many seconds a backup has been due because a restore would replay too much, or None if it is not due."""
    newest = backups.newest_verified
    if newest is None or not repository.stream_enabled:
        return None
    manifest = repository.read_manifest(newest.name)
    snapshot_bytes = manifest.files[0].size
    log_bytes = sum(file.size for file in manifest.files[1:])
    max_stream_bytes = schedule.max_stream_bytes_between_backups(snapshot_bytes, log_bytes)
    with files.os_errors_as_unknown_fact():
        logs = logs_replayed_after(
            manifest.last, data_files.list_data_files(f"{settings.node.log_dir}/version-2", data_files.LOG_PREFIX)
        )
        if logs and logs[0].zxid <= manifest.last + 1 and sum(os.stat(log.path).st_size for log in logs) < max_stream_bytes:
            return None  # the local logs prove that little was written since the backup, so the stream need not be listed
    overdue = schedule.seconds_overdue_by_volume(
        backups.listed_at - newest.complete_as_of,
        stream_continuity.estimate_stream_bytes(repository, manifest),
        snapshot_bytes,
        log_bytes,
    )
    return overdue if overdue >= 0 else None


def reason_to_defer_backup(node: NodeFacts, backups: Catalogue, overdue: float, is_out_of_turn: bool = False) -> str:
    """Return why this node leaves the backup to another node, or "". Raises UnknownFact without a quorum."""
    if node.quorum is None:
        raise UnknownFact(
            "this node makes no backup: no quorum was found", "to back up this node's data anyway, run zkboot backup"
        )
    if is_out_of_turn or (backups.newest_undamaged is None and is_lowest_id_follower(node)):
        return ""
    return schedule.reason_to_wait_for_other_members(node.quorum, node.server_id, max(overdue, 0.0))


def read_last_prune_check(settings: Settings) -> float:
    """Return when this node last pruned, or left the prune to another member; 0 if it never has. Raises UnknownFact."""
    with files.os_errors_as_unknown_fact(), suppress(ValueError):
        return float(files.read_text(f"{settings.node.state_dir}/{PRUNE_CHECK_FILE}") or 0)
    return 0.0


def write_last_prune_check(settings: Settings, checked_at: float) -> None:
    with files.os_errors_as_unknown_fact():
        files.make_folder(settings.node.state_dir)
        files.write_atomically(f"{settings.node.state_dir}/{PRUNE_CHECK_FILE}", f"{checked_at:.0f}\n")


def reason_to_defer_prune(world: World, settings: Settings) -> str:
    """Return why an operator may need the old backups right now, or "". Raises UnknownFact."""
    if paused := pause.read_pause(world.store, settings.cluster):
        return f"the cluster is {paused}"
    record, _ = records.read_record(world.store, settings.cluster) or (None, "")
    return "a restore is in progress" if record and prune.backups_needed_for_restore(record) else ""


def read_node_if_first_in_order(world: World, settings: Settings) -> NodeFacts | None:
    """Return this node's facts if the node ranks first for backups and is not terminating, else None. Raises UnknownFact."""
    if world.metadata.is_terminating():
        return None
    node = read_node_facts(world, settings)
    return None if node.quorum is None or schedule.reason_to_wait_for_other_members(node.quorum, node.server_id, 0.0) else node


def is_lowest_id_follower(node: NodeFacts) -> bool:
    """Whether this node is the serving follower with the lowest server id.

    That follower does not leave a cluster's first backup to an observer, because a new cluster's observers are about to become
    voters.
    """
    if node.quorum is None:
        return False
    voters = {voter.id for voter in node.quorum.configuration.voters}
    return node.server_id == min(voters & node.quorum.serving - {node.quorum.leader}, default=-1)


def is_termination_stalled(world: World, settings: Settings, now: float) -> bool:
    """Whether this instance cannot leave the ensemble, although Auto Scaling is terminating it. Also True if this is unknown.

    A termination is stalled if its lifecycle hook has waited for longer than a node needs to leave. In the end AWS will terminate
    the instance with its data, which may be the last data that exists.
    """
    try:
        wait = world.group.get_hook_wait_period(settings.aws.termination_hook)
    except UnknownFact:
        return True
    return wait is not None and now - wait.started_at > schedule.TIMER_PERIOD_SECONDS
