"""Decides what `restore --path --session` writes, so that it takes back the selected changes and nobody else's. It has no I/O.

The data and the ACLs of a znode count apart. For each of the two, `SessionChanges` notes how the selected sessions found the
znode, and whether somebody else has written it since:

    the writes of one znode's data     the undo
    A, wrong                           writes A
    A, wrong, B                        leaves B, and names a conflict
    A, wrong, B, wrong                 writes B
    A, wrongly deleted, empty parent   writes A
"""

from collections.abc import Collection, Iterable
from typing import NamedTuple

from zkboot.history.session_selection import SessionRange, SessionSelection
from zkboot.history.znode_events import name_action
from zkboot.history.znode_paths import is_in_any_subtree, list_ancestors
from zkboot.subtree.diff import ZnodesByPath, remove_create_permission
from zkboot.zookeeper.file_formats.transactions import DELETE_CONTAINER, TransactionHeader, ZnodeChange
from zkboot.zookeeper.file_formats.znode_tree import OPEN_ACL, Znode, parent_path


class Conflict(NamedTuple):
    """A znode that stays as it is, because somebody else has written it after the selected sessions."""

    path: str
    later_change: str  # such as "deleted"
    before_zxid: int  # the selected change that is not taken back; 0 if that change has created the znode
    takes_more: bool  # whether a command for the whole znode would also change children, or its other half: data or ACLs
    own_zxid: int = 0  # if the last writer is a selected session: the last later change of these sessions


class UndoTarget(NamedTuple):
    """What the undo leads to. All znodes that it does not name stay as they are."""

    znodes: dict[str, Znode]  # the znodes that the selected sessions have found, and the parents that these need
    created_paths: tuple[str, ...]  # the live znodes that only the selected sessions have written
    conflicts: tuple[Conflict, ...]


class _Write(NamedTuple):
    """The selected writes of a znode's data, or of its ACLs. None stands for a znode that does not exist."""

    found: Znode | None
    first_zxid: int
    left: Znode | None
    is_overtaken: bool = False  # whether somebody else has written since
    empty_parent: Znode | None = None  # what a client has created in the place of the deleted znode
    is_deleted_again: bool = False  # whether a client has deleted that again, which counts only while the znode is missing


