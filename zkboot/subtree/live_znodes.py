"""Reads a subtree from the serving ensemble, and writes many znodes in one transaction.

kazoo's own transactions cannot create containers or znodes with a TTL. So this module serializes the request itself, as
`MultiOperationRecord` and `MultiResponse` in ZooKeeper 3.9 define it.
"""

import struct
from collections import deque
from collections.abc import Callable, Sequence
from itertools import groupby
from typing import Any

from kazoo import exceptions
from kazoo.protocol.serialization import CheckVersion, Create, Delete, SetData
from kazoo.security import ACL, Id

from zkboot.errors import StaleState, ZkbootError
from zkboot.subtree.diff import CounterIncrement, PlannedChange
from zkboot.text import escape_unprintable
from zkboot.zookeeper.file_formats import transactions
from zkboot.zookeeper.file_formats.transactions import Acl
from zkboot.zookeeper.file_formats.znode_tree import Stat, Znode
from zkboot.zookeeper.protocol.client_session import Session

ZNODES_PER_BATCH = 200  # a server throttles its clients when it has 1,000 outstanding requests
# Before each operation of a transaction, and before each result: its type, the end, an error.
MULTI_HEADER = struct.Struct(">i?i")
MULTI_TERMINATOR = MULTI_HEADER.pack(-1, True, -1)
REQUEST_HEADER_BYTES = 8  # the request's xid and its type
ERROR_RESULT_TYPE = -1  # the type of every result of a refused transaction
# For each kind of znode, the type of the operation and the flags that create it.
CREATE_OPERATIONS = {
    "persistent": (transactions.CREATE, 0),
    "container": (transactions.CREATE_CONTAINER, 4),
    "ttl": (transactions.CREATE_TTL, 5),
}
TRANSIENT_ERRORS = {
    exceptions.BadVersionError: "was changed by a client meanwhile",
    exceptions.NodeExistsError: "was created by a client meanwhile",
    exceptions.NoNodeError: "or the znode above it was deleted by a client meanwhile",
    exceptions.NotEmptyError: "got a child meanwhile",
    exceptions.ThrottledOpError: "was not written, because the ensemble is overloaded",
}
# The errors that a retry does not cure, each with its cause and the operator's next step.
PERMANENT_ERRORS = {
    exceptions.QuotaExceededError: ("a hard quota is exceeded", "raise the quota, or make room, such as with --delete-newer"),
    exceptions.InvalidACLError: ("the servers do not know a scheme of its ACLs", "add its authProvider to zookeeper.extra"),
    exceptions.UnimplementedError: ("it has a time to live", "set zookeeper.extra.extendedTypesEnabled = true on every node"),
    exceptions.NoChildrenForEphemeralsError: ("the znode above it is ephemeral now", "stop the client that owns that znode"),
}


class OverQuota(ZkbootError):
    """The ensemble refuses a transaction, because of a hard quota."""


def read_live_subtree(session: Session, root: str, excluded_paths: Sequence[str] = ()) -> dict[str, Znode]:
    """Return the znode `root` and its descendants as they are now, without `excluded_paths`; {} if `root` does not exist."""
    return read_live_znodes(session, root, lambda path: path not in excluded_paths)[0]


def read_live_znodes(session: Session, root: str, is_wanted: Callable[[str], bool]) -> tuple[dict[str, Znode], set[str]]:
    """Return `root` and the wanted znodes below it as they are now, and the paths of those that have unwanted children.

    The descendants of an unwanted znode are not read.
    """
    znodes: dict[str, Znode] = {}
    unread_parents = set()
    pending = deque([root])
    while pending:
        batch = [pending.popleft() for _ in range(min(ZNODES_PER_BATCH, len(pending)))]
        session.reset_deadline()
        client = session.client
        requests = [
            (path, client.get_async(path), client.get_acls_async(path), client.get_children_async(path)) for path in batch
        ]
        for path, *answers in requests:
            try:
                (data, stat), (acls, acl_stat), children = (await_read(session, path, answer) for answer in answers)
            except exceptions.NoNodeError:  # a client has just deleted the znode
                continue
            converted_acls = tuple(Acl(acl.perms, acl.id.scheme, acl.id.id) for acl in acls)
            has_session = stat.ephemeralOwner != 0  # a server shows clients no other owners
            znodes[path] = Znode(
                data or b"", converted_acls, _convert_client_stat(stat, acl_stat.aversion), data is None, has_session
            )
            wanted = list(filter(is_wanted, (f"{path.rstrip('/')}/{child}" for child in children)))
            if len(wanted) < len(children):
                unread_parents.add(path)
            pending += wanted
    return znodes, unread_parents


def await_read(session: Session, path: str, answer: Any) -> Any:
    """Wait for the answer to a read of a znode. A server that lacks the znode's ACL list answers with `MarshallingError`."""
    try:
        return session.await_result(answer)
    except ZkbootError as error:
        if not isinstance(error.__cause__, exceptions.MarshallingError):
            raise
        raise ZkbootError(
            f"this member's server has lost the ACLs of {escape_unprintable(path)}: nothing was done",
            "run the command on another member, with --instance ID (docs/damaged-acls.md)",
        ) from error


def _convert_client_stat(stat: Any, aversion: int) -> Stat:
    """Convert the stat that a client sees into the stat that the data files have.

    A client sees as `cversion` twice the number of children ever created, less the present children. The files have that number.
    """
    created = (stat.cversion + stat.numChildren) % (1 << 32) // 2  # twice the number may have overflowed
    times = stat.czxid, stat.mzxid, stat.ctime, stat.mtime
    return Stat(*times, stat.version, created, aversion, stat.ephemeralOwner, stat.pzxid)


