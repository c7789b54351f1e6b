"""The rows with which `zkboot history` ends: who has changed what, and what takes back only that. The operator chooses a row."""

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from types import MappingProxyType
from typing import NamedTuple

from zkboot.history import shell_loops
from zkboot.history.session_lives import SessionLife, SessionLives
from zkboot.history.session_runs import NEW_EFFECTS, TRANSIENT, Run
from zkboot.history.session_selection import REQUEST_BY_ACTION, SessionSelection, join_into_ranges, select_session, to_unsigned
from zkboot.history.znode_events import ZnodeEvent
from zkboot.history.znode_paths import is_in_any_subtree, list_ancestors

MANY_ROWS = 5  # a writer with so many rows is busy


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
    counts: Mapping[str, int] = MappingProxyType({})  # the number of znodes, by the effect on them
    emptied_parent: str = ""  # the highest parent that the server has deleted after these deletions; the command needs its path
    last_part: "Row | None" = None  # if the row may begin with good work: the changes that a second command takes back
    session_count: int = 0
    life: SessionLife = SessionLife()  # of its first session
    may_begin_earlier: bool = False  # `--since` or a gap hides changes that came right before it
    is_of_busy_writer: bool = False

    @property
    def znode_count(self) -> int:
        return sum(self.counts.values())

    @property
    def parts(self) -> list["Row"]:
        """What its commands take back. A session that has deleted all that it created has left nothing to take back."""
        return [part for part in (self, self.last_part) if part and part.counts.keys() != {TRANSIENT}]

    @property
    def only_deletes(self) -> bool:
        """Whether its first command does nothing but delete, because all its znodes are new."""
        return bool(self.counts) and self.counts.keys() <= NEW_EFFECTS

    @property
    def has_former_version(self) -> bool:
        """Whether its path has existed before, and it has done more than create znodes there."""
        creates_path = (self.first_event.action, self.first_event.path) == ("created", self.version.path)
        return not (self.only_deletes or creates_path)

    @property
    def is_creation(self) -> bool:
        """Whether a client has done nothing but create znodes."""
        return self.only_deletes and not self.last_part and not self.first_event.command


def list_rows(runs: Iterable[Run], lives: SessionLives, expiry_zxids: Mapping[str, int]) -> list[Row]:
    """Return a row for each run and for each shell loop. `expiry_zxids` says when the server has last deleted a znode itself."""
    by_session: dict[int, list[Run]] = defaultdict(list)
    for run in runs:
        by_session[run.session].append(run)
    listed: list[Run] = []
    steps: list[Run] = []
    for own in by_session.values():
        (steps if len(own) == 1 and shell_loops.may_be_step(own[0], lives) else listed).extend(own)
    listed += shell_loops.join_loops(steps, lives)
    writers = sorted(by_session.values(), key=_get_unsigned_session)
    periodic_zxids = {run.first.zxid for run in _find_periodic_runs(listed)}

    def make_row(run: Run) -> Row:
        parent = _find_emptied_parent(run, expiry_zxids)
        return Row(
            ZnodeVersion(run.top, run.first.zxid),
            run.first,
            run.last,
            _select_steps(run, parent or run.top, writers) if run.later_sessions else select_session(run.session, run.last.zxid),
            Counter(run.effects.values()),
            parent,
            make_row(run.last_part) if run.last_part else None,
            session_count=1 + len(run.later_sessions),
            life=lives.get_life(run.session),
            is_of_busy_writer=len(by_session[run.session]) >= MANY_ROWS or run.first.zxid in periodic_zxids,
        )

    return [row for row in map(make_row, listed) if row.parts]


def _find_emptied_parent(run: Run, expiry_zxids: Mapping[str, int]) -> str:
    ancestors = list_ancestors([run.top] if "deleted" in run.effects.values() else [])
    return min((path for path in ancestors if expiry_zxids.get(path, 0) > run.first.zxid), key=len, default="")


def _find_periodic_runs(runs: Iterable[Run]) -> Iterator[Run]:
    """Yield the runs of a job that has a new session each time: many rows say the same, and write one znode alike."""
    alike: dict[Hashable, list[Run]] = defaultdict(list)
    for run in runs:
        alike[run.top, bool(run.last_part), frozenset(Counter(run.effects.values()).items())].append(run)
    for group in (group for group in alike.values() if len(group) >= MANY_ROWS):
        counts = Counter(effect for run in group for effect in run.effects.items())
        yield from (run for run in group if any(counts[effect] >= MANY_ROWS for effect in run.effects.items()))


def _get_unsigned_session(runs: Sequence[Run]) -> int:
    return to_unsigned(runs[0].session)


def _select_steps(loop: Run, path: str, writers: Sequence[Sequence[Run]]) -> SessionSelection:
    """Return ranges of ids for a loop's sessions. They leave out each other session that the command for `path` could select.

    `writers` has the runs of each session, sorted by session. `--session` has no kind of change for creations.
    """
    sessions = (loop.session, *loop.later_sessions)
    action = loop.first.action if loop.first.action in REQUEST_BY_ACTION else ""

    def may_be_selected(run: Run) -> bool:
        if action and action not in run.actions:
            return False
        return is_in_any_subtree(run.top, [path]) or is_in_any_subtree(path, [run.top])

    find = partial(bisect_left, writers, key=_get_unsigned_session)
    between = (runs for first, last in join_into_ranges(sessions, ()) for runs in writers[find(first) : find(last)])
    others = (runs[0].session for runs in between if any(map(may_be_selected, runs)))
    return SessionSelection(join_into_ranges(sessions, others), loop.last.zxid, action)
