"""The question and the answer of a point-in-time search: a `RestorePoint`, and the `RestoreChain` that leads to it.

`search.find_restore_chain` turns the first into the second.
"""

from collections.abc import Iterator
from typing import NamedTuple

from zkboot.backup.catalogue import BackupEntry
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository, BackupWithManifest
from zkboot.backup.restore_source import RestoreSource
from zkboot.stream.replay import Span, Stream
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.transactions import decode_header


class Point(NamedTuple):
    """The time or the zxid right before which a restore ends. With neither, the restore ends with the latest transaction."""

    text: str = ""  # as the operator typed it
    zxid: int | None = None
    instant: float | None = None  # seconds since 1970

    def is_past(self, record: data_files.LogEntry) -> bool:
        """Whether a restore to this point leaves the transaction out."""
        if self.zxid is not None:
            return record.zxid >= self.zxid
        return self.instant is not None and decode_header(record).time_ms / 1000 >= self.instant

    def has_come(self, zxid: int, instant: float) -> bool:
        """Whether a transaction with this zxid and time is at or after the point. For `LATEST`, every transaction counts."""
        return zxid >= (self.zxid or 0) and instant >= (self.instant or 0)

    def may_follow(self, entry: BackupEntry) -> bool:
        """Whether the backup may be from before this point, as far as the time in its name shows."""
        return self.instant is None or entry.started_at <= self.instant

    def follows(self, entry: BackupEntry, manifest: Manifest) -> bool:
        """Whether all transactions of the backup are before this point, as far as its manifest shows."""
        if self.zxid is not None:
            return manifest.last < self.zxid
        return self.instant is None or entry.started_at + manifest.seconds <= self.instant


END = Point()


class Moment(NamedTuple):
    """A backup and the spans of the stream after it, which together give the cluster's data as of `last_zxid`."""

    entry: BackupEntry
    manifest: Manifest
    generation: int
    last: int
    instant: float | None  # when the last transaction was made; None if the stream does not have that transaction
    age: float  # seconds since the cluster is known to have had exactly this data
    gap: str  # why the chain ends before the requested restore point; "" if it does not
    stream: Stream
    parts: tuple[Span, ...]  # the transactions from the end of the backup to `last_zxid`

    @property
    def transactions(self) -> int:
        """The number of transactions after the backup."""
        return sum(span.last - span.after for span in self.parts)

    @property
    def cluster_id(self) -> str:
        """The id of the cluster that had this data. The backup may be another cluster's, which this cluster has adopted."""
        return self.stream.whose.cluster_id if self.parts else self.manifest.cluster_id

    def source(self, prefix: str) -> RestoreSource:
        """Return the `Source` by which the cluster record names this chain."""
        adopter_id = "" if self.cluster_id == self.manifest.cluster_id else self.cluster_id
        return RestoreSource(prefix, self.manifest.name, self.last if self.parts else None, adopter_id)


def of_backup_alone(repository: BackupRepository, backup: BackupWithManifest, now: float) -> Moment:
    """Return the chain that ends with a backup which an operator has named. The stream is not read."""
    entry, manifest = backup
    no_stream = Stream(repository.store, ())
    return Moment(entry, manifest, manifest.generation, manifest.last, None, now - entry.complete_as_of, "", no_stream, ())


def records(found: Moment) -> Iterator[data_files.LogEntry]:
    """Yield the transactions after the backup, in order. Raises Damaged where some are missing or damaged, UnknownFact."""
    return found.stream.records(found.parts)


def missing(after: int, upto: int) -> str:
    """Return the sentence about a gap between two zxids; "" if no transaction lies between them."""
    return f"the stream lacks the transactions after 0x{after:x}, up to 0x{upto:x}" if after < upto else ""


def behind(last: int) -> str:
    return f"the bucket may not have the transactions after 0x{last:x} yet, which takes some seconds"


def not_yet(before: int | None, last: int) -> str:
    """Return why the bucket's last transaction may not be the one right before `before_zxid`; "" if it is."""
    return "" if before is None or before <= last + 1 else behind(last)
