"""The model of the tree, and the judgement of what happened to it. Nothing here does I/O, or knows zkboot's code.

One client writes. On each new connection it first reads the whole tree: a *sight*. From one sight to the next, the tree may
change only by the client's own writes, by what an operator has ordered, and by a loss that the manual allows and zkboot has
told. A tree counts here as the set of the writes that it has; `znodes.py` judges each znode.
"""

from collections.abc import Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from itertools import pairwise
from typing import NamedTuple

LAST_SECONDS = 4.0  # the manual's figure
BUSY = "but the machine was too busy to tell whose fault that is"


class Write(NamedTuple):
    """An acknowledged write, named like the znode if it made one. `at` is in seconds, of which the machine had `stalled`."""

    name: str
    zxid: int
    at: float = 0.0
    stalled: float = 0.0


class Sight(NamedTuple):
    """The tree at the beginning of a connection, and the writes that were acknowledged on that connection."""

    epoch: int
    names: frozenset[str]
    session_ended: bool  # since the former sight
    writes: list[Write]
    faults: Sequence[str] = ()  # of its znodes

    @property
    def tree(self) -> frozenset[str]:
        return self.names | {write.name for write in self.writes}


class Order(NamedTuple):
    """An operator's restore: the tree that was asked for, and whether the command has said that it is done."""

    tree: frozenset[str]
    done: bool


class Generation(NamedTuple):
    """What zkboot says of a generation. Its servers lead in epochs above `epoch`."""

    number: int
    epoch: int
    whole: bool = True  # "nothing was lost"
    zxid: int = 0  # "writes after this transaction may be missing"
    order: Order | None = None


class Excuse(NamedTuple):
    """In this generation something happened after which the manual allows a loss."""

    generation: int
    seconds: float = LAST_SECONDS  # of writes


@dataclass
class History:
    sights: Sequence[Sight]
    generations: Sequence[Generation]
    unanswered: Set[str] = frozenset()  # these writes may have been carried out, or not
    excuses: Sequence[Excuse] = ()
    hidden: Sequence[str] = ()  # a member whose tree differs may lack these writes, until the operator has replaced it
    writes: Mapping[str, Write] = field(init=False)

    def __post_init__(self) -> None:
        self.writes = {write.name: write for sight in self.sights for write in sight.writes}
        for name in self.writes.keys() & self.hidden:
            self.sights = list(self._showing(name))

    def _showing(self, name: str) -> Iterator[Sight]:
        """Yield the sights, with this write in each that has its generation, or a later write of that generation."""
        (first,) = (place for place, sight in enumerate(self.sights) if self.writes[name] in sight.writes)
        same = [sight for sight in self.sights[first:] if self.generation_of(sight) == self.generation_of(self.sights[first])]
        later = {write.name for sight in same for write in sight.writes if write.zxid > self.writes[name].zxid}
        for place, sight in enumerate(self.sights):
            shown = place > first and (sight in same or sight.names & later)
            yield sight._replace(names=sight.names | {name}) if shown else sight

    def generation_of(self, sight: Sight) -> int:
        return max(one.number for one in self.generations if one.epoch < sight.epoch)

    @property
    def lost(self) -> int:
        """How many acknowledged writes the last tree lacks."""
        return len(self.writes.keys() - self.sights[-1].tree)

    @property
    def went_back(self) -> bool:
        """Whether the client has lost a znode or its session."""
        return any(later.session_ended or former.tree - later.names for former, later in pairwise(self.sights))


