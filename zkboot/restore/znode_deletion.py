"""`zkboot delete`: deletes a subtree of the serving ensemble.

The subtree may fill the server's heap, and so most of this machine's memory. So no znode's data is read.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from kazoo.exceptions import NoNodeError, NotEmptyError

from zkboot.errors import StaleState, UsageError, ZkbootError
from zkboot.restore.live_subtree import ZNODES_PER_BATCH
from zkboot.restore.subtree_restore import PROTECTED_PATHS
from zkboot.text import escape_unprintable
from zkboot.zookeeper.file_formats.transactions import INT
from zkboot.zookeeper.file_formats.znode_tree import parse_znode_path
from zkboot.zookeeper.protocol.client_session import Session


class Subtree(NamedTuple):
    path: str
    # The transaction that has created the top znode. It tells this znode from a later one with the same path.
    czxid: int
    znode_count: int


class DescendantCountRequest(NamedTuple):
    """ZooKeeper's request getAllChildrenNumber, in the form that kazoo sends."""

    path: str
    type: int = 104

    def serialize(self) -> bytes:
        return INT.pack(len(self.path.encode())) + self.path.encode()

    def deserialize(self, answer: bytes, offset: int) -> int:
        return int(INT.unpack_from(answer, offset)[0])


def parse_deletable_path(text: str) -> str:
    """Return the path in ZooKeeper's spelling. Raises UsageError, also for the znodes that the ensemble needs."""
    path = parse_znode_path(text)
    if "/".join(path.split("/")[:2]) in ("/", *PROTECTED_PATHS):
        raise UsageError(
            f"nothing was done, because the ensemble needs {escape_unprintable(path)}", "name a znode of an application"
        )
    return path


def read_subtree(session: Session, path: str) -> Subtree:
    session.await_result(session.client.sync_async("/"))
    if stat := session.await_result(session.client.exists_async(path)):
        descendants = session.client.handler.async_result()
        session.client._call(DescendantCountRequest(path), descendants)
        with suppress(NoNodeError):
            return Subtree(path, stat.czxid, 1 + session.await_result(descendants))
    raise ZkbootError(f"nothing was done, because {escape_unprintable(path)} does not exist", "`zkboot top` lists large subtrees")


def require_same_znode(session: Session, subtree: Subtree) -> None:
    if read_subtree(session, subtree.path).czxid != subtree.czxid:
        raise StaleState(f"nothing was done, because a client has created {escape_unprintable(subtree.path)} again meanwhile")


def delete_subtree(session: Session, path: str, advance_progress: Callable[[int], None]) -> None:
    """Delete a znode and its descendants. Raises StaleState if a client goes on creating znodes there."""
    paths = _walk_children_first(session, path)
    while batch := list(islice(paths, ZNODES_PER_BATCH)):
        for request in [session.client.delete_async(doomed) for doomed in batch]:
            session.reset_deadline()
            try:
                with suppress(NoNodeError):
                    session.await_result(request)
            except ZkbootError as error:
                if not isinstance(error.__cause__, NotEmptyError):
                    raise
                raise StaleState(
                    f"only a part of {escape_unprintable(path)} is deleted, because a client still creates znodes there",
                    "stop that client, and run the command again",
                ) from error
        advance_progress(len(batch))


def _walk_children_first(session: Session, root: str) -> Iterator[str]:
    """Yield each path of a subtree after the paths of its children."""
    # Each level has the znodes to yield after it, and their children that are not visited yet.
    levels: list[tuple[list[str], Iterator[str]]] = [([], iter([root]))]
    while levels:
        parents, unvisited = levels[-1]
        batch = list(islice(unvisited, ZNODES_PER_BATCH))
        if not batch:
            yield from parents
            levels.pop()
            continue
        children = {}
        for path, request in [(path, session.client.get_children_async(path)) for path in batch]:
            session.reset_deadline()
            with suppress(NoNodeError):
                children[path] = session.await_result(request)
        levels.append((batch, (f"{parent}/{name}" for parent, names in children.items() for name in names)))
