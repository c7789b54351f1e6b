"""`zkboot restore --to`: writes a cluster's data at a restore point into a folder, as the dataDir of any ZooKeeper server.

The export only reads the bucket, and needs neither a node nor Java.
"""

import operator
import os
import shutil
from collections.abc import Iterable, Iterator

from zkboot import files
from zkboot.backup.repository import BackupRepository
from zkboot.backup.verify import LogCallback
from zkboot.errors import UsageError, ZkbootError
from zkboot.restore.unpacked import Files, Folders
from zkboot.settings.sizing import MIB
from zkboot.stream import search
from zkboot.stream.point_in_time import END, Point
from zkboot.zookeeper.data import acl_repair
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.log_blocks import LogBlock

EXPORTED = "zkboot-export"  # lists the other files with their sizes, so that `zkboot import` notices a missing file
BUFFER = 0xFFFFF  # ZooKeeper's own default


def write(
    repository: BackupRepository, cluster_id: str, name: str | None, point: Point | None, folder: str, tell: LogCallback
) -> int:
    """Export the named backup, or else the data at the restore point. Return the last zxid. An error leaves the folder empty."""
    folder = os.path.abspath(folder)
    state = None if name else search.find(repository, point or END, cluster_id)
    manifest = state.manifest if state else repository.read_manifest(repository.list_backups().require_backup(name or "").name)
    new = f"{folder}/unfinished"  # a server must not start from half of the files
    largest = manifest.largest

    def measured(blocks: Iterable[LogBlock]) -> Iterator[LogBlock]:
        nonlocal largest
        for block in blocks:
            largest = max(largest, max(map(operator.sub, block.record_offsets[1:], block.record_offsets), default=0))
            yield block

    try:
        if files.listing(folder):
            raise UsageError(f"{folder} is not empty: nothing was done", "name a new folder")
        try:
            with Files(Folders(new, new)) as written:
                snapshot = written.unpack(manifest, repository.read_tarball(manifest.name), "unpacking")
                written.add(measured(state.stream.blocks(state.parts, "adding") if state else ()))
            if snapshot:
                acl_repair.add_missing_acl_lists(snapshot, f"{new}/version-2", f"{new}/version-2", largest)
            files.write(f"{new}/version-2/{EXPORTED}", _inventory(f"{new}/version-2"))
            files.rename(f"{new}/version-2", f"{folder}/version-2")
        finally:
            shutil.rmtree(new, ignore_errors=True)
    except OSError as error:
        raise ZkbootError(f"{folder} cannot be written: {error.strerror}", "name another folder") from error
    last = state.last if state else manifest.last
    gap = f". Nothing later is there, because {state.gap}" if state and state.gap else ""
    tell(f"{folder} is a dataDir up to transaction 0x{last:x}, from backup {manifest.name}{gap}")
    if largest > BUFFER:
        tell(
            f"its server and clients need -Djute.maxbuffer={(largest // MIB + 1) * MIB}, because of large znodes or transactions"
        )
    if manifest.extended_types:
        tell("its server needs -Dzookeeper.extendedTypesEnabled=true, or it deletes all znodes with a time to live")
    return last


def is_untouched(folder: str) -> bool:
    """Whether a version-2 folder has exactly the snapshot and the logs that `export_datadir` wrote there. Raises OSError."""
    return files.read_text(f"{folder}/{EXPORTED}") == _inventory(folder)


def _inventory(folder: str) -> str:
    paths = (
        file.path
        for kind in (data_files.SNAPSHOT_PREFIX, data_files.LOG_PREFIX)
        for file in data_files.list_data_files(folder, kind)
    )
    return "".join(f"{os.path.basename(path)} {os.path.getsize(path)}\n" for path in paths)
