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
from zkboot.backup.manifest import is_path
from zkboot.backup.sequence import Gap, Sequence
from zkboot.errors import Damaged, UnknownFact
from zkboot.zookeeper.data import acl_repair, suspect_snapshots
from zkboot.zookeeper.data.snapshot_verifier import SnapshotVerifier
from zkboot.zookeeper.file_formats import data_files

ATTEMPTS = 5
TAIL_ATTEMPTS = 40  # a server may be writing the end of the log
PAUSE = 0.05
AHEAD_SECONDS = 30.0  # how long a server may take to write all acknowledged transactions into its log

Known = dict[tuple[str, int, int], Damaged]  # by path, size and mtime, so that no damaged snapshot is read twice


class DataFolders(NamedTuple):
    """The folders of the snapshots and of the logs, and the limit for the payload of a log entry."""

    snapshots: str
    logs: str
    largest: int


class Part(NamedTuple):
    """One file of a backup: its path in the tarball, an open descriptor, and how many of its bytes belong to the backup."""

    path: str
    descriptor: int
    size: int


class Survey(NamedTuple):
    """A consistent set of files: the snapshot, then the logs in order."""

    parts: tuple[Part, ...]
    sequence: Sequence  # the facts that were found while the files were read

    @property
    def last(self) -> int:
        return self.sequence.last


@contextmanager
def survey(source: DataFolders, wanted: int, doubting: bool = False) -> Iterator[Survey]:
    """Open a consistent set of files that reaches at least `min_zxid`. The files stay open until the context ends.

    A `min_zxid` below 0 means that the required zxid is unknown, and that any intact set is enough. Raises Damaged with file and
    offset if there is no intact set. Raises UnknownFact if the files change faster than they can be read, if they cannot be read,
    or if they do not reach `min_zxid` in time.

    The set begins with an older snapshot if the newest lacks ACL lists or, with `skip_suspect_snapshots`, if the newest is
    suspect. That needs logs that reach as far from the older snapshot. Otherwise the newest snapshot is used, because any backup
    is better than none.
    """
    with ExitStack() as opened, files.unknown_on_error():
        yield _preferred(source, _consistent(source, wanted, opened), doubting, opened)


def _preferred(source: DataFolders, chosen: Survey, doubting: bool, opened: ExitStack) -> Survey:
    """Return the best set that reaches as far as `chosen`, which begins with the newest snapshot."""
    passed_over: dict[int, Damaged] = {}

    def pass_over(more: Mapping[int, Damaged]) -> None:
        nonlocal chosen
        if chosen.sequence.first not in more:
            return
        with ExitStack() as tried, suppress(Damaged, FileNotFoundError):
            older = _attempt(source, chosen.last, {**passed_over, **more}, {}, tried)
            if older.last >= chosen.last:
                opened.push(tried.pop_all())
                passed_over.update(more)
                chosen = older

    def lacks_acls() -> bool:
        return bool(chosen.sequence.snapshot and chosen.sequence.snapshot.paths_missing_acls)

    walks = SnapshotVerifier(source.largest)
    if doubting:
        pass_over(suspect_snapshots.find_snapshots_that_may_lack_a_write(*source))
    if lacks_acls():  # a restore would add the lists, but a server that starts from the extracted tarball alone would not
        pass_over(acl_repair.find_snapshots_missing_acls(source.snapshots, walks, passed_over))
    if lacks_acls():
        pass_over(acl_repair.find_snapshots_with_unrecoverable_acls(*source, walks, passed_over))
    return chosen


def following(snapshot: int, logs: list[data_files.DataFile]) -> list[data_files.DataFile]:
    """Return the logs that a start from this snapshot reads: the last log that begins at or before it, and all later logs."""
    older = [log.zxid for log in logs if log.zxid <= snapshot]
    return [log for log in logs if log.zxid >= max(older, default=0)]


def _consistent(source: DataFolders, wanted: int, opened: ExitStack) -> Survey:
    deadline = time.monotonic() + AHEAD_SECONDS
    attempt = 0
    damaged = Known()
    while True:
        with ExitStack() as tried:
            try:
                found = _attempt(source, wanted, {}, damaged, tried)
                if found.last >= wanted:
                    opened.push(tried.pop_all())
                    return found
                if time.monotonic() > deadline:
                    raise UnknownFact(
                        f"{source.logs} ends with transaction 0x{found.last:x} after {AHEAD_SECONDS:g} s; the ensemble is at"
                        f" 0x{wanted:x}: this server is behind",
                        "try again later, or on another member",
                    )
            except (Damaged, FileNotFoundError) as error:
                attempt += 1
                if attempt == ATTEMPTS:
                    if isinstance(error, Damaged):
                        raise
                    raise UnknownFact(f"{error.filename}: removed while it was read, {ATTEMPTS} times", "try again") from error
        time.sleep(PAUSE)