def require_unchanged(session: Session, changes: Sequence[PlannedChange]) -> None:
    """Raise StaleState if a znode that is to be changed or deleted is no longer the znode that was read.

    The transaction checks the versions, but a znode that was deleted and created again can have the same version.
    """
    present = [change for change in changes if change.current is not None]
    for start in range(0, len(present), ZNODES_PER_BATCH):
        session.reset_deadline()
        batch = present[start : start + ZNODES_PER_BATCH]
        for change, request in [(change, session.client.exists_async(change.path)) for change in batch]:
            stat = session.await_result(request)
            if (
                stat is None
                or change.current is None
                or (stat.czxid, stat.mzxid) != (change.current.stat.czxid, change.current.stat.mzxid)
            ):
                raise StaleState(f"{escape_unprintable(change.path)} was changed by a client meanwhile")


def set_acls(session: Session, path: str, acls: Sequence[Acl], version: int) -> None:
    """Give a live znode these ACLs. Raises StaleState if its present ACLs do not have this version."""
    session.reset_deadline()
    try:
        session.await_result(session.client.set_acls_async(path, _to_kazoo_acls(acls), version))
    except (exceptions.BadVersionError, exceptions.NoNodeError) as error:
        raise StaleState(f"the ACLs of {escape_unprintable(path)} were changed by a client meanwhile") from error


def commit_transaction(session: Session, changes: Sequence[PlannedChange]) -> None:
    """Carry out all changes in one transaction, or none.

    Raises StaleState if a client has changed one of the znodes meanwhile.
    """
    session.reset_deadline()
    operations = (_serialize_change(change) * len(list(repeats)) for change, repeats in groupby(changes))
    errors = session.await_result(_send_multi(session, b"".join(operations)))
    paths = (change.path for change in changes for _ in range(2 if isinstance(change, CounterIncrement) else 1))
    for path, code in zip(paths, errors, strict=False):
        if code != exceptions.RolledBackError.code:
            raise _translate_error_code(escape_unprintable(path), code)


def commit_empty_transactions(session: Session, count: int) -> None:
    """Commit transactions that change no znode and fire no watch."""
    check = _prepend_multi_header(transactions.CHECK, CheckVersion("/", -1).serialize())
    for start in range(0, count, ZNODES_PER_BATCH):
        session.reset_deadline()
        for answer in [_send_multi(session, check) for _ in range(min(ZNODES_PER_BATCH, count - start))]:
            session.await_result(answer)


def _send_multi(session: Session, operations: bytes) -> Any:
    answer = session.client.handler.async_result()
    session.client._call(MultiRequest(operations), answer)
    return answer


def _translate_error_code(path: str, code: int) -> ZkbootError:
    error = exceptions.EXCEPTIONS.get(code)
    if error in TRANSIENT_ERRORS:
        return StaleState(f"{path} {TRANSIENT_ERRORS[error]}")
    cause, next_step = PERMANENT_ERRORS.get(error, (f"of ZooKeeper's error {code}", "see the leader's log"))
    error_class = OverQuota if error is exceptions.QuotaExceededError else ZkbootError
    return error_class(f"the ensemble refuses to write {path}, because {cause}", next_step)


def measure_request_bytes(change: PlannedChange) -> int:
    """Return the bytes of a request with this change alone. A server closes the connection if a request exceeds its limit."""
    return REQUEST_HEADER_BYTES + len(_serialize_change(change)) + len(MULTI_TERMINATOR)


class MultiRequest:
    """A multi request in the form that kazoo sends. The answer is each operation's error code, or empty after a commit."""

    type = transactions.MULTI

    def __init__(self, operations: bytes) -> None:
        self._operations = operations

    def serialize(self) -> bytes:
        return self._operations + MULTI_TERMINATOR

    def deserialize(self, answer: bytes, offset: int) -> list[int]:
        errors: list[int] = []
        while MULTI_HEADER.unpack_from(answer, offset)[:2] == (ERROR_RESULT_TYPE, False):
            offset += MULTI_HEADER.size
            errors += transactions.INT.unpack_from(answer, offset)
            offset += transactions.INT.size
        return errors


def _serialize_change(change: PlannedChange) -> bytes:
    past = change.past
    current = change.current
    if past is None:
        assert current is not None
        return _prepend_multi_header(transactions.DELETE, Delete(change.path, current.stat.version).serialize())
    if current is not None:
        return _prepend_multi_header(
            transactions.SET_DATA, SetData(change.path, past.data_or_none, current.stat.version).serialize()
        )
    kind, flags = CREATE_OPERATIONS[past.kind]
    created = Create(change.path, past.data_or_none, _to_kazoo_acls(past.acl), flags).serialize()
    if past.kind == "ttl":
        created += transactions.LONG.pack(past.stat.ephemeral_owner - transactions.TTL_OWNER_FLAG)
    deleted = _serialize_change(PlannedChange(change.path, None, past)) if isinstance(change, CounterIncrement) else b""
    return _prepend_multi_header(kind, created) + deleted


def _prepend_multi_header(kind: int, operation: bytes) -> bytes:
    return MULTI_HEADER.pack(kind, False, -1) + operation


def _to_kazoo_acls(acls: Sequence[Acl]) -> list[Any]:
    return [ACL(acl.perms, Id(acl.scheme, acl.id)) for acl in acls]
