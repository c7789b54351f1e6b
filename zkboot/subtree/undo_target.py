"""Decides which znodes an undo leads to, from the noted changes and the live znodes. `session_changes` has the invariants."""

from collections import ChainMap
from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from zkboot.history.znode_paths import list_ancestors
from zkboot.subtree.conflicts import Conflict
from zkboot.subtree.deleted_parents import without_data
from zkboot.subtree.diff import ZnodesByPath
from zkboot.subtree.kept_changes import KeptZnodes, is_in_topics, leave_new_topics
from zkboot.subtree.known_znodes import find_reason_to_keep
from zkboot.subtree.selected_writes import Write, ZnodeWrites
from zkboot.subtree.session_changes import SessionChanges
from zkboot.zookeeper.file_formats.znode_tree import Znode

OCCUPIED_BY_EPHEMERAL = "created again as an ephemeral znode"
PROTECTED_ACLS = "its ACLs were changed, and only the super user may set them back: docs/acls.md"


class LiveZnodes(NamedTuple):
    """Those of `SessionChanges.paths` that exist."""

    streamed: ZnodesByPath  # at the end of the stream
    now: ZnodesByPath
    unread_parents: Collection[str]  # the znodes with children that are not in `now`


class UndoTarget(NamedTuple):
    """What the undo leads to. All znodes that it does not name stay as they are."""

    znodes: dict[str, Znode]  # the znodes that the selected sessions have found, and the parents that these need
    deleted_paths: set[str]  # the znodes that the selected sessions have created, and that go
    kept_paths: tuple[str, ...]  # those that stay, for their children or for lack of --delete-newer
    conflicts: tuple[Conflict, ...]
    exempt_paths: dict[str, str]  # the znodes with a change that must stay, each with the reason
    kept_znodes: KeptZnodes


def choose_target(changes: SessionChanges, live: LiveZnodes, delete_newer: bool) -> UndoTarget:
    for writes in (changes.writes, changes.ephemeral_writes):
        writes.note_live(live.streamed, live.now)
    topics = leave_new_topics(changes.writes, live.now)
    draft = _Draft(changes, live)
    for path in changes.ephemeral_writes.paths:
        draft.take_back_ephemeral_writes(path)
    for path in sorted(changes.writes.paths):
        draft.take_back_writes(path)
    draft.leave_deleted_branches()
    draft.add_parents()
    deleted_paths = draft.find_deletable_paths(draft.znodes) if delete_newer else set()

    result = ChainMap(draft.znodes, live.now)  # type: ignore[arg-type]  # it is only read
    doubtful = {
        path: write for path, write in changes.kept.find_doubtful_writes(result).items() if not is_in_topics(path, topics)
    }
    fallen_paths = tuple(path for path in changes.counters.list_paths(result) if not is_in_topics(path, topics))
    reasons = {path: reason for path, reason in changes.kept.reason_by_path.items() if not is_in_topics(path, topics)}
    reasons |= topics | dict.fromkeys(changes.selector.protected_acl_paths, PROTECTED_ACLS)
    returning = (reasons.keys() & draft.znodes.keys()) - live.now.keys() - doubtful.keys()  # each with its last value
    return UndoTarget(
        draft.znodes,
        deleted_paths,
        tuple(sorted(draft.created_paths - deleted_paths)),
        tuple(sorted(conflict for path, conflict in draft.conflicts.items() if path not in reasons)),
        {path: reasons[path] for path in sorted(reasons.keys() - returning)},
        KeptZnodes(doubtful, fallen_paths),
    )


