"""Turns the first backup and the stream into events, and keeps only those that the history needs."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from math import inf

from zkboot.history.restorable_events import EphemeralCreations
from zkboot.history.stream_coverage import StreamGap
from zkboot.history.znode_events import ZnodeEvent, infer_events_from_stat, make_events
from zkboot.stream.point_in_time import RestorePoint
from zkboot.zookeeper.file_formats.log_blocks import LogBlock
from zkboot.zookeeper.file_formats.transactions import decode_header
from zkboot.zookeeper.file_formats.znode_tree import Subtree


def infer_events(tree: Subtree) -> Iterator[tuple[ZnodeEvent, int]]:
    """Yield the events that a backup's tree shows, each with the owner of an ephemeral znode that it creates."""
    for event in sorted(event for name, znode in tree.znodes.items() for event in infer_events_from_stat(name, znode)):
        znode = tree.znodes[event.path]
        yield event, znode.stat.ephemeral_owner if event.action == "created" and znode.kind == "ephemeral" else 0


def replay_events(tree: Subtree, block: LogBlock, commands: Mapping[int, str]) -> Iterator[tuple[ZnodeEvent, int]]:
    """Apply a block to the tree, and yield its events, each with the owner of an ephemeral znode that it creates."""
    for record in block.find_records_containing(tree.relevant_byte_patterns):
        if changes := tree.apply_transaction(record, "the stream"):
            header = decode_header(record)
            yield from make_events(header, changes, commands.get(header.session))


class NeededEvents:
    """Keeps the events that the history needs.

    The time before `since` and before the first gap only has to tell which znodes exist, and which of them are ephemeral. So one
    event stands for each znode of that time, and nothing is kept of a znode that has come and gone.
    """

    def __init__(self, since: RestorePoint, gaps: Sequence[StreamGap]) -> None:
        self._since = since
        self._first_gap_start = min((gap.after_zxid for gap in gaps), default=inf)
        self._existing: dict[str, ZnodeEvent] = {}
        self._later: list[ZnodeEvent] = []
        self.ephemeral_creations: EphemeralCreations = {}
        self.hidden_until = -inf  # the time of the last change that `since` hides

    def add(self, replayed: Iterable[tuple[ZnodeEvent, int]]) -> list[ZnodeEvent]:
        """Note further events, and return those that may be listed."""
        earlier_count = len(self._later)
        for event, owner in replayed:
            if owner:
                self.ephemeral_creations[event.path, event.zxid] = owner
            is_listed = self._since.is_reached_at(event.zxid, event.timestamp)
            if not is_listed and (event.action != "created" or (event.is_request and not owner)):
                self.hidden_until = max(self.hidden_until, event.timestamp)
            # All later events are needed too, even if a leader's clock dates them before `since`.
            if is_listed or event.zxid > self._first_gap_start or self._later:
                self._later.append(event)
            elif event.action == "deleted":
                if forgotten := self._existing.pop(event.path, None):
                    self.ephemeral_creations.pop((forgotten.path, forgotten.zxid), None)
            elif event.action == "created" or event.path not in self._existing:
                self._existing[event.path] = event
        return self._later[earlier_count:]

    def list_events(self) -> list[ZnodeEvent]:
        return [*self._existing.values(), *self._later]
