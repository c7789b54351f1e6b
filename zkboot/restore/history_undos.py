"""The rows with which `zkboot history` ends: who has changed what, and what takes back only that. The operator chooses a row."""

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Mapping, Sequence
from functools import partial
from types import MappingProxyType
from typing import NamedTuple

from zkboot.restore import shell_loops
from zkboot.restore.session_lives import SessionLife, SessionLives
from zkboot.restore.session_runs import Run
from zkboot.restore.session_selection import SessionSelection, join_into_ranges, select_session, to_unsigned
from zkboot.restore.subtree_diff import is_in_any_subtree
from zkboot.restore.znode_events import ZnodeEvent

NEWEST_ROWS_SHOWN = 3  # of each busy writer, beside its largest row


class ZnodeVersion(NamedTuple):
    """A znode as it was right before a transaction."""

    path: str
    before_zxid: int


class Undo(NamedTuple):
    """One row: the changes in the subtree of `version` that one command takes back.

    Without a `selection`, no session is known, and the command moves the whole subtree back to that version.
    """

    version: ZnodeVersion
    first_event: ZnodeEvent
    last_event: ZnodeEvent
    selection: SessionSelection | None = None
    counts: Mapping[str, int] = MappingProxyType({})  # the number of znodes, by action
    session_count: int = 0
    life: SessionLife = SessionLife()  # of its first session
    may_begin_earlier: bool = False  # `--since` or a gap hides changes that came right before it
    left_out_count: int = 0  # on the first row of a busy writer: its further rows, which are not shown

    @property
    def znode_count(self) -> int:
        return sum(self.counts.values())


class RecursiveDelete(NamedTuple):
    """The row of a deletion, for other programs that read `ZnodeHistory.last_deletion`."""

    first_zxid: int
    descendant_count: int
    session_count: int
    earlier_deletion_count: int  # those of the subtree's earlier rows
    later_write_count: int = 0  # the row's command leaves out no other write


def list_undos(runs: Iterable[Run], lives: SessionLives) -> list[Undo]:
    """Return a row for each run and for each shell loop, oldest first."""
    undos = []
    steps = []
    run_counts: Counter[int] = Counter()
    for run in runs:
        run_counts[run.session] += 1
        if run_counts[run.session] == 1 and shell_loops.may_be_step(run, lives):
            steps.append(run)
        else:
            undos.append(_make_undo(run, lives))
    undos += [_make_undo(step, lives) for step in steps if run_counts[step.session] > 1]
    joined = list(shell_loops.join_loops([step for step in steps if run_counts[step.session] == 1], lives))
    undos += [_make_undo(run, lives) for run in joined if not run.later_sessions]
    loops = [run for run in joined if run.later_sessions]
    if loops:
        all_steps = [_make_undo(step, lives) for step in steps]
        writers = sorted(undos + all_steps, key=_get_unsigned_session)
        undos += [_make_undo(loop, lives)._replace(selection=_select_steps(loop, writers)) for loop in loops]
    return sorted(undos, key=lambda undo: undo.version.before_zxid)


def _make_undo(run: Run, lives: SessionLives) -> Undo:
    version, selection = ZnodeVersion(run.top, run.first.zxid), select_session(run.session, run.last.zxid)
    session_count = 1 + len(run.later_sessions)
    return Undo(version, run.first, run.last, selection, run.count_actions(), session_count, lives.get_life(run.session))


def _get_unsigned_session(undo: Undo) -> int:
    return to_unsigned(undo.first_event.session or 0)


def _select_steps(loop: Run, writers: Sequence[Undo]) -> SessionSelection:
    """Return ranges of ids for a loop's sessions. They leave out each other session that may have done the same meanwhile.

    The `writers` are the rows of single sessions, sorted by session.
    """
    action, top, sessions = loop.first.action, loop.top, (loop.session, *loop.later_sessions)
    find = partial(bisect_left, writers, key=_get_unsigned_session)
    others = (
        _get_unsigned_session(other)
        for first, last in join_into_ranges(sessions, ())
        for other in writers[find(first) : find(last)]
        if other.first_event.zxid <= loop.last.zxid and loop.first.zxid <= other.last_event.zxid
        if action in other.counts or other.first_event.command
        if is_in_any_subtree(other.version.path, [top]) or is_in_any_subtree(top, [other.version.path])
    )
    return SessionSelection(join_into_ranges(sessions, others), loop.last.zxid, action)


def shorten_busy_writers(undos: Sequence[Undo]) -> list[Undo]:
    """Return few rows of each busy writer, and then all other rows. So no writer's rows push those of another out of sight.

    A busy writer is a session with many rows, or the many sessions that have each written nothing but the same znode.
    """
    row_counts = Counter(undo.first_event.session for undo in undos)
    by_writer: dict[Hashable, list[Undo]] = defaultdict(list)
    for undo in undos:
        event = undo.first_event
        is_job = row_counts[event.session] == 1 and undo.znode_count == 1 and not event.command
        by_writer[(event.path, event.action) if is_job else event.session].append(undo)
    of_busy_writers: list[Undo] = []
    others: list[Undo] = []
    for rows in by_writer.values():
        if len(rows) <= NEWEST_ROWS_SHOWN + 1:
            others += rows
            continue
        newest, largest = rows[-NEWEST_ROWS_SHOWN:], max(reversed(rows), key=lambda undo: undo.znode_count)
        first, *later = newest if largest in newest else [largest, *newest]
        of_busy_writers += [first._replace(left_out_count=len(rows) - 1 - len(later)), *later]
    return of_busy_writers + sorted(others, key=lambda undo: undo.version.before_zxid)


def describe_last_deletion(events: Sequence[ZnodeEvent], undos: Sequence[Undo]) -> tuple[ZnodeEvent, RecursiveDelete] | None:
    """Return the last deletion that a row has, with the beginning and the size of that row."""
    deleting = [undo for undo in undos if "deleted" in undo.counts]
    if not deleting:
        return None
    last = max(deleting, key=lambda undo: undo.last_event.zxid)
    deletions = (event for event in reversed(events) if event.action == "deleted" and event.zxid <= last.last_event.zxid)
    deletion = next(deletions, last.last_event)
    earlier_count = sum(undo.counts["deleted"] for undo in deleting if undo.version.before_zxid < last.version.before_zxid)
    descendant_count = last.counts["deleted"] - (deletion.path == last.version.path)
    return deletion, RecursiveDelete(last.version.before_zxid, descendant_count, last.session_count, earlier_count)
