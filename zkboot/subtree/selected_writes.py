"""What the selected sessions have found in each znode, and whether somebody else has written that znode since.

The data and the ACLs of a znode count apart:

    the writes of one znode's data                 what was found    overtaken
    A, wrong                                       A                 no
    A, wrong, the same bytes by somebody else      A                 no
    A, wrong, B                                    A                 yes
    A, wrong, B, wrong                             B                 no
    A, wrong, B, a restore that takes B back       A                 no
    A, wrong, a restore that writes A, B           A                 yes, but it is undone, so B is no conflict
    A, wrongly deleted, an empty parent            A                 no
"""

from collections.abc import Iterable
from typing import NamedTuple, TypeVar

from zkboot.subtree.conflicts import MAX_SESSIONS_IN_COMMAND
from zkboot.subtree.diff import ZnodesByPath, is_blocked
from zkboot.zookeeper.file_formats.transactions import DELETE_CONTAINER, TransactionHeader
from zkboot.zookeeper.file_formats.znode_tree import OPEN_ACL, Znode

_Session = TypeVar("_Session", bound=int | None)


class Write(NamedTuple):
    """The selected writes of a znode's data, or of its ACLs. None stands for a znode that does not exist."""

    found: Znode | None
    left: Znode | None
    first_zxid: int
    last_zxid: int
    sessions: tuple[int, ...]
    is_overtaken: bool = False  # whether somebody else has written since
    later_sessions: tuple[int | None, ...] = ()  # as in `Conflict`
    is_undone: bool = False  # whether a restore has brought back what was found, so that later writes are no conflict
    empty_parent: Znode | None = None  # what a client has created in the place of the deleted znode
    is_deleted_again: bool = False  # whether a client's znode has come and gone there; it counts only while none is there
    former_sessions: tuple[int | None, ...] = ()  # who had overtaken earlier selected writes with what was found

    @property
    def is_in_conflict(self) -> bool:
        """Whether a later write may keep the undo from bringing back what was found."""
        is_in_the_way = self.is_overtaken or self.is_deleted_again or _has_own_acls(self.empty_parent, self.found)
        return is_in_the_way and not self.is_undone

    def after_selected_write(self, write: "Write") -> "Write":
        if self.is_overtaken:
            return write._replace(former_sessions=self.later_sessions)
        sessions = _with_session(self.sessions, write.sessions[0])
        return self._replace(left=write.left, last_zxid=write.last_zxid, sessions=sessions, is_undone=False)

    def after_restore(self, new: Znode | None, is_data: bool) -> "Write":
        """A restore can bring back what was found. The undo of a later mistake, or of an undo, can bring back what was left."""
        found, is_overtaken = self.found, not self.is_as_left(new, is_data)
        is_undone = _has_same_value(found, new, is_data) if found and new else found is new
        if is_undone and found and new and not found.stat.children_ever_created and found.kind == new.kind != "ttl":
            found = new  # so that a second run holds each znode only once
        later_sessions = self.later_sessions if is_overtaken else ()
        return self._replace(
            found=found, is_overtaken=is_overtaken, later_sessions=later_sessions, is_undone=is_undone, is_deleted_again=False
        )

    def after_other_write(self, old: Znode | None, new: Znode | None, is_data: bool, has_expired: bool) -> "Write":
        """Empty parents and ephemeral znodes may come and go in the place of a deleted znode. Any other new value overtakes."""
        if self.left is None and (new is None or new.kind == "ephemeral"):
            return self._replace(is_deleted_again=not has_expired)
        if self.left is None and old is None and is_empty_parent(new):
            return self._replace(empty_parent=new, is_deleted_again=False)
        if self.left and old and new and _has_same_value(old, new, is_data):
            return self
        return self._replace(is_overtaken=True)

    def is_as_left(self, znode: Znode | None, is_data: bool) -> bool:
        # An empty parent that a restore brings back may have the ACLs that a client had set in the meantime.
        if znode is None or (self.left is None and is_empty_parent(znode) and is_data):
            return self.left is None
        left = self.left or self.empty_parent
        return left is not None and _has_same_value(znode, left, is_data)


