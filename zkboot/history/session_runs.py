"""Cuts each session's changes into runs. A run is all that a session has done without a pause, and is one row of `history`.

A run may have good work before the mistake, so it also has a last part. A part begins where the session deletes or overwrites a
znode, or changes its ACLs. The next part begins where it does so to a znode of that part. So after a right `set` and a wrong one,
the last part finds the right data. If the session has turned to another action in between, the part begins there:

    create /app/c | set /app/b | delete /app/a, delete /app/b, delete /app/c, delete /app
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import reduce
from itertools import groupby
from operator import attrgetter

from zkboot.history.znode_events import ZnodeEvent

MAX_PAUSE_SECONDS = 60.0
TRANSIENT = "created and deleted"
REPLACED = "deleted and created"
NEW_EFFECTS = frozenset({"created", TRANSIENT})  # those on a znode that the run has not found


@dataclass(slots=True)
class Run:
    """Changes of one session, or of the sessions of a shell loop."""

    first: ZnodeEvent
    last: ZnodeEvent
    stretch: int  # the number of gaps in the stream before it; no run crosses a gap
    top: str  # the top of the smallest subtree that has all its znodes
    effects: dict[str, str] = field(default_factory=dict)  # by path: what its changes amount to, mostly one action
    actions: tuple[str, ...] = ()  # each action that occurs in it
    later_sessions: tuple[int, ...] = ()  # those of a shell loop's further steps
    last_part: "Run | None" = None  # only if that is less than the whole run

    @property
    def session(self) -> int:
        return self.first.session or 0

    def extend(self, transaction: Sequence[ZnodeEvent]) -> None:
        for event in transaction:
            self.effects[event.path] = _combine(self.effects.get(event.path), event.action)
            if event.action not in self.actions:
                self.actions += (event.action,)
            self.top = _widen_top(self.top, event.path)
        self.last = transaction[-1]


def _combine(effect: str | None, action: str) -> str:
    if effect in NEW_EFFECTS:
        return TRANSIENT if action == "deleted" else "created"
    if effect in (None, action) or action == "deleted":
        return action
    return REPLACED if effect == REPLACED or (effect, action) == ("deleted", "created") else "changed"


def _widen_top(top: str, path: str) -> str:
    while top != "/" and not f"{path}/".startswith(f"{top}/"):
        top = top.rpartition("/")[0] or "/"
    return top


def find_common_top(paths: Iterable[str]) -> str:
    return reduce(_widen_top, paths)


def _make_run(transaction: Sequence[ZnodeEvent], stretch: int) -> Run:
    run = Run(transaction[0], transaction[0], stretch, transaction[0].path)
    run.extend(transaction)
    return run


class _OpenRun:
    """Follows a run and its last part. It keeps no events in between, because an application may write for days."""

    def __init__(self, transaction: Sequence[ZnodeEvent], stretch: int) -> None:
        self.whole = _make_run(transaction, stretch)
        self._part = None if _only_creates(self.whole) else self.whole
        self._since_turn: Run | None = None  # the end of the part, from where the session has last turned to another action
        self._awaits_part = self._part is None

    def extend(self, transaction: Sequence[ZnodeEvent]) -> None:
        if not self.whole.first.command:  # a command of zkboot is one piece
            self._follow_part(transaction)
        self.whole.extend(transaction)

    def _follow_part(self, transaction: Sequence[ZnodeEvent]) -> None:
        part, turn, action = self._part, self._since_turn, transaction[0].action
        repeated = {part.effects[event.path] for event in transaction if event.path in part.effects} if part else set()
        is_uniform = all(event.action == action for event in transaction)
        if turn and repeated and action == turn.first.action != "created" and action not in repeated:
            self._part, self._since_turn = turn, None
        elif repeated or self._awaits_part:
            following = _make_run(transaction, self.whole.stretch)
            self._since_turn, self._awaits_part = None, _only_creates(following)
            if not self._awaits_part:
                self._part = following
                return
        elif part and action != part.last.action and is_uniform:
            self._since_turn = _make_run(transaction, part.stretch)
        elif turn and is_uniform:
            turn.extend(transaction)
        else:
            self._since_turn = None
        if self._part and self._part is not self.whole:
            self._part.extend(transaction)

    def close(self) -> Run:
        if self._part is not self.whole and not self.whole.first.command:
            self.whole.last_part = self._part
        return self.whole


def _only_creates(run: Run) -> bool:
    return NEW_EFFECTS.issuperset(run.effects.values())


def cut_into_runs(events: Iterable[ZnodeEvent], find_stretch: Callable[[int], int]) -> Iterator[Run]:
    """Yield the runs of the clients' requests among the `events`, each as soon as it has ended."""
    open_runs: dict[int | None, _OpenRun] = {}
    for zxid, group in groupby((event for event in events if event.is_request), attrgetter("zxid")):
        transaction = list(group)
        first, stretch = transaction[0], find_stretch(zxid)
        run = open_runs.get(first.session)
        if run and run.whole.stretch == stretch and (first.command or not _is_after_pause(run.whole, first)):
            run.extend(transaction)
            continue
        if run:
            yield run.close()
        open_runs[first.session] = _OpenRun(transaction, stretch)
    yield from (run.close() for run in open_runs.values())


def _is_after_pause(run: Run, event: ZnodeEvent) -> bool:
    return abs(event.timestamp - run.last.timestamp) > MAX_PAUSE_SECONDS