def wrongs(history: History) -> Iterator[str]:
    """Yield each broken promise, as a sentence."""
    for sight in [sight for sight in history.sights if sight.faults][:1]:  # later sights would repeat them
        yield from (f"in generation {history.generation_of(sight)}, {fault}" for fault in sight.faults)
    for former, later in pairwise(history.sights):
        first, last = history.generation_of(former), history.generation_of(later)
        if last < first:
            yield f"generation {last} serves again, after generation {first}"
            continue
        begun = [one for one in history.generations if first < one.number <= last]
        excuses = [one.seconds for one in history.excuses if begun and first <= one.generation <= last]
        excuses += [LAST_SECONDS for one in begun if one.order and not one.order.done]  # the operator has given them up
        readings = [
            list(_of_step(history, tree, later, since, max(excuses, default=0)))
            for tree, since in _sources(history, former, begun)
        ]
        found = [*min(readings, key=len), *_of_sessions(later, begun, bool(excuses))]
        yield from (f"in generation {last}, {wrong}" for wrong in found)


def _sources(history: History, former: Sight, begun: Sequence[Generation]) -> Iterator[tuple[Set[str], Sequence[Generation]]]:
    """Yield the trees that may go on, each with the generations after it. A restore that was interrupted may count, or not."""
    for place, one in reversed(list(enumerate(begun))):
        if one.order:
            yield one.order.tree - _beyond_reach(history, one), begun[place + 1 :]
            if one.order.done:
                return
    yield former.tree, begun


def _beyond_reach(history: History, restored: Generation) -> set[str]:
    """Return the writes that no restore brings back: an earlier generation has lost them, and has named the same transaction."""
    earlier = (one for one in history.generations if one.number < restored.number and not one.order and not one.whole)
    if restored.zxid not in {one.zxid for one in earlier}:
        return set()
    return {write.name for write in history.writes.values() if write.zxid > restored.zxid}


def _of_step(history: History, tree: Set[str], sight: Sight, begun: Sequence[Generation], allowed: float) -> Iterator[str]:
    if foreign := sight.names - tree - history.unanswered:
        yield f"the tree has {_some(foreign)} of another history"
    if not (gone := tree - sight.names - history.unanswered):
        return
    lost = [history.writes[name] for name in gone if name in history.writes]
    kept = [history.writes[name] for name in tree - gone if name in history.writes]
    told = [one.zxid for one in begun if not one.whole]
    if not sight.names:
        yield "the tree is empty"
    if not told:
        yield f"{_some(gone)} are gone, and zkboot says that nothing was lost"
    elif early := {write.name for write in lost if write.zxid <= min(told)} | (gone - history.writes.keys()):
        yield f"{_some(early)} are gone, and zkboot says that only writes after {min(told):#x} may be missing"
    elif not allowed:
        yield f"{_some(gone)} are gone, although the manual says that nothing is lost"
    elif (seconds := max(write.at for write in lost) - min(write.at for write in lost)) > allowed:
        stalled = max(write.stalled for write in lost) - min(write.stalled for write in lost)
        doubt = f", {BUSY}" * (seconds - stalled <= allowed)
        yield f"the writes of {seconds:.1f} s are gone, {_some(gone)}, not only those of the last {allowed:g} s{doubt}"
    if lost and (after := {write.name for write in kept if write.zxid > min(write.zxid for write in lost)}):
        yield f"the history has a hole: {_some(after)} came after writes that are gone"


def _of_sessions(sight: Sight, begun: Sequence[Generation], excused: bool) -> Iterator[str]:
    if sight.session_ended and all(one.whole for one in begun):
        yield "the session has ended, and zkboot says that nothing was lost"
    elif sight.session_ended and not excused and not any(one.order for one in begun):
        yield "zkboot has ended the sessions, although the manual says that nothing is lost"
    elif not sight.session_ended and begun and not begun[-1].whole:
        yield "the session lives on, and zkboot says that all sessions were ended"


def of_status(history: History, status: str) -> Iterator[str]:
    """Yield what is untrue in the output of `zkboot status` at the end."""
    if history.went_back and "lost period" not in status:
        yield "writes or sessions were lost, and `zkboot status` does not say so"
    if "lost period" in status and all(one.whole for one in history.generations):
        yield "`zkboot status` tells of a loss, and no generation began with one"


def _some(names: Set[str]) -> str:
    return f"{len(names)} writes ({min(names)} to {max(names)})"
