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

from zkboot.errors import DamagedData, UsageError
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.snapshot_parser import (
    ACL_ID_AND_STAT_BYTES,
    DIGEST_STRUCT,
    END_OF_TREE,
    HEADER_STRUCT,
    INT,
    LAST_ZXID_STRUCT,
    LONG,
    MAGIC_AND_VERSION,
    MIN_ACL_BYTES,
    OPEN_ACL_ID,
    SEAL_STRUCT,
    SESSION_BYTES,
    ZNODE_TRAILER_STRUCT,
    ChunkedReader,
)
from zkboot.zookeeper.file_formats.transactions import (
    CONTAINER_OWNER,
    CREATE,
    CREATE2,
    DELETE,
    SET_ACL,
    SET_DATA_TYPES,
    TTL_OWNER_FLAG,
    Acl,
    TransactionHeader,
    ZnodeChange,
    decode_effect,
    decode_header,
    is_close_session_without_paths,
)

STAT_STRUCT = struct.Struct(">qqqqiiiqq")
TTL_BITS = 40  # this many low bits of an ephemeral owner hold the time to live
OPEN_ACL = (Acl(31, "world", "anyone"),)
ILLEGAL_PATH_CHARACTERS = re.compile("[\0-\x1f\x7f-\x9f\ud800-\uf8ff\ufff0-\uffff]")  # ZooKeeper refuses these


def parse_znode_path(text: str) -> str:
    """Return the canonical path of a znode from the text that an operator typed. Raises UsageError."""
    parts = text.rstrip("/").split("/")
    if not text.startswith("/") or any(part in ("", ".", "..") for part in parts[1:]) or ILLEGAL_PATH_CHARACTERS.search(text):
        raise UsageError(f"{text!r} is no path of a znode:", "write the whole path, such as /configs/app")
    return "/".join(parts) or "/"


def refuse_final_slash(text: str) -> None:
    """Raise UsageError for a path such as /tables/, in a command that deletes. The root has no other spelling, and passes.

    The message suggests no path, because the path without the slash is the one that the operator may least want to lose.
    """
    if text != "/" and text.endswith("/"):
        raise UsageError(
            f"nothing was done, because {text!r} ends with a slash",
            "check whether a name is missing after it, as with an empty variable, and write the znode's whole path",
        )


def parent_path(path: str) -> str:
    return path.rpartition("/")[0] or "/"


class Stat(NamedTuple):
    """A znode's stat, as a snapshot stores it. Times are in ms since 1970."""

    czxid: int
    mzxid: int
    ctime: int
    mtime: int
    version: int
    children_ever_created: int
    aversion: int
    ephemeral_owner: int  # 0, or the session of an ephemeral znode, or the marker of a container or of a time to live
    pzxid: int


class Znode(NamedTuple):
    data: bytes
    acl: tuple[Acl, ...]
    stat: Stat
    data_is_null: bool = False
    is_owned_by_session: bool = False  # its owner is known to be a session, even if that looks like a time to live

    @property
    def data_or_none(self) -> bytes | None:
        """The data as clients read and write it."""
        return None if self.data_is_null else self.data

    @property
    def kind(self) -> str:
        return "ephemeral" if self.is_owned_by_session else znode_kind_from_owner(self.stat.ephemeral_owner)


def znode_kind_from_owner(ephemeral_owner: int) -> str:
    """Return `persistent`, `ephemeral`, `container` or `ttl`, as far as the ephemeral owner alone tells.

    A session id may begin with 0xff, as a time to live does: the sessions of server 255, and those of ZooKeeper up to 3.4.5 since
    2022. In a time to live, the next two bytes are zero (`EphemeralType`). In a session of server 255 they are zero too, if the
    server began to serve within 4.7 hours of its host's boot. Only `Znode.is_owned_by_session` tells these two cases apart.
    """
    if ephemeral_owner == 0:
        return "persistent"
    if ephemeral_owner == CONTAINER_OWNER:
        return "container"
    return "ttl" if ephemeral_owner >> TTL_BITS == TTL_OWNER_FLAG >> TTL_BITS else "ephemeral"


def is_extended_type_owner(ephemeral_owner: int) -> bool:
    """Whether a server with extendedTypesEnabled takes this owner for a time to live, or else refuses to load it."""
    return TTL_OWNER_FLAG <= ephemeral_owner < 0


