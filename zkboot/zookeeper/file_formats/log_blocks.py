"""Reads millions of transactions quickly: in blocks, without a Python object for each transaction.

`data_files` and `transactions` describe the formats. The loops here run once for each transaction or change, so they call as few
functions as they can.
"""

import io
import os
import struct
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import BinaryIO, NamedTuple

from isal.isal_zlib import adler32

from zkboot.errors import DamagedData
from zkboot.zookeeper.file_formats import data_files, transactions
from zkboot.zookeeper.file_formats.data_files import CLOSE_SESSION, CREATE_SESSION, LogEntry
from zkboot.zookeeper.file_formats.transactions import (
    CREATE,
    CREATE_CONTAINER,
    CREATE_TTL,
    CREATE_TYPES,
    DELETE,
    DELETE_TYPES,
    INT,
    MULTI,
    SET_ACL,
    SET_DATA,
)

# These three structs pick fields from a record, and are applied at the record's first byte. The timestamp is in ms.
CHECKSUM_LENGTH_ZXID_STRUCT = struct.Struct(">qi12xq")
SESSION_AND_TYPE_STRUCT = struct.Struct(">12xq20xi")
TIMESTAMP_STRUCT = struct.Struct(">32xq")

MULTI_PART_HEADER_STRUCT = struct.Struct(">iii")  # the part's type, its length, and the length of its path
CREATE_TRAILER_STRUCT = struct.Struct(">?i")  # whether the new znode is ephemeral, and its parent's sequence counter

# These offsets count from the first byte of a record.
PAYLOAD_OFFSET = data_files.RECORD_HEADER_STRUCT.size
BODY_OFFSET = PAYLOAD_OFFSET + transactions.TXN_HEADER_BYTES

# The fields are: session, type, path, bytes of data (null data may be -1), the parent's new sequence counter, and whether the new
# znode is ephemeral.
OperationTuple = tuple[int, int, bytes, int, int, bool]


