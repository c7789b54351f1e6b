"""This module finds the snapshots and transaction logs in what an operator names: a data folder, a tar archive, or one file.

The named files are only read. Exhibitor stores each log as a separate object, mostly compressed:
`exhibitor-<host>-<number>-<number>`. Such a log gets its name back from its first transaction.

A file that begins like a log with a transaction is never passed over in silence, unless the newest snapshots make it needless.
"""

import glob
import os
from collections.abc import Iterable
from contextlib import suppress
from typing import BinaryIO, NamedTuple

from zkboot import files
from zkboot.backup.manifest import is_data_file_path
from zkboot.errors import UsageError, ZkbootError
from zkboot.migrate.file_extraction import (  # noqa: F401 (the constants can be imported from here too)
    EXHIBITOR_LOG_PREFIX,
    FIRST_ZXID_STRUCT,
    FOLLOW_LINKS_ADVICE,
    GZIP_MAGIC,
    HEAD_BYTES,
    LARGER_DISK_ADVICE,
    MAX_TAR_HEADER_BYTES,
    MAX_TAR_MEMBERS,
    REPACK_ADVICE,
    SEAL_END,
    STORED_LOG_PATTERN,
    UNSUPPORTED_FORMATS_BY_MAGIC,
    USED_SNAPSHOTS,
    copy_log,
    derive_log_name,
    extract_file,
    looks_like_log,
    open_content,
    select_used_files,
)
from zkboot.restore import datadir_export
from zkboot.zookeeper.file_formats import data_files


class ImportFolders(NamedTuple):
    """The folders with the snapshots and with the logs to import.

    `is_single_snapshot` is True if the operator named one snapshot file, without logs. `is_extracted` is True if the operator
    named any file, and no folder. `unused_logs` has the paths of logs in other folders or with other names.
    """

    snapshot_dir: str
    log_dir: str
    is_single_snapshot: bool = False
    is_extracted: bool = False
    unused_logs: tuple[str, ...] = ()

    @property
    def log_dir_advice(self) -> str:
        way = (
            f"put that folder into the tarball too, and {FOLLOW_LINKS_ADVICE}"
            if self.is_extracted
            else "name it with --data-log-dir"
        )
        return f"If the server has a dataLogDir, {way}"

    @property
    def is_zkboot_export(self) -> bool:
        """Whether the folder has all the files of a `zkboot restore --to`, and no others."""
        return self.snapshot_dir == self.log_dir and datadir_export.is_unmodified_export(self.snapshot_dir)


def locate_or_extract_files(path: str, log_dir: str | None, work_dir: str) -> ImportFolders:
    """Find the files at `path`, and the logs in `log_dir` if the server had a dataLogDir. Archives are extracted into `work_dir`.

    Raises UsageError if there is no such path, ZkbootError if there is no data of ZooKeeper, DamagedData, NotEnoughDiskSpace,
    OSError.
    """
    missing = [name for name in (path, log_dir) if name is not None and not os.path.exists(name)]
    if missing:
        raise UsageError(f"there is no {missing[0]!r}: nothing was done")
    if log_dir is not None and not os.path.isdir(log_dir):
        raise UsageError(f"--data-log-dir {log_dir} is not a folder: nothing was done")
    if not os.path.isdir(path) and not os.path.isfile(path):  # reading a pipe could wait for ever, and goes only forward
        raise UsageError(f"{path} is a pipe or a device:", "write its content into a file, and name that one. Nothing was done")
    if not os.path.isdir(path):
        with open(path, "rb") as file:
            return extract_files(path, file, log_dir, work_dir)
    files.make_folder(work_dir)
    snapshot_dir = _resolve_version_2_dir(path)
    given_log_dir = _resolve_version_2_dir(log_dir or path)
    if logs := _extract_exhibitor_logs(snapshot_dir, given_log_dir, work_dir):
        folders = ImportFolders(snapshot_dir, work_dir)
    else:
        folders = _correct_swapped_folders(ImportFolders(snapshot_dir, given_log_dir))
        logs = [f"{folders.log_dir}/{name}" for name in list_data_file_names(folders.log_dir, data_files.LOG_PREFIX)]
    unused_logs = _find_other_logs({path, log_dir or path}, [*logs, *glob.glob(f"{glob.escape(work_dir)}/*")])
    return _require_data(path, log_dir, folders._replace(unused_logs=unused_logs))


def extract_files(path: str, file: BinaryIO, log_dir: str | None, work_dir: str) -> ImportFolders:
    """Extract the open file into `work_dir`. `path` is its name for messages. Raises what `locate_or_extract_files` raises."""
    if log_dir is not None:
        raise ZkbootError(
            f"{path} is not a folder, so --data-log-dir has no use: nothing was done", "put the dataLogDir into the tarball too"
        )
    files.make_folder(work_dir)
    result = extract_file(path, file, work_dir)
    folders = ImportFolders(work_dir, work_dir, result.is_single_snapshot, is_extracted=True, unused_logs=result.unused_logs)
    return _require_data(path, None, folders)