class SubtreeDepth(Enum):
    """How much of the tree below a znode is kept."""

    ZNODE_ONLY = auto()  # nothing below the znode, not even its counter of children
    CHILD_NAMES = auto()  # the paths and owners of its children
    ALL = auto()


@lru_cache
def _placeholder_znode(owner: int) -> Znode:
    """Return a znode of which only the owner is known."""
    return Znode(b"", (), Stat(0, 0, 0, 0, 0, 0, 0, owner, 0))


# A function that gets each change with the znode before it and after it. None stands for a znode that does not exist.
ChangeObserver = Callable[[TransactionHeader, ZnodeChange, Znode | None, Znode | None], None]


class Subtree:
    """The znode `path` and the znodes below it. Call `load_snapshot` first, then `apply_transaction` for each later transaction.

    Only transactions that contain one of the `relevant_byte_patterns` can change these znodes. Of the znodes below
    `path`, only `branch` with its ancestors and descendants is kept.
    """

    def __init__(self, path: str, depth: SubtreeDepth = SubtreeDepth.ALL, branch: str = "/") -> None:
        self.path = path
        self._branch_prefix = branch.rstrip("/") + "/"
        self.znodes: dict[str, Znode] = {}
        self.snapshot_sessions: set[int] = set()  # the sessions that were open when the snapshot was written
        self._paths_by_owner = defaultdict[int, dict[str, None]](dict)  # by owner: its paths, in order
        self._depth = depth
        self._descendant_prefix = path.rstrip("/") + "/"
        self._encoded_path = (INT.pack(len(path.encode())) if depth is SubtreeDepth.ZNODE_ONLY else b"") + path.encode()
        self.relevant_byte_patterns = self._encoded_path, INT.pack(data_files.CLOSE_SESSION)

    def load_snapshot(self, file: BinaryIO, name: str) -> None:
        """Read a snapshot's uncompressed content. Its checksums are not verified here. Raises DamagedData with the offset."""
        root = self.path.rstrip("/").encode()

        def is_wanted(path: bytes) -> bool:
            return path.startswith(root) and self._is_tracked(path.decode() or "/")

        scanner = SnapshotScanner(file, name, is_wanted)
        self.snapshot_sessions = scanner.sessions
        for path, znode in _decode_znodes(scanner, is_wanted):
            self._store_znode(path, znode)

    def apply_transaction(
        self, record: data_files.LogEntry, log_path: str, observe: ChangeObserver | None = None
    ) -> list[ZnodeChange]:
        """Apply the next transaction. Returns its changes of the subtree's znodes. Raises DamagedData.

        A transaction that the snapshot already contains changes nothing in the end.
        """
        if not record.changes_tree:
            return []
        header = decode_header(record)
        if is_close_session_without_paths(record.payload):  # its ephemeral znodes are not named
            changes = [ZnodeChange(DELETE, path) for path in self._paths_by_owner.pop(header.session, ())]
        elif self._encoded_path in record.payload:
            changes = list(decode_effect(record, log_path).changes)
        else:
            return []
        applied = []
        for change in changes:
            if self._is_tracked(path := change.path or "/"):
                old = self.znodes.get(path)
                self._apply_change(change, header.zxid, header.time_ms)
                applied.append(change)
                if observe:
                    observe(header, change, old, self.znodes.get(path))
            elif change.is_create and self._depth is SubtreeDepth.ALL:
                # An ancestor of the branch counts its other children too.
                self._update_parent_after_create(change.path, header.zxid, change.version)
        return applied

    def _is_tracked(self, path: str) -> bool:
        if path == self.path or self._depth is SubtreeDepth.ZNODE_ONLY:
            return path == self.path
        if not (path.startswith(self._branch_prefix) or self._branch_prefix.startswith(f"{path}/")):
            return False
        return path.startswith(self._descendant_prefix) and (
            self._depth is SubtreeDepth.ALL or path.find("/", len(self._descendant_prefix)) < 0
        )

    def _keeps_full_znode(self, path: str) -> bool:
        return self._depth is SubtreeDepth.ALL or path == self.path

    def _apply_change(self, change: ZnodeChange, zxid: int, time_ms: int) -> None:
        path = change.path or "/"
        if change.is_create:
            self._apply_create(path, change, zxid, time_ms)
        elif change.is_delete:
            self._apply_delete(path, zxid)
        elif (znode := self.znodes.get(path)) is None or not self._keeps_full_znode(path):
            return
        elif change.kind in SET_DATA_TYPES:
            stat = znode.stat._replace(mzxid=zxid, mtime=time_ms, version=change.version)
            self.znodes[path] = znode._replace(data=change.data, stat=stat, data_is_null=change.data_is_null)
        elif change.kind == SET_ACL:
            self.znodes[path] = znode._replace(acl=change.acls, stat=znode.stat._replace(aversion=change.version))

    def _apply_create(self, path: str, change: ZnodeChange, zxid: int, time_ms: int) -> None:
        """Apply a `create`. A znode that exists already keeps everything but its ACLs, as in a server.

        Usually a fuzzy snapshot is the reason why the znode exists. But a leader whose tree lacks a znode also lets a client
        create that znode again. The parent counts the child in any case, as it did in the tree that the clients saw.
        """
        is_owned_by_session = change.kind in (CREATE, CREATE2) and change.owner != 0
        if (existing := self.znodes.get(path)) is None:
            stat = Stat(zxid, zxid, time_ms, time_ms, 0, 0, 0, change.owner, zxid)
            self._store_znode(path, Znode(change.data, change.acls, stat, change.data_is_null, is_owned_by_session))
        elif self._keeps_full_znode(path):
            is_owned_by_session = existing.is_owned_by_session or (
                is_owned_by_session and change.owner == existing.stat.ephemeral_owner
            )
            self.znodes[path] = existing._replace(acl=change.acls, is_owned_by_session=is_owned_by_session)
        self._update_parent_after_create(path, zxid, change.version)

    def _store_znode(self, path: str, znode: Znode) -> None:
        self._remove_from_owner_index(path)
        self.znodes[path] = znode if self._keeps_full_znode(path) else _placeholder_znode(znode.stat.ephemeral_owner)
        if znode.stat.ephemeral_owner:
            self._paths_by_owner[znode.stat.ephemeral_owner][path] = None

    def _remove_from_owner_index(self, path: str) -> None:
        znode = self.znodes.get(path)
        if znode is None:
            return
        if paths := self._paths_by_owner.get(znode.stat.ephemeral_owner):
            paths.pop(path, None)
            if not paths:
                del self._paths_by_owner[znode.stat.ephemeral_owner]

    def _update_parent_after_create(self, path: str, zxid: int, parent_counter: int) -> None:
        parent = parent_path(path)
        znode = self.znodes.get(parent)
        if znode is not None and path != "/":
            created = znode.stat.children_ever_created + 1 if parent_counter < 0 else parent_counter
            if created > znode.stat.children_ever_created:
                self.znodes[parent] = znode._replace(stat=znode.stat._replace(children_ever_created=created, pzxid=zxid))

    def _apply_delete(self, path: str, zxid: int) -> None:
        self._remove_from_owner_index(path)
        self.znodes.pop(path, None)
        parent = parent_path(path)
        if (znode := self.znodes.get(parent)) is not None:
            self.znodes[parent] = znode._replace(stat=znode.stat._replace(pzxid=max(zxid, znode.stat.pzxid)))


