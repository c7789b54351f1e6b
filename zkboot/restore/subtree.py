"""Reads a subtree from the serving ensemble, and writes many znodes in one transaction.

kazoo's own transactions cannot create containers or znodes with a TTL. So this module serializes the request itself, as
`MultiOperationRecord` and `MultiResponse` in ZooKeeper 3.9 define it.
"""

import struct
from collections import deque
from collections.abc import Sequence
from itertools import groupby
from typing import Any

from kazoo import exceptions
from kazoo.protocol.serialization import Create, Delete, SetData
from kazoo.security import ACL, Id

from zkboot.errors import Stale, ZkbootError
from zkboot.restore.difference import Change, Count
from zkboot.text import readable
from zkboot.zookeeper.file_formats import transactions
from zkboot.zookeeper.file_formats.transactions import Acl
from zkboot.zookeeper.file_formats.znode_tree import Stat, Znode
from zkboot.zookeeper.protocol.client_session import Session

AT_ONCE = 200  # a server throttles its clients when it has 1,000 outstanding requests
HEADER = struct.Struct(">i?i")  # before each operation of a transaction, and before each result: its type, the end, an error
END = HEADER.pack(-1, True, -1)
REQUEST = 8  # the request's xid and its type
REFUSED = -1  # the type of every result of a refused transaction
# For each kind of znode, the type of the operation and the flags that create it.
CREATE = {
    "persistent": (transactions.CREATE, 0),
    "container": (transactions.CREATE_CONTAINER, 4),
    "ttl": (transactions.CREATE_TTL, 5),
}
MEANWHILE = {
    exceptions.BadVersionError: "was changed by a client meanwhile",
    exceptions.NodeExistsError: "was created by a client meanwhile",
    exceptions.NoNodeError: "or the znode above it was deleted by a client meanwhile",
    exceptions.NotEmptyError: "got a child meanwhile",
    exceptions.ThrottledOpError: "was not written, because the ensemble is overloaded",
}
# The errors that a retry does not cure, each with its cause and the operator's next step.
LASTING = {
    exceptions.QuotaExceededError: ("a hard quota is exceeded", "raise the quota, or make room, such as with --delete-newer"),
    exceptions.InvalidACLError: ("the servers do not know a scheme of its ACLs", "add its authProvider to zookeeper.extra"),
    exceptions.UnimplementedError: ("it has a time to live", "set zookeeper.extra.extendedTypesEnabled = true on every node"),
    exceptions.NoChildrenForEphemeralsError: ("the znode above it is ephemeral now", "stop the client that owns that znode"),
}


class OverQuota(ZkbootError):
    """The ensemble refuses a transaction, because of a hard quota."""


def read(session: Session, top: str, without: Sequence[str] = ()) -> dict[str, Znode]:
    """Return the znode `root` and its descendants as they are now, without `excluded_paths`; {} if `root` does not exist."""
    znodes: dict[str, Znode] = {}
    level = deque([top])
    while level:
        some = [level.popleft() for _ in range(min(AT_ONCE, len(level)))]
        session.reset_deadline()
        client = session.client
        asked = [(path, client.get_async(path), client.get_acls_async(path), client.get_children_async(path)) for path in some]
        for path, *answers in asked:
            try:
                (data, stat), (acls, acl_stat), children = map(session.await_result, answers)
            except exceptions.NoNodeError:  # a client has just deleted the znode
                continue
            own = tuple(Acl(acl.perms, acl.id.scheme, acl.id.id) for acl in acls)
            has_session = stat.ephemeralOwner != 0  # a server shows clients no other owners
            znodes[path] = Znode(data or b"", own, _stat(stat, acl_stat.aversion), data is None, has_session)
            below = (f"{path.rstrip('/')}/{child}" for child in children)
            level += [child for child in below if child not in without]
    return znodes


def _stat(stat: Any, aversion: int) -> Stat:
    """Convert the stat that a client sees into the stat that the data files have.

    A client sees as `cversion` twice the number of children ever created, less the present children. The files have that number.
    """
    created = (stat.cversion + stat.numChildren) % (1 << 32) // 2  # twice the number may have overflowed
    times = stat.czxid, stat.mzxid, stat.ctime, stat.mtime
    return Stat(*times, stat.version, created, aversion, stat.ephemeralOwner, stat.pzxid)


