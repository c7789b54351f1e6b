"""This module selects the files of a data folder for a backup: the newest intact snapshot, and all logs that continue it.

Each log is cut after its last complete entry. A server may write, delete old files and take snapshots meanwhile. An open file
stays readable even after the server deletes it, and `tarball` verifies each file again while it compresses the file.
"""

import fcntl
import io
import os
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from typing import BinaryIO, NamedTuple, cast

from zkboot import files
from zkboot.backup.manifest import is_data_file_path
from zkboot.backup.sequence_verifier import SequenceVerifier, TransactionGap
from zkboot.errors import DamagedData, UnknownFact
from zkboot.zookeeper.data import acl_repair, suspect_snapshots
from zkboot.zookeeper.data.snapshot_verifier import SnapshotVerifier
from zkboot.zookeeper.file_formats import data_files

SELECTION_ATTEMPTS = 5
LOG_END_READ_ATTEMPTS = 40  # a server may be writing the end of the log
RETRY_DELAY_SECONDS = 0.05
LOG_CATCH_UP_TIMEOUT_SECONDS = 30.0  # how long a server may take to write all acknowledged transactions into its log

# The key is the path, size and mtime, so that no damaged snapshot is read twice.
DamagedSnapshotCache = dict[tuple[str, int, int], DamagedData]


class DataFolders(NamedTuple):
    """The folders of the snapshots and of the logs, and the limit for the payload of a log entry."""

    snapshot_dir: str
    log_dir: str
    max_record_bytes: int


class SelectedFile(NamedTuple):
    """One file of a backup: its path in the tarball, an open descriptor, and how many of its bytes belong to the backup."""

    path: str
    descriptor: int
    size: int


class BackupFileSet(NamedTuple):
    """A consistent set of files: the snapshot, then the logs in order."""

    files: tuple[SelectedFile, ...]
    verifier: SequenceVerifier  # the facts that were found while the files were read

    @property
    def last_zxid(self) -> int:
        return self.verifier.last_zxid


@contextmanager
def open_consistent_files(folders: DataFolders, min_zxid: int, skip_suspect_snapshots: bool = False) -> Iterator[BackupFileSet]:
    """Open a consistent set of files that reaches at least `min_zxid`. The files stay open until the context ends.

    A `min_zxid` below 0 means that the required zxid is unknown, and that any intact set is enough. Raises DamagedData with file
    and offset if there is no intact set. Raises UnknownFact if the files change faster than they can be read, if they cannot be
    read, or if they do not reach `min_zxid` in time.

    The set begins with an older snapshot if the newest lacks ACL lists or, with `skip_suspect_snapshots`, if the newest is
    suspect. That needs logs that reach as far from the older snapshot. Otherwise the newest snapshot is used, because any backup
    is better than none.
    """
    with ExitStack() as open_files, files.os_errors_as_unknown_fact():
        yield _prefer_sound_snapshot(
            folders, _select_files_with_retries(folders, min_zxid, open_files), skip_suspect_snapshots, open_files
        )


def _prefer_sound_snapshot(
    folders: DataFolders, chosen: BackupFileSet, skip_suspect_snapshots: bool, open_files: ExitStack
) -> BackupFileSet:
    """Return the best set that reaches as far as `chosen`, which begins with the newest snapshot."""
    skipped: dict[int, DamagedData] = {}

    def try_without_snapshots(unwanted: Mapping[int, DamagedData]) -> None:
        nonlocal chosen
        if chosen.verifier.snapshot_zxid not in unwanted:
            return
        with ExitStack() as attempt_files, suppress(DamagedData, FileNotFoundError):
            older = _select_files_once(folders, chosen.last_zxid, {**skipped, **unwanted}, {}, attempt_files)
            if older.last_zxid >= chosen.last_zxid:
                open_files.push(attempt_files.pop_all())
                skipped.update(unwanted)
                chosen = older

    def lacks_acls() -> bool:
        return bool(chosen.verifier.snapshot and chosen.verifier.snapshot.paths_missing_acls)

    snapshot_checker = SnapshotVerifier(folders.max_record_bytes)
    if skip_suspect_snapshots:
        try_without_snapshots(suspect_snapshots.find_snapshots_that_may_lack_a_write(*folders))
    if lacks_acls():  # a restore would add the lists, but a server that starts from the extracted tarball alone would not
        try_without_snapshots(acl_repair.find_snapshots_missing_acls(folders.snapshot_dir, snapshot_checker, skipped))
    if lacks_acls():
        try_without_snapshots(acl_repair.find_snapshots_with_unrecoverable_acls(*folders, snapshot_checker, skipped))
    return chosen


