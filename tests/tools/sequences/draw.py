"""What a sequence is, how a seed draws one, and how it is written."""

import random
from typing import NamedTuple

from tests.tools.sequences.events import EVENTS

MOMENTS = {
    "now": "at once",
    "named": "when the record names the seed of a new generation",
    "serving": "when writes are acknowledged again",
    "joining": "when a new member has started its server",
    "done": "when the operator's command has ended, and writes are acknowledged",
}
ALONE, LATE = "alone", "late"
WORDS = {ALONE: "the ensemble has one member, not three", LATE: "successors are launched only when nothing goes on without them"}
TYPED = ("import", "restore")
# Half of the time, the next event is one that needs what the former has left unsettled.
AFTER_A_SEED = ("one-dies", "one-terminated", "all-terminated")
SORE_POINTS = {
    "one-stopped": ("one-dies", "one-terminated"),
    "disk-full": ("restart", "all-lose-power"),
    "restart": ("server-killed", "all-terminated"),
    "certificates": ("bucket-deleted", "all-terminated"),
    "purge": ("all-terminated", "all-die"),
    "aws-away": ("purge", "server-killed"),
}


class Step(NamedTuple):
    """An event, and the moment after it at which the next one begins."""

    event: str
    until: str = "now"


class Sequence(NamedTuple):
    """`seed` also draws the members that are struck."""

    seed: int
    steps: tuple[Step, ...]
    size: int = 3
    late: bool = False

    @property
    def words(self) -> str:
        return " ".join([*[ALONE] * (self.size == 1), *[LATE] * self.late, *(":".join(step) for step in self.steps)])

    @property
    def name(self) -> str:
        return f"{self.seed} {self.words}"

    @property
    def again(self) -> str:
        return f'make sequences SEED={self.seed} EVENTS="{self.words}"'


def drawn(seed: int) -> Sequence:
    choose = random.Random(seed)
    size = choose.choice((1, 3, 3, 3))
    steps: list[Step] = []
    sore: tuple[str, ...] = ()
    for _ in range(choose.choice((2, 2, 3, 3, 4))):
        names = [name for name in (sore if sore and choose.random() < 0.5 else EVENTS) if EVENTS[name].fewest <= size]
        (name,) = choose.choices(names, [EVENTS[name].weight for name in names])
        steps.append(Step(name, choose.choice(moments(name))))
        sore = AFTER_A_SEED if EVENTS[name].replaces else SORE_POINTS.get(name, ())
    return Sequence(seed, tuple(steps), size, choose.random() < 0.5)


def moments(event: str) -> tuple[str, ...]:
    if event in TYPED:
        return "now", "named", "serving", "done", "done"
    return ("now", "named", "serving", "serving", "joining") if EVENTS[event].replaces else ("now", "serving", "joining")


def named(seed: int, text: str) -> Sequence:
    """Return the sequence with these `words`. Raises ValueError."""
    words = text.replace(",", " ").split()
    steps = tuple(Step(*word.split(":", 1)) for word in words if word not in WORDS)
    for step in steps:
        if step.event not in EVENTS:
            raise ValueError(f"there is no event {step.event!r}; there are: {', '.join(EVENTS)}")
        if step.until not in MOMENTS:
            raise ValueError(f"there is no moment {step.until!r}; there are: {', '.join(MOMENTS)}")
    if not steps:
        raise ValueError(f"{text!r} names no event; there are: {', '.join(EVENTS)}")
    return Sequence(seed, steps, 1 if ALONE in words else 3, LATE in words)
