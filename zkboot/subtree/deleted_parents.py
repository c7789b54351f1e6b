"""The parents that the undo needs for the znodes that it creates again, and who has deleted these parents."""

from collections.abc import Collection, Iterator

from zkboot.history.znode_paths import list_ancestors
from zkboot.subtree.diff import ZnodesByPath, is_blocked
from zkboot.subtree.selected_writes import ZnodeWrites, is_empty_parent, with_data_of
from zkboot.zookeeper.file_formats.znode_tree import Znode, parent_path


class FormerParents:
    """A deleted parent comes back as it was last, but without the selected writes, and with the highest counter that it had."""

    def __init__(self) -> None:
        self._needed_paths: set[str] = set()  # the ancestors of the znodes that the selected sessions have deleted
        self._znodes: dict[str, Znode] = {}
        self.emptied_paths: set[str] = set()  # the containers that would have kept a child without the selected deletions
        self._created_paths: set[str] = set()  # the parents that the selected sessions have created

    def is_needed(self, path: str) -> bool:
        return path in self._needed_paths

    def note_selected_deletion(self, path: str) -> None:
        if parent_path(path) not in self._needed_paths:
            self._needed_paths.update(list_ancestors([path]))

    def note_expiry(self, path: str) -> bool:
        """Return whether the server has deleted this znode only because of the selected deletions."""
        is_emptied = path in self._needed_paths and path not in self._znodes
        if is_emptied:
            self.emptied_paths.add(path)
        return is_emptied

    def note_deletion(self, path: str, znode: Znode, writes: ZnodeWrites) -> None:
        undone, _ = writes.keep_later_writes(writes.combine_found(znode) or znode, znode)
        if writes.has_wrong_data_only:
            undone = without_data(undone)
        former = self._znodes.get(path)
        if former is None or not (is_empty_parent(znode) or writes.has_wrong_data_only or znode.kind == "ephemeral"):
            (self._created_paths.add if writes.is_creation else self._created_paths.discard)(path)
            self._znodes[path] = _with_highest_counter(undone, former or znode, znode)
        else:
            self._znodes[path] = _with_highest_counter(former, znode)

    def has_wrong_acls(self, path: str, parent: Znode) -> bool:
        """Whether this parent has the ACLs with which the selected sessions have created it, because it never had others."""
        return path in self._created_paths and parent.acl == self._znodes[path].acl

    def with_highest_counter(self, path: str, found: Znode) -> Znode:
        return _with_highest_counter(found, self._znodes.get(path, found))

    def find_blocked_paths(self, live: ZnodesByPath) -> Iterator[str]:
        """Yield the parents that an interrupted restore has created, and in which no client may create children yet."""
        return (path for path, former in self._znodes.items() if path in live and is_blocked(live[path], former))

    def choose_parent(self, path: str, now: Znode | None) -> Znode | None:
        """Return the parent that restored znodes are to have; None if this parent was never deleted."""
        former = self._znodes.get(path)
        if not (former and now):
            return former
        return with_data_of(former, now) if is_blocked(now, former) else _with_highest_counter(now, former)


class ParentDeleters:
    """A branch stays deleted if another client has deleted its parent, unless that parent is back without any client's data.

    A client that deletes a finished job would have deleted the job's children too. A new job of that name must not get them.
    """

    def __init__(self) -> None:
        self._session_by_path: dict[str, int] = {}
        self._replaced_paths: set[str] = set()  # those of these parents that a client has created again

    def note_deletion(self, path: str, session: int) -> None:
        self._session_by_path[path] = session

    def forget(self, path: str) -> None:
        self._session_by_path.pop(path, None)

    def note_write(self, path: str, old: Znode | None, new: Znode | None, is_restore: bool, is_selected: bool) -> None:
        if path not in self._session_by_path:
            return
        if old is None:
            (self._replaced_paths.discard if is_restore or is_selected else self._replaced_paths.add)(path)
        elif is_restore and new and new.data and not old.data:  # the former data is back in an empty parent
            self._replaced_paths.discard(path)

    def find_deleters(self, parents: Collection[str], streamed: ZnodesByPath, staying: ZnodesByPath) -> dict[str, int | None]:
        """Return the session that keeps the branch deleted, for each such parent. None stands for one beyond the stream's end.

        `staying` has the live parents without the selected writes.
        """
        deleters: dict[str, int | None] = {}
        for path in parents:
            znode = staying.get(path)
            if znode and znode.kind == "ephemeral":
                deleters[path] = znode.stat.ephemeral_owner
            elif path in self._session_by_path and (znode is None or (znode.data and path in self._replaced_paths)):
                deleters[path] = self._session_by_path[path]
            elif znode is None and path in streamed and streamed[path].kind == "persistent":
                deleters[path] = None
        return deleters


def without_data(znode: Znode) -> Znode:
    return znode._replace(data=b"", stat=znode.stat._replace(version=0))


def _with_highest_counter(znode: Znode, *others: Znode) -> Znode:
    counter = max(other.stat.children_ever_created for other in others)
    if counter <= znode.stat.children_ever_created:
        return znode
    return znode._replace(stat=znode.stat._replace(children_ever_created=counter))
