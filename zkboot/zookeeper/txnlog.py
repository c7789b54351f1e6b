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
from zkboot.errors import Damaged
from zkboot.zookeeper import formats
from zkboot.zookeeper.formats import Record

BUFFERED = 8192  # a server collects shorter records and writes this much at once
IN_BUFFER = 400  # at least as many records as fit into a server's buffer
BEHIND_A_TEAR = 16 << 20  # the search for a record behind a tear needs twice this memory
HEAD = formats.RECORD_HEADER.size
TO_ZXID = HEAD + formats.ZXID_AT


class Torn(Damaged):
    """The damage of a torn log. `repair_torn_log` repairs the log, unless it has other damage further behind."""


class Tear(NamedTuple):
    """A torn region of a log: from `offset` to `end` there are only incomplete prefixes of the records that follow."""

    offset: int
    end: int


def read_log(path: str, largest: int, known: Record | None = None) -> Iterator[Record]:
    """Verify and yield the records of a log, in order. The log ends at the first length of 0, or at an unfinished last record.

    `max_record_bytes` is the longest payload that a server accepts. An empty file has no records, as in ZooKeeper 3.9. If
    `resume_after` is given, which is a record that was read before, only the records behind it are yielded.

    Raises Damaged, with file and offset, for a missing header, a wrong checksum, an impossible length, other bytes than zeros
    after the end, or if the record `resume_after` is no longer there. Raises TornLog. Raises ExceedsJuteMaxBuffer if an intact
    record is longer than `max_record_bytes`.
    """
    parts = _parts(path, largest, known)
    if known is not None and next(parts, None) != known:
        raise Damaged(f"{path}, offset {known.offset}: the record that was read here before has changed")
    for part in parts:
        if isinstance(part, Tear):
            raise Torn(f"{path}, offset {part.offset}: the log is torn, as by a full disk, and continues at offset {part.end}")
        yield part


def is_mendable(path: str, largest: int) -> bool:
    """Whether the log is torn, and has no other damage. Raises OSError."""
    try:
        # Unlike `any`, `sum` reads the log to its end, where there may be other damage.
        return sum(isinstance(part, Tear) for part in _parts(path, largest)) > 0
    except Damaged:
        return False


def mend(path: str, aside: str, largest: int) -> bool:
    """Rewrite a torn log with only its intact records. Returns whether the log was torn. The log's server must be stopped.

    The new log is first written to `temp_path`. A log with any other damage stays as it is. Raises OSError, also if the disk has
    no room for the new log.
    """
    if not is_mendable(path, largest):
        return False
    with files.replacing(path, aside) as new:
        new.write(formats.LOG_BEGIN + bytes(8))
        last = -1
        for part in _parts(path, largest):
            if isinstance(part, Record) and part.zxid > last:  # records from the server's buffer can be there twice
                new.write(formats.pack_record(part.payload))
                last = part.zxid
    return True


def _parts(path: str, largest: int, begin: Record | None = None) -> Iterator[Record | Tear]:
    with open(path, "rb", buffering=formats.PIECE) as file:
        if os.fstat(file.fileno()).st_size == 0:
            return
        formats.expect_header(file, path)
        offset = formats.LOG_HEADER.size
        before = -1
        last = formats.zxid_of_name(os.path.basename(path), formats.LOG) - 1
        if begin is not None:
            offset = begin.offset
            last = begin.zxid - 1
            file.seek(offset)
        recent: deque[tuple[int, int]] = deque(maxlen=IN_BUFFER)
        while True:
            damage = None
            try:
                for record in formats.read_records(file, path, offset, largest):
                    yield record
                    recent.append((record.zxid, record.offset))
                    offset = record.end
                    last = max(last, record.zxid)
            except formats.TooLong:
                raise
            except Damaged as found:
                damage = found
            behind = file.tell()  # the end of an unfinished record, by the length in its header
            if damage is None and _is_zero(file, path, offset):
                return
            if offset != before:
                before = offset  # read once more: a server may have written since the buffer was filled
            elif (end := _goes_on(file.fileno(), offset, last, dict(recent), largest)) is not None:
                yield Tear(offset, end)
                offset = before = end
            elif damage is not None:
                raise damage
            else:
                read_again(file, behind)
                return formats.expect_zeros(file, path)
            read_again(file, offset)


def _is_zero(file: BinaryIO, path: str, offset: int) -> bool:
    """Whether the file contains only zeros from `offset` to its end."""
    read_again(file, offset)
    try:
        formats.expect_zeros(file, path)
    except Damaged:
        return False
    return True


def read_again(file: BinaryIO, offset: int) -> None:
    """Go to `offset` with an empty buffer, so that the file is read again. Only a seek from the end empties the buffer."""
    file.seek(0, os.SEEK_END)
    file.seek(offset)


def _goes_on(descriptor: int, torn: int, last: int, recent: dict[int, int], largest: int) -> int | None:
    """Return the offset at which intact records continue behind a tear: the next record, or an earlier record written again.

    Returns None if anything else is in between. `offset_by_zxid` has the offsets of the recent records.
    """
    largest = min(largest, BEHIND_A_TEAR)
    first = min((offset for offset in recent.values() if offset >= torn - 2 * BUFFERED), default=torn)
    text = os.pread(descriptor, torn - first + 2 * (BUFFERED + largest), first)
    epoch = formats.RECORD_ZXID.pack(last)[:4]
    at = torn - first + TO_ZXID
    # A single server's epoch is 0, which would match everywhere in the preallocated zeros. So the search ends before them.
    written = len(text.rstrip(b"\0"))
    while (at := text.find(epoch, at + 1, written)) >= 0:
        start = at - TO_ZXID
        zxid = _zxid(text, start, largest)
        if 0 <= zxid <= last + 1:
            begun = torn, recent.get(zxid, 0)
            if any(b >= first and _are_beginnings(text[b - first : start], text[start:]) for b in begun):
                return first + start
    return None


def _zxid(text: bytes, start: int, largest: int) -> int:
    """Return the zxid of the intact record that begins at `start`; -1 if no intact record begins there."""
    checksum, length = formats.RECORD_HEADER.unpack_from(text, start)
    end = start + HEAD + length
    if not formats.ZXID_AT + formats.RECORD_ZXID.size <= length <= largest or text[end : end + 1] != formats.RECORD_END:
        return -1
    if zlib.adler32(text[start + HEAD : end]) != checksum:
        return -1
    return int(formats.RECORD_ZXID.unpack_from(text, start + TO_ZXID)[0])


def _are_beginnings(text: bytes, following: bytes) -> bool:
    """Whether `data` is a concatenation of prefixes of `following`."""
    reached = 0  # at each position up to here, one prefix can end and the next prefix can start
    for at in range(len(text)):
        if at > reached or reached == len(text):
            break
        more = min(reached - at + 1, HEAD)
        if text[at : at + more] == following[:more]:
            reached = max(reached, at + _in_common(text[at:], following))
    return reached == len(text)


def _in_common(one: bytes, other: bytes) -> int:
    pairs = enumerate(zip(one, other, strict=False))
    return next((length for length, (a, b) in pairs if a != b), min(len(one), len(other)))
