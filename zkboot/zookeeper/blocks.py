"""Reads millions of transactions quickly: in blocks, without an object for each. `formats` and `transactions` have the formats.

The loops here run once for each transaction or change, so they call as little as they can.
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

BEGIN = struct.Struct(">qi12xq")  # of a record: checksum, length, zxid
WHOSE = struct.Struct(">12xq20xi")  # of a record: session, type
WHEN = struct.Struct(">32xq")  # of a record: time in ms
PART = struct.Struct(">iii")  # of a part of a multi: type, length, and the length of its path
LAST = struct.Struct(">?i")  # the end of a creation: whether the znode is ephemeral, and its parent's counter
PAYLOAD = formats.RECORD_HEADER.size  # offsets in a record
BODY = PAYLOAD + transactions.HEADER

# Session, type, path, bytes of data (null may be -1), the parent's new counter, and whether the new znode is ephemeral.
Step = tuple[int, int, bytes, int, int, bool]


class Block(NamedTuple):
    """Verified records with the consecutive zxids after `after`. `edges` are their offsets in `data`, and where they end."""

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
        """The records as they stand in a log."""
        return self.data[self.edges[0] : self.edges[-1]]

    def instant(self, number: int) -> float:
        """When the transaction with this place in the block was made, in seconds since 1970."""
        return int(WHEN.unpack_from(self.data, self.edges[number])[0]) / 1000

    def between(self, after: int, last: int = 1 << 63) -> "Block":
        """Only the records after one zxid, up to another; perhaps none."""
        begin = min(max(after - self.after, 0), self.transactions)
        return Block(self.after + begin, self.data, self.edges[begin : max(last - self.after, begin) + 1])

    def records(self) -> Iterator[Record]:
        return formats.read_records(io.BytesIO(self.logged), "", self.edges[0], formats.LONGEST)

    def having(self, texts: Iterable[bytes]) -> Iterator[Record]:
        """The records in which one of these texts occurs, in order."""
        found = set()
        for text in texts:
            at = self.edges[0]
            while (at := self.data.find(text, at, self.edges[-1])) >= 0:
                found.add(number := bisect_right(self.edges, at))
                at = self.edges[number]
        for number in sorted(found):
            yield from self.between(self.after + number - 1, self.after + number).records()

    def steps(self) -> Iterator[Step]:
        """What the transactions do: CREATE, DELETE, SET_DATA, CREATE_SESSION and CLOSE_SESSION. Raises Damaged.

        The end of a session follows the deletions of its znodes. Its size is -1 if it does not name them.
        """
        data, whose, number, part, last = self.data, WHOSE.unpack_from, INT.unpack_from, PART.unpack_from, LAST.unpack_from
        try:
            for place, begin in enumerate(self.edges[:-1]):
                session, kind = whose(data, begin)
                at = begin + BODY + 4
                if kind == MULTI:
                    found: list[Step] = []
                    for _ in range(number(data, at - 4)[0]):
                        kind, size, length = part(data, at)
                        path, at = at + 12, at + 8 + size
                        end = path + length
                        if kind in DELETES:
                            found.append((session, DELETE, data[path:end], 0, 0, False))
                        elif kind in CREATES:
                            ephemeral, counter = last(data, at - 13 if kind == CREATE_TTL else at - 5)
                            ephemeral = ephemeral and kind < CREATE_CONTAINER
                            found.append((session, CREATE, data[path:end], number(data, end)[0], counter, ephemeral))
                        elif kind == SET_DATA:
                            found.append((session, SET_DATA, data[path:end], size - length - 12, 0, False))
                        elif kind == formats.ERROR:  # if one part was refused, none is carried out
                            break
                    else:
                        yield from found
                elif kind == SET_DATA:
                    end = at + number(data, at - 4)[0]
                    yield session, SET_DATA, data[at:end], number(data, end)[0], 0, False
                elif kind in DELETES:
                    yield session, DELETE, data[at : at + number(data, at - 4)[0]], 0, 0, False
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
    """A creation that is a transaction of its own. A digest may follow it, so its end is found from its beginning."""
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
    """The records from the offset `at` up to the first one that is not whole, and the offset at which they end."""
    found: list[Block] = []
    begin, (mark,), expected, edges = BEGIN.unpack_from, formats.RECORD_END, -1, list[int]()
    with suppress(struct.error, IndexError):  # raised at the end of the data
        while True:
            checksum, length, zxid = begin(data, at)
            end = at + PAYLOAD + length
            if length <= 0 or data[end] != mark or adler32(data[at + PAYLOAD : end]) != checksum:
                break
            if zxid != expected:
                edges = [at]
                found.append(Block(zxid - 1, data, edges))
            at, expected = end + 1, zxid + 1
            edges.append(at)
    return found, at


def of_log(file: BinaryIO, path: str, largest: int) -> Iterator[Block]:
    """The records of a log, up to the first one that is not whole. `txnlog.read_log` tells whether that is damage."""
    formats.expect_header(file, path)
    rest = b""
    while len(rest) <= PAYLOAD + largest and (more := file.read(max(formats.PIECE, len(rest)))):
        found, end = split(data := rest + more, 0)
        yield from found
        rest = data[end:]
