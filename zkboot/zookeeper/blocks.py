"""Reads millions of transactions quickly: in blocks, without a Python object for each transaction.

`data_files` and `transactions` describe the formats. The loops here run once for each transaction or change, so they call as few
functions as they can.
"""

import io
import struct
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import BinaryIO, NamedTuple

from isal.isal_zlib import adler32

from zkboot.errors import Damaged
from zkboot.zookeeper import formats, transactions
from zkboot.zookeeper.formats import CLOSE_SESSION, CREATE_SESSION, Record
from zkboot.zookeeper.transactions import CREATE, CREATE_CONTAINER, CREATE_TTL, CREATES, DELETE, DELETES, INT, MULTI, SET_DATA

# These three structs pick fields from a record, and are applied at the record's first byte. The timestamp is in ms.
BEGIN = struct.Struct(">qi12xq")
WHOSE = struct.Struct(">12xq20xi")
WHEN = struct.Struct(">32xq")

PART = struct.Struct(">iii")  # the part's type, its length, and the length of its path
LAST = struct.Struct(">?i")  # whether the new znode is ephemeral, and its parent's sequence counter

# These offsets count from the first byte of a record.
PAYLOAD = formats.RECORD_HEADER.size
BODY = PAYLOAD + transactions.HEADER

# The fields are: session, type, path, bytes of data (null data may be -1), the parent's new sequence counter, and whether the new
# znode is ephemeral.
Step = tuple[int, int, bytes, int, int, bool]


class Block(NamedTuple):
    """A run of verified log entries with consecutive zxids, the first of which is `after_zxid` + 1.

    `record_offsets` has the offset of each record in `data`, and then the offset at which the last record ends.
    """

    after: int
    data: bytes
    edges: list[int]

    @property
    def transactions(self) -> int:
        return len(self.edges) - 1

    @property
    def last(self) -> int:
        return self.after + self.transactions

    @property
    def size(self) -> int:
        return self.edges[-1] - self.edges[0]

    @property
    def logged(self) -> bytes:
        """The bytes of the records, exactly as a log file contains them."""
        return self.data[self.edges[0] : self.edges[-1]]

    def instant(self, number: int) -> float:
        """Return the time of the block's transaction with this index, in seconds since 1970."""
        return int(WHEN.unpack_from(self.data, self.edges[number])[0]) / 1000

    def between(self, after: int, last: int = 1 << 63) -> "Block":
        """Return the part of the block after `after_zxid`, up to and including `last_zxid`. The part may be empty."""
        begin = min(max(after - self.after, 0), self.transactions)
        return Block(self.after + begin, self.data, self.edges[begin : max(last - self.after, begin) + 1])

    def records(self) -> Iterator[Record]:
        return formats.read_records(io.BytesIO(self.logged), "", self.edges[0], formats.LONGEST)

    def having(self, texts: Iterable[bytes]) -> Iterator[Record]:
        """Yield the records that contain one of the `needles`, in order."""
        found = set()
        for text in texts:
            at = self.edges[0]
            while (at := self.data.find(text, at, self.edges[-1])) >= 0:
                number = bisect_right(self.edges, at)
                found.add(number)
                at = self.edges[number]
        for number in sorted(found):
            yield from self.between(self.after + number - 1, self.after + number).records()

    def steps(self) -> Iterator[Step]:
        """Yield the operations of the transactions: CREATE, DELETE, SET_DATA, CREATE_SESSION and CLOSE_SESSION. Raises Damaged.

        CLOSE_SESSION follows the deletions of the session's ephemeral znodes. Its size is -1 if the transaction does not name
        these znodes.
        """
        data = self.data
        session_and_type_at = WHOSE.unpack_from
        int_at = INT.unpack_from
        part_header_at = PART.unpack_from
        create_trailer_at = LAST.unpack_from
        try:
            for place, begin in enumerate(self.edges[:-1]):
                session, kind = session_and_type_at(data, begin)
                at = begin + BODY + 4
                if kind == MULTI:
                    found: list[Step] = []
                    for _ in range(int_at(data, at - 4)[0]):
                        kind, size, length = part_header_at(data, at)
                        path = at + 12
                        at += 8 + size
                        end = path + length
                        if kind in DELETES:
                            found.append((session, DELETE, data[path:end], 0, 0, False))
                        elif kind in CREATES:
                            ephemeral, counter = create_trailer_at(data, at - 13 if kind == CREATE_TTL else at - 5)
                            ephemeral = ephemeral and kind < CREATE_CONTAINER
                            found.append((session, CREATE, data[path:end], int_at(data, end)[0], counter, ephemeral))
                        elif kind == SET_DATA:
                            found.append((session, SET_DATA, data[path:end], size - length - 12, 0, False))
                        elif kind == formats.ERROR:  # if one part was refused, none is carried out
                            break
                    else:
                        yield from found
                elif kind == SET_DATA:
                    end = at + int_at(data, at - 4)[0]
                    yield session, SET_DATA, data[at:end], int_at(data, end)[0], 0, False
                elif kind in DELETES:
                    yield session, DELETE, data[at : at + int_at(data, at - 4)[0]], 0, 0, False
                elif kind in CREATES:
                    yield _creation(data, at, session, kind)
                elif kind == CREATE_SESSION:
                    yield session, kind, b"", 0, 0, False
                elif kind == CLOSE_SESSION:
                    (record,) = self.between(self.after + place, self.after + place + 1).records()
                    for change in transactions.effect_of(record, "a log").changes:
                        yield session, DELETE, change.path.encode(), 0, 0, False
                    yield session, kind, b"", -transactions.is_old_close(record.payload), 0, False
        except struct.error as error:
            raise Damaged(f"after 0x{self.after:x}: not a transaction that ZooKeeper 3.9 writes: {error}") from error


