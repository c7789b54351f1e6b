"""Decides what `restore --path --session` writes, so that it takes back the selected changes and nobody else's. It has no I/O.

The data and the ACLs of a znode count apart. For each of the two, `SessionChanges` notes how the selected sessions found the
znode, and whether somebody else has written it since:

    the writes of one znode's data                 the undo
    A, wrong                                       writes A
    A, wrong, the same bytes by somebody else      writes A
    A, wrong, B                                    leaves B, and names a conflict
    A, wrong, B, wrong                             writes B
    A, wrong, B, a restore that takes B back       writes A
    A, wrong, a restore that writes A, B           leaves B
    A, wrongly deleted, empty parent               writes A
    A, wrongly deleted, its parent is deleted      leaves both deleted, and names a conflict
    A, wrongly deleted, its container expires      creates both

`known_znodes` has the changes that are never selected.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from zkboot.history.session_runs import MAX_PAUSE_SECONDS
from zkboot.history.session_selection import SessionRange, SessionSelection
from zkboot.history.znode_events import name_action
from zkboot.history.znode_paths import is_in_any_subtree, list_ancestors
from zkboot.subtree.conflicts import MAX_SESSIONS_IN_COMMAND, Conflict
from zkboot.subtree.diff import ZnodesByPath, is_blocked, may_be_blocked, remove_create_permission
from zkboot.subtree.known_znodes import NEW_TOPIC, find_reason_to_keep, find_topic_settings
from zkboot.zookeeper.file_formats.transactions import DELETE_CONTAINER, TransactionHeader, ZnodeChange
from zkboot.zookeeper.file_formats.znode_tree import OPEN_ACL, Znode, parent_path

OCCUPIED_BY_EPHEMERAL = "created again as an ephemeral znode"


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
    sessions: tuple[int, ...]
    is_overtaken: bool = False  # whether somebody else has written since
    later_sessions: tuple[int | None, ...] = ()  # as in `Conflict`
    is_undone: bool = False  # whether a restore has brought back what was found, so that later writes are no conflict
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
        self._deleter_by_parent: dict[str, int] = {}  # those of them that another client has deleted
        self._replaced_parents: set[str] = set()  # those of these that a client has then created again
        # The parents that may come back, as anybody has last deleted them, but without the selected writes.
        self._deleted_parents: dict[str, Znode] = {}
        self._row_ends: dict[int, TransactionHeader] = {}  # of the sessions that have written a selected znode later
        self.restore_sessions: set[int] = set()  # the sessions of `zkboot restore`
        self.used_ranges: set[SessionRange] = set()
        self.has_matching_change = False  # whether the selection's patterns have matched
        self.deleted_ephemerals: dict[str, Znode] = {}  # those of other sessions
        self.exempt_paths: dict[str, str] = {}  # the znodes with a change that must stay, each with the reason

    @property
    def paths(self) -> set[str]:
        """The znodes whose live state the undo needs, with their ancestors."""
        changed = {*self._data, *self._acls, *self.deleted_ephemerals}
        return changed.union(list_ancestors(changed))

    @property
    def has_earlier_run(self) -> bool:
        """Whether a restore has already taken back one of the selected changes."""
        return any(write.is_undone for writes in (self._data, self._acls) for write in writes.values())

    def observe(self, header: TransactionHeader, change: ZnodeChange, old: Znode | None, new: Znode | None) -> None:
        """Note a change that has turned the znode `old` into `new`."""
        path, znode = change.path or "/", old or new
        if znode is None:
            return
        # A transaction can create a znode, and then write it again. That is part of the creation.
        action = "created" if new and new.stat.czxid == header.zxid else name_action(change)
        is_restore = header.session in self.restore_sessions
        is_selected = self._select(header, action, path, znode)
        if is_restore and _is_unblocking(old, new) and self._finish_creation(path, new, is_selected):
            return
        if znode.kind == "ephemeral":
            if new is None:
                self._forget_ephemeral(path)
            if is_selected and (old is None or new is None or old.stat.ephemeral_owner == header.session):
                if old and old.stat.ephemeral_owner != header.session:
                    self.deleted_ephemerals[path] = old
                return
        if old is None and path in self._deleter_by_parent:
            (self._replaced_parents.discard if is_restore or is_selected else self._replaced_parents.add)(path)
        elif is_restore and old and new and new.data and not old.data:  # the former data is back in an empty parent
            self._replaced_parents.discard(path)
        has_expired = header.kind == DELETE_CONTAINER
        # Without the selected deletions, such a container would have kept a child.
        is_emptied = has_expired and path in self._needed_parents and path not in self._deleted_parents
        if is_emptied:
            self._emptied_paths.add(path)
        has_counted = znode.stat.children_ever_created and (is_selected or path in self._data)
        if new is None and (path in self._needed_parents or has_counted):
            self._note_deleted_parent(header, path, znode)
        written = {"changed": [self._data], "ACLs changed": [self._acls]}.get(action, [self._data, self._acls])
        if is_selected or is_emptied:
            selected = _Write(old, header.zxid, new, (header.session,))
            for writes in written:
                _note_selected_write(writes, path, selected)
            if new is None:
                self._note_selected_deletion(path)
            return
        for writes in written:
            if write := writes.get(path):
                is_data = writes is self._data
                write = (
                    _after_restore(write, new, is_data)
                    if is_restore
                    else _after_other_write(write, old, new, is_data, has_expired)
                )
                is_in_the_way = write.is_overtaken or write.is_deleted_again or _has_own_acls(write.empty_parent, write.found)
                if is_in_the_way and not write.is_undone:
                    write = _with_later_session(write, header.session)
                    self._row_ends[header.session] = header
                # One object for the data and the ACLs saves memory in a second run.
                writes[path] = self._data[path] if write == self._data.get(path) else write
        if (end := self._row_ends.get(header.session)) and header.time_ms - end.time_ms <= 1000 * MAX_PAUSE_SECONDS:
            self._row_ends[header.session] = header

    def _select(self, header: TransactionHeader, action: str, path: str, znode: Znode) -> bool:
        """Return whether the change is to be taken back, and note what the selection has matched."""
        selected_by = self._selection.find_range(header.session, action, header.zxid)
        if selected_by is None or not is_in_any_subtree(path, [self._path]):
            return False
        if self._selection.action and znode.stat.czxid == header.zxid:  # created and deleted in one transaction
            return False
        is_protected = is_in_any_subtree(path, self._protected_paths)
        if is_protected and action != "ACLs changed":
            return False
        self.used_ranges.add(selected_by)
        if not self._selection.matches(path):
            return False
        self.has_matching_change = True
        if is_protected:
            self.exempt_paths[path] = "its ACLs were changed, and only the super user may set them back: docs/acls.md"
            return False
        is_own_creation = (write := self._data.get(path)) and write.found is None
        if path != self._path and not is_own_creation and (reason := find_reason_to_keep(path, action)):
            self.exempt_paths[path] = reason
            return False
        return True

    def _finish_creation(self, path: str, unblocked: Znode | None, is_selected: bool) -> bool:
        """Take the unblocking of a parent for a part of its creation, and return whether nothing else is to be noted.

        If the unblocking were taken back by itself, no client could create a child there.
        """
        if (write := self._acls.get(path)) and write.found is None:
            # A restore may also have created the selected znode again, blocked at first.
            is_overtaken = write.is_overtaken and not _is_as_left(write, unblocked, is_data=False)
            self._acls[path] = write._replace(left=unblocked, is_overtaken=is_overtaken)
            return True
        return is_selected

    def _forget_ephemeral(self, path: str) -> None:
        """The selected writes of an ephemeral znode end with that znode."""
        for writes in (self._data, self._acls):
            if (write := writes.get(path)) and write.found and write.found.kind == "ephemeral":
                del writes[path]

    def _note_selected_deletion(self, path: str) -> None:
        if not (self._data[path].found or self._acls[path].found):
            del self._data[path], self._acls[path]
        elif parent_path(path) not in self._needed_parents:
            self._needed_parents.update(list_ancestors([path]))

    def _note_deleted_parent(self, header: TransactionHeader, path: str, znode: Znode) -> None:
        data, acls = self._data.get(path), self._acls.get(path)
        found = _combine(data and data.found, acls and acls.found, znode) or znode
        undone, _ = _keep_later_writes(found, znode, data, acls)
        former = self._deleted_parents.get(path, undone)
        self._deleted_parents[path] = _with_highest_counter(former if _is_empty_parent(znode) else undone, former, znode)
        if header.kind == DELETE_CONTAINER or self._selection.find_range(header.session, "deleted", header.zxid):
            self._deleter_by_parent.pop(path, None)
        elif header.session not in self.restore_sessions and znode.kind != "ephemeral":
            self._deleter_by_parent[path] = header.session
            self._row_ends[header.session] = header

    def observe_live(self, streamed: ZnodesByPath, live: ZnodesByPath) -> None:
        """Note the writes that came after the end of the stream, which has led to the znodes `streamed`."""
        for writes in (self._data, self._acls):
            for path, write in writes.items():
                old, new = streamed.get(path), live.get(path)
                if old and new and old.stat.czxid == new.stat.czxid:
                    is_written = not _has_same_value(old, new, writes is self._data)
                else:
                    is_written = old is not new and not (old is None and _is_empty_parent(new))
                if is_written:
                    writes[path] = write._replace(is_overtaken=True, later_sessions=write.later_sessions or (None,))

    def choose_target(self, streamed: ZnodesByPath, live: ZnodesByPath) -> UndoTarget:
        """Return what the undo leads to. `live` has the `paths` that exist now."""
        self._leave_new_topics(live)
        znodes: dict[str, Znode] = {}
        only_as_parents: dict[str, Znode] = {}  # these come back only if a znode below them does
        created_paths = []
        conflicts: dict[str, Conflict] = {}
        for path in sorted(self._data.keys() | self._acls.keys()):
            data, acls, now = self._data.get(path), self._acls.get(path), live.get(path)
            found = _combine(data and data.found, acls and acls.found, now)
            if found and found.kind == "ephemeral" and not (now and now.stat.czxid == found.stat.czxid):
                continue
            if found and now and data and acls and _is_leaf_with_own_acls(data.empty_parent, found, now):
                data, acls = data._replace(is_overtaken=True), acls._replace(is_overtaken=True)
            writes = [write for write in (data, acls) if write]
            overtaken = [write for write in writes if write.is_overtaken or (write.is_deleted_again and not now)]
            later_change = ""
            if found is None:
                if now and overtaken:
                    later_change = "changed"
                elif now:
                    created_paths.append(path)
            elif now and now.kind == "ephemeral" != found.kind:
                later_change = OCCUPIED_BY_EPHEMERAL
            else:
                found = _with_highest_counter(found, self._deleted_parents.get(path, found))
                if now:
                    znodes[path], later_change = _keep_later_writes(found, now, data, acls)
                else:
                    later_change = "deleted" if overtaken else ""
                    (only_as_parents if overtaken or path in self._emptied_paths else znodes)[path] = found
            if later_change and (open_writes := [write for write in overtaken or writes if not write.is_undone]):
                conflicts[path] = self._make_conflict(path, later_change, open_writes)
        conflicts |= self._leave_deleted_branches(znodes, streamed, live)
        blocked = (path for path, former in self._deleted_parents.items() if path in live and is_blocked(live[path], former))
        for path in {*list_ancestors(znodes), *blocked} - znodes.keys():
            former = self._deleted_parents.get(path)
            if (now := live.get(path)) and former:
                znodes[path] = _with_data_of(former, now) if is_blocked(now, former) else _with_highest_counter(now, former)
            elif now is None and (missing := former or only_as_parents.get(path) or streamed.get(path)):
                znodes[path] = missing
                conflicts.pop(path, None)
        open_conflicts = sorted(conflict for path, conflict in conflicts.items() if path not in self.exempt_paths)
        for path in (self.exempt_paths.keys() & znodes.keys()) - live.keys():  # it comes back with its last value
            del self.exempt_paths[path]
        return UndoTarget(znodes, tuple(created_paths), tuple(open_conflicts))

    def find_blocked_paths(self, live: ZnodesByPath) -> set[str]:
        """Return the znodes that a selected restore has created, and may not have unblocked. Their right ACLs are unknown."""
        return {
            path
            for path, write in self._acls.items()
            if write.found is None and write.sessions[0] in self.restore_sessions
            if (now := live.get(path)) and may_be_blocked(now.acl, now.stat.aversion)
        }

    def _leave_new_topics(self, live: ZnodesByPath) -> None:
        """Forget the selected writes of each Kafka topic that was created since, by any session and with any `--path`.

        With the id of a deleted topic of its name, it would stop at the next election of a controller. It may get that topic's
        settings, but it must not lose its own.
        """
        topics: set[str] = set()
        for path, write in list(self._data.items()):
            now = live.get(path)
            if not (now and now.data and now.stat.czxid >= write.first_zxid and (settings := find_topic_settings(path))):
                continue
            if write.found is None or write.found.data != now.data:
                topics.add(path)
                if settings in self._data and self._data[settings].found is None:
                    del self._data[settings], self._acls[settings]
        for by_path in (self._data, self._acls, self.exempt_paths) if topics else ():
            for path in [path for path in by_path if path in topics or not topics.isdisjoint(list_ancestors([path]))]:
                del by_path[path]
        self.exempt_paths |= dict.fromkeys(sorted(topics), NEW_TOPIC)

    def _leave_deleted_branches(
        self, znodes: dict[str, Znode], streamed: ZnodesByPath, live: ZnodesByPath
    ) -> dict[str, Conflict]:
        """Take out of `znodes` those whose parent another client has deleted, and return a conflict for each such branch."""
        deleters: dict[str, int | None] = {}
        for path in list_ancestors(znodes):
            if now := live.get(path):
                if now.kind == "ephemeral":
                    deleters[path] = now.stat.ephemeral_owner
                elif now.data and path in self._replaced_parents and path in self._deleter_by_parent:
                    deleters[path] = self._deleter_by_parent[path]  # a new job of the same name must not get the old children
            elif path in self._deleter_by_parent:
                deleters[path] = self._deleter_by_parent[path]
            elif path in streamed and streamed[path].kind == "persistent":
                deleters[path] = None
        writes_by_top: dict[str, list[_Write]] = {}
        for path in list(znodes) if deleters else ():
            deleted = [name for name in (path, *list_ancestors([path])) if name in deleters]
            if deleted and path not in live:
                del znodes[path]
                write = self._data.get(path) or self._acls[path]
                writes_by_top.setdefault(deleted[-1], []).append(write._replace(later_sessions=tuple(map(deleters.get, deleted))))
        occupied = {top for top in writes_by_top if top in live and live[top].kind == "ephemeral"}
        return {
            top: self._make_conflict(top, OCCUPIED_BY_EPHEMERAL if top in occupied else "deleted with its branch", writes)
            for top, writes in writes_by_top.items()
        }

    def _make_conflict(self, path: str, later_change: str, writes: Sequence[_Write]) -> Conflict:
        later_sessions = tuple({session: None for write in writes for session in write.later_sessions}) or (None,)
        sessions = tuple({session for write in writes for session in write.sessions})
        row_ends = (self._row_ends[session].zxid for session in later_sessions if session and session in self._row_ends)
        # The command of a conflict has exactly its path, and so would override `known_znodes`.
        has_no_command = later_change == OCCUPIED_BY_EPHEMERAL or find_reason_to_keep(path, "changed")
        until_zxid = 0 if has_no_command else max(row_ends, default=0)
        return Conflict(path, later_change, later_sessions, sessions, min(write.first_zxid for write in writes), until_zxid)


def _note_selected_write(writes: dict[str, _Write], path: str, write: _Write) -> None:
    earlier = writes.get(path)
    if earlier and not earlier.is_overtaken:
        sessions = earlier.sessions if write.sessions[0] in earlier.sessions else earlier.sessions + write.sessions
        write = earlier._replace(left=write.left, sessions=sessions[: MAX_SESSIONS_IN_COMMAND + 1], is_undone=False)
    writes[path] = write


def _with_later_session(write: _Write, session: int) -> _Write:
    is_known = session in write.later_sessions or len(write.later_sessions) > MAX_SESSIONS_IN_COMMAND
    return write if is_known else write._replace(later_sessions=(*write.later_sessions, session))


def _after_restore(write: _Write, new: Znode | None, is_data: bool) -> _Write:
    """A restore can bring back what was found. The undo of a later mistake, or of an undo, can bring back what was left."""
    found, is_overtaken = write.found, not _is_as_left(write, new, is_data)
    is_undone = _has_same_value(found, new, is_data) if found and new else found is new
    if is_undone and found and new and not found.stat.children_ever_created and found.kind == new.kind != "ttl":
        found = new  # so that a second run holds each znode only once
    later_sessions = write.later_sessions if is_overtaken else ()
    return write._replace(
        found=found, is_overtaken=is_overtaken, later_sessions=later_sessions, is_undone=is_undone, is_deleted_again=False
    )


def _after_other_write(write: _Write, old: Znode | None, new: Znode | None, is_data: bool, has_expired: bool) -> _Write:
    """An empty parent may come and go in the place of a deleted znode. Any other new value overtakes the selected writes."""
    if write.left is None and new is None:
        return write._replace(is_deleted_again=not has_expired)
    if write.left is None and old is None and _is_empty_parent(new):
        return write._replace(empty_parent=new, is_deleted_again=False)
    if write.left and old and new and _has_same_value(old, new, is_data):
        return write
    return write._replace(is_overtaken=True)


def _has_same_value(znode: Znode, other: Znode, is_data: bool) -> bool:
    return znode.data_or_none == other.data_or_none if is_data else set(znode.acl) == set(other.acl)


def _is_unblocking(old: Znode | None, new: Znode | None) -> bool:
    """Whether the first change of a znode's ACLs has only added the permission to create children."""
    if not (old and new and (old.stat.aversion, new.stat.aversion) == (0, 1)):
        return False
    return set(old.acl) == set(remove_create_permission(new.acl))