class SessionChanges:
    """Follows all changes after the restore point. Only those in the subtree `path` can be selected."""

    def __init__(self, path: str, selection: SessionSelection, protected_paths: Collection[str]) -> None:
        self._path = path
        self._selection = selection
        self._protected_paths = protected_paths
        self._data: dict[str, _Write] = {}
        self._acls: dict[str, _Write] = {}
        self._needed_parents: set[str] = set()  # the ancestors of the znodes that the selected sessions have deleted
        self._emptied_paths: set[str] = set()  # those of them that the server has deleted
        # The parents that may come back, as anybody has last deleted them, but without the selected writes.
        self._deleted_parents: dict[str, Znode] = {}
        self._written_again: set[str] = set()  # the znodes that a selected session has written last, after `until_zxid`
        self._last_own_zxid = 0  # the last of these writes
        self.restore_sessions: set[int] = set()  # the sessions of `zkboot restore`
        self.used_ranges: set[SessionRange] = set()
        self.ephemerals: dict[str, Znode] = {}  # the other sessions' ephemeral znodes that were changed, as they were found

    @property
    def paths(self) -> set[str]:
        """The znodes whose live state the undo needs, with their ancestors."""
        changed = {*self._data, *self._acls, *self.ephemerals}
        return changed.union(list_ancestors(changed))

    def observe(self, header: TransactionHeader, change: ZnodeChange, old: Znode | None, new: Znode | None) -> None:
        """Note a change that has turned the znode `old` into `new`."""
        path, znode = change.path or "/", old or new
        if znode is None:
            return
        action = name_action(change)
        selected_by = self._find_selecting_range(header, action, path, znode)
        if selected_by:
            self.used_ranges.add(selected_by)
            if znode.kind == "ephemeral":
                if old and old.stat.ephemeral_owner != header.session:
                    self.ephemerals.setdefault(path, old)
                return
        has_expired = header.kind == DELETE_CONTAINER
        # Without the selected deletions, such a container would have kept a child.
        is_emptied = has_expired and path in self._needed_parents and path not in self._deleted_parents
        if is_emptied:
            self._emptied_paths.add(path)
        has_counted = znode.stat.children_ever_created and (selected_by or path in self._data)
        if new is None and (path in self._needed_parents or has_counted):
            self._note_deleted_parent(path, znode)
        written = {"changed": [self._data], "ACLs changed": [self._acls]}.get(action, [self._data, self._acls])
        for writes in written:
            if selected_by or is_emptied:
                _note_selected_write(writes, path, _Write(old, header.zxid, new))
            elif write := writes.get(path):
                if header.session in self.restore_sessions:
                    # The undo of a later mistake, or of an undo, can bring back what the selected sessions had left.
                    is_overtaken = not _is_as_left(write, new, writes is self._data)
                    writes[path] = write._replace(is_overtaken=is_overtaken, is_deleted_again=False)
                else:
                    writes[path] = _after_other_write(write, old, new, has_expired)
        if new is None and (selected_by or is_emptied):
            self._note_selected_deletion(path)
        elif not selected_by and (path in self._data or path in self._acls):
            self._note_later_writer(header, action, path)

    def _note_later_writer(self, header: TransactionHeader, action: str, path: str) -> None:
        if self._selection.find_range(header.session, action, zxid=0):
            self._written_again.add(path)
            self._last_own_zxid = header.zxid
        else:
            self._written_again.discard(path)

    def _find_selecting_range(self, header: TransactionHeader, action: str, path: str, znode: Znode) -> SessionRange | None:
        found = self._selection.find_range(header.session, action, header.zxid)
        if found is None or not is_in_any_subtree(path, [self._path]) or is_in_any_subtree(path, self._protected_paths):
            return None
        # A transaction can create a znode, and then write it again. That is part of the creation.
        return None if self._selection.action and znode.stat.czxid == header.zxid else found

    def _note_selected_deletion(self, path: str) -> None:
        if not (self._data[path].found or self._acls[path].found):
            del self._data[path], self._acls[path]
        elif parent_path(path) not in self._needed_parents:
            self._needed_parents.update(list_ancestors([path]))

    def _note_deleted_parent(self, path: str, znode: Znode) -> None:
        data, acls = self._data.get(path), self._acls.get(path)
        found = _combine(data and data.found, acls and acls.found, znode) or znode
        undone, _ = _keep_later_writes(found, znode, data, acls)
        former = self._deleted_parents.get(path, undone)
        self._deleted_parents[path] = _with_highest_counter(former if _is_empty_parent(znode) else undone, former, znode)

    def observe_live(self, streamed: ZnodesByPath, live: ZnodesByPath) -> None:
        """Note the writes that came after the end of the stream, which has led to the znodes `streamed`."""
        for writes, version in ((self._data, "mzxid"), (self._acls, "aversion")):
            for path, write in writes.items():
                old, new = streamed.get(path), live.get(path)
                if old and new and old.stat.czxid == new.stat.czxid:
                    is_written = getattr(old.stat, version) != getattr(new.stat, version)
                else:
                    is_written = old is not new and not (old is None and _is_empty_parent(new))
                if is_written:
                    writes[path] = write._replace(is_overtaken=True)

    def choose_target(self, streamed: ZnodesByPath, live: ZnodesByPath) -> UndoTarget:
        """Return what the undo leads to. `live` has the `paths` that exist now."""
        znodes: dict[str, Znode] = {}
        only_as_parents: dict[str, Znode] = {}  # these come back only if a znode below them does
        created_paths = []
        conflicts: dict[str, Conflict] = {}
        for path in sorted(self._data.keys() | self._acls.keys()):
            data, acls, now = self._data.get(path), self._acls.get(path), live.get(path)
            found = _combine(data and data.found, acls and acls.found, now)
            if found and now and data and acls and _is_leaf_with_own_acls(data.empty_parent, found, now):
                data, acls = data._replace(is_overtaken=True), acls._replace(is_overtaken=True)
            writes = [write for write in (data, acls) if write]
            overtaken = [write for write in writes if write.is_overtaken or (write.is_deleted_again and not now)]
            if found is None:
                if now and overtaken:
                    conflicts[path] = Conflict(path, "changed", 0, bool(now.stat.children_ever_created))
                elif now:
                    created_paths.append(path)
                continue
            found = _with_highest_counter(found, self._deleted_parents.get(path, found))
            if now is None:
                later_change = "deleted" if overtaken else ""
                (only_as_parents if overtaken or path in self._emptied_paths else znodes)[path] = found
            elif now.kind == "ephemeral":
                later_change = "created again as an ephemeral znode"
            else:
                znodes[path], later_change = _keep_later_writes(found, now, data, acls)
            if later_change:
                first = min(overtaken or writes, key=lambda write: write.first_zxid)
                own_zxid = self._last_own_zxid if path in self._written_again else 0
                conflicts[path] = Conflict(path, later_change, first.first_zxid, _takes_more(first.found, found, now), own_zxid)
        for path in list(list_ancestors(znodes)):
            if path in znodes:
                continue
            former = self._deleted_parents.get(path)
            if (now := live.get(path)) and former:
                znodes[path] = _with_data_of(former, now) if _is_blocked(now, former) else _with_highest_counter(now, former)
            elif now is None and (missing := former or only_as_parents.get(path) or streamed.get(path)):
                znodes[path] = missing
                conflicts.pop(path, None)
        return UndoTarget(znodes, tuple(created_paths), tuple(conflicts.values()))