def _creation(data: bytes, path: int, session: int, kind: int) -> Step:
    """Decode a `create` that is not part of a multi. A digest may follow its body, so the body is read from its beginning."""
    end = path + INT.unpack_from(data, path - 4)[0]
    (size,) = INT.unpack_from(data, end)
    at = end + 8 + max(size, 0)
    for _ in range(INT.unpack_from(data, at - 4)[0]):  # each ACL: permissions, scheme, id
        at += 8 + max(INT.unpack_from(data, at + 4)[0], 0)
        at += 4 + max(INT.unpack_from(data, at)[0], 0)
    plain = kind < CREATE_CONTAINER  # containers and znodes with a time to live have no flag
    ephemeral, counter = LAST.unpack_from(data, at if plain else at - 1)
    return session, CREATE, data[path:end], size, counter, plain and ephemeral


def split(data: bytes, at: int) -> tuple[list[Block], int]:
    """Parse the records from `offset` up to the first incomplete or damaged record. Returns the blocks, and their end offset."""
    found: list[Block] = []
    header_at = BEGIN.unpack_from
    (end_byte,) = formats.RECORD_END
    expected = -1
    edges: list[int] = []
    with suppress(struct.error, IndexError):  # raised at the end of the data
        while True:
            checksum, length, zxid = header_at(data, at)
            end = at + PAYLOAD + length
            if length <= 0 or data[end] != end_byte or adler32(data[at + PAYLOAD : end]) != checksum:
                break
            if zxid != expected:
                edges = [at]
                found.append(Block(zxid - 1, data, edges))
            at = end + 1
            expected = zxid + 1
            edges.append(at)
    return found, at


def of_log(file: BinaryIO, path: str, largest: int) -> Iterator[Block]:
    """Yield the records of a log in blocks, up to the first incomplete or damaged record.

    Only `txnlog.read_log` tells whether the log is damaged there, or simply ends.
    """
    formats.expect_header(file, path)
    rest = b""
    while len(rest) <= PAYLOAD + largest:
        more = file.read(max(formats.PIECE, len(rest)))
        if not more:
            break
        data = rest + more
        found, end = split(data, 0)
        yield from found
        rest = data[end:]