def _is_empty_parent(znode: Znode | None) -> bool:
    """Whether the znode is as a client creates a missing parent: without data, and never written."""
    return znode is not None and not (znode.data or znode.stat.version or znode.stat.aversion) and znode.kind != "ephemeral"


def _has_own_acls(created: Znode | None, found: Znode | None) -> bool:
    return created is not None and found is not None and set(created.acl) not in (set(found.acl), set(OPEN_ACL))


def _is_leaf_with_own_acls(created: Znode | None, found: Znode, now: Znode) -> bool:
    """Whether an empty znode was not created as a parent, but to have its ACLs."""
    return not (now.stat.children_ever_created or found.stat.children_ever_created) and _has_own_acls(created, found)


def _is_as_left(write: _Write, znode: Znode | None, is_data: bool) -> bool:
    # An empty parent that a restore brings back may have the ACLs that a client had set in the meantime.
    if znode is None or (write.left is None and _is_empty_parent(znode) and is_data):
        return write.left is None
    left = write.left or write.empty_parent
    return left is not None and _has_same_value(znode, left, is_data)


def _combine(with_data: Znode | None, with_acls: Znode | None, now: Znode | None) -> Znode | None:
    """Return one znode with the data and the ACLs that were found. What no selected session has replaced is taken from `now`."""
    found = with_acls or with_data
    if found is None or with_data is with_acls or (with_acls is None and now and found.acl == now.acl):
        return found
    return _with_data_of(found, with_data or now or found)._replace(acl=(with_acls or now or found).acl)


def _keep_later_writes(found: Znode, now: Znode, data: _Write | None, acls: _Write | None) -> tuple[Znode, str]:
    """Return the znode to be written, and what somebody else has changed since; "" if all of `found` comes back."""
    later_changes = []
    if data and data.is_overtaken and now.data_or_none != found.data_or_none:
        found = _with_data_of(found, now)
        later_changes.append("data")
    if acls and acls.is_overtaken and set(now.acl) != set(found.acl) and not is_blocked(now, found):
        found = found._replace(acl=now.acl)
        later_changes.append("ACLs")
    return found, f"given other {' and '.join(later_changes)}" if later_changes else ""


def _with_data_of(znode: Znode, other: Znode) -> Znode:
    return znode._replace(data=other.data, data_is_null=other.data_is_null, stat=znode.stat._replace(version=other.stat.version))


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
