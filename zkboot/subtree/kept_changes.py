"""Applies the table of `known_znodes` to the changes that an undo's flags name, and finds what the operator must know of them.

Nothing here guesses which session is the application's. Only the znode's data can prove that a write was not its work.
"""

from collections.abc import Mapping
from types import MappingProxyType
from typing import NamedTuple

from zkboot.history.znode_paths import list_ancestors
from zkboot.subtree.diff import ZnodesByPath
from zkboot.subtree.known_znodes import NEW_TOPIC, KnownZnodes, find_known_znodes, find_topic_settings
from zkboot.subtree.selected_writes import SelectedWrites, Write
from zkboot.zookeeper.file_formats.transactions import TransactionHeader
from zkboot.zookeeper.file_formats.znode_tree import Znode


class DoubtfulWrite(NamedTuple):
    """The last kept writes of a counter or a state. They have raised no number, so they may be the mistake's."""

    first_zxid: int
    last_zxid: int
    sessions: set[int]
    data: bytes
    is_creation: bool  # whether the znode did not exist before


class KeptZnodes(NamedTuple):
    """What an undo has to say about the znodes of Kafka and Solr, besides that it leaves them alone."""

    doubtful_writes: Mapping[str, DoubtfulWrite] = MappingProxyType({})  # by path
    fallen_paths: tuple[str, ...] = ()  # the counters that have gone back, so that Kafka needs its repair


class KeptChanges:
    """A change in the table stays, unless it has provably set a number back, a restore has made it, or `--path` is its znode."""

    def __init__(self, path: str) -> None:
        self._path = path
        self.reason_by_path: dict[str, str] = {}
        self._doubtful_writes: dict[str, DoubtfulWrite] = {}

    def keeps(
        self, header: TransactionHeader, action: str, path: str, old: Znode | None, new: Znode | None, earlier: Write | None
    ) -> bool:
        """Return whether this change of a client stays. `earlier` has the selected writes of the znode's data so far."""
        known = find_known_znodes(path)
        if known is None or action not in known.kept_actions or path == self._path or (earlier and earlier.found is None):
            return False
        if new and not known.is_request:
            # Each write is compared with what the undo would write, so that the undo never lowers a number.
            earlier = earlier if earlier and not earlier.is_overtaken else None
            found = earlier.found if earlier else old
            step = _compare_numbers(known, found, new)
            if step < 0 and (old or not known.may_begin_again):
                return False
            if step <= 0 and (found.data if found else b"") != new.data:
                self._note_doubt(
                    path, old, DoubtfulWrite(header.zxid, header.zxid, {header.session}, new.data, not found), earlier
                )
        self.reason_by_path[path] = known.reason
        return True

    def _note_doubt(self, path: str, old: Znode | None, write: DoubtfulWrite, earlier: Write | None) -> None:
        """Join the write with those right before it, so that one command takes back all of them."""
        if earlier:
            write = write._replace(first_zxid=earlier.first_zxid, sessions=write.sessions.union(earlier.sessions))
        elif (former := self._doubtful_writes.get(path)) and old and former.data == old.data:
            write = former._replace(last_zxid=write.last_zxid, sessions=write.sessions | former.sessions, data=write.data)
        self._doubtful_writes[path] = write

    def find_doubtful_writes(self, result: ZnodesByPath) -> dict[str, DoubtfulWrite]:
        """Return those whose data is still there after the undo."""
        writes = sorted(self._doubtful_writes.items())
        return {path: write for path, write in writes if path in result and result[path].data == write.data}


class FallenCounters:
    """A counter has gone back for good if a named change has lowered or deleted it, and a client has counted on from there."""

    def __init__(self) -> None:
        self._highest_by_path: dict[str, int] = {}  # of the lowered counters
        self._repeated_paths: set[str] = set()

    def note_named(self, path: str, old: Znode | None, new: Znode | None) -> None:
        known = find_known_znodes(path)
        if known is None or (former := known.read_number(old)) is None or (new is None and known.may_begin_again):
            return
        if (number := known.read_number(new)) is None or number < former:
            self._highest_by_path[path] = max(former, self._highest_by_path.get(path, 0))

    def note_count(self, path: str, old: Znode | None, new: Znode | None) -> None:
        """Note the write of another client."""
        if path in self._highest_by_path and new and not (old and old.data == new.data) and self._is_below(path, new, 1):
            self._repeated_paths.add(path)

    def list_paths(self, result: ZnodesByPath) -> list[str]:
        return sorted(
            self._repeated_paths.union(path for path in self._highest_by_path if self._is_below(path, result.get(path)))
        )

    def _is_below(self, path: str, znode: Znode | None, margin: int = 0) -> bool:
        known = find_known_znodes(path)
        number = known.read_number(znode) if known else None
        return number is not None and number < self._highest_by_path[path] + margin


def leave_new_topics(writes: SelectedWrites, live: ZnodesByPath) -> dict[str, str]:
    """Forget the selected writes of each Kafka topic that was created since, by any session and with any `--path`.

    With the id of a deleted topic of its name, it would stop at the next election of a controller. It may get that topic's
    settings, but it must not lose its own. The result has the reason for each such topic.
    """
    topics = {path: NEW_TOPIC for path, write in writes.data.items() if _is_new_topic(path, write, live.get(path))}
    if topics:
        writes.forget([path for path in map(find_topic_settings, topics) if path in writes.data and not writes.data[path].found])
        writes.forget([path for path in writes.paths if is_in_topics(path, topics)])
    return topics


def is_in_topics(path: str, topics: Mapping[str, str]) -> bool:
    return path in topics or any(name in topics for name in list_ancestors([path]))


def _is_new_topic(path: str, write: Write, now: Znode | None) -> bool:
    if not (now and now.data and now.stat.czxid >= write.first_zxid and find_topic_settings(path)):
        return False
    return write.found is None or write.found.data != now.data


def _compare_numbers(known: KnownZnodes, found: Znode | None, new: Znode) -> int:
    """Return by how much a write has raised the znode's number; 0 if that is unknown. Any first number is a step forward."""
    former, number = known.read_number(found), known.read_number(new)
    if number is None:
        return 0
    if former is None:
        return 0 if found and found.data else 1
    return number - former