def list_used_logs(folders: ImportFolders) -> list[str]:
    """Return the paths of the logs that continue the newest snapshots. Raises OSError."""
    names = list_data_file_names(folders.log_dir, data_files.LOG_PREFIX)
    used = select_used_files(names, _list_finished_snapshots(folders.snapshot_dir))
    return [f"{folders.log_dir}/{name}" for name in sorted(used)]


def _require_data(path: str, log_dir: str | None, folders: ImportFolders) -> ImportFolders:
    logs = list_data_file_names(folders.log_dir, data_files.LOG_PREFIX)
    if not logs and not list_data_file_names(folders.snapshot_dir, data_files.SNAPSHOT_PREFIX):
        tarball = f"or a tarball of it. If that folder is a link, {FOLLOW_LINKS_ADVICE}"
        examples = (f"such as {os.path.dirname(name)}" for name in _find_nested_data_dirs(path))
        example = next(examples, tarball if folders.is_extracted else "or a tarball of it")
        raise ZkbootError(f"{path} holds no snapshot and no transaction log of ZooKeeper:", f"name a server's dataDir, {example}")
    if not logs and log_dir is not None:
        raise ZkbootError(f"{log_dir} holds no transaction log, so nothing was done:", "name the server's dataLogDir")
    if not logs and not folders.is_single_snapshot and not folders.is_zkboot_export:
        raise ZkbootError(
            f"{path} holds snapshots but no transaction log, so the newest data would be missing: nothing was done."
            f" {folders.log_dir_advice}. To import one snapshot alone, name its file"
        )
    return folders


def _resolve_version_2_dir(path: str) -> str:
    """Return the folder with ZooKeeper's files. `path` is either a dataDir or that folder itself."""
    subfolder = f"{path.rstrip('/') or '/'}/version-2"
    return subfolder if os.path.isdir(subfolder) else path


def _correct_swapped_folders(folders: ImportFolders) -> ImportFolders:
    """Swap the folders if necessary: ZooKeeper 3.4.11 wrote snapshots into the dataLogDir, and logs into the dataDir."""
    is_swapped = list_data_file_names(folders.snapshot_dir, data_files.LOG_PREFIX) and not list_data_file_names(
        folders.snapshot_dir, data_files.SNAPSHOT_PREFIX
    )
    return (
        ImportFolders(folders.log_dir, folders.snapshot_dir)
        if is_swapped and not list_data_file_names(folders.log_dir, data_files.LOG_PREFIX)
        else folders
    )


def _find_nested_data_dirs(path: str) -> list[str]:
    """Return the folders named version-2 inside the subfolders of `path`, up to two levels down."""
    return sorted(name for depth in ("*", "*/*") for name in glob.glob(f"{glob.escape(path.rstrip('/'))}/{depth}/version-2"))


def list_data_file_names(folder: str, kind: str) -> list[str]:
    """Return the names of the snapshots or logs in a folder, without files such as `snapshot.5.tmp`."""
    return [
        name
        for name in files.list_folder(folder)
        if is_data_file_path(f"version-2/{name}") and data_files.zxid_from_file_name(name, kind) >= 0
    ]


def _list_finished_snapshots(folder: str) -> list[str]:
    names = list_data_file_names(folder, data_files.SNAPSHOT_PREFIX)
    return [name for name in names if data_files.is_snapshot_finished(f"{folder}/{name}")]


def _extract_exhibitor_logs(snapshot_dir: str, source: str, folder: str) -> list[str]:
    """If `source` has Exhibitor's objects, extract them into `folder`, with the server's own logs beside them.

    Returns the paths of the logs that were considered. A server's own log takes the place of Exhibitor's earlier copy of it.
    """
    own_logs = {f"{source}/{name}": name for name in list_data_file_names(source, data_files.LOG_PREFIX)}
    stored_logs = {}
    for path in (f"{source}/{name}" for name in files.list_folder(source) if name.startswith(EXHIBITOR_LOG_PREFIX)):
        with open(path, "rb") as file, open_content(path, file) as (_, head):
            if head.startswith(data_files.LOG_MAGIC_AND_VERSION) and derive_log_name(head) not in own_logs.values():
                stored_logs[path] = derive_log_name(head)
    if not stored_logs:
        return []
    used = select_used_files([*stored_logs.values(), *own_logs.values()], _list_finished_snapshots(snapshot_dir))
    for path in (path for path, name in stored_logs.items() if name in used):
        with open(path, "rb") as file:
            extract_file(path, file, folder)
    for path in (path for path, name in own_logs.items() if name in used):
        copy_log(path, folder)
    return [*stored_logs, *own_logs]


def _find_other_logs(folders: Iterable[str], known_logs: Iterable[str]) -> tuple[str, ...]:
    """Return the logs in these folders, up to three levels down, that are none of `known_logs`."""
    known = set(map(os.path.realpath, known_logs))
    found = {}
    for path in (path for folder in folders for depth in range(1, 5) for path in glob.glob(glob.escape(folder) + "/*" * depth)):
        if os.path.isfile(path) and os.path.realpath(path) not in known:
            with suppress(PermissionError), open(path, "rb") as file:
                if looks_like_log(os.path.basename(path), file):
                    found[os.path.realpath(path)] = os.path.normpath(path)
    return tuple(sorted(found.values()))
