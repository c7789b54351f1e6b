"""Decodes a transaction in a log into its changes of the tree.

The formats are those of `zookeeper.jute` (`txn`) and `SerializeUtils.deserializeTxn` of 3.9. They are written in jute: numbers
are big-endian, a string or buffer is an int length and then its bytes, a vector is an int count and then its items.
"""

import struct
from collections.abc import Iterator
from typing import NamedTuple

from zkboot.errors import Damaged
from zkboot.zookeeper import formats

HEAD = struct.Struct(">qiqqi")  # session, cxid, zxid, time in ms, type
HEADER = HEAD.size

# These types of transactions are from `ZooDefs.OpCode`.
CREATE = 1
DELETE = 2
SET_DATA = 5
SET_ACL = 7
CHECK = 13
MULTI = 14
CREATE2 = 15
RECONFIG = 16
CREATE_CONTAINER = 19
DELETE_CONTAINER = 20
CREATE_TTL = 21
CREATES = (CREATE, CREATE2, CREATE_CONTAINER, CREATE_TTL)
DELETES = (DELETE, DELETE_CONTAINER)
SETS = (SET_DATA, RECONFIG)

CONTAINER = -(1 << 63)  # ZooKeeper stores this value as the ephemeral owner of a container
TTL = -(1 << 56)  # the highest byte of the owner of a znode with a time to live; the other bytes are this time in ms

INT, LONG = struct.Struct(">i"), struct.Struct(">q")
NULL = INT.pack(-1)  # in place of a buffer
DIGEST = struct.Struct(">iq")


class Digest(NamedTuple):
    """ZooKeeper's digest of a tree. Digests of different versions cannot be compared."""

    version: int
    value: int


class Acl(NamedTuple):
    perms: int
    scheme: str
    id: str


class Change(NamedTuple):
    """One change of a znode."""

    kind: int
    path: str
    data: bytes = b""  # the data of a new znode, or a znode's new data
    acls: tuple[Acl, ...] = ()  # the ACLs of a new znode, or a znode's new ACLs
    version: int = 0  # the version of the new data or ACLs; for a new znode, how many children its parent has ever had
    owner: int = 0  # for a new znode: the session of an ephemeral znode, or `CONTAINER_OWNER`, or the time to live
    null: bool = False  # clients can tell null data from empty data

    @property
    def creates(self) -> bool:
        return self.kind in CREATES

    @property
    def deletes(self) -> bool:
        return self.kind in DELETES


class Effect(NamedTuple):
    """The effect of one transaction on the tree: its changes, in order."""

    changes: tuple[Change, ...]
    digest: Digest | None  # the digest of the whole tree after the transaction

    @property
    def paths(self) -> Iterator[tuple[str, bool]]:
        """The paths that the transaction creates (True) or deletes (False)."""
        return ((change.path, change.creates) for change in self.changes if change.creates or change.deletes)


class Header(NamedTuple):
    session: int
    request: int
    zxid: int
    time: int  # ms since 1970, by the leader's clock
    kind: int


def header_of(record: formats.Record) -> Header:
    return Header(*HEAD.unpack_from(record.payload))


def effect_of(record: formats.Record, log: str) -> Effect:
    """Decode the changes and the digest of a transaction. Raises Damaged, which names the log and the offset."""
    try:
        header = header_of(record)
        reader = Reader(record.payload[HEADER:])
        old_close = is_old_close(record.payload)
        changes = () if old_close else tuple(_changes(header.kind, reader, header.session))
        left = reader.rest()
        return Effect(changes, Digest(*DIGEST.unpack(left)) if len(left) == DIGEST.size else None)
    except (struct.error, UnicodeDecodeError, ValueError) as error:
        raise Damaged(f"{log}, offset {record.offset}: not a transaction that ZooKeeper 3.9 writes: {error}") from error


def is_old_close(payload: bytes) -> bool:
    """Whether the payload closes a session without naming its ephemeral znodes (closeSessionTxn.enabled=false)."""
    if INT.unpack_from(payload, formats.TYPE_AT)[0] != formats.CLOSE_SESSION:
        return False
    return len(payload) - HEADER in (0, DIGEST.size)


def _changes(kind: int, reader: "Reader", session: int) -> Iterator[Change]:
    """Yield the changes of a transaction's body, and read the body to its end."""
    if kind in CREATES:
        path = reader.string()
        null = reader.at_null()
        data = reader.buffer()
        acls = reader.acls()
        ephemeral = kind in (CREATE, CREATE2) and reader.flag()
        # Before ZooKeeper 3.4 the transaction lacks the parent's counter, and the parent's own counter is incremented.
        version = reader.number() if reader.rest() else -1
        if kind == CREATE_TTL:
            owner = TTL | reader.long()
        elif kind == CREATE_CONTAINER:
            owner = CONTAINER
        else:
            owner = session if ephemeral else 0
        yield Change(kind, path, data, acls, version, owner, null)
    elif kind in DELETES:
        yield Change(kind, reader.string())
    elif kind in SETS:
        path = reader.string()
        null = reader.at_null()
        data = reader.buffer()
        yield Change(kind, path, data, version=reader.number(), null=null)
    elif kind == SET_ACL:
        yield Change(kind, reader.string(), acls=reader.acls(), version=reader.number())
    elif kind == CHECK:
        reader.string()
        reader.number()
    elif kind in (formats.CREATE_SESSION, formats.ERROR):
        reader.number()
    elif kind == formats.CLOSE_SESSION:
        for _ in range(reader.number()):
            yield Change(DELETE, reader.string())
    elif kind == MULTI:
        parts = [(reader.number(), reader.buffer()) for _ in range(reader.number())]
        if all(part != formats.ERROR for part, _ in parts):  # if one part was refused, none is carried out
            for part, body in parts:
                yield from _changes(part, Reader(body), session)
    else:
        raise ValueError(f"type {kind}")


class Reader:
    """A reader of jute values from bytes. Its methods raise struct.error or ValueError if the bytes end too early."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def _skip(self, size: int) -> None:
        self._at += size
        if self._at > len(self._data):
            raise ValueError("it ends too early")

    def number(self) -> int:
        (value,) = INT.unpack_from(self._data, self._at)
        self._at += INT.size
        return int(value)

    def long(self) -> int:
        (value,) = LONG.unpack_from(self._data, self._at)
        self._at += LONG.size
        return int(value)

    def flag(self) -> bool:
        self._skip(1)
        return self._data[self._at - 1] != 0

    def at_null(self) -> bool:
        return self._data.startswith(NULL, self._at)

    def buffer(self) -> bytes:
        size = max(self.number(), 0)
        begin = self._at
        self._skip(size)
        return self._data[begin : self._at]

    def string(self) -> str:
        return self.buffer().decode("utf-8")

    def acls(self) -> tuple[Acl, ...]:
        return tuple(Acl(self.number(), self.string(), self.string()) for _ in range(self.number()))

    def rest(self) -> bytes:
        return self._data[self._at :]
