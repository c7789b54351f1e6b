"""Cuts each session's changes into runs. A run is what one row of `zkboot history` says, and what its command takes back.

A run begins where a session deletes or overwrites a znode, or changes its ACLs. It ends before a pause, and before the session
writes one of the run's znodes again. So after a right `set` and a wrong one, the second run finds the right data.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import groupby
from operator import attrgetter

from zkboot.restore.znode_events import ZnodeEvent

MAX_PAUSE_SECONDS = 60.0


@dataclass(slots=True)
class Run:
    """Changes of one session, or of the sessions of a shell loop."""

    first: ZnodeEvent
    last: ZnodeEvent
    stretch: int  # the number of gaps in the stream before it; no run crosses a gap
    actions: dict[str, str] = field(default_factory=dict)  # by path
    later_sessions: tuple[int, ...] = ()  # those of a shell loop's further steps

    @property
    def session(self) -> int:
        return self.first.session or 0

    @property
    def top(self) -> str:
        """The top of the smallest subtree that has all its znodes."""
        return find_common_top(self.actions)

    def count_actions(self) -> dict[str, int]:
        return dict(Counter(self.actions.values()))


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
    for zxid, group in groupby((event for event in events if event.is_request), attrgetter("zxid")):
        transaction = list(group)
        first, stretch = transaction[0], find_stretch(zxid)
        run = open_runs.get(first.session)
        if run and (run.stretch != stretch or not (first.command or _continues(run, transaction))):
            yield open_runs.pop(first.session)
            run = None
        if run is None:
            actions = _add_actions({}, transaction)
            if not any((event.command or actions[event.path] != "created") and may_begin_run(event) for event in transaction):
                continue
            open_runs[first.session] = Run(first, transaction[-1], stretch, actions)
        else:
            _add_actions(run.actions, transaction)
            run.last = transaction[-1]
    yield from open_runs.values()


def _continues(run: Run, transaction: Sequence[ZnodeEvent]) -> bool:
    is_after_pause = abs(transaction[0].timestamp - run.last.timestamp) > MAX_PAUSE_SECONDS
    return not is_after_pause and not any(event.path in run.actions for event in transaction)


def _add_actions(actions: dict[str, str], transaction: Iterable[ZnodeEvent]) -> dict[str, str]:
    """One transaction, or one command of zkboot, may write a znode twice. A znode that it has created had no former version."""
    for event in transaction:
        if event.path not in actions or "created" not in (actions[event.path], event.action):
            actions[event.path] = event.action
    return actions
