"""The question and the answer of a point-in-time search: a `RestorePoint`, and the `RestoreChain` that leads to it.

`search.find_restore_chain` turns the first into the second.
"""

from typing import NamedTuple

from zkboot.backup.catalogue import BackupEntry
from zkboot.backup.manifest import Manifest
from zkboot.backup.restore_source import RestoreSource
from zkboot.stream.replay import Stream
from zkboot.stream.segment_reader import Span


class RestorePoint(NamedTuple):
    """The time or the zxid right before which a restore ends. With neither, the restore ends with the latest transaction."""

    text: str = ""  # as the operator typed it
    zxid: int | None = None
    timestamp: float | None = None  # seconds since 1970

    def is_reached_at(self, zxid: int, timestamp: float) -> bool:
        """Whether a transaction with this zxid and time is at or after the point. For `LATEST`, every transaction counts."""
        return zxid >= (self.zxid or 0) and timestamp >= (self.timestamp or 0)

    def may_be_after_backup(self, entry: BackupEntry) -> bool:
        """Whether the backup may be from before this point, as far as the time in its name shows."""
        return self.timestamp is None or entry.started_at <= self.timestamp

    def is_after_backup(self, entry: BackupEntry, manifest: Manifest) -> bool:
        """Whether all transactions of the backup are before this point, as far as its manifest shows."""
        if self.zxid is not None:
            return manifest.last < self.zxid
        return self.timestamp is None or entry.started_at + manifest.seconds <= self.timestamp


LATEST = RestorePoint()


class RestoreChain(NamedTuple):
    """A backup and the spans of the stream after it, which together give the cluster's data as of `last_zxid`."""

    entry: BackupEntry
    manifest: Manifest
    generation: int
    last_zxid: int
    last_timestamp: float | None  # when the last transaction was made; None if the stream does not have that transaction
    age_seconds: float  # seconds since the cluster is known to have had exactly this data
    gap_reason: str  # why the chain ends before the requested restore point; "" if it does not
    stream: Stream
    spans: tuple[Span, ...]  # the transactions from the end of the backup to `last_zxid`
    listed_at: float = 0.0  # the time of S3's clock from which `age_seconds` counts back
    warning: str = ""  # why the clients may have seen other data at the restore point; "" if nothing suggests that

    @property
    def transaction_count(self) -> int:
        """The number of transactions after the backup."""
        return sum(span.last_zxid - span.after_zxid for span in self.spans)

    @property
    def cluster_id(self) -> str:
        """The id of the cluster that had this data. The backup may be another cluster's, which this cluster has adopted."""
        return self.stream.metadata.cluster_id if self.spans else self.manifest.cluster_id

    def to_source(self, prefix: str) -> RestoreSource:
        """Return the `Source` by which the cluster record names this chain."""
        adopter_id = "" if self.cluster_id == self.manifest.cluster_id else self.cluster_id
        return RestoreSource(prefix, self.manifest.name, self.last_zxid if self.spans else None, adopter_id)


def describe_gap(after_zxid: int, last_zxid: int) -> str:
    """Return the sentence about a gap between two zxids; "" if no transaction lies between them."""
    return f"the stream lacks the transactions after 0x{after_zxid:x}, up to 0x{last_zxid:x}" if after_zxid < last_zxid else ""


def describe_upload_lag(last_zxid: int) -> str:
    return f"the bucket may not have the transactions after 0x{last_zxid:x} yet, which takes some seconds"


def describe_upload_lag_before(before_zxid: int | None, last_zxid: int) -> str:
    """Return why the bucket's last transaction may not be the one right before `before_zxid`; "" if it is."""
    return "" if before_zxid is None or before_zxid <= last_zxid + 1 else describe_upload_lag(last_zxid)