class SnapshotScanner:
    """A scanner of a snapshot's uncompressed content: it reads the sessions and the ACL lists, and then iterates over the znodes.

    The data of a znode may be used only if `needs_data` accepts its path. Reading raises DamagedData.
    """

    def __init__(self, file: BinaryIO, name: str, needs_data: Callable[[bytes], bool] | None = None) -> None:
        self._reader = reader = ChunkedReader(file, name)
        self._needs_data = needs_data
        if reader.read_bytes(HEADER_STRUCT.size)[: len(MAGIC_AND_VERSION)] != MAGIC_AND_VERSION:
            raise DamagedData(f"{name}, offset 0: not the header of a snapshot")
        self.sessions = {
            int(LONG.unpack_from(reader.read_bytes(SESSION_BYTES))[0]) for _ in range(reader.read_length(SESSION_BYTES))
        }
        self.acl_table_offset = reader.offset
        self.acls_by_id: dict[int, tuple[Acl, ...]] = {OPEN_ACL_ID: OPEN_ACL}
        for _ in range(reader.read_length(MIN_ACL_BYTES)):
            (acl_id,) = LONG.unpack(reader.read_bytes(LONG.size))
            self.acls_by_id[acl_id] = tuple(_read_acl(reader) for _ in range(reader.read_length(MIN_ACL_BYTES)))
        self.tree_offset = reader.offset

    def __iter__(self) -> Iterator[tuple[bytes, int, bytes, int]]:
        """Yield for each znode: its path, the size of its data, a buffer, and the offset in the buffer at which the data ends."""
        reader = self._reader
        int_at = INT.unpack_from
        trailer_at = ZNODE_TRAILER_STRUCT.unpack_from
        end_marker_length = len(END_OF_TREE)
        length = reader.read_int()
        while length != end_marker_length:
            path, size, data = reader.read_znode(length, self._needs_data)  # this znode may reach into later chunks
            data_end = len(data) - ZNODE_TRAILER_STRUCT.size
            _, length = trailer_at(data, data_end)
            yield path, size, data, data_end
            data = reader.buffer
            offset = reader.position
            with suppress(struct.error):  # raised if a znode continues in the next chunk
                while length > end_marker_length:
                    path_end = offset + length
                    (size,) = int_at(data, path_end)
                    if size < -1:
                        break
                    data_end = path_end + 4 + size if size > 0 else path_end + 4
                    _, length = trailer_at(data, data_end)
                    yield data[offset:path_end], size, data, data_end
                    offset = data_end + ACL_ID_AND_STAT_BYTES + 4
            reader.position = offset
            if 0 <= length < end_marker_length:
                raise reader.make_damage_error("neither a znode nor the end of the tree")

    def read_last_zxid(self) -> int | None:
        """Return the zxid with which a snapshot of 3.9 ends; None for an older snapshot. Call this after the last znode."""
        reader = self._reader
        sealed_zxid_bytes = LAST_ZXID_STRUCT.size + SEAL_STRUCT.size
        reader.read_bytes(len(END_OF_TREE) + SEAL_STRUCT.size)
        trailer = reader.read_bytes(reader.count_remaining_bytes(DIGEST_STRUCT.size + SEAL_STRUCT.size + sealed_zxid_bytes))
        # The digest may be switched off.
        has_zxid = len(trailer) in (
            sealed_zxid_bytes,
            DIGEST_STRUCT.size + SEAL_STRUCT.size + sealed_zxid_bytes,
        )
        return int(LAST_ZXID_STRUCT.unpack_from(trailer, len(trailer) - sealed_zxid_bytes)[0]) if has_zxid else None


