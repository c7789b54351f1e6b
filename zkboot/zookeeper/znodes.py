"""Computes the znodes of one subtree from a snapshot and the transactions after it, without a server.

Only the subtree is kept in memory. The rules are those of `DataTree` (3.9).
"""

import re
import struct
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import suppress
from enum import Enum, auto
from functools import lru_cache
from typing import BinaryIO, NamedTuple

from zkboot.errors import Damaged, UsageError
from zkboot.zookeeper import formats
from zkboot.zookeeper.snapshot import (
    BEGIN,
    BEHIND,
    DIGEST,
    END,
    HEADER,
    INT,
    LAST_ZXID,
    LEAST_ACL,
    LONG,
    NODE,
    OPEN,
    SEAL,
    SESSION,
    Pieces,
)
from zkboot.zookeeper.transactions import (
    CONTAINER,
    CREATE,
    CREATE2,
    DELETE,
    SET_ACL,
    SETS,
    TTL,
    Acl,
    Change,
    effect_of,
    header_of,
    is_old_close,
)

STAT = struct.Struct(">qqqqiiiqq")
TTL_BITS = 40  # this many low bits of an ephemeral owner hold the time to live
ANYBODY = (Acl(31, "world", "anyone"),)
FORBIDDEN = re.compile("[\0-\x1f\x7f-\x9f\ud800-\uf8ff\ufff0-\uffff]")  # ZooKeeper refuses these


def path_of(text: str) -> str:
    """Return the canonical path of a znode from the text that an operator typed. Raises UsageError."""
    parts = text.rstrip("/").split("/")
    if not text.startswith("/") or any(part in ("", ".", "..") for part in parts[1:]) or FORBIDDEN.search(text):
        raise UsageError(f"{text!r} is no path of a znode:", "write the whole path, such as /configs/app")
    return "/".join(parts) or "/"


def parent_of(path: str) -> str:
    return path.rpartition("/")[0] or "/"


class Stat(NamedTuple):
    """A znode's stat, as a snapshot stores it. Times are in ms since 1970."""

    czxid: int
    mzxid: int
    ctime: int
    mtime: int
    version: int
    created: int
    aversion: int
    owner: int  # 0, or the session of an ephemeral znode, or the marker of a container or of a time to live
    pzxid: int


class Znode(NamedTuple):
    data: bytes
    acl: tuple[Acl, ...]
    stat: Stat
    null: bool = False
    has_session: bool = False  # its owner is known to be a session, even if that looks like a time to live

    @property
    def value(self) -> bytes | None:
        """The data as clients read and write it."""
        return None if self.null else self.data

    @property
    def kind(self) -> str:
        return "ephemeral" if self.has_session else kind_of(self.stat.owner)


def kind_of(owner: int) -> str:
    """Return `persistent`, `ephemeral`, `container` or `ttl`, as far as the ephemeral owner alone tells.

    A session id may begin with 0xff, as a time to live does: the sessions of server 255, and those of ZooKeeper up to 3.4.5 since
    2022. In a time to live, the next two bytes are zero (`EphemeralType`). In a session of server 255 they are zero too, if the
    server began to serve within 4.7 hours of its host's boot. Only `Znode.is_owned_by_session` tells these two cases apart.
    """
    if owner == 0:
        return "persistent"
    if owner == CONTAINER:
        return "container"
    return "ttl" if owner >> TTL_BITS == TTL >> TTL_BITS else "ephemeral"


def is_extended(owner: int) -> bool:
    """Whether a server with extendedTypesEnabled takes this owner for a time to live, or else refuses to load it."""
    return TTL <= owner < 0


class Depth(Enum):
    """How much of the tree below a znode is kept."""

    ALONE = auto()  # nothing below the znode, not even its counter of children
    NAMES = auto()  # the paths and owners of its children
    ALL = auto()


@lru_cache
def _named(owner: int) -> Znode:
    """Return a znode of which only the owner is known."""
    return Znode(b"", (), Stat(0, 0, 0, 0, 0, 0, 0, owner, 0))


