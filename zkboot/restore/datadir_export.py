"""`zkboot restore --to`: writes a cluster's data at a restore point into a folder, as the dataDir of any ZooKeeper server.

The export only reads the bucket, and needs neither a node nor Java.
"""

import operator
import os
import shutil
from collections.abc import Iterable, Iterator

from zkboot import files
from zkboot.backup.log_messages import LogCallback
from zkboot.backup.repository import BackupRepository
from zkboot.errors import UsageError, ZkbootError
from zkboot.restore.file_writer import DataFileWriter, TargetFolders
from zkboot.settings.sizing import MIB
from zkboot.stream import search, segment_reader
from zkboot.stream.point_in_time import LATEST, RestorePoint
from zkboot.text import format_duration
from zkboot.zookeeper.data import acl_repair, orphan_repair
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.log_blocks import LogBlock

INVENTORY_FILE = "zkboot-export"  # lists the other files with their sizes, so that `zkboot import` notices a missing file
DEFAULT_JUTE_MAXBUFFER_BYTES = 0xFFFFF  # ZooKeeper's own default


def export_datadir(
    repository: BackupRepository,
    cluster_id: str,
    backup_name: str | None,
    restore_point: RestorePoint | None,
    folder: str,
    log: LogCallback,
) -> int:
    """Export the named backup, or else the data at the restore point. Return the last zxid. An error leaves the folder empty."""
    folder = os.path.abspath(folder)
    chain = None if backup_name else search.find_restore_chain(repository, restore_point or LATEST, cluster_id)
    name = chain.manifest.name if chain else repository.list_backups().require_backup(backup_name or "").name
    with repository.advise_on_damage(name):
        manifest = chain.manifest if chain else repository.read_manifest(name)
    staging = f"{folder}/unfinished"  # a server must not start from half of the files
    largest_record = manifest.largest

    def track_largest_record(blocks: Iterable[LogBlock]) -> Iterator[LogBlock]:
        nonlocal largest_record
        for block in blocks:
            largest_record = max(
                largest_record, max(map(operator.sub, block.record_offsets[1:], block.record_offsets), default=0)
            )
            yield block

    try:
        if files.list_folder(folder):
            raise UsageError(f"{folder} is not empty: nothing was done", "name a new folder")
        try:
            with DataFileWriter(TargetFolders(staging, staging)) as writer, segment_reader.advise_earlier_point():
                with repository.advise_on_damage(manifest.name):
                    snapshot = writer.extract_backup(repository, manifest, "unpacking")
                writer.write_blocks_as_logs(
                    track_largest_record(chain.stream.read_blocks(chain.spans, "adding") if chain else ())
                )
            if snapshot:
                acl_repair.add_missing_acl_lists(snapshot, f"{staging}/version-2", f"{staging}/version-2", largest_record)
                orphan_repair.remove_future_orphans(snapshot, f"{staging}/version-2", f"{staging}/version-2", largest_record)
            files.write_atomically(f"{staging}/version-2/{INVENTORY_FILE}", _build_inventory(f"{staging}/version-2"))
            files.rename_durably(f"{staging}/version-2", f"{folder}/version-2")
        finally:
            shutil.rmtree(staging, ignore_errors=True)
    except OSError as error:
        raise ZkbootError(f"{folder} cannot be written: {error.strerror}", "name another folder") from error
    last_zxid = chain.last_zxid if chain else manifest.last
    age = f" (the data is {format_duration(chain.age_seconds)} old)" if chain else ""
    gap = f". Nothing later is there, because {chain.gap_reason}" if chain and chain.gap_reason else ""
    log(f"{folder} is a dataDir up to transaction 0x{last_zxid:x}, from backup {manifest.name}{age}{gap}")
    if chain and chain.warning:
        log(f"WARNING: {chain.warning}")
    if largest_record > DEFAULT_JUTE_MAXBUFFER_BYTES:
        log(
            f"its server and clients need -Djute.maxbuffer={(largest_record // MIB + 1) * MIB}, "
            "because of large znodes or transactions"
        )
    if manifest.extended_types:
        log("its server needs -Dzookeeper.extendedTypesEnabled=true, or it deletes all znodes with a time to live")
    return last_zxid


def is_unmodified_export(folder: str) -> bool:
    """Whether a version-2 folder has exactly the snapshot and the logs that `export_datadir` wrote there. Raises OSError."""
    return files.read_text(f"{folder}/{INVENTORY_FILE}") == _build_inventory(folder)


def _build_inventory(folder: str) -> str:
    paths = (
        file.path
        for kind in (data_files.SNAPSHOT_PREFIX, data_files.LOG_PREFIX)
        for file in data_files.list_data_files(folder, kind)
    )
    return "".join(f"{os.path.basename(path)} {os.path.getsize(path)}\n" for path in paths)
