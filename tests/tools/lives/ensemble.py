"""The serving ensemble as `restore --path` sees it: a stand-in for kazoo's client, which reads and writes a cluster's tree."""

import io
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from math import inf
from types import SimpleNamespace
from typing import Any

from kazoo.exceptions import (
    BadVersionError,
    NoChildrenForEphemeralsError,
    NodeExistsError,
    NoNodeError,
    NotEmptyError,
    RolledBackError,
)
from kazoo.protocol.states import ZnodeStat
from kazoo.security import ACL, Id

from tests.tools.lives.clients import close_session
from tests.tools.lives.cluster import Cluster
from tests.tools.lives.oracle import require
from tests.tools.lives.tree import CREATES, INT, LONG, Op, Request, Tree, Write, apply_write, list_children, parent_of
from zkboot.model import ClusterIdentity
from zkboot.subtree.live_znodes import MultiReadRequest
from zkboot.zookeeper.protocol.client_session import Session

CHECK_OPERATION = 13
END_OF_MULTI = -1
ANY_VERSION = -1


class Reply(Future[Any]):
    def get(self, timeout: float) -> Any:
        return self.result()


def _reply_with(result: object) -> Reply:
    reply = Reply()
    reply.set_result(result)
    return reply


def _reply_with_error(error: Exception) -> Reply:
    reply = Reply()
    reply.set_exception(error)
    return reply


class Client:
    """Its session begins with its first write. So a command that only reads leaves the life as it is.

    Before each request, the cluster's `racing_clients` may write.
    """

    handler = SimpleNamespace(async_result=Reply, timeout_exception=TimeoutError)

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.client_id = (0, b"")

    @property
    def last_zxid(self) -> int:
        return self._cluster.state.zxid

    def sync_async(self, path: str) -> Reply:
        self._let_others_write()
        return _reply_with(path)

    def exists_async(self, path: str) -> Reply:
        self._let_others_write()
        return _reply_with(self._make_stat(path) if path in self._cluster.state.tree else None)

    def get_async(self, path: str) -> Reply:
        return self._read(path, lambda tree: (tree[path].data, self._make_stat(path)))

    def get_acls_async(self, path: str) -> Reply:
        return self._read(path, lambda tree: ([ACL(perms, Id(*who)) for perms, *who in tree[path].acl], self._make_stat(path)))

    def get_children_async(self, path: str) -> Reply:
        return self._read(path, lambda tree: [child.rpartition("/")[2] for child in list_children(tree, path)])

    def set_acls_async(self, path: str, acls: Sequence[Any], version: int) -> Reply:
        self._let_others_write()
        znode = self._cluster.state.tree.get(path)
        if znode is None or znode.aversion != version:
            require(self._cluster.racing_clients, "wrong undo", f"a server would refuse the ACLs of {path}")
            return _reply_with_error(BadVersionError() if znode else NoNodeError())
        self._commit(Op.SET_ACL, [Write(Op.SET_ACL, path, acl=tuple((acl.perms, *acl.id) for acl in acls))])
        return _reply_with(self._make_stat(path))

    def _call(self, request: Any, reply: Reply) -> None:
        self._let_others_write()
        reply.set_result(self._read_many(request.paths) if isinstance(request, MultiReadRequest) else self._commit_multi(request))

    def _read_many(self, paths: Sequence[str]) -> list[object]:
        tree = self._cluster.state.tree
        return [(tree[path].data, self._make_stat(path)) if path in tree else NoNodeError.code for path in paths]

    def _commit_multi(self, request: Any) -> list[int]:
        """Return the error codes. Unless other clients write meanwhile, a server's refusal would be zkboot's fault."""
        tree = dict(self._cluster.state.tree)
        writes: list[Write] = []
        for write, version in _parse_multi(request.serialize()):
            if error := _find_error(tree, write, version):
                require(self._cluster.racing_clients, "wrong undo", f"a server would refuse {write}")
                return [*[RolledBackError.code] * len(writes), error.code]
            apply_write(tree, write, 0, 0, 0)
            writes.append(write)
        if writes:
            self._commit(Op.MULTI, writes)
        return []

    def _read(self, path: str, read: Callable[[Tree], object]) -> Reply:
        self._let_others_write()
        tree = self._cluster.state.tree
        return _reply_with(read(tree)) if path in tree else _reply_with_error(NoNodeError())

    def _let_others_write(self) -> None:
        if self._cluster.racing_clients:
            self._cluster.racing_clients()

    def _make_stat(self, path: str) -> Any:
        tree = self._cluster.state.tree
        znode, child_count = tree[path], len(list_children(tree, path))
        times = znode.czxid, znode.mzxid, znode.ctime, znode.mtime
        versions = znode.version, 2 * znode.counter - child_count, znode.aversion
        # A server shows its clients neither that a znode is a container, nor its TTL.
        return ZnodeStat(*times, *versions, max(znode.owner, 0), len(znode.data or b""), child_count, znode.pzxid)

    def _commit(self, op: Op, writes: Sequence[Write]) -> None:
        if not self.client_id[0]:
            self.client_id = (self._cluster.open_session(self._cluster.worker.server_id), b"")
        self._cluster.commit(Request(self.client_id[0], op, writes))


class ModelSession(Session):
    identity: ClusterIdentity

    def read_identity(self) -> ClusterIdentity:
        return self.identity


@contextmanager
def open_session(cluster: Cluster) -> Iterator[Session]:
    client: Any = Client(cluster)
    session = ModelSession(client, cluster.id, 0, inf, inf)
    session.identity = cluster.identity
    yield session
    if session_id := client.client_id[0]:
        cluster.commit(close_session(cluster.state, session_id))


def _find_error(tree: Tree, write: Write, version: int) -> Any:
    """Return the error with which a server refuses this write; None if the write is valid."""
    if (parent_of(write.path) if write.op in CREATES else write.path) not in tree:
        return NoNodeError
    if write.op in CREATES:
        if write.path in tree:
            return NodeExistsError
        return NoChildrenForEphemeralsError if tree[parent_of(write.path)].kind == "ephemeral" else None
    if version not in (ANY_VERSION, tree[write.path].version):
        return BadVersionError
    return NotEmptyError if write.op is Op.DELETE and list_children(tree, write.path) else None


def _parse_multi(request: bytes) -> Iterator[tuple[Write, int]]:
    """Yield the writes of a multi request, each with the version that it expects."""
    stream = io.BytesIO(request)

    def read_int() -> int:
        return int(INT.unpack(stream.read(INT.size))[0])

    def read_data() -> bytes | None:
        return None if (length := read_int()) < 0 else stream.read(length)

    def read_text() -> str:
        return (read_data() or b"").decode()

    while (op := read_int()) != END_OF_MULTI:
        stream.read(1 + INT.size)  # the rest of the operation's header
        path = read_text()
        if op == CHECK_OPERATION:
            read_int()
        elif op in CREATES:
            data, acl = read_data(), tuple((read_int(), read_text(), read_text()) for _ in range(read_int()))
            stream.read(INT.size + LONG.size * (op == Op.CREATE_TTL))  # the flags and the TTL
            yield Write(Op(op), path, data, acl), 0
        else:
            yield Write(Op(op), path, read_data() if op == Op.SET_DATA else b""), read_int()