class ZnodeWrites(NamedTuple):
    """The selected writes of one znode. None stands for a part that no selected session has written."""

    data: Write | None
    acls: Write | None

    @property
    def parts(self) -> list[Write]:
        return [write for write in self if write]

    @property
    def is_creation(self) -> bool:
        """Whether the selected sessions have created the znode, so that its data or its ACLs have no former value."""
        return any(write.found is None for write in self.parts)

    @property
    def has_found_nothing(self) -> bool:
        return all(write.found is None for write in self.parts)

    @property
    def has_wrong_data_only(self) -> bool:
        """Whether the selected sessions have created the znode, and nobody else has given it data."""
        return self.data is not None and self.data.found is None and not self.data.is_overtaken

    def combine_found(self, now: Znode | None) -> Znode | None:
        """Return one znode with the data and the ACLs that were found. A part that was not found is taken from `now`."""
        with_data, with_acls = self.data and self.data.found, self.acls and self.acls.found
        found = with_acls or with_data
        if found is None or with_data is with_acls or (with_acls is None and now and found.acl == now.acl):
            return found
        return with_data_of(found, with_data or now or found)._replace(acl=(with_acls or now or found).acl)

    def keep_later_writes(self, found: Znode, now: Znode) -> tuple[Znode, list[str]]:
        """Return `found` with the parts of `now` that somebody else has written since, and the names of these parts."""
        data, acls = self
        later_parts = []
        if data and data.is_overtaken and now.data_or_none != found.data_or_none:
            found = with_data_of(found, now)
            later_parts.append("data")
        if acls and acls.is_overtaken and set(now.acl) != set(found.acl) and not is_blocked(now, found):
            found = found._replace(acl=now.acl)
            later_parts.append("ACLs")
        return found, later_parts

    def overtake_by_leaf(self, found: Znode, now: Znode) -> "ZnodeWrites":
        """Take an empty znode for somebody's work if it was not created as a parent, but to have its own ACLs."""
        data, acls = self
        is_leaf = not (now.stat.children_ever_created or found.stat.children_ever_created)
        if data and acls and is_leaf and _has_own_acls(data.empty_parent, found):
            return ZnodeWrites(data._replace(is_overtaken=True), acls._replace(is_overtaken=True))
        return self


