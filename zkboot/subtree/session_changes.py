"""Follows the stream for `restore --path --session`, and notes all that `undo_target` needs to decide. Neither has any I/O.

The **mistake** is the selected changes. The data and the ACLs of a znode count apart. An undo keeps these invariants:

1. A server accepts its plan: each znode that it creates has a parent, and none that it deletes has a child.
2. It overwrites and deletes no value of another client. Rewriting the same bytes, or creating an empty parent, gives no value.
3. It writes only data that the mistake has replaced, and that the stream shows no other client to replace or delete.
4. It names each znode that keeps a value of the mistake, and each znode or branch whose former value does not come back.
5. It names a conflict only where the work of another client is in the way.
6. A second run writes nothing.
7. The undo of its own session brings back the data and the ACLs that it has found.
8. It lowers no counter of Kafka and revives no request, unless it takes back a restore, or `--path` is exactly that znode.

tests/unit/subtree/test_short_stories.py checks these invariants in every short story.
"""

from collections.abc import Collection

from zkboot.history.session_selection import SessionSelection
from zkboot.history.znode_events import name_action
from zkboot.history.znode_paths import list_ancestors
from zkboot.subtree.change_selector import ChangeSelector
from zkboot.subtree.conflicts import RowEnds
from zkboot.subtree.deleted_parents import FormerParents, ParentDeleters
from zkboot.subtree.diff import ZnodesByPath, may_be_blocked, remove_create_permission
from zkboot.subtree.kept_changes import FallenCounters, KeptChanges
from zkboot.subtree.selected_writes import SelectedWrites
from zkboot.zookeeper.file_formats.transactions import DELETE_CONTAINER, TransactionHeader, ZnodeChange
from zkboot.zookeeper.file_formats.znode_tree import Znode


class SessionChanges:
    """Each change after the restore point is either a part of the mistake, or later work. This class decides which it is."""

    def __init__(self, path: str, selection: SessionSelection, protected_paths: Collection[str]) -> None:
        self.selector = ChangeSelector(path, selection, protected_paths)
        self.kept = KeptChanges(path)
        self.counters = FallenCounters()
        self.writes = SelectedWrites()
        self.ephemeral_writes = SelectedWrites()  # those into the living ephemeral znodes of other sessions
        self.parents = FormerParents()
        self.deleters = ParentDeleters()
        self.row_ends = RowEnds()
        self.restore_sessions: set[int] = set()  # the sessions of `zkboot restore`
        self.deleted_ephemerals: dict[str, Znode] = {}  # those of other sessions

    @property
    def paths(self) -> set[str]:
        """The znodes whose live state the undo needs, with their ancestors."""
        changed = self.writes.paths.union(self.ephemeral_writes.paths, self.deleted_ephemerals, self.kept.reason_by_path)
        return changed.union(list_ancestors(changed))

    @property
    def has_earlier_run(self) -> bool:
        """Whether a restore has already taken back one of the selected changes."""
        return self.writes.has_undone_write or self.ephemeral_writes.has_undone_write

    def observe(self, header: TransactionHeader, change: ZnodeChange, old: Znode | None, new: Znode | None) -> None:
        """Note a change that has turned the znode `old` into `new`."""
        path, znode = change.path or "/", old or new
        if znode is None:
            return
        # A transaction can create a znode, and then write it again. That is part of the creation.
        action = "created" if new and new.stat.czxid == header.zxid else name_action(change)
        is_named = self.selector.names(header, action, path, znode)
        is_restore = header.session in self.restore_sessions
        # If an unblocking were taken back by itself, no client could create a child there.
        if is_restore and _is_unblocking(old, new) and (self.writes.note_unblocking(path, new) or is_named):
            return
        if is_named:
            self.counters.note_named(path, old, new)
        elif not is_restore:
            self.counters.note_count(path, old, new)
        is_selected = is_named and (is_restore or not self.kept.keeps(header, action, path, old, new, self.writes.data.get(path)))
        (self._note_ephemeral if znode.kind == "ephemeral" else self._note_write)(header, action, path, old, new, is_selected)

    def _note_ephemeral(
        self, header: TransactionHeader, action: str, path: str, old: Znode | None, new: Znode | None, is_selected: bool
    ) -> None:
        """The writes into an ephemeral znode end with that znode. It can also take the place of a deleted znode."""
        foreign = old if old and old.stat.ephemeral_owner != header.session else None
        if new is None:
            self.ephemeral_writes.forget([path])
        if not is_selected:
            if self.ephemeral_writes.note_later(header, action, path, old, new, header.session in self.restore_sessions):
                self.row_ends.note_overtaking(header)
            if old is None or new is None:
                self._note_write(header, action, path, old, new, is_selected)
        elif foreign and new:
            self.ephemeral_writes.note_selected(header, action, path, old, new)
        elif foreign:
            self.deleted_ephemerals[path] = foreign

    def _note_write(
        self, header: TransactionHeader, action: str, path: str, old: Znode | None, new: Znode | None, is_selected: bool
    ) -> None:
        is_restore = header.session in self.restore_sessions
        self.deleters.note_write(path, old, new, is_restore, is_selected)
        is_emptied = header.kind == DELETE_CONTAINER and self.parents.note_expiry(path)
        if old and new is None:
            self._note_deletion(header, path, old, is_selected)
        if is_selected or is_emptied:
            self.writes.note_selected(header, action, path, old, new)
            if new is None and path in self.writes.data:
                self.parents.note_selected_deletion(path)
            return
        if self.writes.note_later(header, action, path, old, new, is_restore):
            self.row_ends.note_overtaking(header)
        self.row_ends.note_change(header)

    def _note_deletion(self, header: TransactionHeader, path: str, znode: Znode, is_selected: bool) -> None:
        """Note the deletion of a parent that the undo may need, or whose counter it may need."""
        has_counted = znode.stat.children_ever_created and (is_selected or path in self.writes.data)
        if not (has_counted or self.parents.is_needed(path)):
            return
        if is_selected:
            self.parents.emptied_paths.discard(path)
        writes = self.writes[path]
        self.parents.note_deletion(path, znode, writes)
        if header.kind == DELETE_CONTAINER or self.selector.selection.find_range(header.session, "deleted", header.zxid):
            if not writes.has_wrong_data_only:  # otherwise the znode has only come and gone with the mistake
                self.deleters.forget(path)
        elif header.session not in self.restore_sessions and znode.kind != "ephemeral":
            self.deleters.note_deletion(path, header.session)
            self.row_ends.note_overtaking(header)

    def find_blocked_paths(self, live: ZnodesByPath) -> set[str]:
        """Return the znodes that a selected restore has created, and may not have unblocked. Their right ACLs are unknown."""
        return {
            path
            for path, write in self.writes.acls.items()
            if write.found is None and write.sessions[0] in self.restore_sessions
            if (now := live.get(path)) and may_be_blocked(now.acl, now.stat.aversion)
        }


def _is_unblocking(old: Znode | None, new: Znode | None) -> bool:
    """Whether the first change of a znode's ACLs has only added the permission to create children."""
    if not (old and new and (old.stat.aversion, new.stat.aversion) == (0, 1)):
        return False
    return set(old.acl) == set(remove_create_permission(new.acl))
