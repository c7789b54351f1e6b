"""Reads the committed transactions from the log of a running server.

A log also holds proposals that were never committed, because their leader died. They stay there if the server then got a snapshot
from the next leader. Two facts tell which records are committed:

- While a server serves, the transaction that it names in its answer to `srvr` is committed, and so are those before it in the
  same epoch.
- Records of an earlier epoch are committed if the log leads from them to such a transaction without a break. A break is a missing
  record, a snapshot between two epochs, or a log that was deleted before it was read to its end.
"""

from collections.abc import Collection, Iterator
from typing import NamedTuple

from zkboot.errors import Damaged
from zkboot.stream.segments import MOST
from zkboot.zookeeper.file_formats import data_files, txnlog
from zkboot.zookeeper.file_formats.data_files import LogEntry

NEVER = 1 << 63
BATCH = 2 << 20


class Batch(NamedTuple):
    """Consecutive records without a break: those that follow `after_zxid`, up to `last_zxid`."""

    after: int
    last: int
    payloads: tuple[bytes, ...]

    @property
    def changes(self) -> bool:
        """Whether any of the records may change a znode."""
        return any(map(data_files._payload_changes_tree, self.payloads))


class Tail:
    """A reader of the committed records after `reached_zxid`, which advances as records are read.

    `log_folder` and `snapshot_folder` are the server's two version-2 folders.
    """

    def __init__(self, folder: str, snapshots: str, reached: int, largest: int) -> None:
        self.reached = reached
        self.damage = ""  # why the last `read_batch` could not read a log to its end; "" if it could
        self._folder = folder
        self._snapshots = snapshots
        self._largest = largest
        self._served: dict[int, int] = {}  # the last zxid that the server reported while it served
        self._sure = 0  # records of earlier epochs are committed up to here
        self._last: tuple[str, LogEntry] | None = None  # the last record that was read, and its log

    def beginning(self) -> int:
        """Return the zxid before the oldest log; without logs, the zxid of the newest snapshot."""
        logs = data_files.list_data_files(self._folder, data_files.LOG_PREFIX)
        return self._before(logs[0].zxid) if logs else self._newest_snapshot(NEVER)

    def last_of(self, zxids: Collection[int]) -> int | None:
        """Return the latest of these zxids that the logs have; None if they have none of them. Raises OSError."""
        wanted = set(zxids)
        highest = max(zxids, default=-1)
        for log in reversed(data_files.list_data_files(self._folder, data_files.LOG_PREFIX)):
            if log.zxid <= highest:
                found = wanted.intersection(record.zxid for record in self._of_log(log.path))
                if found:
                    return max(found)
        return None

    def read(self, served: int) -> Batch | None:
        """Return the next committed records, about `BATCH_BYTES` of them; None if there are none. Raises OSError.

        `served_zxid` is the zxid that the server has just reported while it served. If this server has the next transactions only
        in a snapshot, the batch begins after that snapshot. Its `after_zxid` is then later than the end of the previous batch.
        """
        self.damage = ""
        self._served[served >> 32] = served
        upto = served if self.reached >> 32 == served >> 32 else self._settled(served)
        after = self.reached
        size = 0
        payloads: list[bytes] = []
        for path, record in self._records(upto):
            if not self._follows(record.zxid, self.reached):
                if payloads:
                    break
                after = self._before(record.zxid)
            payloads.append(record.payload)
            self.reached = record.zxid
            self._last = (path, record)
            size += len(record.payload)
            if size >= BATCH or len(payloads) == MOST:
                break
        return Batch(after, self.reached, tuple(payloads)) if payloads else None

    def _settled(self, served: int) -> int:
        """Return the zxid up to which records of earlier epochs are committed. Records that may not be are skipped."""
        while self._sure <= self.reached:
            sure = last = self.reached
            for _, record in self._records(served):
                if not self._follows(record.zxid, last):
                    break
                last = record.zxid
                if last <= self._served.get(last >> 32, 0):
                    sure = last
            else:  # the log has no break: what the server serves follows from all of it
                self._sure = last if self._newest_snapshot(served) <= last else sure
                return self._sure
            self._sure = sure
            if sure == self.reached:
                self.reached = self._before(record.zxid)
        return self._sure

    def _records(self, upto: int) -> Iterator[tuple[str, LogEntry]]:
        """Yield the records after `reached_zxid`, up to `last_zxid`, each with the path of its log.

        After a malformed request, a leader logs an error under the zxid of the write before it. Only the first record counts.
        """
        logs = data_files.list_data_files(self._folder, data_files.LOG_PREFIX)
        begin = max((log.zxid for log in logs if log.zxid <= self.reached + 1), default=0)
        last = self.reached
        for zxid, path in logs:
            if begin <= zxid <= upto:
                for record in self._of_log(path):
                    if record.zxid > upto:
                        return
                    if record.zxid > last:
                        last = record.zxid
                        yield path, record

    def _of_log(self, path: str) -> Iterator[LogEntry]:
        """Yield a log's records after the last record that was read. After an error the log is read anew: it may be repaired."""
        known = self._last[1] if self._last is not None and self._last[0] == path else None
        try:
            yield from txnlog.read_log(path, self._largest, known)
        except Damaged as damage:  # or the server is writing there at this moment
            self.damage = str(damage)
            self._last = None

    def _follows(self, zxid: int, before: int) -> bool:
        """Whether no transaction is missing between two records."""
        if zxid == before + 1:
            return True
        if not _is_first(zxid) or self._newest_snapshot(zxid - 1) > before:
            return False
        # A purge deletes the oldest logs first. If the log with `previous_zxid` is gone, its epoch's end may be gone too.
        return before == self._before(zxid) or any(
            log.zxid <= before for log in data_files.list_data_files(self._folder, data_files.LOG_PREFIX)
        )

    def _before(self, zxid: int) -> int:
        """Return the zxid that precedes a record after a break in the log."""
        known = self._newest_snapshot(zxid - 1)  # if that snapshot was purged, only the first epoch follows from nothing
        return known if _is_first(zxid) and (known or zxid >> 32 == 1) else zxid - 1

    def _newest_snapshot(self, upto: int) -> int:
        """Return the zxid of the newest snapshot up to `last_zxid`; 0 if there is no such snapshot."""
        return max(
            (
                found.zxid
                for found in data_files.list_data_files(self._snapshots, data_files.SNAPSHOT_PREFIX)
                if found.zxid <= upto
            ),
            default=0,
        )


def _is_first(zxid: int) -> bool:
    return zxid & 0xFFFFFFFF == 1
