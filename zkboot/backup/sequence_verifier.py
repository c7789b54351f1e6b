"""This module verifies a snapshot and the transaction logs after it while they are read as a stream.

The same code verifies the files when they are written into a tarball and when they are extracted.
"""

import hashlib
import io
import os
from collections.abc import Callable, Iterable, Sequence
from typing import Any, BinaryIO, NamedTuple, cast

from zkboot.backup.manifest import Manifest
from zkboot.errors import DamagedData, IncompatibleSettings
from zkboot.settings import sizing
from zkboot.settings.loading import Settings
from zkboot.zookeeper.data.folder_contents import detect_missing_log_end, is_next_zxid
from zkboot.zookeeper.data.ttl_znodes import has_extended_types
from zkboot.zookeeper.file_formats import data_files


class TransactionGap(DamagedData):
    """Transactions are missing between two intact log entries, or between a snapshot and the first log entry after it."""


class EpochLink(NamedTuple):
    """The first transaction of an epoch, and the transaction that it follows in a set of files."""

    previous_zxid: int
    first_zxid: int


def require_nothing_skipped(links: Sequence[EpochLink], committed_zxids: Iterable[int], name: str) -> None:
    """Raise TransactionGap, which begins with `name`, if one of these committed transactions lies inside a link."""
    for zxid in committed_zxids:
        for previous_zxid, first_zxid in links:
            if previous_zxid < zxid < first_zxid:
                raise TransactionGap(f"{name}: transaction {first_zxid:#x} follows {previous_zxid:#x}, and {zxid:#x} is missing")


class HashingReader(io.RawIOBase):
    """A stream of `size` bytes that calculates its SHA-256 while it is read, and passes each piece to `on_read`.

    A source that ends before `size` bytes is damaged. Bytes after `size` are not read.
    """

    def __init__(self, read: Callable[[int], bytes], path: str, size: int, on_read: Callable[[bytes], None]) -> None:
        super().__init__()
        self._read = read
        self.path = path
        self._remaining_bytes = size
        self._on_read = on_read
        self._hash = hashlib.sha256()
        self._offset = 0

    def readinto(self, buffer: Any) -> int:
        piece = self.read_piece(len(buffer))
        buffer[: len(piece)] = piece
        return len(piece)

    def read_piece(self, size: int) -> bytes:
        """Return at most `size` bytes, or no bytes at the end.

        Raises DamagedData with the offset if the source ends too early.
        """
        read_size = min(size, self._remaining_bytes)
        if not read_size:
            return b""
        piece = self._read(read_size)
        if not piece:
            raise DamagedData(f"{self.path}, offset {self._offset}: cut short, {self._remaining_bytes} bytes are missing")
        self._remaining_bytes -= len(piece)
        self._offset += len(piece)
        self._hash.update(piece)
        self._on_read(piece)
        return piece

    def readable(self) -> bool:
        return True

    def tell(self) -> int:
        return self._offset

    @property
    def sha256(self) -> str:
        """The SHA-256 of the bytes that were read so far."""
        return self._hash.hexdigest()


