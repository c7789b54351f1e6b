"""Reads a transaction log to its end, even if a full disk has torn the log, and repairs such a log.

If the disk is full, ZooKeeper writes only the part of a record that still fits. The server continues. It writes its buffer once
more behind that part, and the head of a long record again at each attempt (`FileTxnLog.append` on a BufferedOutputStream, 3.9).
The records that the server logs afterwards are intact, but no server loads them: between intact records there are incomplete
prefixes of the records that follow.

`repair_torn_log` removes only such prefixes, so no data is lost. The data of clients is in the log too, and may look like
records.
"""

import os
import zlib
from collections import deque
from collections.abc import Iterator
from typing import BinaryIO, NamedTuple

from zkboot import files
from zkboot.errors import DamagedData
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.data_files import LogEntry

WRITE_BUFFER_BYTES = 8192  # a server collects shorter records and writes this much at once
MAX_RECORDS_IN_WRITE_BUFFER = 400  # at least as many records as fit into a server's buffer
MAX_RECORD_BYTES_AFTER_TEAR = 16 << 20  # the search for a record behind a tear needs twice this memory
RECORD_HEADER_BYTES = data_files.RECORD_HEADER_STRUCT.size
RECORD_ZXID_OFFSET = RECORD_HEADER_BYTES + data_files.ZXID_OFFSET


class TornLog(DamagedData):
    """The damage of a torn log. `repair_torn_log` repairs the log, unless it has other damage further behind."""


class TornRegion(NamedTuple):
    """A torn region of a log: from `offset` to `end` there are only incomplete prefixes of the records that follow."""

    offset: int
    end: int


def read_log(path: str, max_record_bytes: int, resume_after: LogEntry | None = None) -> Iterator[LogEntry]:
    """Verify and yield the records of a log, in order. The log ends at the first length of 0, or at an unfinished last record.

    `max_record_bytes` is the longest payload that a server accepts. An empty file has no records, as in ZooKeeper 3.9. If
    `resume_after` is given, which is a record that was read before, only the records behind it are yielded.

    Raises DamagedData, with file and offset, for a missing header, a wrong checksum, an impossible length, other bytes than zeros
    after the end, or if the record `resume_after` is no longer there. Raises TornLog. Raises ExceedsJuteMaxBuffer if an intact
    record is longer than `max_record_bytes`.
    """
    items = _scan_records_and_tears(path, max_record_bytes, resume_after)
    if resume_after is not None and next(items, None) != resume_after:
        raise DamagedData(f"{path}, offset {resume_after.offset}: the record that was read here before has changed")
    for item in items:
        if isinstance(item, TornRegion):
            raise TornLog(f"{path}, offset {item.offset}: the log is torn, as by a full disk, and continues at offset {item.end}")
        yield item


def is_torn_and_repairable(path: str, max_record_bytes: int) -> bool:
    """Whether the log is torn, and has no other damage. Raises OSError."""
    try:
        # Unlike `any`, `sum` reads the log to its end, where there may be other damage.
        return sum(isinstance(item, TornRegion) for item in _scan_records_and_tears(path, max_record_bytes)) > 0
    except DamagedData:
        return False


def repair_torn_log(path: str, temp_path: str, max_record_bytes: int) -> bool:
    """Rewrite a torn log with only its intact records. Returns whether the log was torn. The log's server must be stopped.

    The new log is first written to `temp_path`. A log with any other damage stays as it is. Raises OSError, also if the disk has
    no room for the new log.
    """
    if not is_torn_and_repairable(path, max_record_bytes):
        return False
    with files.replace_atomically(path, temp_path) as new_log:
        new_log.write(data_files.LOG_MAGIC_AND_VERSION + bytes(8))
        last_zxid = -1
        for item in _scan_records_and_tears(path, max_record_bytes):
            if isinstance(item, LogEntry) and item.zxid > last_zxid:  # records from the server's buffer can be there twice
                new_log.write(data_files.encode_record(item.payload))
                last_zxid = item.zxid
    return True


