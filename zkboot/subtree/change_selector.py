"""Which changes the flags of an undo name."""

from collections.abc import Collection

from zkboot.history.session_selection import SessionRange, SessionSelection
from zkboot.history.znode_paths import is_in_any_subtree
from zkboot.zookeeper.file_formats.transactions import TransactionHeader
from zkboot.zookeeper.file_formats.znode_tree import Znode


class ChangeSelector:
    """A change is named if it fits `--path`, `--session`, `--until` and `--only`, and lies in no protected subtree."""

    def __init__(self, path: str, selection: SessionSelection, protected_paths: Collection[str]) -> None:
        self.path = path
        self.selection = selection
        self._protected_paths = protected_paths
        self._selection_by_pattern = {pattern: selection._replace(patterns=(pattern,)) for pattern in selection.patterns}
        self._used_ranges: set[SessionRange] = set()
        self._used_patterns: set[str] = set()
        self.protected_acl_paths: set[str] = set()  # the protected znodes whose change of ACLs would be named otherwise

    @property
    def idle_ranges(self) -> tuple[SessionRange, ...]:
        """The values of `--session` that have no change in the subtree."""
        return tuple(one for one in self.selection.ranges if one not in self._used_ranges)

    @property
    def idle_patterns(self) -> tuple[str, ...]:
        """The values of `--only` that match no change of the sessions."""
        return tuple(pattern for pattern in self._selection_by_pattern if pattern not in self._used_patterns)

    def list_matching_patterns(self, path: str) -> list[str]:
        return [pattern for pattern, selection in self._selection_by_pattern.items() if selection.matches(path)]

    def names(self, header: TransactionHeader, action: str, path: str, znode: Znode) -> bool:
        """Return whether the flags name this change, and note which of their values have matched."""
        named_by = self.selection.find_range(header.session, action, header.zxid)
        if named_by is None or not is_in_any_subtree(path, [self.path]):
            return False
        if self.selection.action and znode.stat.czxid == header.zxid:  # created and deleted in one transaction
            return False
        is_protected = is_in_any_subtree(path, self._protected_paths)
        if is_protected and action != "ACLs changed":
            return False
        self._used_ranges.add(named_by)
        if self.selection.patterns:
            if not (patterns := self.list_matching_patterns(path)):
                return False
            self._used_patterns.update(patterns)
        if is_protected:
            self.protected_acl_paths.add(path)
        return not is_protected
