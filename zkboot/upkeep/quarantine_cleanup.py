"""This module deletes a node's quarantined data once a newer backup is verified, so that the quarantine never fills the disk.

A backup has all data of an older quarantine entry of the same generation. An entry of an earlier generation may have data that
the next generation lost and that is in no backup. An operator may need such an entry, so it is kept for
`OLD_GENERATION_RETENTION_SECONDS`. zkboot never deletes an entry of another cluster: only an operator removes it.
"""

import os

from zkboot import files
from zkboot.backup.catalogue import Catalogue
from zkboot.backup.log_messages import LogCallback
from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact
from zkboot.loop.lock import hold_node_lock
from zkboot.model import BackupSummary, QuarantineEntry
from zkboot.restore.seed_files import summarize_backup
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.upkeep.node_facts import read_node_facts
from zkboot.world import World
from zkboot.zookeeper.data.quarantine import Quarantine

OLD_GENERATION_RETENTION_SECONDS = 7 * 86_400.0


def delete_superseded_data(
    world: World, repository: BackupRepository, settings: Settings, backups: Catalogue, log: LogCallback
) -> None:
    """Delete the quarantine entries that the newest verified backup supersedes.

    The deletion needs a quorum and the node's lock, so that recovery does not use an entry meanwhile.
    Raises NodeLockBusy, UnknownFact.
    """
    newest = backups.newest_verified
    node_quarantine = Quarantine(settings.node.data_dir, settings.node.data_log_dir, settings.node.conf_dir)
    with files.os_errors_as_unknown_fact():
        node_quarantine.delete_marked_entries()  # finish a deletion that was interrupted
        if newest is None or not node_quarantine.list_complete_entries():
            return
        backup = summarize_backup(
            repository.read_manifest_or_mark_damaged(newest.name, os.uname().nodename), backups.listed_at - newest.complete_as_of
        )

        def list_superseded() -> list[QuarantineEntry]:
            return [
                entry
                for entry in node_quarantine.list_complete_entries()
                if is_superseded_by_backup(entry, backups.listed_at - node_quarantine.creation_time(entry), backup)
            ]

        if not list_superseded():
            return
        # If recovery does not succeed, perhaps because the disk is full, it holds the lock for a whole recover_interval.
        with hold_node_lock(settings.node.state_dir, 2 * settings.timing.recover_interval, log, world.clock):
            if read_node_facts(world, settings).quorum is None:
                raise UnknownFact("no quorum was found")
            for entry in list_superseded():
                with step("give up archive"):
                    node_quarantine.mark_for_deletion(entry)
                node_quarantine.delete_marked_entries()
                log(
                    f"deleted the quarantined data {entry.name}, up to 0x{entry.zxid:x}:"
                    f" backup {backup.name} is newer, and verified"
                )


def is_superseded_by_backup(entry: QuarantineEntry, age: float, backup: BackupSummary) -> bool:
    """Whether the backup makes the quarantine entry unnecessary. `age` is the entry's age in seconds."""
    entry_identity = entry.identity
    backup_identity = backup.identity
    if entry_identity == backup_identity:
        backup_is_newer = backup.age is not None and backup.age < age
        return backup_is_newer and (backup.epoch, backup.zxid) >= (entry.current_epoch, entry.zxid)
    is_earlier_generation = (
        entry_identity is not None
        and entry_identity.cluster_id == backup_identity.cluster_id
        and entry_identity.generation < backup_identity.generation
    )
    return is_earlier_generation and age > OLD_GENERATION_RETENTION_SECONDS