def _scan_records_and_tears(
    path: str, max_record_bytes: int, start_record: LogEntry | None = None
) -> Iterator[LogEntry | TornRegion]:
    with open(path, "rb", buffering=data_files.CHUNK_BYTES) as file:
        if os.fstat(file.fileno()).st_size == 0:
            return
        data_files.read_and_check_log_header(file, path)
        offset = data_files.LOG_HEADER_STRUCT.size
        retried_offset = -1
        last_zxid = data_files.zxid_from_file_name(os.path.basename(path), data_files.LOG_PREFIX) - 1
        if start_record is not None:
            offset = start_record.offset
            last_zxid = start_record.zxid - 1
            file.seek(offset)
        recent_records: deque[tuple[int, int]] = deque(maxlen=MAX_RECORDS_IN_WRITE_BUFFER)
        while True:
            damage = None
            try:
                for record in data_files.read_records(file, path, offset, max_record_bytes):
                    yield record
                    recent_records.append((record.zxid, record.offset))
                    offset = record.end_offset
                    last_zxid = max(last_zxid, record.zxid)
            except data_files.ExceedsJuteMaxBuffer:
                raise
            except DamagedData as error:
                damage = error
            unfinished_record_end = file.tell()  # the end of an unfinished record, by the length in its header
            if damage is None and _has_only_zeros_from(file, path, offset):
                return
            if offset != retried_offset:
                retried_offset = offset  # read once more: a server may have written since the buffer was filled
            elif (
                tear_end := _find_end_of_tear(file.fileno(), offset, last_zxid, dict(recent_records), max_record_bytes)
            ) is not None:
                yield TornRegion(offset, tear_end)
                offset = retried_offset = tear_end
            elif damage is not None:
                raise damage
            else:
                seek_discarding_buffer(file, unfinished_record_end)
                return data_files.require_only_zeros_to_end(file, path)
            seek_discarding_buffer(file, offset)


def _has_only_zeros_from(file: BinaryIO, path: str, offset: int) -> bool:
    """Whether the file contains only zeros from `offset` to its end."""
    seek_discarding_buffer(file, offset)
    try:
        data_files.require_only_zeros_to_end(file, path)
    except DamagedData:
        return False
    return True


def seek_discarding_buffer(file: BinaryIO, offset: int) -> None:
    """Go to `offset` with an empty buffer, so that the file is read again. Only a seek from the end empties the buffer."""
    file.seek(0, os.SEEK_END)
    file.seek(offset)


def _find_end_of_tear(
    descriptor: int, tear_offset: int, last_zxid: int, offset_by_zxid: dict[int, int], max_record_bytes: int
) -> int | None:
    """Return the offset at which intact records continue behind a tear: the next record, or an earlier record written again.

    Returns None if anything else is in between. `offset_by_zxid` has the offsets of the recent records.
    """
    max_record_bytes = min(max_record_bytes, MAX_RECORD_BYTES_AFTER_TEAR)
    window_offset = min(
        (offset for offset in offset_by_zxid.values() if offset >= tear_offset - 2 * WRITE_BUFFER_BYTES), default=tear_offset
    )
    window = os.pread(descriptor, tear_offset - window_offset + 2 * (WRITE_BUFFER_BYTES + max_record_bytes), window_offset)
    epoch = data_files.RECORD_ZXID_STRUCT.pack(last_zxid)[:4]
    position = tear_offset - window_offset + RECORD_ZXID_OFFSET
    # A single server's epoch is 0, which would match everywhere in the preallocated zeros. So the search ends before them.
    written_bytes = len(window.rstrip(b"\0"))
    while (position := window.find(epoch, position + 1, written_bytes)) >= 0:
        start = position - RECORD_ZXID_OFFSET
        zxid = _zxid_of_valid_record_at(window, start, max_record_bytes)
        if 0 <= zxid <= last_zxid + 1:
            candidate_offsets = tear_offset, offset_by_zxid.get(zxid, 0)
            if any(
                candidate >= window_offset and _consists_of_prefixes_of(window[candidate - window_offset : start], window[start:])
                for candidate in candidate_offsets
            ):
                return window_offset + start
    return None


def _zxid_of_valid_record_at(data: bytes, start: int, max_record_bytes: int) -> int:
    """Return the zxid of the intact record that begins at `start`; -1 if no intact record begins there."""
    checksum, length = data_files.RECORD_HEADER_STRUCT.unpack_from(data, start)
    end = start + RECORD_HEADER_BYTES + length
    if (
        not data_files.ZXID_OFFSET + data_files.RECORD_ZXID_STRUCT.size <= length <= max_record_bytes
        or data[end : end + 1] != data_files.RECORD_END_BYTE
    ):
        return -1
    if zlib.adler32(data[start + RECORD_HEADER_BYTES : end]) != checksum:
        return -1
    return int(data_files.RECORD_ZXID_STRUCT.unpack_from(data, start + RECORD_ZXID_OFFSET)[0])


def _consists_of_prefixes_of(data: bytes, following: bytes) -> bool:
    """Whether `data` is a concatenation of prefixes of `following`."""
    reached = 0  # at each position up to here, one prefix can end and the next prefix can start
    for position in range(len(data)):
        if position > reached or reached == len(data):
            break
        probe_length = min(reached - position + 1, RECORD_HEADER_BYTES)
        if data[position : position + probe_length] == following[:probe_length]:
            reached = max(reached, position + _common_prefix_length(data[position:], following))
    return reached == len(data)


def _common_prefix_length(first: bytes, second: bytes) -> int:
    pairs = enumerate(zip(first, second, strict=False))
    return next((length for length, (a, b) in pairs if a != b), min(len(first), len(second)))