class LogBlock(NamedTuple):
    """A run of verified log entries with consecutive zxids, the first of which is `after_zxid` + 1.

    `record_offsets` has the offset of each record in `data`, and then the offset at which the last record ends.
    """

    after_zxid: int
    data: bytes
    record_offsets: list[int]

    @property
    def transaction_count(self) -> int:
        return len(self.record_offsets) - 1

    @property
    def last_zxid(self) -> int:
        return self.after_zxid + self.transaction_count

    @property
    def size_bytes(self) -> int:
        return self.record_offsets[-1] - self.record_offsets[0]

    @property
    def raw_records(self) -> bytes:
        """The bytes of the records, exactly as a log file contains them."""
        return self.data[self.record_offsets[0] : self.record_offsets[-1]]

    def timestamp_at(self, index: int) -> float:
        """Return the time of the block's transaction with this index, in seconds since 1970."""
        return int(TIMESTAMP_STRUCT.unpack_from(self.data, self.record_offsets[index])[0]) / 1000

    def slice_by_zxid(self, after_zxid: int, last_zxid: int = 1 << 63) -> "LogBlock":
        """Return the part of the block after `after_zxid`, up to and including `last_zxid`. The part may be empty."""
        first_index = min(max(after_zxid - self.after_zxid, 0), self.transaction_count)
        return LogBlock(
            self.after_zxid + first_index,
            self.data,
            self.record_offsets[first_index : max(last_zxid - self.after_zxid, first_index) + 1],
        )

    def iter_records(self) -> Iterator[LogEntry]:
        return data_files.read_records(io.BytesIO(self.raw_records), "", self.record_offsets[0], data_files.MAX_LENGTH_BYTES)

    def find_records_containing(self, needles: Iterable[bytes]) -> Iterator[LogEntry]:
        """Yield the records that contain one of the `needles`, in order."""
        record_numbers = set()
        for needle in needles:
            offset = self.record_offsets[0]
            while (offset := self.data.find(needle, offset, self.record_offsets[-1])) >= 0:
                number = bisect_right(self.record_offsets, offset)
                record_numbers.add(number)
                offset = self.record_offsets[number]
        for number in sorted(record_numbers):
            start, end = self.record_offsets[number - 1 : number + 1]
            payload = self.data[start + PAYLOAD_OFFSET : end - 1]
            yield LogEntry(self.after_zxid + number, start, end, data_files.payload_changes_tree(payload), payload)

    def find_session_times(self, kind: int) -> Iterator[tuple[int, float]]:
        """Yield the session and the time of each transaction of this type, such as CREATE_SESSION."""
        data, needle = self.data, INT.pack(kind)
        offset = self.record_offsets[0]
        while (offset := data.find(needle, offset, self.record_offsets[-1])) >= 0:
            number = bisect_right(self.record_offsets, offset)
            session, record_kind = SESSION_AND_TYPE_STRUCT.unpack_from(data, self.record_offsets[number - 1])
            if record_kind == kind:
                yield session, self.timestamp_at(number - 1)
            offset = self.record_offsets[number]

    def find_last_zxid_containing(self, needle: bytes) -> int:
        """Return the zxid of the last record that contains the `needle`, or 0 if no record does."""
        offset = self.data.rfind(needle, self.record_offsets[0], self.record_offsets[-1])
        return 0 if offset < 0 else self.after_zxid + bisect_right(self.record_offsets, offset)

    def iter_operations(self) -> Iterator[OperationTuple]:
        """Yield the transactions' operations: CREATE, DELETE, SET_DATA, SET_ACL, CREATE_SESSION and CLOSE_SESSION.

        CLOSE_SESSION follows the deletions of the session's ephemeral znodes. Its size is -1 if the transaction does not name
        these znodes. Raises DamagedData.
        """
        data = self.data
        session_and_type_at = SESSION_AND_TYPE_STRUCT.unpack_from
        int_at = INT.unpack_from
        part_header_at = MULTI_PART_HEADER_STRUCT.unpack_from
        create_trailer_at = CREATE_TRAILER_STRUCT.unpack_from
        try:
            for index, record_start in enumerate(self.record_offsets[:-1]):
                session, kind = session_and_type_at(data, record_start)
                offset = record_start + BODY_OFFSET + 4
                if kind == MULTI:
                    operations: list[OperationTuple] = []
                    for _ in range(int_at(data, offset - 4)[0]):
                        kind, size, length = part_header_at(data, offset)
                        path_start = offset + 12
                        offset += 8 + size
                        path_end = path_start + length
                        if kind in DELETE_TYPES:
                            operations.append((session, DELETE, data[path_start:path_end], 0, 0, False))
                        elif kind in CREATE_TYPES:
                            ephemeral, counter = create_trailer_at(data, offset - 13 if kind == CREATE_TTL else offset - 5)
                            ephemeral = ephemeral and kind < CREATE_CONTAINER
                            operations.append(
                                (session, CREATE, data[path_start:path_end], int_at(data, path_end)[0], counter, ephemeral)
                            )
                        elif kind == SET_DATA:
                            operations.append((session, SET_DATA, data[path_start:path_end], size - length - 12, 0, False))
                        elif kind == data_files.ERROR:  # if one part was refused, none is carried out
                            break
                    else:
                        yield from operations
                elif kind == SET_DATA:
                    path_end = offset + int_at(data, offset - 4)[0]
                    yield session, SET_DATA, data[offset:path_end], int_at(data, path_end)[0], 0, False
                elif kind in DELETE_TYPES:
                    yield session, DELETE, data[offset : offset + int_at(data, offset - 4)[0]], 0, 0, False
                elif kind in CREATE_TYPES:
                    yield _decode_create_operation(data, offset, session, kind)
                elif kind == SET_ACL:
                    yield session, kind, data[offset : offset + int_at(data, offset - 4)[0]], 0, 0, False
                elif kind == CREATE_SESSION:
                    yield session, kind, b"", 0, 0, False
                elif kind == CLOSE_SESSION:
                    (record,) = self.slice_by_zxid(self.after_zxid + index, self.after_zxid + index + 1).iter_records()
                    for change in transactions.decode_effect(record, "a log").changes:
                        yield session, DELETE, change.path.encode(), 0, 0, False
                    yield session, kind, b"", -transactions.is_close_session_without_paths(record.payload), 0, False
        except struct.error as error:
            raise DamagedData(f"after 0x{self.after_zxid:x}: not a transaction that ZooKeeper 3.9 writes: {error}") from error


