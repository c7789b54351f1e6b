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
from zkboot.zookeeper import formats, txnlog
from zkboot.zookeeper.formats import Record

NEVER = 1 << 63  # after every transaction
BATCH = 2 << 20  # bytes of records that are read at once


class Batch(NamedTuple):
    """Records without a break: those that follow transaction `after`, up to `last`."""

    after: int
    last: int
    payloads: tuple[bytes, ...]

    @property
    def changes(self) -> bool:
        """Whether one of them may change a znode."""
        return any(map(formats._changes, self.payloads))


class Tail:
    """The committed records after the transaction `reached`, which grows as they are read.

    `folder` is the version-2 folder of the logs, `snapshots` that of the snapshots. `largest` is the longest payload, in bytes.
    """

    def __init__(self, folder: str, snapshots: str, reached: int, largest: int) -> None:
        self.reached = reached
        self.damage = ""  # why a log could not be read to its end, if the last call of `read` found that
        self._folder = folder
        self._snapshots = snapshots
        self._largest = largest
        self._served: dict[int, int] = {}  # by epoch: the last transaction that the server named while it served
        self._sure = 0  # records of earlier epochs are committed up to here
        self._last: tuple[str, Record] | None = None  # the last record that was read, and its log

    def beginning(self) -> int:
        """The transaction before the oldest log; without logs, the newest snapshot."""
        logs = formats.named(self._folder, formats.LOG)
        return self._before(logs[0].zxid) if logs else self._newest_snapshot(NEVER)

    def last_of(self, zxids: Collection[int]) -> int | None:
        """The latest of these transactions that the logs have. Raises OSError."""
        wanted, highest = set(zxids), max(zxids, default=-1)
        for log in reversed(formats.named(self._folder, formats.LOG)):
            if log.zxid <= highest and (found := wanted.intersection(record.zxid for record in self._of_log(log.path))):
                return max(found)
        return None

    def read(self, served: int) -> Batch | None:
        """The next records, about BATCH bytes; None if there are none.

        `served` is the transaction that the server has just named while it served. If this server has the next transactions only
        in a snapshot, the batch begins after that snapshot: its `after` is then later than the end of the batch before. Raises
        OSError.
        """
        self.damage = ""
        self._served[served >> 32] = served
        upto = served if self.reached >> 32 == served >> 32 else self._settled(served)
        after, size, payloads = self.reached, 0, list[bytes]()
        for path, record in self._records(upto):
            if not self._follows(record.zxid, self.reached):
                if payloads:
                    break
                after = self._before(record.zxid)
            payloads.append(record.payload)
            self.reached, self._last = record.zxid, (path, record)
            size += len(record.payload)
            if size >= BATCH or len(payloads) == MOST:
                break
        return Batch(after, self.reached, tuple(payloads)) if payloads else None

    def _settled(self, served: int) -> int:
        """The transaction up to which the records of earlier epochs are committed. Passes over records that may not be."""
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

    def _records(self, upto: int) -> Iterator[tuple[str, Record]]:
        """The records after `reached`, up to `upto`, each with its log.

        After a malformed request, a leader logs an error under the zxid of the write before it. The first record counts.
        """
        logs = formats.named(self._folder, formats.LOG)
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

    def _of_log(self, path: str) -> Iterator[Record]:
        """The records of a log, behind the last one that was read. A log may have been mended since: then from its beginning."""
        known = self._last[1] if self._last is not None and self._last[0] == path else None
        try:
            yield from txnlog.read_log(path, self._largest, known)
        except Damaged as damage:  # or the server is writing there at this moment
            self.damage, self._last = str(damage), None

    def _follows(self, zxid: int, before: int) -> bool:
        """Whether no transaction is missing between two records."""
        if zxid == before + 1:
            return True
        if not _is_first(zxid) or self._newest_snapshot(zxid - 1) > before:
            return False
        # A purge deletes the oldest logs first. If the one with `before` is gone, the end of its epoch may be gone too.
        return before == self._before(zxid) or any(log.zxid <= before for log in formats.named(self._folder, formats.LOG))

    def _before(self, zxid: int) -> int:
        """The transaction before a record that does not follow the one before it in the log."""
        known = self._newest_snapshot(zxid - 1)  # if that snapshot was purged, only the first epoch follows from nothing
        return known if _is_first(zxid) and (known or zxid >> 32 == 1) else zxid - 1

    def _newest_snapshot(self, upto: int) -> int:
        """The newest snapshot up to a transaction; 0 if there is none."""
        return max((found.zxid for found in formats.named(self._snapshots, formats.SNAPSHOT) if found.zxid <= upto), default=0)


def _is_first(zxid: int) -> bool:
    """Whether this is the first transaction of its epoch."""
    return zxid & 0xFFFFFFFF == 1
