"""A model of ZooKeeper's tree, and of the bytes that a server writes. It shares no code with zkboot, which it judges."""

import struct
import zlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import IntEnum
from typing import NamedTuple

INT = struct.Struct(">i")
LONG = struct.Struct(">q")
HEADER = struct.Struct(">qiqqi")  # session, cxid, zxid, time in ms, type
LOG_HEADER = b"ZKLG" + INT.pack(2) + LONG.pack(0)
DIGEST = INT.pack(2) + LONG.pack(1)  # only a server compares digests, so their value is fixed
SESSION_TIMEOUT_MS = 30_000
TTL_MS = 3_600_000
NO_NODE_ERROR = -101

Acl = tuple[tuple[int, str, str], ...]
OPEN_ACL: Acl = ((31, "world", "anyone"),)


class Op(IntEnum):
    CLOSE_SESSION = -11
    CREATE_SESSION = -10
    ERROR = -1
    CREATE = 1
    DELETE = 2
    SET_DATA = 5
    SET_ACL = 7
    MULTI = 14
    CREATE2 = 15
    CREATE_CONTAINER = 19
    DELETE_CONTAINER = 20
    CREATE_TTL = 21


CREATES = (Op.CREATE, Op.CREATE2, Op.CREATE_CONTAINER, Op.CREATE_TTL)
DELETES = (Op.DELETE, Op.DELETE_CONTAINER)
SPECIAL_OWNERS = {Op.CREATE_CONTAINER: -(1 << 63), Op.CREATE_TTL: -(1 << 56) | TTL_MS}


class Znode(NamedTuple):
    """A znode. The fields after `acl` are its stat, in a snapshot's order."""

    data: bytes | None = b""
    acl: Acl = OPEN_ACL
    czxid: int = 0
    mzxid: int = 0
    ctime: int = 0
    mtime: int = 0
    version: int = 0
    counter: int = 0
    aversion: int = 0
    owner: int = 0
    pzxid: int = 0

    @property
    def kind(self) -> str:
        if self.owner < 0:
            return "container" if self.owner == SPECIAL_OWNERS[Op.CREATE_CONTAINER] else "ttl"
        return "ephemeral" if self.owner else "persistent"


Tree = dict[str, Znode]


class Write(NamedTuple):
    """One change of a znode."""

    op: Op
    path: str
    data: bytes | None = b""
    acl: Acl = OPEN_ACL
    is_ephemeral: bool = False
    parent_counter: int = 0  # only zkboot's own transactions set the counter; a client's create adds 1


class Request(NamedTuple):
    """What becomes one transaction."""

    session: int
    op: Op
    writes: Sequence[Write] = ()


@dataclass(eq=False, repr=False)
class State:
    """The data right after one transaction. The chain of parents is the true history of that data."""

    zxid: int = 0
    tree: Tree = field(default_factory=lambda: {"/": Znode(), "/zookeeper": Znode()})
    sessions: frozenset[int] = frozenset()
    parent: "State | None" = None
    writes: Sequence[Write] = ()
    payload: bytes = b""
    time_ms: int = 0  # by the leader's clock
    maker: tuple[str, int] = ("", 0)  # the cluster and the generation

    def __repr__(self) -> str:
        return hex(self.zxid)

    @property
    def session(self) -> int:
        return int(HEADER.unpack_from(self.payload)[0])

    @property
    def unsigned_session(self) -> int:
        """The session's id as commands print it."""
        return self.session % (1 << 64)

    def has_data_of(self, other: "State") -> bool:
        """Whether only sessions and refused requests lie between the two states."""
        return self.tree is other.tree

    def ancestry(self) -> Iterator["State"]:
        """Yield this state and all states before it, newest first."""
        state: State | None = self
        while state:
            yield state
            state = state.parent

    def after(self, request: Request, zxid: int, time_ms: int) -> "State":
        """Return the state after a valid request."""
        session, op, writes = request
        tree = dict(self.tree) if writes else self.tree
        bodies = [apply_write(tree, write, session, zxid, time_ms) for write in writes]
        sessions = self.sessions
        if op is Op.CREATE_SESSION:
            sessions |= {session}
            bodies = [INT.pack(SESSION_TIMEOUT_MS)]
        elif op is Op.CLOSE_SESSION:
            sessions -= {session}
            bodies = [INT.pack(len(writes)), *bodies]
        elif op is Op.ERROR:
            bodies = [INT.pack(NO_NODE_ERROR)]
        elif op is Op.MULTI:
            parts = (INT.pack(write.op) + pack_buffer(body) for write, body in zip(writes, bodies, strict=True))
            bodies = [INT.pack(len(writes)), *parts]
        payload = b"".join([HEADER.pack(session, 0, zxid, time_ms, op), *bodies, b"" if op is Op.ERROR else DIGEST])
        return State(zxid, tree, sessions, self, writes, payload, time_ms)