def expect_same(session: Session, changes: Sequence[Change]) -> None:
    """Raise Stale if a znode that is to be changed or deleted is no longer the znode that was read.

    The transaction checks the versions, but a znode that was deleted and created again can have the same version.
    """
    present = [change for change in changes if change.now is not None]
    for at in range(0, len(present), AT_ONCE):
        session.reset_deadline()
        some = present[at : at + AT_ONCE]
        for change, asked in [(change, session.client.exists_async(change.path)) for change in some]:
            stat = session.await_result(asked)
            if stat is None or change.now is None or (stat.czxid, stat.mzxid) != (change.now.stat.czxid, change.now.stat.mzxid):
                raise Stale(f"{change.path} was changed by a client meanwhile")


def set_acls(session: Session, path: str, acls: Sequence[Acl], version: int) -> None:
    """Give a live znode these ACLs. Raises Stale if its present ACLs do not have this version."""
    session.reset_deadline()
    try:
        session.await_result(session.client.set_acls_async(path, _acls(acls), version))
    except (exceptions.BadVersionError, exceptions.NoNodeError) as error:
        raise Stale(f"the ACLs of {path} were changed by a client meanwhile") from error


def commit(session: Session, changes: Sequence[Change]) -> None:
    """Carry out all changes in one transaction, or none. Raises Stale if a client has changed one of the znodes meanwhile."""
    session.reset_deadline()
    answer = session.client.handler.async_result()
    operations = (_operation(change) * len(list(same)) for change, same in groupby(changes))
    session.client._call(Multi(b"".join(operations)), answer)
    errors = session.await_result(answer)
    paths = (change.path for change in changes for _ in range(2 if isinstance(change, Count) else 1))
    for path, code in zip(paths, errors, strict=False):
        if code != exceptions.RolledBackError.code:
            raise _refusal(readable(path), code)


def _refusal(path: str, code: int) -> ZkbootError:
    error = exceptions.EXCEPTIONS.get(code)
    if error in MEANWHILE:
        return Stale(f"{path} {MEANWHILE[error]}")
    cause, next_step = LASTING.get(error, (f"of ZooKeeper's error {code}", "see the leader's log"))
    kind = OverQuota if error is exceptions.QuotaExceededError else ZkbootError
    return kind(f"the ensemble refuses to write {path}, because {cause}", next_step)


def length(change: Change) -> int:
    """Return the bytes of a request with this change alone. A server closes the connection if a request exceeds its limit."""
    return REQUEST + len(_operation(change)) + len(END)


class Multi:
    """A multi request in the form that kazoo sends. The answer is each operation's error code, or empty after a commit."""

    type = transactions.MULTI

    def __init__(self, operations: bytes) -> None:
        self._operations = operations

    def serialize(self) -> bytes:
        return self._operations + END

    def deserialize(self, answer: bytes, offset: int) -> list[int]:
        errors: list[int] = []
        while HEADER.unpack_from(answer, offset)[:2] == (REFUSED, False):
            offset += HEADER.size
            errors += transactions.INT.unpack_from(answer, offset)
            offset += transactions.INT.size
        return errors


def _operation(change: Change) -> bytes:
    then = change.then
    now = change.now
    if then is None:
        assert now is not None
        return _headed(transactions.DELETE, Delete(change.path, now.stat.version).serialize())
    if now is not None:
        return _headed(transactions.SET_DATA, SetData(change.path, then.data_or_none, now.stat.version).serialize())
    kind, flags = CREATE[then.kind]
    created = Create(change.path, then.data_or_none, _acls(then.acl), flags).serialize()
    if then.kind == "ttl":
        created += transactions.LONG.pack(then.stat.ephemeral_owner - transactions.TTL_OWNER_FLAG)
    deleted = _operation(Change(change.path, None, then)) if isinstance(change, Count) else b""
    return _headed(kind, created) + deleted


def _headed(kind: int, operation: bytes) -> bytes:
    return HEADER.pack(kind, False, -1) + operation


def _acls(acls: Sequence[Acl]) -> list[Any]:
    return [ACL(acl.perms, Id(acl.scheme, acl.id)) for acl in acls]