def _attempt(source: DataFolders, wanted: int, passed_over: Mapping[int, Damaged], damaged: Known, opened: ExitStack) -> Survey:
    """Try once to find a consistent set of files.

    The snapshot is opened first, because a server deletes a snapshot before the logs that follow it.
    """
    sequence = Sequence(source.largest)
    snapshot = _newest_snapshot(source, sequence, passed_over, damaged, opened)
    parts = [snapshot]
    logs = following(sequence.first, _named(source.logs, data_files.LOG_PREFIX))
    for log in logs:
        part = _log(log, sequence, wanted, log is logs[-1], opened)
        if part is not None:
            parts.append(part)
    sequence.end(source.logs)
    return Survey(tuple(parts), sequence)


def _newest_snapshot(
    source: DataFolders, sequence: Sequence, passed_over: Mapping[int, Damaged], damaged: Known, opened: ExitStack
) -> Part:
    damage = None
    lost: list[int] = []
    for zxid, path in reversed(_named(source.snapshots, data_files.SNAPSHOT_PREFIX)):
        descriptor = _open(path, opened)
        fcntl.flock(descriptor, fcntl.LOCK_SH)  # the purge keeps a locked snapshot, and the logs after it
        stat = os.fstat(descriptor)
        size = stat.st_size
        same = (path, size, stat.st_mtime_ns)
        try:
            known = passed_over.get(zxid) or damaged.get(same)
            if known:
                raise known
            with _reading(descriptor, 0) as file:
                found = data_files.verify_snapshot_stream(file, path, size, source.largest)
        except Damaged as error:  # an older snapshot with more logs is as good
            damage = damage or error
            damaged[same] = error
            if data_files.is_snapshot_finished(
                path
            ):  # a snapshot without a seal is being written, or the power failed while it was written
                lost.append(zxid)
            continue
        sequence.begin(found, lost)
        return Part(_name(path), descriptor, size)
    if damage is not None:
        raise damage
    raise UnknownFact(
        f"{source.snapshots} holds no snapshot yet, without which no server starts: a server writes one when it starts and"
        " every zookeeper.snap_count transactions",
        "try again then",
    )


def _log(log: data_files.DataFile, sequence: Sequence, wanted: int, newest: bool, opened: ExitStack) -> Part | None:
    """Return the part of a log up to its last complete entry, or None if the log has no entry yet."""
    descriptor = _open(log.path, opened)
    if os.fstat(descriptor).st_size == 0:
        return None
    end = data_files.LOG_HEADER_STRUCT.size
    attempts = 0
    while True:
        before = end
        try:
            with _reading(descriptor, 0) as file:
                data_files.read_and_check_log_header(file, log.path)
            with _reading(descriptor, end) as file:
                for record in data_files.read_records(file, log.path, end, sequence.largest):
                    sequence.take(record, log.path)
                    end = record.end_offset
                data_files.require_only_zeros_to_end(file, log.path)
            break
        except Gap:  # no later write fills a gap, so a retry is useless
            raise
        except Damaged:
            # The newest log grows while it is read: an entry that was incomplete a moment ago may be complete now.
            if not newest:
                raise
            if end > before and 0 < wanted <= sequence.last:
                break  # the log grows faster than it can be read, but it already reaches `min_zxid`
            attempts = 0 if end > before else attempts + 1
            if attempts == TAIL_ATTEMPTS:
                raise
            time.sleep(PAUSE)
    return Part(_name(log.path), descriptor, end) if end > data_files.LOG_HEADER_STRUCT.size else None


def _named(folder: str, kind: str) -> list[data_files.DataFile]:
    """List a folder's logs or snapshots, without files such as `snapshot.5.tmp`, which ZooKeeper mistakes for its own."""
    return [file for file in data_files.list_data_files(folder, kind) if is_path(_name(file.path))]


def _name(path: str) -> str:
    return f"version-2/{os.path.basename(path)}"


def _open(path: str, opened: ExitStack) -> int:
    """Open a file. Links are not followed, for security: the server's user can write in these folders, and root reads them."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    opened.callback(os.close, descriptor)
    return descriptor


@contextmanager
def _reading(descriptor: int, offset: int) -> Iterator[BinaryIO]:
    """Open a reader with an empty buffer at `offset` of the file."""
    os.lseek(descriptor, offset, os.SEEK_SET)
    with io.BufferedReader(io.FileIO(descriptor, closefd=False), data_files.CHUNK_BYTES) as file:
        yield cast(BinaryIO, file)
