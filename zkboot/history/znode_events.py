"""The changes of znodes, as `zkboot history` lists them."""

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from zkboot.zookeeper.file_formats.data_files import CLOSE_SESSION
from zkboot.zookeeper.file_formats.transactions import (
    CREATE,
    CREATE2,
    DELETE_CONTAINER,
    MULTI,
    SET_DATA_TYPES,
    TransactionHeader,
    ZnodeChange,
)
from zkboot.zookeeper.file_formats.znode_tree import Znode

# A seed and `restore --path` raise a parent's sequence counter by creating and deleting a child with such a name.
COUNTING_CHILD_PATTERN = re.compile("/zkboot-[0-9a-f]+$")


class ZnodeEvent(NamedTuple):
    """One change of a znode."""

    zxid: int
    timestamp: float  # seconds since 1970, by the leader's clock
    action: str  # created, changed, ACLs changed, deleted
    path: str
    session: int | None  # None if the event is known only from the znode's stat
    size: int | None  # bytes of its data after the change; None if that is unknown
    cause: str | None = None  # why a znode was deleted without a request: expired, session ended, recovery
    command: str | None = None  # restore or delete, if the session is that of this command of zkboot

    @property
    def is_request(self) -> bool:
        """Whether a known client has asked for the change."""
        return bool(self.session) and not self.cause


def make_events(
    header: TransactionHeader, changes: Sequence[ZnodeChange], command: str | None
) -> Iterator[tuple[ZnodeEvent, int]]:
    """Yield the events of a transaction, each with the owner of the ephemeral znode that it creates, or else 0."""
    cause = _name_cause(header)
    if header.kind == MULTI:
        changes = _without_counting_children(_fold_versions_into_creations(changes) if command == "restore" else changes)
    for change in changes:
        size = len(change.data) if change.is_create or change.kind in SET_DATA_TYPES else None
        action, path = name_action(change), change.path or "/"
        event = ZnodeEvent(header.zxid, header.time_ms / 1000, action, path, header.session, size, cause, command)
        yield event, change.owner if change.kind in (CREATE, CREATE2) else 0


def infer_events_from_stat(path: str, znode: Znode) -> list[ZnodeEvent]:
    stat = znode.stat
    size = len(znode.data)
    created = ZnodeEvent(stat.czxid, stat.ctime / 1000, "created", path, None, size if stat.mzxid == stat.czxid else None)
    if stat.mzxid == stat.czxid:
        return [created]
    return [created, ZnodeEvent(stat.mzxid, stat.mtime / 1000, "changed", path, None, size)]


def name_action(change: ZnodeChange) -> str:
    if change.is_create:
        return "created"
    if change.is_delete:
        return "deleted"
    return "changed" if change.kind in SET_DATA_TYPES else "ACLs changed"


def _name_cause(header: TransactionHeader) -> str | None:
    if header.kind == DELETE_CONTAINER:
        return "expired"
    if header.kind == CLOSE_SESSION:
        return "session ended"
    return "recovery" if header.kind == MULTI and not header.session else None


def _without_counting_children(changes: Sequence[ZnodeChange]) -> Sequence[ZnodeChange]:
    transient = {change.path for change in changes if change.is_create} & {change.path for change in changes if change.is_delete}
    counting = set(filter(COUNTING_CHILD_PATTERN.search, transient))
    return [change for change in changes if change.path not in counting]


def _fold_versions_into_creations(changes: Sequence[ZnodeChange]) -> list[ZnodeChange]:
    """A restore writes a znode that it creates again and again, until the znode has its former version."""
    folded: list[ZnodeChange] = []
    for change in changes:
        if folded and folded[-1].is_create and folded[-1].path == change.path and change.kind in SET_DATA_TYPES:
            folded[-1] = folded[-1]._replace(data=change.data)
        else:
            folded.append(change)
    return folded