class SequenceVerifier:
    """A verifier for a snapshot and its logs.

    Call `verify_file` with the snapshot, then with each log in order, and then call `require_complete`. `max_record_bytes` limits
    the payload of a log entry. If the snapshot was verified before, `verified_snapshot` has its facts, and only its checksum is
    compared.

    Afterwards `fuzzy_end_zxid` is the end of the snapshot's fuzzy range (see `formats.Snapshot`), and `last_zxid` is the last
    transaction that a start from these files reaches. The methods raise DamagedData with file and offset.
    """

    def __init__(self, max_record_bytes: int, verified_snapshot: data_files.SnapshotInfo | None = None) -> None:
        self.max_record_bytes = max_record_bytes
        self.snapshot = verified_snapshot
        self.snapshot_zxid = -1
        self.fuzzy_end_zxid = -1
        self.last_zxid = -1
        self.longest_payload_bytes = 0  # the longest log entry, or the longest data of a znode
        self.epoch_links: list[EpochLink] = []  # the files alone cannot show a gap there
        self._all_read_after_zxid = -1  # all transactions after this zxid were read
        self._last_read_zxid = -1
        self._contiguous_after_zxid = -1  # the log entries after this zxid reach `_last_read_zxid` without a gap
        self._last_change_zxid = -1  # the last log entry that changes the tree
        self._damaged_snapshot_zxids: list[int] = []

    def verify_file(self, stream: HashingReader, path: str, size: int) -> None:
        """Verify the next file to its end. The file's name tells whether it is a snapshot or a log."""
        with io.BufferedReader(stream, data_files.CHUNK_BYTES) as buffered:
            file = cast(BinaryIO, buffered)
            if data_files.zxid_from_file_name(os.path.basename(path), data_files.SNAPSHOT_PREFIX) >= 0:
                self._verify_snapshot(file, path, size)
            else:
                self._verify_log(file, path, size)

    def _verify_snapshot(self, file: BinaryIO, path: str, size: int) -> None:
        if self.snapshot_zxid >= 0:
            raise DamagedData(f"{path}: a second snapshot")
        if self.snapshot is None:
            self.start_from_snapshot(data_files.verify_snapshot_stream(file, path, size, self.max_record_bytes), [])
        elif data_files.compute_snapshot_checksum(file, path) == self.snapshot.checksum:
            self.start_from_snapshot(self.snapshot, [])
        else:
            raise DamagedData(f"{path}: changed since it was surveyed")

    def start_from_snapshot(self, snapshot: data_files.SnapshotInfo, damaged_snapshot_zxids: list[int]) -> None:
        """Start the sequence with a verified snapshot.

        The logs must have the transactions of the later snapshots in `damaged_snapshot_zxids`.
        """
        self.snapshot = snapshot
        self.snapshot_zxid = snapshot.zxid
        self.fuzzy_end_zxid = snapshot.fuzzy_end_zxid
        self.last_zxid = snapshot.zxid
        self.longest_payload_bytes = snapshot.largest_data_bytes
        self._all_read_after_zxid = snapshot.zxid
        self._damaged_snapshot_zxids = damaged_snapshot_zxids

    def _verify_log(self, file: BinaryIO, path: str, size: int) -> None:
        if self.snapshot_zxid < 0:
            raise DamagedData(f"{path}: a transaction log before any snapshot")
        data_files.read_and_check_log_header(file, path)
        end_offset = data_files.LOG_HEADER_STRUCT.size
        for record in data_files.read_records(file, path, end_offset, self.max_record_bytes):
            self.add_record(record, path)
            end_offset = record.end_offset
        if end_offset != size:
            raise DamagedData(f"{path}, offset {end_offset}: no whole record, and {size - end_offset} more bytes of the file")

    def add_record(self, record: data_files.LogEntry, path: str) -> None:
        """Add the next log entry to the sequence. An entry that is already in the snapshot does not change `last_zxid`."""
        self._track_contiguous_range(record.zxid)
        self.longest_payload_bytes = max(self.longest_payload_bytes, len(record.payload))
        if record.changes_tree:
            self._last_change_zxid = max(self._last_change_zxid, record.zxid)
        if record.zxid <= self.last_zxid:
            return
        if not is_next_zxid(record.zxid, self.last_zxid, self._damaged_snapshot_zxids):
            missing = f"transaction 0x{record.zxid:x} follows 0x{self.last_zxid:x}: those between are missing"
            raise TransactionGap(f"{path}, offset {record.offset}: {missing}")
        if record.zxid != self.last_zxid + 1:
            self.epoch_links.append(EpochLink(self.last_zxid, record.zxid))
        self.last_zxid = record.zxid

    def _track_contiguous_range(self, zxid: int) -> None:
        """Track the zxid after which all log entries were read.

        Entries before the snapshot count only if they reach the snapshot without a gap. A member that was away may have received
        the snapshot from its leader, together with all that was written meanwhile.
        """
        if zxid != self._last_read_zxid + 1:
            self._contiguous_after_zxid = zxid - 1
        self._last_read_zxid = zxid
        if zxid == self.snapshot_zxid:
            self._all_read_after_zxid = self._contiguous_after_zxid

    def is_unchanged_since(self, zxid: int) -> bool:
        """Whether no transaction after `zxid` changes the tree. Also False if not all of these transactions were read."""
        return self._all_read_after_zxid <= zxid and self._last_change_zxid <= zxid <= self.last_zxid

    def require_complete(self, path: str) -> None:
        """Check the sequence after its last file: the logs must reach the end of the snapshot's fuzzy range."""
        if self.snapshot_zxid < 0:
            raise DamagedData(f"{path}: no snapshot, without which no server starts")
        if self.last_zxid < self.fuzzy_end_zxid:
            raise DamagedData(
                f"{path}: the snapshot reaches into 0x{self.fuzzy_end_zxid:x}, the logs end with 0x{self.last_zxid:x}"
            )
        if damage := detect_missing_log_end(self._damaged_snapshot_zxids, self.last_zxid, path):
            raise damage


def max_loadable_record_bytes(settings: Settings) -> int:
    """Return the longest payload of a log entry that this node's server loads."""
    return sizing.compute_max_record_bytes(settings.zookeeper.jute_maxbuffer)


def require_compatible_settings(manifest: Manifest, settings: Settings) -> None:
    """Raise IncompatibleSettings if this node's server might refuse or delete data that the backup's own servers accepted."""
    if manifest.largest > max_loadable_record_bytes(settings):
        raise IncompatibleSettings(
            f"the backup {manifest.name} may hold records of {manifest.largest} bytes, and this node's server loads no"
            f" more than {max_loadable_record_bytes(settings)}. Set zookeeper.jute_maxbuffer ="
            f" {sizing.compute_min_jute_maxbuffer(manifest.largest)} or more, then run this again"
        )
    if manifest.extended_types and not has_extended_types(settings):
        raise IncompatibleSettings(
            f"the backup {manifest.name} is of servers with extendedTypesEnabled, but this node's server runs"
            " without it and would delete all znodes with a time to live. Set zookeeper.extra.extendedTypesEnabled = true"
            " on every node, then run this again"
        )
