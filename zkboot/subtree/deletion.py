"""`zkboot delete`: deletes a subtree of the serving ensemble.

The subtree may fill the server's heap, and so most of this machine's memory. So no znode's data is read.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from kazoo.exceptions import NoNodeError, NotEmptyError
from kazoo.protocol.states import ZnodeStat

from zkboot.errors import StaleState, UsageError, ZkbootError
from zkboot.history.znode_paths import PROTECTED_PATHS
from zkboot.subtree.live_znodes import ZNODES_PER_BATCH
from zkboot.text import escape_unprintable
from zkboot.zookeeper.file_formats.transactions import INT
from zkboot.zookeeper.file_formats.znode_tree import parse_znode_path, refuse_final_slash
from zkboot.zookeeper.protocol.client_session import Session

# A server counts a subtree's znodes at once, but each ephemeral znode must be looked for. The question waits for this many.
MAX_SURVEYED_ZNODES = 100_000


class DeletionTarget(NamedTuple):
    path: str
    # The transaction that has created the top znode. It tells this znode from a later one with the same path.
    czxid: int
    znode_count: int


class Survey(NamedTuple):
    """What the first `MAX_SURVEYED_ZNODES` znodes of a subtree are. `size` is the bytes of their paths and data."""

    znode_count: int
    ephemeral_count: int
    size: int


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
    refuse_final_slash(text)
    return path


def read_subtree(session: Session, path: str) -> DeletionTarget:
    session.await_result(session.client.sync_async("/"))
    if stat := session.await_result(session.client.exists_async(path)):
        descendants = session.client.handler.async_result()
        session.client._call(DescendantCountRequest(path), descendants)
        with suppress(NoNodeError):
            return DeletionTarget(path, stat.czxid, 1 + session.await_result(descendants))
    raise ZkbootError(f"nothing was done, because {escape_unprintable(path)} does not exist", "`zkboot top` lists large subtrees")


def survey_subtree(session: Session, path: str) -> Survey:
    znode_count = ephemeral_count = size = 0
    for name, stat in islice(_walk_children_first(session, path), MAX_SURVEYED_ZNODES):
        znode_count += 1
        ephemeral_count += bool(stat.ephemeralOwner)
        size += len(name) + stat.dataLength
    return Survey(znode_count, ephemeral_count, size)


def describe_ephemerals(survey: Survey) -> str:
    """Return the question's sentences about the ephemeral znodes."""
    if survey.znode_count == MAX_SURVEYED_ZNODES:
        count = f"Ephemeral znodes among the first {MAX_SURVEYED_ZNODES:,}: {survey.ephemeral_count:,}; the rest may have more"
    elif survey.ephemeral_count:
        count = f"Ephemeral znodes among them: {survey.ephemeral_count:,}"
    else:
        return "None of them is ephemeral"
    return f"{count}. Ephemeral znodes do not come back with the undo, and their clients must be restarted"


def require_same_znode(session: Session, subtree: DeletionTarget) -> None:
    if read_subtree(session, subtree.path).czxid != subtree.czxid:
        raise StaleState(f"nothing was done, because a client has created {escape_unprintable(subtree.path)} again meanwhile")


def delete_subtree(session: Session, path: str, advance_progress: Callable[[int], None]) -> int:
    """Delete a znode and its descendants, and return how many were ephemeral.

    Raises StaleState if a client goes on creating znodes there.
    """
    ephemeral_count = 0
    znodes = _walk_children_first(session, path)
    while batch := list(islice(znodes, ZNODES_PER_BATCH)):
        ephemeral_count += sum(bool(stat.ephemeralOwner) for _, stat in batch)
        for request in [session.client.delete_async(doomed) for doomed, _ in batch]:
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
    return ephemeral_count


def _walk_children_first(session: Session, root: str) -> Iterator[tuple[str, ZnodeStat]]:
    """Yield the path and the stat of each znode of a subtree, after those of its children."""
    # Each level has the znodes to yield after it, and their children that are not visited yet.
    levels: list[tuple[list[tuple[str, ZnodeStat]], Iterator[str]]] = [([], iter([root]))]
    while levels:
        parents, unvisited = levels[-1]
        batch = list(islice(unvisited, ZNODES_PER_BATCH))
        if not batch:
            yield from parents
            levels.pop()
            continue
        children = {}
        stats = {}
        for path, request in [(path, session.client.get_children_async(path, include_data=True)) for path in batch]:
            session.reset_deadline()
            with suppress(NoNodeError):
                children[path], stats[path] = session.await_result(request)
        levels.append((list(stats.items()), (f"{parent}/{name}" for parent, names in children.items() for name in names)))