class _Draft:
    """Each znode gets what the selected sessions have found, as far as no later work is in the way. What stays is a conflict."""

    def __init__(self, changes: SessionChanges, live: LiveZnodes) -> None:
        self._changes = changes
        self._live = live
        self._only_as_parents: dict[str, Znode] = {}  # these come back only if a znode below them does
        self.znodes: dict[str, Znode] = {}
        self.created_paths: set[str] = set()  # the znodes that only the selected sessions have written
        self.conflicts: dict[str, Conflict] = {}

    def take_back_ephemeral_writes(self, path: str) -> None:
        writes, now = self._changes.ephemeral_writes[path], self._live.now.get(path)
        if now and (found := writes.combine_found(now)) and found.stat.czxid == now.stat.czxid:
            self._write_again(path, writes, found, now)

    def take_back_writes(self, path: str) -> None:
        writes, now = self._changes.writes[path], self._live.now.get(path)
        found = writes.combine_found(now)
        if found is None:
            if now:
                self._take_back_creation(path, writes)
        elif now and now.kind == "ephemeral":
            self._note_conflict(path, OCCUPIED_BY_EPHEMERAL, _list_overtaken(writes) or writes.parts)
        elif now:
            found = self._changes.parents.with_highest_counter(path, found)
            self._write_again(path, writes.overtake_by_leaf(found, now), found, now)
        else:
            self._create_again(path, writes, self._changes.parents.with_highest_counter(path, found))

    def _take_back_creation(self, path: str, writes: ZnodeWrites) -> None:
        if overtaken := _list_overtaken(writes):
            self._note_conflict(path, "changed", overtaken)
        else:
            self.created_paths.add(path)

    def _write_again(self, path: str, writes: ZnodeWrites, found: Znode, now: Znode) -> None:
        self.znodes[path], later_parts = writes.keep_later_writes(found, now)
        if later_parts:
            self._note_conflict(path, f"given other {' and '.join(later_parts)}", _list_overtaken(writes))
        if writes.is_creation and path not in self.conflicts:
            self._note_shared_creation(path, writes)

    def _create_again(self, path: str, writes: ZnodeWrites, found: Znode) -> None:
        if deleted := [write for write in writes.parts if write.is_overtaken or write.is_deleted_again]:
            self._only_as_parents[path] = found
            self._note_conflict(path, "deleted", deleted)
            return
        if writes.is_creation:
            self._note_shared_creation(path, writes)
        if writes.has_wrong_data_only:
            self._only_as_parents[path] = without_data(found)
        elif path in self._changes.parents.emptied_paths:
            self._only_as_parents[path] = found
        else:
            self.znodes[path] = found

    def _note_shared_creation(self, path: str, writes: ZnodeWrites) -> None:
        """Another client has written one part of a znode that the mistake has created. The other part has no former value."""
        parts = [write._replace(later_sessions=write.former_sessions) for write in writes.parts]
        self.conflicts[path] = self._make_conflict(path, "changed", parts, [path])

    def leave_deleted_branches(self) -> None:
        """Take out the znodes whose parent another client has deleted, and note one conflict for each such branch."""
        deleters = self._find_deleters()
        paths_by_top: dict[str, list[str]] = {}
        writes_by_top: dict[str, list[Write]] = {}
        for path in [path for path in self.znodes if path not in self._live.now] if deleters else ():
            if deleted := [name for name in (path, *list_ancestors([path])) if name in deleters]:
                del self.znodes[path]
                write = self._changes.writes[path].parts[0]._replace(later_sessions=tuple(map(deleters.get, deleted)))
                paths_by_top.setdefault(deleted[-1], []).append(path)
                writes_by_top.setdefault(deleted[-1], []).append(write)
        for top, writes in writes_by_top.items():
            is_occupied = top in self._live.now and self._live.now[top].kind == "ephemeral"
            later_change = OCCUPIED_BY_EPHEMERAL if is_occupied else "deleted with its branch"
            self.conflicts[top] = self._make_conflict(top, later_change, writes, paths_by_top[top])

    def _find_deleters(self) -> dict[str, int | None]:
        parents, now = set(list_ancestors(self.znodes)), self._live.now
        going = self.find_deletable_paths(()) & parents
        staying = {path: self._without_selected_data(path, now[path]) for path in (parents & now.keys()) - going}
        streamed = {path: self._live.streamed[path] for path in (parents & self._live.streamed.keys()) - going}
        return self._changes.deleters.find_deleters(parents, streamed, staying)

    def _without_selected_data(self, path: str, now: Znode) -> Znode:
        """Return the live znode with only that data which a client has written into this very znode."""
        write = self._changes.writes.data.get(path)
        if not (write and write.left) or write.is_overtaken:
            return now
        return write.found if write.found and write.found.stat.czxid == now.stat.czxid else without_data(now)

    def add_parents(self) -> None:
        parents, live = self._changes.parents, self._live
        for path in {*list_ancestors(self.znodes), *parents.find_blocked_paths(live.now)} - self.znodes.keys():
            now = live.now.get(path)
            if parent := parents.choose_parent(path, now) or (None if now else self._find_missing_parent(path)):
                self.znodes[path] = parent
                if now is None:
                    self.conflicts.pop(path, None)
                if parents.has_wrong_acls(path, parent):
                    self.created_paths.add(path)

    def _find_missing_parent(self, path: str) -> Znode | None:
        return self._only_as_parents.get(path) or self._live.streamed.get(path)

    def find_deletable_paths(self, restored_paths: Iterable[str]) -> set[str]:
        """Return the created znodes that have no child that stays or comes back."""
        if not self.created_paths:
            return set()
        staying = {*self._live.unread_parents, *((self._live.now.keys() | restored_paths) - self.created_paths)}
        return self.created_paths - staying - set(list_ancestors(staying))

    def _note_conflict(self, path: str, later_change: str, writes: Sequence[Write]) -> None:
        if open_writes := [write for write in writes if not write.is_undone]:
            self.conflicts[path] = self._make_conflict(path, later_change, open_writes, [path])

    def _make_conflict(self, path: str, later_change: str, writes: Sequence[Write], written_paths: Iterable[str]) -> Conflict:
        later_sessions = tuple({session: None for write in writes for session in write.later_sessions}) or (None,)
        sessions = tuple({session for write in writes for session in write.sessions})
        # The command of a conflict has exactly its path, and so would override `known_znodes`.
        has_no_command = later_change == OCCUPIED_BY_EPHEMERAL or find_reason_to_keep(path, "changed")
        row_end = 0 if has_no_command else self._changes.row_ends.find_last_zxid(later_sessions)
        first_zxids, last_zxids = zip(*((write.first_zxid, write.last_zxid) for write in writes), strict=True)
        patterns = {pattern for name in written_paths for pattern in self._changes.selector.list_matching_patterns(name)}
        until_zxid = row_end and max(row_end, *last_zxids)
        return Conflict(path, later_change, later_sessions, sessions, min(first_zxids), until_zxid, tuple(sorted(patterns)))


def _list_overtaken(writes: ZnodeWrites) -> list[Write]:
    return [write for write in writes.parts if write.is_overtaken]
