"""Finds the changes below a znode whose history is read without its descendants."""

from bisect import bisect_left
from collections.abc import Iterator, Mapping, Sequence
from math import inf

from zkboot.history import shell_loops
from zkboot.history.restorable_events import Ephemerals
from zkboot.history.session_lives import SessionLives
from zkboot.history.session_runs import Run
from zkboot.history.znode_events import ZnodeEvent, make_events
from zkboot.history.znode_paths import PROTECTED_PATHS, is_in_any_subtree
from zkboot.stream.point_in_time import RestoreChain, RestorePoint
from zkboot.zookeeper.file_formats.log_blocks import LogBlock
from zkboot.zookeeper.file_formats.transactions import decode_effect, decode_header

# The descendants' deletions are searched for in this time before each deletion of the znode.
SEARCH_SECONDS = 7200.0


class DescendantWatch:
    """Finds the last transaction that may concern a znode below a path, without decoding any transaction."""

    def __init__(self, path: str, since: RestorePoint) -> None:
        self._prefix = f"{path.rstrip('/')}/".encode()
        self._since = since
        self.has_changes = False  # also before `since`
        self.last_zxid = 0

    def note(self, block: LogBlock) -> None:
        if zxid := block.find_last_zxid_containing(self._prefix):
            self.has_changes = True
            if self._since.is_reached_at(zxid, block.timestamp_at(zxid - block.after_zxid - 1)):
                self.last_zxid = zxid


class DescendantSearch:
    """Reads the stream again, for those changes below a znode that the rows of the znode itself need.

    ZooKeeper has no recursive delete: clients delete the descendants one after the other, and then the znode itself. And a row's
    command also takes back what its session has written below the znode between the row's first change and its last.
    """

    def __init__(self, path: str, deletions: Sequence[ZnodeEvent], runs: Sequence[Run]) -> None:
        self._prefix = f"{path.rstrip('/')}/"
        self._path = path
        self._deletions = deletions
        self._runs = sorted(runs, key=_get_end_of_run)
        self._first_zxid = min((run.first.zxid for run in runs), default=inf)
        self._last = max([*deletions, *(run.last for run in runs)], key=lambda event: event.zxid)
        self._ephemerals = Ephemerals()

    def read_events(self, chain: RestoreChain, lives: SessionLives) -> Iterator[ZnodeEvent]:
        for block in chain.stream.read_blocks(chain.spans):
            lives.note_beginnings(block)
            is_needed = block.last_zxid >= self._first_zxid or self._leads_to_deletion(block.after_zxid + 1, lives.read_until)
            events = list(self._decode_events(block, lives.commands)) if is_needed else []
            lives.note_ends(block, events)
            yield from events
            if block.last_zxid >= self._last.zxid and lives.read_until > self._last.timestamp + shell_loops.MAX_EXPIRY_SECONDS:
                return

    def _decode_events(self, block: LogBlock, commands: Mapping[int, str]) -> Iterator[ZnodeEvent]:
        for record in block.find_records_containing([self._prefix.encode()]):
            header = decode_header(record)
            if not (self._leads_to_deletion(header.zxid, header.time_ms / 1000) or self._is_in_run(header.session, header.zxid)):
                continue
            changes = [change for change in decode_effect(record, "the stream").changes if change.path.startswith(self._prefix)]
            for event, owner in make_events(header, changes, commands.get(header.session)):
                is_below = event.path != self._path and not is_in_any_subtree(event.path, PROTECTED_PATHS)
                if is_below and self._ephemerals.follow(event, owner):
                    yield event

    def _leads_to_deletion(self, zxid: int, timestamp: float) -> bool:
        index = bisect_left(self._deletions, zxid, key=lambda deletion: deletion.zxid)
        return index < len(self._deletions) and self._deletions[index].timestamp - timestamp <= SEARCH_SECONDS

    def _is_in_run(self, session: int, zxid: int) -> bool:
        index = bisect_left(self._runs, (session, zxid), key=_get_end_of_run)
        return any(run.session == session and run.first.zxid <= zxid for run in self._runs[index : index + 1])


def _get_end_of_run(run: Run) -> tuple[int, int]:
    return run.session, run.last.zxid
