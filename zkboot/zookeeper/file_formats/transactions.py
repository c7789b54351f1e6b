"""Decodes a transaction in a log into its changes of the tree.

The formats are those of `zookeeper.jute` (`txn`) and `SerializeUtils.deserializeTxn` of 3.9. They are written in jute: numbers
are big-endian, a string or buffer is an int length and then its bytes, a vector is an int count and then its items.
"""

import struct
from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

from zkboot.errors import DamagedData
from zkboot.zookeeper.file_formats import data_files

TXN_HEADER_STRUCT = struct.Struct(">qiqqi")  # session, cxid, zxid, time in ms, type
TXN_HEADER_BYTES = TXN_HEADER_STRUCT.size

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
CREATE_TYPES = (CREATE, CREATE2, CREATE_CONTAINER, CREATE_TTL)
DELETE_TYPES = (DELETE, DELETE_CONTAINER)
SET_DATA_TYPES = (SET_DATA, RECONFIG)

CONTAINER_OWNER = -(1 << 63)  # ZooKeeper stores this value as the ephemeral owner of a container
TTL_OWNER_FLAG = -(1 << 56)  # the highest byte of the owner of a znode with a time to live; the other bytes are this time in ms

INT, LONG = struct.Struct(">i"), struct.Struct(">q")
NULL_BUFFER = INT.pack(-1)  # in place of a buffer
TXN_DIGEST_STRUCT = struct.Struct(">iq")


class TreeDigest(NamedTuple):
    """ZooKeeper's digest of a tree. Digests of different versions cannot be compared."""

    version: int
    value: int


class Acl(NamedTuple):
    perms: int
    scheme: str
    id: str


class ZnodeChange(NamedTuple):
    """One change of a znode."""

    kind: int
    path: str
    data: bytes = b""  # the data of a new znode, or a znode's new data
    acls: tuple[Acl, ...] = ()  # the ACLs of a new znode, or a znode's new ACLs
    version: int = 0  # the version of the new data or ACLs; for a new znode, how many children its parent has ever had
    owner: int = 0  # for a new znode: the session of an ephemeral znode, or `CONTAINER_OWNER`, or the time to live
    data_is_null: bool = False  # clients can tell null data from empty data

    @property
    def is_create(self) -> bool:
        return self.kind in CREATE_TYPES

    @property
    def is_delete(self) -> bool:
        return self.kind in DELETE_TYPES


class TransactionEffect(NamedTuple):
    """The effect of one transaction on the tree: its changes, in order."""

    changes: tuple[ZnodeChange, ...]
    digest: TreeDigest | None  # the digest of the whole tree after the transaction

    @property
    def created_and_deleted_paths(self) -> Iterator[tuple[str, bool]]:
        """The paths that the transaction creates (True) or deletes (False)."""
        return ((change.path, change.is_create) for change in self.changes if change.is_create or change.is_delete)


class TransactionHeader(NamedTuple):
    session: int
    cxid: int
    zxid: int
    time_ms: int  # ms since 1970, by the leader's clock
    kind: int


def decode_header(record: data_files.LogEntry) -> TransactionHeader:
    return TransactionHeader._make(TXN_HEADER_STRUCT.unpack_from(record.payload))


def decode_effect(record: data_files.LogEntry, log_path: str) -> TransactionEffect:
    """Decode the changes and the digest of a transaction. Raises DamagedData, which names the log and the offset."""
    try:
        session, _, _, _, kind = TXN_HEADER_STRUCT.unpack_from(record.payload)
        reader = JuteReader(record.payload[TXN_HEADER_BYTES:])
        is_pathless_close = kind == data_files.CLOSE_SESSION and is_close_session_without_paths(record.payload)
        changes = () if is_pathless_close else tuple(_decode_changes(kind, reader, session))
        trailer = reader.remaining_bytes()
        return TransactionEffect(
            changes, TreeDigest(*TXN_DIGEST_STRUCT.unpack(trailer)) if len(trailer) == TXN_DIGEST_STRUCT.size else None
        )
    except (struct.error, UnicodeDecodeError, ValueError) as error:
        raise DamagedData(f"{log_path}, offset {record.offset}: not a transaction that ZooKeeper 3.9 writes: {error}") from error