class Subtree:
    """The znode `path` and the znodes below it. Call `load_snapshot` first, then `apply_transaction` for each later transaction.

    Only transactions that contain one of the `relevant_byte_patterns` can change these znodes.
    """

    def __init__(self, path: str, depth: Depth = Depth.ALL) -> None:
        self.path = path
        self.znodes: dict[str, Znode] = {}
        self._owned = defaultdict[int, dict[str, None]](dict)  # by owner: its paths, in order
        self._depth = depth
        self._below = path.rstrip("/") + "/"
        self._in_payload = (INT.pack(len(path.encode())) if depth is Depth.ALONE else b"") + path.encode()
        self.signs = self._in_payload, INT.pack(formats.CLOSE_SESSION)

    def load(self, file: BinaryIO, name: str) -> None:
        """Read a snapshot's uncompressed content. Its checksums are not verified here. Raises Damaged with the offset."""
        root = self.path.rstrip("/").encode()
        for path, znode in in_snapshot(file, name, lambda path: path.startswith(root) and self._holds(path.decode() or "/")):
            self._add(path, znode)

    def follow(self, record: formats.Record, log: str) -> list[Change]:
        """Apply the next transaction. Returns its changes of the subtree's znodes. Raises Damaged.

        A transaction that the snapshot already contains changes nothing in the end.
        """
        if not record.changes:
            return []
        header = header_of(record)
        if is_old_close(record.payload):  # its ephemeral znodes are not named
            changes = [Change(DELETE, path) for path in self._owned.pop(header.session, ())]
        elif self._in_payload in record.payload:
            changes = list(effect_of(record, log).changes)
        else:
            return []
        changes = [change for change in changes if self._holds(change.path or "/")]
        for change in changes:
            self._change(change, header.zxid, header.time)
        return changes

    def _holds(self, path: str) -> bool:
        if path == self.path or self._depth is Depth.ALONE:
            return path == self.path
        return path.startswith(self._below) and (self._depth is Depth.ALL or path.find("/", len(self._below)) < 0)

    def _is_whole(self, path: str) -> bool:
        return self._depth is Depth.ALL or path == self.path

    def _change(self, change: Change, zxid: int, time: int) -> None:
        path = change.path or "/"
        if change.creates:
            self._create(path, change, zxid, time)
        elif change.deletes:
            self._delete(path, zxid)
        elif (znode := self.znodes.get(path)) is None or not self._is_whole(path):
            return
        elif change.kind in SETS:
            stat = znode.stat._replace(mzxid=zxid, mtime=time, version=change.version)
            self.znodes[path] = znode._replace(data=change.data, stat=stat, null=change.null)
        elif change.kind == SET_ACL:
            self.znodes[path] = znode._replace(acl=change.acls, stat=znode.stat._replace(aversion=change.version))

    def _create(self, path: str, change: Change, zxid: int, time: int) -> None:
        """Apply a `create`. A znode that exists already keeps everything but its ACLs, as in a server.

        Usually a fuzzy snapshot is the reason why the znode exists. But a leader whose tree lacks a znode also lets a client
        create that znode again.
        """
        has_session = change.kind in (CREATE, CREATE2) and change.owner != 0
        if (existing := self.znodes.get(path)) is None:
            stat = Stat(zxid, zxid, time, time, 0, 0, 0, change.owner, zxid)
            self._add(path, Znode(change.data, change.acls, stat, change.null, has_session))
        elif self._is_whole(path):
            has_session = existing.has_session or (has_session and change.owner == existing.stat.owner)
            self.znodes[path] = existing._replace(acl=change.acls, has_session=has_session)
        if existing is None or change.kind == CREATE:
            self._created_below(path, zxid, change.version)

    def _add(self, path: str, znode: Znode) -> None:
        self._disown(path)
        self.znodes[path] = znode if self._is_whole(path) else _named(znode.stat.owner)
        if znode.stat.owner:
            self._owned[znode.stat.owner][path] = None

    def _disown(self, path: str) -> None:
        znode = self.znodes.get(path)
        if znode is None:
            return
        if paths := self._owned.get(znode.stat.owner):
            paths.pop(path, None)
            if not paths:
                del self._owned[znode.stat.owner]

    def _created_below(self, path: str, zxid: int, count: int) -> None:
        parent = parent_of(path)
        znode = self.znodes.get(parent)
        if znode is not None and path != "/":
            created = znode.stat.created + 1 if count < 0 else count
            if created > znode.stat.created:
                self.znodes[parent] = znode._replace(stat=znode.stat._replace(created=created, pzxid=zxid))

    def _delete(self, path: str, zxid: int) -> None:
        self._disown(path)
        self.znodes.pop(path, None)
        parent = parent_of(path)
        if (znode := self.znodes.get(parent)) is not None:
            self.znodes[parent] = znode._replace(stat=znode.stat._replace(pzxid=max(zxid, znode.stat.pzxid)))