def logs_replayed_after(snapshot_zxid: int, logs: list[data_files.DataFile]) -> list[data_files.DataFile]:
    """Return the logs that a start from this snapshot reads: the last log that begins at or before it, and all later logs."""
    older = [log.zxid for log in logs if log.zxid <= snapshot_zxid]
    return [log for log in logs if log.zxid >= max(older, default=0)]


def _select_files_with_retries(folders: DataFolders, min_zxid: int, open_files: ExitStack) -> BackupFileSet:
    deadline = time.monotonic() + LOG_CATCH_UP_TIMEOUT_SECONDS
    attempt = 0
    damage_cache = DamagedSnapshotCache()
    while True:
        with ExitStack() as attempt_files:
            try:
                file_set = _select_files_once(folders, min_zxid, {}, damage_cache, attempt_files)
                if file_set.last_zxid >= min_zxid:
                    open_files.push(attempt_files.pop_all())
                    return file_set
                if time.monotonic() > deadline:
                    raise UnknownFact(
                        f"{folders.log_dir} ends with transaction 0x{file_set.last_zxid:x} after"
                        f" {LOG_CATCH_UP_TIMEOUT_SECONDS:g} s; the ensemble is at 0x{min_zxid:x}: this server is behind",
                        "try again later, or on another member",
                    )
            except (DamagedData, FileNotFoundError) as error:
                attempt += 1
                if attempt == SELECTION_ATTEMPTS:
                    if isinstance(error, DamagedData):
                        raise
                    raise UnknownFact(
                        f"{error.filename}: removed while it was read, {SELECTION_ATTEMPTS} times", "try again"
                    ) from error
        time.sleep(RETRY_DELAY_SECONDS)


def _select_files_once(
    folders: DataFolders,
    min_zxid: int,
    skipped: Mapping[int, DamagedData],
    damage_cache: DamagedSnapshotCache,
    open_files: ExitStack,
) -> BackupFileSet:
    """Try once to find a consistent set of files.

    The snapshot is opened first, because a server deletes a snapshot before the logs that follow it.
    """
    verifier = SequenceVerifier(folders.max_record_bytes)
    snapshot = _open_newest_valid_snapshot(folders, verifier, skipped, damage_cache, open_files)
    selected = [snapshot]
    logs = logs_replayed_after(verifier.snapshot_zxid, _list_data_files(folders.log_dir, data_files.LOG_PREFIX))
    for log in logs:
        log_file = _open_and_verify_log(log, verifier, min_zxid, log is logs[-1], open_files)
        if log_file is not None:
            selected.append(log_file)
    verifier.require_complete(folders.log_dir)
    return BackupFileSet(tuple(selected), verifier)