def is_close_session_without_paths(payload: bytes) -> bool:
    """Whether the payload closes a session without naming its ephemeral znodes (closeSessionTxn.enabled=false)."""
    if INT.unpack_from(payload, data_files.TYPE_OFFSET)[0] != data_files.CLOSE_SESSION:
        return False
    return len(payload) - TXN_HEADER_BYTES in (0, TXN_DIGEST_STRUCT.size)


def _decode_changes(kind: int, reader: "JuteReader", session: int) -> Iterator[ZnodeChange]:
    """Yield the changes of a transaction's body, and read the body to its end."""
    if kind in CREATE_TYPES:
        path = reader.read_string()
        null = reader.is_next_buffer_null()
        data = reader.read_buffer()
        acls = reader.read_acls()
        ephemeral = kind in (CREATE, CREATE2) and reader.read_bool()
        # Before ZooKeeper 3.4 the transaction lacks the parent's counter, and the parent's own counter is incremented.
        version = reader.read_int() if reader.remaining_bytes() else -1
        if kind == CREATE_TTL:
            owner = TTL_OWNER_FLAG | reader.read_long()
        elif kind == CREATE_CONTAINER:
            owner = CONTAINER_OWNER
        else:
            owner = session if ephemeral else 0
        yield ZnodeChange(kind, path, data, acls, version, owner, null)
    elif kind in DELETE_TYPES:
        yield ZnodeChange(kind, reader.read_string())
    elif kind in SET_DATA_TYPES:
        path = reader.read_string()
        null = reader.is_next_buffer_null()
        data = reader.read_buffer()
        yield ZnodeChange(kind, path, data, version=reader.read_int(), data_is_null=null)
    elif kind == SET_ACL:
        yield ZnodeChange(kind, reader.read_string(), acls=reader.read_acls(), version=reader.read_int())
    elif kind == CHECK:
        reader.read_string()
        reader.read_int()
    elif kind in (data_files.CREATE_SESSION, data_files.ERROR):
        reader.read_int()
    elif kind == data_files.CLOSE_SESSION:
        for _ in range(reader.read_int()):
            yield ZnodeChange(DELETE, reader.read_string())
    elif kind == MULTI:
        parts = [(reader.read_int(), reader.read_buffer()) for _ in range(reader.read_int())]
        if all(part_kind != data_files.ERROR for part_kind, _ in parts):  # if one part was refused, none is carried out
            for part_kind, body in parts:
                yield from _decode_changes(part_kind, JuteReader(body), session)
    else:
        raise ValueError(f"type {kind}")


@lru_cache(maxsize=1000)
def _share_acls(acls: tuple[Acl, ...]) -> tuple[Acl, ...]:
    """Return one object for equal lists, as a server does. A copy for each znode would take more memory than its stat."""
    return acls


class JuteReader:
    """A reader of jute values from bytes. Its methods raise struct.error or ValueError if the bytes end too early."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._offset = 0

    def _skip_bytes(self, size: int) -> None:
        self._offset += size
        if self._offset > len(self._data):
            raise ValueError("it ends too early")

    def read_int(self) -> int:
        (value,) = INT.unpack_from(self._data, self._offset)
        self._offset += INT.size
        return int(value)

    def read_long(self) -> int:
        (value,) = LONG.unpack_from(self._data, self._offset)
        self._offset += LONG.size
        return int(value)

    def read_bool(self) -> bool:
        self._skip_bytes(1)
        return self._data[self._offset - 1] != 0

    def is_next_buffer_null(self) -> bool:
        return self._data.startswith(NULL_BUFFER, self._offset)

    def read_buffer(self) -> bytes:
        (size,) = INT.unpack_from(self._data, self._offset)
        begin = self._offset + INT.size
        self._skip_bytes(INT.size + size if size > 0 else INT.size)
        return self._data[begin : self._offset]

    def read_string(self) -> str:
        return self.read_buffer().decode("utf-8")

    def read_acls(self) -> tuple[Acl, ...]:
        return _share_acls(tuple(Acl(self.read_int(), self.read_string(), self.read_string()) for _ in range(self.read_int())))

    def remaining_bytes(self) -> bytes:
        return self._data[self._offset :]
