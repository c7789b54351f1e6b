"""Cuts each session's changes into runs. A run is what one row of `zkboot history` says, and what its command takes back.

A run begins where a session deletes or overwrites a znode, or changes its ACLs. It ends before a pause, and before the session
writes one of the run's znodes again. So after a right `set` and a wrong one, the second run finds the right data. If the session
has turned to another action in between, the run ends there:

    set /app/b | delete /app/a, delete /app/b, delete /app
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import groupby, islice
from operator import attrgetter
from typing import NamedTuple

from zkboot.history.znode_events import ZnodeEvent

MAX_PAUSE_SECONDS = 60.0


class _Turn(NamedTuple):
    """Where a run's session has last turned to another action."""

    before: ZnodeEvent
    first: ZnodeEvent
    earlier_znode_count: int


@dataclass(slots=True)
class Run:
    """Changes of one session, or of the sessions of a shell loop."""

    first: ZnodeEvent
    last: ZnodeEvent
    stretch: int  # the number of gaps in the stream before it; no run crosses a gap
    actions: dict[str, str] = field(default_factory=dict)  # by path
    later_sessions: tuple[int, ...] = ()  # those of a shell loop's further steps
    turn: _Turn | None = None
    follows_other_writes: bool = False  # whether its session has made changes that begin no run, such as creations

    @property
    def session(self) -> int:
        return self.first.session or 0

    @property
    def top(self) -> str:
        """The top of the smallest subtree that has all its znodes."""
        return find_common_top(self.actions)


def find_common_top(paths: Iterable[str]) -> str:
    remaining = iter(paths)
    top = next(remaining).rstrip("/")
    for path in remaining:
        while not f"{path}/".startswith(f"{top}/"):
            top = top.rpartition("/")[0]
    return top or "/"


def cut_into_runs(
    events: Iterable[ZnodeEvent], find_stretch: Callable[[int], int], may_begin_run: Callable[[ZnodeEvent], bool]
) -> Iterator[Run]:
    """Yield the runs of the clients' requests among the `events`, each as soon as it has ended."""
    open_runs: dict[int | None, Run] = {}
    other_writers = set()
    for zxid, group in groupby((event for event in events if event.is_request), attrgetter("zxid")):
        transaction = list(group)
        first, stretch = transaction[0], find_stretch(zxid)
        run = open_runs.get(first.session)
        if run and (run.stretch != stretch or (_is_after_pause(run, first) and not first.command)):
            yield open_runs.pop(first.session)
        elif run and not first.command and (repeated := {run.actions.get(event.path) for event in transaction} - {None}):
            turn = run.turn
            if turn and first.action == turn.first.action != "created" and first.action not in repeated:
                yield _take_run_before_turn(run, turn)
            else:
                yield open_runs.pop(first.session)
        if run := open_runs.get(first.session):
            _extend(run, transaction)
            continue
        actions = _add_actions({}, transaction)
        if any((event.command or actions[event.path] != "created") and may_begin_run(event) for event in transaction):
            open_runs[first.session] = Run(
                first, transaction[-1], stretch, actions, follows_other_writes=first.session in other_writers
            )
        else:
            other_writers.add(first.session)
    yield from open_runs.values()


def _is_after_pause(run: Run, event: ZnodeEvent) -> bool:
    return abs(event.timestamp - run.last.timestamp) > MAX_PAUSE_SECONDS


def _extend(run: Run, transaction: Sequence[ZnodeEvent]) -> None:
    first = transaction[0]
    if any(event.action != first.action for event in transaction):
        run.turn = None
    elif first.action != run.last.action:
        run.turn = _Turn(run.last, first, len(run.actions))
    _add_actions(run.actions, transaction)
    run.last = transaction[-1]


def _take_run_before_turn(run: Run, turn: _Turn) -> Run:
    """Return the part of a run before its turn. The run goes on with the rest."""
    actions = iter(run.actions.items())
    earlier = Run(run.first, turn.before, run.stretch, dict(islice(actions, turn.earlier_znode_count)))
    run.first, run.actions, run.turn = turn.first, dict(actions), None
    return earlier


def _add_actions(actions: dict[str, str], transaction: Iterable[ZnodeEvent]) -> dict[str, str]:
    """One transaction, or one command of zkboot, may write a znode twice. A znode that it has created had no former version."""
    for event in transaction:
        if event.path not in actions or "created" not in (actions[event.path], event.action):
            actions[event.path] = event.action
    return actions
