"""Chooses the files of a data folder for a backup: the newest whole snapshot, and all logs that continue from it.

Each log is cut after its last whole record. A server may write, delete old files and take snapshots meanwhile. An open file stays
readable even after the server deletes it, and `archive` verifies each file again while it packs the file.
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
from zkboot.zookeeper import acls, doubts, formats
from zkboot.zookeeper.walks import Walks

ATTEMPTS = 5  # to find a consistent set of files
TAIL_ATTEMPTS = 40  # to read the end of a log while a server writes it
PAUSE = 0.05  # seconds
AHEAD_SECONDS = 30.0  # how long a server may take to write all acknowledged transactions into its log

Known = dict[tuple[str, int, int], Damaged]  # damaged snapshots, by path, size and time: none is read twice


class DataFolders(NamedTuple):
    """The folders of the snapshots and of the logs. `largest` is the longest payload of a record, in bytes."""

    snapshots: str
    logs: str
    largest: int


class Part(NamedTuple):
    """One file of a backup: its name in the archive, an open descriptor, and how many of its bytes belong to it."""

    path: str
    descriptor: int
    size: int


class Survey(NamedTuple):
    """A consistent set of files: the snapshot, then the logs in order."""

    parts: tuple[Part, ...]
    sequence: Sequence  # the facts that were found while the files were read

    @property
    def last(self) -> int:
        """The zxid of the last transaction in the files."""
        return self.sequence.last


@contextmanager
def survey(source: DataFolders, wanted: int, doubting: bool = False) -> Iterator[Survey]:
    """A set of files that reaches at least the zxid `wanted`. The files are open until the context ends.

    If `wanted` is below 0, it is unknown which zxid must be reached, and any whole set is enough. Raises Damaged with file and
    offset if there is no whole set. Raises UnknownFact if the files change faster than they can be read, if they cannot be read,
    or if they do not reach `wanted` in time.

    The set begins with an older snapshot if the newest lacks ACL lists, or, with `doubting`, if `doubts` names it. That needs
    logs that reach as far from the older snapshot. Otherwise the newest is used, because any backup is better than none.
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
        return bool(chosen.sequence.snapshot and chosen.sequence.snapshot.without_acls)

    walks = Walks(source.largest)
    if doubting:
        pass_over(doubts.of_snapshots(*source))
    if lacks_acls():  # a restore would add the lists, but a server that starts from the unpacked archive alone would not
        pass_over(acls.incomplete_snapshots(source.snapshots, walks, passed_over))
    if lacks_acls():
        pass_over(acls.ruined_snapshots(*source, walks, passed_over))
    return chosen


def following(snapshot: int, logs: list[formats.Named]) -> list[formats.Named]:
    """The logs that a start from this snapshot reads: the last one that begins at or before it, and all later ones."""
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
    """Try once to find a consistent set.

    Looks for snapshots first: a server deletes a snapshot before the logs that follow it.
    """
    sequence = Sequence(source.largest)
    snapshot = _newest_snapshot(source, sequence, passed_over, damaged, opened)
    parts = [snapshot]
    logs = following(sequence.first, _named(source.logs, formats.LOG))
    for log in logs:
        part = _log(log, sequence, wanted, log is logs[-1], opened)
        if part is not None:
            parts.append(part)
    sequence.end(source.logs)
    return Survey(tuple(parts), sequence)


def _newest_snapshot(
    source: DataFolders, sequence: Sequence, passed_over: Mapping[int, Damaged], damaged: Known, opened: ExitStack
) -> Part:
    damage, lost = None, list[int]()
    for zxid, path in reversed(_named(source.snapshots, formats.SNAPSHOT)):
        descriptor = _open(path, opened)
        fcntl.flock(descriptor, fcntl.LOCK_SH)  # `stream.purge` then leaves it, and the logs after it
        stat = os.fstat(descriptor)
        size, same = stat.st_size, (path, stat.st_size, stat.st_mtime_ns)
        try:
            if known := passed_over.get(zxid) or damaged.get(same):
                raise known
            with _reading(descriptor, 0) as file:
                found = formats.verify_snapshot(file, path, size, source.largest)
        except Damaged as error:  # an older snapshot with more logs is as good
            damage, damaged[same] = damage or error, error
            if formats.is_sealed(path):  # a snapshot without a seal is being written, or the power failed while it was written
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


def _log(log: formats.Named, sequence: Sequence, wanted: int, newest: bool, opened: ExitStack) -> Part | None:
    """The part of a log up to its last whole record; None if the log has no record yet."""
    descriptor = _open(log.path, opened)
    if os.fstat(descriptor).st_size == 0:
        return None
    end = formats.LOG_HEADER.size
    attempts = 0
    while True:
        before = end
        try:
            with _reading(descriptor, 0) as file:
                formats.expect_header(file, log.path)
            with _reading(descriptor, end) as file:
                for record in formats.read_records(file, log.path, end, sequence.largest):
                    sequence.take(record, log.path)
                    end = record.end
                formats.expect_zeros(file, log.path)
            break
        except Gap:  # no later write fills it
            raise
        except Damaged:
            # The newest log grows while it is read: a record that was incomplete a moment ago may be whole now.
            if not newest:
                raise
            if end > before and 0 < wanted <= sequence.last:
                break  # the log grows faster than it can be read, but it already reaches `wanted`
            attempts = 0 if end > before else attempts + 1
            if attempts == TAIL_ATTEMPTS:
                raise
            time.sleep(PAUSE)
    return Part(_name(log.path), descriptor, end) if end > formats.LOG_HEADER.size else None


def _named(folder: str, kind: str) -> list[formats.Named]:
    """The logs or snapshots of a folder, without files such as `snapshot.5.tmp`, which ZooKeeper wrongly treats as its own."""
    return [file for file in formats.named(folder, kind) if is_path(_name(file.path))]


def _name(path: str) -> str:
    return f"version-2/{os.path.basename(path)}"


def _open(path: str, opened: ExitStack) -> int:
    """Open a file. Links are not followed, for security: the server's user can write in these folders, and root reads them."""
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_CLOEXEC)
    opened.callback(os.close, descriptor)
    return descriptor


@contextmanager
def _reading(descriptor: int, offset: int) -> Iterator[BinaryIO]:
    """The file from `offset` on, with an empty buffer."""
    os.lseek(descriptor, offset, os.SEEK_SET)
    with io.BufferedReader(io.FileIO(descriptor, closefd=False), formats.PIECE) as file:
        yield cast(BinaryIO, file)