def apply_write(tree: Tree, write: Write, session: int, zxid: int, time_ms: int) -> bytes:
    """Change the tree, and return the write as a transaction log has it."""
    path = write.path
    parent = parent_of(path)
    body = pack_buffer(path.encode())
    if write.op in CREATES:
        counter = write.parent_counter or tree[parent].counter + 1
        if counter > tree[parent].counter:
            tree[parent] = tree[parent]._replace(counter=counter, pzxid=zxid)
        owner = SPECIAL_OWNERS.get(write.op, session if write.is_ephemeral else 0)
        tree[path] = Znode(write.data, write.acl, zxid, zxid, time_ms, time_ms, owner=owner, pzxid=zxid)
        flag = b"" if write.op in SPECIAL_OWNERS else bytes([write.is_ephemeral])
        ttl = LONG.pack(TTL_MS) if write.op is Op.CREATE_TTL else b""
        return body + pack_buffer(write.data) + pack_acl(write.acl) + flag + INT.pack(counter) + ttl
    znode = tree[path]
    if write.op is Op.SET_DATA:
        tree[path] = znode._replace(data=write.data, mzxid=zxid, mtime=time_ms, version=znode.version + 1)
        return body + pack_buffer(write.data) + INT.pack(znode.version + 1)
    if write.op is Op.SET_ACL:
        tree[path] = znode._replace(acl=write.acl, aversion=znode.aversion + 1)
        return body + pack_acl(write.acl) + INT.pack(znode.aversion + 1)
    del tree[path]
    tree[parent] = tree[parent]._replace(pzxid=zxid)
    return body


def parent_of(path: str) -> str:
    return path.rpartition("/")[0] or "/"


def is_in_subtree(path: str, top: str) -> bool:
    return top in (path, "/") or path.startswith(f"{top}/")


def list_children(tree: Tree, path: str) -> list[str]:
    prefix = path.rstrip("/")
    return [child for child in tree if child.rpartition("/")[0] == prefix and child != "/"]


def pack_buffer(data: bytes | None) -> bytes:
    return INT.pack(-1) if data is None else INT.pack(len(data)) + data


def pack_acl(acl: Acl) -> bytes:
    entries = (INT.pack(perms) + pack_buffer(scheme.encode()) + pack_buffer(name.encode()) for perms, scheme, name in acl)
    return INT.pack(len(acl)) + b"".join(entries)


def pack_log_entry(payload: bytes) -> bytes:
    return LONG.pack(zlib.adler32(payload)) + pack_buffer(payload) + b"B"


def unpack_log(content: bytes) -> Iterator[bytes]:
    """Yield the payloads of an intact transaction log."""
    offset = len(LOG_HEADER) + LONG.size
    while offset < len(content) and (length := INT.unpack_from(content, offset)[0]):
        offset += INT.size
        yield content[offset : offset + length]
        offset += length + 1 + LONG.size


def pack_snapshot(state: State, read_live_state: Callable[[], State] | None = None) -> bytes:
    """Return a snapshot that begins at `state`.

    With `read_live_state`, which is called before each znode, the snapshot is fuzzy. As in a server, the table of ACLs is written
    first, so it lacks the ACLs that are new during the walk.
    """
    acl_ids = {acl: number for number, acl in enumerate(dict.fromkeys(znode.acl for znode in state.tree.values()), 1)}
    parts = [b"ZKSN", INT.pack(2), LONG.pack(-1), INT.pack(len(state.sessions))]
    parts += [LONG.pack(session) + INT.pack(SESSION_TIMEOUT_MS) for session in sorted(state.sessions)]
    parts += [INT.pack(len(acl_ids)), *(LONG.pack(number) + pack_acl(acl) for acl, number in acl_ids.items())]
    unvisited = ["/"]
    while unvisited:
        path = unvisited.pop()
        state = read_live_state() if read_live_state else state
        if znode := state.tree.get(path):
            acl_id = acl_ids.setdefault(znode.acl, len(acl_ids) + 1)
            parts += [pack_buffer(path.rstrip("/").encode()), pack_buffer(znode.data)]
            parts.append(struct.pack(">qqqqqiiiqq", acl_id, *znode[2:]))
            unvisited += list_children(state.tree, path)
    content = b"".join(parts)
    for sealed_part in (pack_buffer(b"/"), LONG.pack(state.zxid) + DIGEST, LONG.pack(state.zxid)):
        content += sealed_part
        content += LONG.pack(zlib.adler32(content)) + pack_buffer(b"/")
    return content
