"""This module deletes a node's quarantined data once a newer backup is verified, so that the quarantine never fills the disk.

A backup has all data of an older quarantine entry of the same generation. An entry of an earlier generation may have data that
the next generation lost and that is in no backup. An operator may need such an entry, so it is kept for
`OLD_GENERATION_RETENTION_SECONDS`. zkboot never deletes an entry of another cluster: only an operator removes it.
"""

import os

from zkboot import files
from zkboot.backup.catalogue import Catalogue
from zkboot.backup.repository import Repository
from zkboot.backup.verify import Tell
from zkboot.errors import UnknownFact
from zkboot.loop.lock import node_lock
from zkboot.model import BackupSummary, QuarantineEntry
from zkboot.restore.unpack import of_manifest
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.upkeep.node import read_node
from zkboot.world import World
from zkboot.zookeeper.data.quarantine import Quarantine

KEPT_FOR = 7 * 86_400.0


def delete_outdated(world: World, repository: Repository, settings: Settings, listed: Catalogue, tell: Tell) -> None:
    """Delete the quarantine entries that the newest verified backup supersedes.

    The deletion needs a quorum and the node's lock, so that recovery does not use an entry meanwhile. Raises Busy, UnknownFact.
    """
    newest = listed.newest_verified
    archives = Quarantine(settings.node.data_dir, settings.node.data_log_dir, settings.node.conf_dir)
    with files.unknown_on_error():
        archives.delete_marked_entries()  # finish a deletion that was interrupted
        if newest is None or not archives.list_complete_entries():
            return
        backup = of_manifest(repository.manifest_or_mark(newest.name, os.uname().nodename), listed.date - newest.as_of)

        def old() -> list[QuarantineEntry]:
            return [
                archive
                for archive in archives.list_complete_entries()
                if outdated(archive, listed.date - archives.creation_time(archive), backup)
            ]

        if not old():
            return
        # If recovery does not succeed, perhaps because the disk is full, it holds the lock for a whole recover_interval.
        with node_lock(settings.node.state_dir, 2 * settings.timing.recover_interval, tell, world.clock):
            if read_node(world, settings).quorum is None:
                raise UnknownFact("no quorum was found")
            for archive in old():
                with step("give up archive"):
                    archives.mark_for_deletion(archive)
                archives.delete_marked_entries()
                tell(f"deleted the archive {archive.name}, up to 0x{archive.zxid:x}: backup {backup.name} is newer, and verified")


def outdated(archive: QuarantineEntry, age: float, backup: BackupSummary) -> bool:
    """Whether the backup makes the quarantine entry unnecessary. `age` is the entry's age in seconds."""
    whose = archive.identity
    now = backup.identity
    if whose == now:
        newer = backup.age is not None and backup.age < age
        return newer and (backup.epoch, backup.zxid) >= (archive.current_epoch, archive.zxid)
    earlier = whose is not None and whose.cluster_id == now.cluster_id and whose.generation < now.generation
    return earlier and age > KEPT_FOR