def find_highest_zxid_in_snapshot(file: BinaryIO, name: str) -> int:
    """Return the highest zxid that occurs in a snapshot's uncompressed content. Raises DamagedData."""
    scanner = SnapshotScanner(file, name)
    highest = 0
    for _, _, data, data_end in scanner:
        stat = Stat(*STAT_STRUCT.unpack_from(data, data_end + LONG.size))
        highest = max(highest, stat.mzxid, stat.pzxid)
    return max(highest, scanner.read_last_zxid() or 0)


def read_snapshot_znodes(file: BinaryIO, name: str, is_wanted: Callable[[bytes], bool]) -> Iterator[tuple[str, Znode]]:
    """Yield the wanted znodes of a snapshot's uncompressed content, each after its parent.

    The checksums are not verified here. Raises DamagedData with the offset.
    """
    yield from _decode_znodes(SnapshotScanner(file, name, is_wanted), is_wanted)


def _decode_znodes(scanner: SnapshotScanner, is_wanted: Callable[[bytes], bool]) -> Iterator[tuple[str, Znode]]:
    for path, size, data, data_end in scanner:
        if is_wanted(path):
            # The list is missing if the ACLs were set while the snapshot was written: the transaction that set them follows.
            acls = scanner.acls_by_id.get(LONG.unpack_from(data, data_end)[0], ())
            stat = Stat(*STAT_STRUCT.unpack_from(data, data_end + LONG.size))
            yield (
                path.decode() or "/",
                Znode(data[data_end - max(size, 0) : data_end], acls, stat, size < 0, stat.ephemeral_owner in scanner.sessions),
            )


def _read_acl(reader: ChunkedReader) -> Acl:
    perms = INT.unpack(reader.read_bytes(INT.size))[0]
    return Acl(perms, *(reader.read_string(reader.read_int()).decode(errors="replace") for _ in ("scheme", "id")))