def _decode_create_operation(data: bytes, path_start: int, session: int, kind: int) -> OperationTuple:
    """Decode a `create` that is not part of a multi. A digest may follow its body, so the body is read from its beginning."""
    path_end = path_start + INT.unpack_from(data, path_start - 4)[0]
    (size,) = INT.unpack_from(data, path_end)
    offset = path_end + 8 + max(size, 0)
    for _ in range(INT.unpack_from(data, offset - 4)[0]):  # each ACL: permissions, scheme, id
        offset += 8 + max(INT.unpack_from(data, offset + 4)[0], 0)
        offset += 4 + max(INT.unpack_from(data, offset)[0], 0)
    has_ephemeral_flag = kind < CREATE_CONTAINER  # containers and znodes with a time to live have no flag
    ephemeral, counter = CREATE_TRAILER_STRUCT.unpack_from(data, offset if has_ephemeral_flag else offset - 1)
    return session, CREATE, data[path_start:path_end], size, counter, has_ephemeral_flag and ephemeral


def parse_blocks(data: bytes, offset: int) -> tuple[list[LogBlock], int]:
    """Parse the records from `offset` up to the first incomplete or damaged record. Returns the blocks, and their end offset."""
    parsed: list[LogBlock] = []
    header_at = CHECKSUM_LENGTH_ZXID_STRUCT.unpack_from
    (end_byte,) = data_files.RECORD_END_BYTE
    expected_zxid = -1
    record_offsets: list[int] = []
    with suppress(struct.error, IndexError):  # raised at the end of the data
        while True:
            checksum, length, zxid = header_at(data, offset)
            end = offset + PAYLOAD_OFFSET + length
            if length <= 0 or data[end] != end_byte or adler32(data[offset + PAYLOAD_OFFSET : end]) != checksum:
                break
            if zxid != expected_zxid:
                record_offsets = [offset]
                parsed.append(LogBlock(zxid - 1, data, record_offsets))
            offset = end + 1
            expected_zxid = zxid + 1
            record_offsets.append(offset)
    return parsed, offset


def read_blocks(file: BinaryIO, path: str, max_record_bytes: int) -> Iterator[LogBlock]:
    """Yield the records of a log in blocks, up to the first incomplete or damaged record.

    Only `txnlog.read_log` tells whether the log is damaged there, or simply ends.
    """
    data_files.read_and_check_log_header(file, path)
    unparsed = b""
    while len(unparsed) <= PAYLOAD_OFFSET + max_record_bytes:
        chunk = file.read(max(data_files.CHUNK_BYTES, len(unparsed)))
        if not chunk:
            break
        data = unparsed + chunk
        parsed, end = parse_blocks(data, 0)
        yield from parsed
        unparsed = data[end:]
        if unparsed.startswith(bytes(PAYLOAD_OFFSET)):  # no record begins with these zeros: the rest is preallocated
            break


def read_blocks_after(snapshot_zxid: int, log_folder: str, max_record_bytes: int) -> Iterator[tuple[LogBlock, str]]:
    """Yield the blocks that a server replays after a snapshot, each with the path of its log. Raises DamagedData, OSError."""
    logs = data_files.list_data_files(log_folder, data_files.LOG_PREFIX)
    first_log_zxid = max((log.zxid for log in logs if log.zxid <= snapshot_zxid), default=0)
    for path in (log.path for log in logs if log.zxid >= first_log_zxid and os.stat(log.path).st_size):
        with open(path, "rb") as file:
            for block in read_blocks(file, path, max_record_bytes):
                yield block.slice_by_zxid(snapshot_zxid), path