def _open_newest_valid_snapshot(
    folders: DataFolders,
    verifier: SequenceVerifier,
    skipped: Mapping[int, DamagedData],
    damage_cache: DamagedSnapshotCache,
    open_files: ExitStack,
) -> SelectedFile:
    first_damage = None
    damaged_zxids: list[int] = []
    for zxid, path in reversed(_list_data_files(folders.snapshot_dir, data_files.SNAPSHOT_PREFIX)):
        descriptor = _open_no_follow(path, open_files)
        fcntl.flock(descriptor, fcntl.LOCK_SH)  # the purge keeps a locked snapshot, and the logs after it
        stat = os.fstat(descriptor)
        size = stat.st_size
        cache_key = (path, size, stat.st_mtime_ns)
        try:
            known_damage = skipped.get(zxid) or damage_cache.get(cache_key)
            if known_damage:
                raise known_damage
            with _open_reader_at(descriptor, 0) as file:
                snapshot = data_files.verify_snapshot_stream(file, path, size, folders.max_record_bytes)
        except DamagedData as error:  # an older snapshot with more logs is as good
            first_damage = first_damage or error
            damage_cache[cache_key] = error
            # A snapshot without a seal is being written, or the power failed while it was written.
            if data_files.is_snapshot_finished(path):
                damaged_zxids.append(zxid)
            continue
        verifier.start_from_snapshot(snapshot, damaged_zxids)
        return SelectedFile(_path_in_tarball(path), descriptor, size)
    if first_damage is not None:
        raise first_damage
    raise UnknownFact(
        f"{folders.snapshot_dir} holds no snapshot yet, without which no server starts: a server writes one when it starts and"
        " every zookeeper.snap_count transactions",
        "try again then",
    )


def _open_and_verify_log(
    log: data_files.DataFile, verifier: SequenceVerifier, min_zxid: int, is_newest: bool, open_files: ExitStack
) -> SelectedFile | None:
    """Return the part of a log up to its last complete entry, or None if the log has no entry yet."""
    descriptor = _open_no_follow(log.path, open_files)
    if os.fstat(descriptor).st_size == 0:
        return None
    end_offset = data_files.LOG_HEADER_STRUCT.size
    attempts = 0
    while True:
        previous_end = end_offset
        try:
            with _open_reader_at(descriptor, 0) as file:
                data_files.read_and_check_log_header(file, log.path)
            with _open_reader_at(descriptor, end_offset) as file:
                for record in data_files.read_records(file, log.path, end_offset, verifier.max_record_bytes):
                    verifier.add_record(record, log.path)
                    end_offset = record.end_offset
                data_files.require_only_zeros_to_end(file, log.path)
            break
        except TransactionGap:  # no later write fills a gap, so a retry is useless
            raise
        except DamagedData:
            # The newest log grows while it is read: an entry that was incomplete a moment ago may be complete now.
            if not is_newest:
                raise
            if end_offset > previous_end and 0 < min_zxid <= verifier.last_zxid:
                break  # the log grows faster than it can be read, but it already reaches `min_zxid`
            attempts = 0 if end_offset > previous_end else attempts + 1
            if attempts == LOG_END_READ_ATTEMPTS:
                raise
            time.sleep(RETRY_DELAY_SECONDS)
    return (
        SelectedFile(_path_in_tarball(log.path), descriptor, end_offset)
        if end_offset > data_files.LOG_HEADER_STRUCT.size
        else None
    )


def _list_data_files(folder: str, kind: str) -> list[data_files.DataFile]:
    """List a folder's logs or snapshots, without files such as `snapshot.5.tmp`, which ZooKeeper mistakes for its own."""
    return [file for file in data_files.list_data_files(folder, kind) if is_data_file_path(_path_in_tarball(file.path))]


def _path_in_tarball(path: str) -> str:
    return f"version-2/{os.path.basename(path)}"


def _open_no_follow(path: str, open_files: ExitStack) -> int:
    """Open a file. Links are not followed, for security: the server's user can write in these folders, and root reads them."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    open_files.callback(os.close, descriptor)
    return descriptor


@contextmanager
def _open_reader_at(descriptor: int, offset: int) -> Iterator[BinaryIO]:
    """Open a reader with an empty buffer at `offset` of the file."""
    os.lseek(descriptor, offset, os.SEEK_SET)
    with io.BufferedReader(io.FileIO(descriptor, closefd=False), data_files.CHUNK_BYTES) as file:
        yield cast(BinaryIO, file)
