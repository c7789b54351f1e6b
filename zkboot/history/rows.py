"""The rows with which `zkboot history` ends: who has changed what, and what takes back only that. The operator chooses a row."""

from bisect import bisect_left
from collections import Counter
from collections.abc import Hashable, Iterable, Mapping, Sequence
from functools import partial
from types import MappingProxyType
from typing import NamedTuple

from zkboot.history import shell_loops
from zkboot.history.session_lives import SessionLife, SessionLives
from zkboot.history.session_runs import Run
from zkboot.history.session_selection import SessionSelection, join_into_ranges, select_session, to_unsigned
from zkboot.history.znode_events import ZnodeEvent
from zkboot.history.znode_paths import is_in_any_subtree

NEWEST_ROWS_KEPT = 3  # of each busy writer, beside the largest of its older rows


class ZnodeVersion(NamedTuple):
    """A znode as it was right before a transaction."""

    path: str
    before_zxid: int


class Row(NamedTuple):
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
    left_out_count: int = 0  # the further rows of the same busy writer

    @property
    def znode_count(self) -> int:
        return sum(self.counts.values())


class _RunsByWriter:
    """Keeps only a few runs of each writer, so that a busy application fills neither the screen nor the memory."""

    def __init__(self) -> None:
        self.kept: dict[Hashable, list[Run]] = {}
        self.left_out_counts: Counter[Hashable] = Counter()

    def add(self, writer: Hashable, run: Run) -> None:
        runs = self.kept.setdefault(writer, [])
        runs.append(run)
        if len(runs) > 1 + NEWEST_ROWS_KEPT:
            del runs[1 if len(runs[0].actions) > len(runs[1].actions) else 0]
            self.left_out_counts[writer] += 1


def list_rows(runs: Iterable[Run], lives: SessionLives) -> list[Row]:
    """Return a row for each run and for each shell loop, oldest first. Of a busy writer, only a few rows are returned.

    A writer is a session, or else all the sessions that have each written nothing but the same znodes, as a periodic job does.
    """
    by_session = _RunsByWriter()
    for run in runs:
        by_session.add(run.session, run)
    listed: list[tuple[Run, int]] = []  # each with the number of its writer's rows that are left out
    steps: list[Run] = []
    only_runs: list[Run] = []
    for session, kept in by_session.kept.items():
        if len(kept) > 1:
            listed += [(run, by_session.left_out_counts[session]) for run in kept]
        else:
            (steps if shell_loops.may_be_step(kept[0], lives) else only_runs).append(kept[0])
    by_znodes = _RunsByWriter()
    for run in sorted([*only_runs, *shell_loops.join_loops(steps, lives)], key=lambda run: run.first.zxid):
        by_znodes.add((frozenset(run.actions.items()), run.first.command), run)
    listed += [(run, by_znodes.left_out_counts[writer]) for writer, kept in by_znodes.kept.items() for run in kept]
    writers = sorted(by_session.kept.values(), key=_get_unsigned_session)
    rows = []
    for run, left_out_count in sorted(listed, key=lambda row: row[0].first.zxid):
        selection = _select_steps(run, writers) if run.later_sessions else select_session(run.session, run.last.zxid)
        row = Row(ZnodeVersion(run.top, run.first.zxid), run.first, run.last, selection, Counter(run.actions.values()))
        session_count, life = 1 + len(run.later_sessions), lives.get_life(run.session)
        rows.append(row._replace(session_count=session_count, life=life, left_out_count=left_out_count))
    return rows


def _get_unsigned_session(runs: Sequence[Run]) -> int:
    return to_unsigned(runs[0].session)


def _select_steps(loop: Run, writers: Sequence[Sequence[Run]]) -> SessionSelection:
    """Return ranges of ids for a loop's sessions. They leave out each other session that may have done the same meanwhile.

    `writers` has the kept runs of each session, sorted by session. A busy session may have done anything.
    """
    action, top, sessions = loop.first.action, loop.top, (loop.session, *loop.later_sessions)

    def may_do_the_same(run: Run) -> bool:
        if not (run.first.command or action in run.actions.values()):
            return False
        return is_in_any_subtree(run.top, [top]) or is_in_any_subtree(top, [run.top])

    find = partial(bisect_left, writers, key=_get_unsigned_session)
    between = (runs for first, last in join_into_ranges(sessions, ()) for runs in writers[find(first) : find(last)])
    others = (runs[0].session for runs in between if len(runs) > NEWEST_ROWS_KEPT or any(map(may_do_the_same, runs)))
    return SessionSelection(join_into_ranges(sessions, others), loop.last.zxid, action)