class SelectedWrites:
    """The `Write` of the data, and that of the ACLs, of each znode that the selected sessions have written."""

    def __init__(self) -> None:
        self.data: dict[str, Write] = {}
        self.acls: dict[str, Write] = {}
        self._parts_by_action = {"changed": (self.data,), "ACLs changed": (self.acls,)}
        self._parts = (self.data, self.acls)

    def __getitem__(self, path: str) -> ZnodeWrites:
        return ZnodeWrites(self.data.get(path), self.acls.get(path))

    @property
    def paths(self) -> set[str]:
        return self.data.keys() | self.acls.keys()

    @property
    def has_undone_write(self) -> bool:
        return any(write.is_undone for writes in self._parts for write in writes.values())

    def note_selected(self, header: TransactionHeader, action: str, path: str, old: Znode | None, new: Znode | None) -> None:
        write = Write(old, new, header.zxid, header.zxid, (header.session,))
        for writes in self._parts_by_action.get(action, self._parts):
            earlier = writes.get(path)
            writes[path] = earlier.after_selected_write(write) if earlier else write
        if new is None and not (self.data[path].found or self.acls[path].found):
            self.forget([path])

    def note_later(
        self, header: TransactionHeader, action: str, path: str, old: Znode | None, new: Znode | None, is_restore: bool
    ) -> bool:
        """Note a change that is not selected, and return whether it may be in the way of the undo."""
        is_in_the_way = False
        if old is None and not is_restore and is_empty_parent(new):
            self._forget_acls_of_empty_parents(path)
        for writes in self._parts_by_action.get(action, self._parts):
            if write := writes.get(path):
                if is_restore:
                    write = write.after_restore(new, writes is self.data)
                else:
                    write = write.after_other_write(old, new, writes is self.data, header.kind == DELETE_CONTAINER)
                if write.is_in_conflict:
                    write = write._replace(later_sessions=_with_session(write.later_sessions, header.session))
                    is_in_the_way = True
                # One object for the data and the ACLs saves memory in a second run.
                writes[path] = self.data[path] if write == self.data.get(path) else write
        if is_restore and old is None:
            self._note_returned_acls(path, new)
        return is_in_the_way

    def _forget_acls_of_empty_parents(self, path: str) -> None:
        """ACLs that a client has given to an empty parent end with that znode, unless it has had a client's data too."""
        data, acls = self[path]
        if data and acls and acls.is_overtaken and not (data.left or acls.left or data.is_overtaken):
            self.acls[path] = acls._replace(is_overtaken=False)

    def _note_returned_acls(self, path: str, created: Znode | None) -> None:
        """A client's data in a znode that the selected sessions have created comes back with the ACLs of that creation."""
        data, acls = self[path]
        if data and acls and data.found and data.is_undone and not (acls.found or acls.left):
            self.acls[path] = acls._replace(left=created, is_overtaken=False, later_sessions=())

    def note_unblocking(self, path: str, unblocked: Znode | None) -> bool:
        """Take the unblocking of a created parent for a part of its creation. Return whether that creation is selected."""
        if (write := self.acls.get(path)) is None or write.found:
            return False
        # A restore may also have created the selected znode again, blocked at first.
        is_overtaken = write.is_overtaken and not write.is_as_left(unblocked, is_data=False)
        self.acls[path] = write._replace(left=unblocked, is_overtaken=is_overtaken)
        return True

    def note_live(self, streamed: ZnodesByPath, live: ZnodesByPath) -> None:
        """Note the writes that came after the end of the stream, which has led to the znodes `streamed`."""
        for writes in self._parts:
            for path, write in writes.items():
                if _is_written(streamed.get(path), live.get(path), writes is self.data):
                    writes[path] = write._replace(is_overtaken=True, later_sessions=write.later_sessions or (None,))

    def forget(self, paths: Iterable[str]) -> None:
        for path in paths:
            for writes in self._parts:
                writes.pop(path, None)


def is_empty_parent(znode: Znode | None) -> bool:
    """Whether the znode is as a client creates a missing parent: without data, and never written."""
    return znode is not None and not (znode.data or znode.stat.version or znode.stat.aversion) and znode.kind != "ephemeral"


def with_data_of(znode: Znode, other: Znode) -> Znode:
    return znode._replace(data=other.data, data_is_null=other.data_is_null, stat=znode.stat._replace(version=other.stat.version))


def _is_written(old: Znode | None, new: Znode | None, is_data: bool) -> bool:
    if old and new and old.stat.czxid == new.stat.czxid:
        return not _has_same_value(old, new, is_data)
    return old is not new and not (old is None and is_empty_parent(new))


def _with_session(sessions: tuple[_Session, ...], session: _Session) -> tuple[_Session, ...]:
    return sessions if session in sessions or len(sessions) > MAX_SESSIONS_IN_COMMAND else (*sessions, session)


def _has_same_value(znode: Znode, other: Znode, is_data: bool) -> bool:
    return znode.data_or_none == other.data_or_none if is_data else set(znode.acl) == set(other.acl)


def _has_own_acls(created: Znode | None, found: Znode | None) -> bool:
    return created is not None and found is not None and set(created.acl) not in (set(found.acl), set(OPEN_ACL))