class Walk:
    """A scanner of a snapshot's uncompressed content: it reads the sessions and the ACL lists, and then iterates over the znodes.

    The data of a znode may be used only if `needs_data` accepts its path. Reading raises Damaged.
    """

    def __init__(self, file: BinaryIO, name: str, wanted: Callable[[bytes], bool] | None = None) -> None:
        self._pieces = pieces = Pieces(file, name)
        self._wanted = wanted
        if pieces.take(HEADER.size)[: len(BEGIN)] != BEGIN:
            raise Damaged(f"{name}, offset 0: not the header of a snapshot")
        self.sessions = {int(LONG.unpack_from(pieces.take(SESSION))[0]) for _ in range(pieces.length(SESSION))}
        self.acls: dict[int, tuple[Acl, ...]] = {OPEN: ANYBODY}
        for _ in range(pieces.length(LEAST_ACL)):
            (number,) = LONG.unpack(pieces.take(LONG.size))
            self.acls[number] = tuple(_acl(pieces) for _ in range(pieces.length(LEAST_ACL)))

    def __iter__(self) -> Iterator[tuple[bytes, int, bytes, int]]:
        """Yield for each znode: its path, the size of its data, a buffer, and the offset in the buffer at which the data ends."""
        pieces = self._pieces
        int_at = INT.unpack_from
        behind_at = BEHIND.unpack_from
        no_path = len(END)
        length = pieces.number()
        while length != no_path:
            path, size, data = pieces.znode(length, self._wanted)  # this znode may reach into later chunks
            behind = len(data) - BEHIND.size
            _, length = behind_at(data, behind)
            yield path, size, data, behind
            data = pieces.data
            at = pieces.at
            with suppress(struct.error):  # raised if a znode continues in the next chunk
                while length > no_path:
                    end = at + length
                    (size,) = int_at(data, end)
                    if size < -1:
                        break
                    behind = end + 4 + size if size > 0 else end + 4
                    _, length = behind_at(data, behind)
                    yield data[at:end], size, data, behind
                    at = behind + NODE + 4
            pieces.at = at
            if 0 <= length < no_path:
                raise pieces.damage("neither a znode nor the end of the tree")

    def read_last_zxid(self) -> int | None:
        """Return the zxid with which a snapshot of 3.9 ends; None for an older snapshot. Call this after the last znode."""
        pieces = self._pieces
        with_zxid = LAST_ZXID.size + SEAL.size
        pieces.take(len(END) + SEAL.size)
        trailer = pieces.take(pieces.left(DIGEST.size + SEAL.size + with_zxid))
        has_zxid = len(trailer) in (with_zxid, DIGEST.size + SEAL.size + with_zxid)  # the digest may be switched off
        return int(LAST_ZXID.unpack_from(trailer, len(trailer) - with_zxid)[0]) if has_zxid else None


def last_zxid(file: BinaryIO, name: str) -> int:
    """Return the highest zxid that occurs in a snapshot's uncompressed content. Raises Damaged."""
    walk = Walk(file, name)
    highest = 0
    for _, _, data, end in walk:
        stat = Stat(*STAT.unpack_from(data, end + LONG.size))
        highest = max(highest, stat.mzxid, stat.pzxid)
    return max(highest, walk.read_last_zxid() or 0)


def in_snapshot(file: BinaryIO, name: str, wanted: Callable[[bytes], bool]) -> Iterator[tuple[str, Znode]]:
    """Yield the wanted znodes of a snapshot's uncompressed content, each after its parent.

    The checksums are not verified here. Raises Damaged with the offset.
    """
    walk = Walk(file, name, wanted)
    for path, size, data, end in walk:
        if wanted(path):
            # The list is missing if the ACLs were set while the snapshot was written: the transaction that set them follows.
            acls = walk.acls.get(LONG.unpack_from(data, end)[0], ())
            stat = Stat(*STAT.unpack_from(data, end + LONG.size))
            yield path.decode() or "/", Znode(data[end - max(size, 0) : end], acls, stat, size < 0, stat.owner in walk.sessions)


def _acl(pieces: Pieces) -> Acl:
    perms = INT.unpack(pieces.take(INT.size))[0]
    return Acl(perms, *(pieces.text(pieces.number()).decode(errors="replace") for _ in ("scheme", "id")))
