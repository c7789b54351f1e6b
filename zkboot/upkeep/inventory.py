"""The inventory is what this cluster has in one bucket: its backups, and the stream after them.

The age file caches the result for the metrics.
"""

import os
from collections.abc import Callable

from zkboot import files
from zkboot.backup import age_file, catalogue
from zkboot.backup.catalogue import BackupEntry, Catalogue
from zkboot.backup.log_messages import LogCallback
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.errors import DamagedData, UnreadableObject
from zkboot.restore import drill, stream_continuity
from zkboot.settings.loading import Settings
from zkboot.upkeep import schedule
from zkboot.upkeep.lease import try_or_log
from zkboot.upkeep.node_facts import read_disk_identity


def is_restorable(entry: BackupEntry) -> bool:
    return entry.is_restorable


def was_drilled(entry: BackupEntry) -> bool:
    return entry.drill_passed_at is not None or entry.drill_differed_at is not None


def list_own_backups(
    repository: BackupRepository,
    settings: Settings,
    should_count: Callable[[BackupEntry, Manifest], bool] = catalogue.has_all_acknowledged_writes,
    should_stop_at: Callable[[BackupEntry], bool] = is_restorable,
) -> Catalogue:
    """Return the backups that decide when the next backup is due, and how old the backed-up data are.

    Backups of another cluster under the same prefix are left out (the cluster's name was used before, or two clusters share the
    prefix). So are backups that `should_count` rejects, such as a backup that was made without a quorum. The check goes from the
    newest backup back to the first that counts and satisfies `should_stop_at`. Older backups stay in the list unchecked.
    After a restorable backup, the check also ends at a manifest that S3 refuses.
    """
    backups = repository.list_backups()
    identity = read_disk_identity(settings)

    def mark_and_fail(entry: BackupEntry, damage: DamagedData) -> None:
        repository.mark_damaged(entry.name, os.uname().nodename, damage)
        raise damage

    entries = list(backups.entries)
    has_restorable = False
    try:
        for entry, manifest in repository.iter_undamaged_backups(backups, on_damage=mark_and_fail):
            is_foreign = identity is not None and manifest.cluster_id != identity.cluster_id
            if is_foreign or not should_count(entry, manifest):
                entries.remove(entry)
            elif should_stop_at(entry):
                break
            elif entry.is_restorable:
                has_restorable = True
    except UnreadableObject:
        if not has_restorable:
            raise
    return backups._replace(entries=tuple(entries))


def find_stream_gap(repository: BackupRepository, backups: Catalogue, log: LogCallback) -> str | None:
    """Return why the stream does not continue the newest verified backup.

    The result is "" if there is no gap, and None if the stream is switched off or cannot be checked.
    """
    stream = try_or_log(
        "the stream cannot be checked", lambda: stream_continuity.find_extent_after_newest_backup(repository, backups), log
    )
    return stream.gap_reason if stream else None


def update_age_file(
    settings: Settings, backups: Catalogue | None, gap: str | None, primary_backups: Catalogue | None = None
) -> None:
    """Store the age of the newest verified backup on this node, because the store is not asked each minute.

    If the backups are unknown, the earlier value stays, and its age grows. `gap` describes a gap in the stream after the backup.
    `primary_backups` are the backups in the primary bucket, which has the results of the drills.
    """
    if backups is None:
        return
    newest = backups.newest_verified
    as_of = newest.complete_as_of if newest else backups.listed_at
    newest_backup = age_file.NewestBackup(newest.name if newest else None, as_of, backups.listed_at, gap)
    with files.os_errors_as_unknown_fact():
        age_file.write_newest_backup(
            settings.node.state_dir,
            newest_backup._replace(drill=describe_drill_problem(settings, primary_backups) if primary_backups else None),
        )


def describe_drill_problem(settings: Settings, backups: Catalogue) -> str:
    """Return why the last drill failed or could not run, or "" if it passed. Raises OSError."""
    local_failure = drill.read_last_failure(
        settings, max((entry.drill_passed_at or 0.0 for entry in backups.entries), default=0.0)
    )
    return schedule.reason_drills_are_unhealthy(backups, settings.backup.drill_interval) or local_failure
