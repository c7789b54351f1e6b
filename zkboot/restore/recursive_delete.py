"""Finds where the recursive delete began that ended with the deletion of a znode.

ZooKeeper has no recursive delete: clients delete the descendants one after the other, and then the znode itself. That can take
several sessions, such as those of a second attempt or of a shell loop. Meanwhile applications create and delete znodes as always.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

from zkboot.restore.session_lives import SessionLivesReader
from zkboot.zookeeper.file_formats.data_files import CLOSE_SESSION
from zkboot.zookeeper.file_formats.transactions import TransactionHeader, ZnodeChange

# The longest pause between two steps of a recursive delete. An operator needs some minutes for a second attempt.
MAX_PAUSE_MS = 600_000


class RecursiveDelete(NamedTuple):
    first_zxid: int
    descendant_count: int
    session_count: int
    earlier_deletion_count: int  # the deletions below the znode before `first_zxid`, which may belong to it all the same
    later_write_count: int  # the other writes since `first_zxid`, which a restore to that point leaves out


@dataclass
class _Run:
    """The latest deletions of one session, without a long pause and without another write of that session in between."""

    first: TransactionHeader
    last_time_ms: int
    deletions_before: int
    writes_before: int
    count: int = 0
    fresh_count: int = 0  # the deleted znodes that were created during the run

    @property
    def is_routine(self) -> bool:
        """Whether the session deletes znodes as they come, as the consumer of a queue does."""
        return 2 * self.fresh_count > self.count


def find_recursive_delete(
    path: str, zxid: int, changes: Iterable[tuple[TransactionHeader, ZnodeChange]], read_lives: SessionLivesReader
) -> RecursiveDelete | None:
    """Judge the changes of a znode and its descendants up to its deletion at `zxid`. Returns None if they lack that deletion."""
    found = None
    tracker = _RunTracker()
    for header, change in changes:
        if change.path == path and change.is_delete:
            if header.zxid == zxid:
                found = tracker.join_runs(header, read_lives)
            tracker.forget_runs()
        elif change.is_delete:
            tracker.add_deletion(header, change.path)
        else:
            tracker.add_write(header, change)
    return found


class _RunTracker:
    def __init__(self) -> None:
        self._runs: dict[int, _Run] = {}
        self._czxid_and_owner: dict[str, tuple[int, int]] = {}
        self._deletion_count = 0
        self._write_count = 0

    def add_write(self, header: TransactionHeader, change: ZnodeChange) -> None:
        self._runs.pop(header.session, None)
        if change.is_create:
            self._czxid_and_owner[change.path] = header.zxid, change.owner
        if change.owner != header.session:
            self._write_count += 1

    def add_deletion(self, header: TransactionHeader, path: str) -> None:
        czxid, owner = self._czxid_and_owner.pop(path, (0, 0))
        # The server's own deletions, and the release of a lock, are no steps of a recursive delete.
        if header.session in (0, owner) or header.kind == CLOSE_SESSION:
            return
        run = self._runs.get(header.session)
        if run is None or header.time_ms - run.last_time_ms > MAX_PAUSE_MS:
            run = self._runs[header.session] = _Run(header, header.time_ms, self._deletion_count, self._write_count)
        run.last_time_ms = header.time_ms
        run.count += 1
        run.fresh_count += czxid > run.first.zxid
        self._deletion_count += 1

    def forget_runs(self) -> None:
        self._runs.clear()

    def join_runs(self, deletion: TransactionHeader, read_lives: SessionLivesReader) -> RecursiveDelete:
        """Go back from the znode's own deletion, through all runs that follow each other without a long pause.

        A session that deletes routinely, or that outlives the one that has deleted the znode, is an application's.
        """
        others = {session for session, run in self._runs.items() if session != deletion.session and not run.is_routine}
        if others:
            lives = read_lives(others | {deletion.session})
            others = {session for session in others if not lives[session].outlives(lives[deletion.session])}
        earliest = _Run(deletion, deletion.time_ms, self._deletion_count, self._write_count)
        sessions = {deletion.session} - {0}
        for session, run in sorted(self._runs.items(), key=lambda item: item[1].last_time_ms, reverse=True):
            if earliest.first.time_ms - run.last_time_ms > MAX_PAUSE_MS:
                break
            if session == deletion.session or session in others:
                sessions.add(session)
                earliest = min(earliest, run, key=lambda one: one.deletions_before)
        return RecursiveDelete(
            earliest.first.zxid,
            self._deletion_count - earliest.deletions_before,
            len(sessions),
            earliest.deletions_before,
            self._write_count - earliest.writes_before,
        )