def _note_selected_write(writes: dict[str, _Write], path: str, write: _Write) -> None:
    earlier = writes.get(path)
    writes[path] = earlier._replace(left=write.left) if earlier and not earlier.is_overtaken else write


def _after_other_write(write: _Write, old: Znode | None, new: Znode | None, has_expired: bool) -> _Write:
    """An empty parent may come and go in the place of a deleted znode. Any other write overtakes the selected ones."""
    if write.left is None and new is None:
        return write._replace(is_deleted_again=not has_expired)
    if write.left is None and old is None and _is_empty_parent(new):
        return write._replace(empty_parent=new, is_deleted_again=False)
    return write._replace(is_overtaken=True)


def _is_empty_parent(znode: Znode | None) -> bool:
    """Whether the znode is as a client creates a missing parent: without data, and never written."""
    return znode is not None and not (znode.data or znode.stat.version or znode.stat.aversion) and znode.kind != "ephemeral"


def _is_leaf_with_own_acls(created: Znode | None, found: Znode, now: Znode) -> bool:
    """Whether an empty znode was not created as a parent, but to have its ACLs."""
    is_parent = now.stat.children_ever_created or found.stat.children_ever_created
    return created is not None and not is_parent and set(created.acl) not in (set(found.acl), set(OPEN_ACL))


def _takes_more(version: Znode | None, found: Znode, now: Znode | None) -> bool:
    """Whether a restore of the whole subtree to that `version` would lead to anything but the znode that was `found`."""
    if version is None or any(znode and znode.stat.children_ever_created for znode in (found, now)):
        return True
    return version.data_or_none != found.data_or_none or set(version.acl) != set(found.acl)


def _is_as_left(write: _Write, znode: Znode | None, compares_data: bool) -> bool:
    # An empty parent that a restore brings back may have the ACLs that a client had set in the meantime.
    if znode is None or (write.left is None and _is_empty_parent(znode) and compares_data):
        return write.left is None
    left = write.left or write.empty_parent
    return left is not None and (znode.data_or_none == left.data_or_none if compares_data else set(znode.acl) == set(left.acl))


def _is_blocked(now: Znode, found: Znode) -> bool:
    """Whether an interrupted restore has created this parent, and has not finished raising its counter."""
    return now.stat.czxid != found.stat.czxid and set(now.acl) == set(remove_create_permission(found.acl))


def _combine(with_data: Znode | None, with_acls: Znode | None, now: Znode | None) -> Znode | None:
    """Return one znode with the data and the ACLs that were found. What no selected session has replaced is taken from `now`."""
    found = with_acls or with_data
    if found is None or with_data is with_acls:
        return found
    return _with_data_of(found, with_data or now or found)._replace(acl=(with_acls or now or found).acl)


def _keep_later_writes(found: Znode, now: Znode, data: _Write | None, acls: _Write | None) -> tuple[Znode, str]:
    """Return the znode to be written, and what somebody else has changed since; "" if all of `found` comes back."""
    later_changes = []
    if data and data.is_overtaken and now.data_or_none != found.data_or_none:
        found = _with_data_of(found, now)
        later_changes.append("data")
    if acls and acls.is_overtaken and set(now.acl) != set(found.acl) and not _is_blocked(now, found):
        found = found._replace(acl=now.acl)
        later_changes.append("ACLs")
    return found, f"given other {' and '.join(later_changes)}" if later_changes else ""


def _with_data_of(znode: Znode, other: Znode) -> Znode:
    return znode._replace(data=other.data, data_is_null=other.data_is_null)


def _with_highest_counter(znode: Znode, *others: Znode) -> Znode:
    counter = max(other.stat.children_ever_created for other in others)
    if counter <= znode.stat.children_ever_created:
        return znode
    return znode._replace(stat=znode.stat._replace(children_ever_created=counter))


def find_deletable_paths(created_paths: Iterable[str], live: ZnodesByPath, unread_parents: Iterable[str]) -> set[str]:
    """Return the created znodes that have no child that stays. The `unread_parents` have children that are not in `live`."""
    created = set(created_paths)
    staying = {*unread_parents, *(live.keys() - created)}
    return created - staying - set(list_ancestors(staying))
