"""Draws a life's plot from a seed, plays it, and shrinks a plot that breaks a rule."""

import os
import traceback
from collections import Counter
from collections.abc import Callable
from random import Random
from tempfile import TemporaryDirectory
from typing import NamedTuple

from tests.tools.lives import events, mistakes, questions
from tests.tools.lives.life import Life, Shape
from tests.tools.lives.limits import limit_memory
from tests.tools.lives.oracle import Violation
from tests.tools.lives.stand_ins import connect_zkboot
from tests.tools.lives.stores import BIRTH, DAY

Action = Callable[[Life, Random], None]

EVERYDAY_EVENTS = (events.writes, events.fuzzy_snapshot, events.idle_hours, events.idle_days, events.idle_days, events.busy_day)
INCIDENTS = (
    events.election,
    events.leader_shuts_down,
    events.accidental_delete,
    events.stop_and_start,
    events.all_terminated,
    events.reseed,
    events.restore,
    events.import_foreign_data,
    events.move,
    events.bucket_outage,
    events.damage,
    events.damage,
    events.lost_segments,
    events.wrong_clock,
    events.change_retention,
)
OPERATOR_EVENTS = (events.manual_backup, events.manual_prune, events.undo_mistake, events.change_retention)
QUESTIONS = (
    questions.show,
    questions.show,
    questions.history,
    questions.top,
    questions.backups,
    questions.drill,
    questions.plan_restore,
    questions.plan_path_restore,
    questions.export,
)
INCIDENT_KINDS_PER_LIFE = 5  # with few kinds in a life, the same kind often happens twice, such as a move and the move back
MISTAKES_PER_LIFE = 2  # the second mistake has the first one in its history
MEMORY_FOLDER = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None


class Step(NamedTuple):
    action: Action
    seed: int = 0


class Plot(NamedTuple):
    shape: Shape
    steps: tuple[Step, ...]


class Outcome(NamedTuple):
    violation: Violation | None
    played: Plot  # up to the violation
    story: list[str]
    counts: Counter[str]


def draw_plot(seed: int, unscheduled_share: float = 0.25) -> Plot:
    """Draw a plot. In `unscheduled_share` of all plots, `backup.interval` is 0, and an operator makes the backups."""
    random = Random(seed)
    incidents = random.sample(INCIDENTS, INCIDENT_KINDS_PER_LIFE)
    actions: list[Action] = []
    for _ in range(random.randint(6, 16)):
        actions.append(random.choice(random.choice((EVERYDAY_EVENTS, incidents))))
        if actions[-1] is events.damage and random.random() < 0.5:
            actions.append(questions.drill)
        actions += random.sample(QUESTIONS, random.choice((0, 0, 1, 2)))
    actions += random.sample(QUESTIONS, 5)
    shape = Shape(random.choice((1, 3)), events.move in actions or random.random() < 0.2)
    steps = [Step(action, random.getrandbits(32)) for action in actions]
    if random.random() < unscheduled_share:
        shape = shape._replace(has_scheduled_backups=False)
        for action in random.choices(OPERATOR_EVENTS, k=5):
            steps.insert(random.randrange(len(steps) - 5), Step(action, random.getrandbits(32)))
    steps += [Step(mistakes.undo_by_rows, random.getrandbits(32)) for _ in range(MISTAKES_PER_LIFE)]
    return Plot(shape, tuple(steps))


def play(plot: Plot) -> Outcome:
    """Play a plot up to its first violation, or until the cluster has lost all its data."""
    violation = None
    played: list[Step] = []
    with TemporaryDirectory(prefix="zkboot-life-", dir=MEMORY_FOLDER) as root:
        life = Life(root, plot.shape)
        life.tell(f"a cluster is created: {plot.shape}")
        try:
            with connect_zkboot(life), limit_memory():
                life.cluster.create()
                life.type("backup")
                for step in plot.steps:
                    if life.cluster.members:
                        played.append(step)
                        step.action(life, Random(step.seed))
        except Violation as broken:
            violation = broken
        except Exception as error:
            life.story += traceback.format_exc().splitlines()
            violation = Violation("crash", repr(error))
    life.counts["days"] = round((life.clock.time - BIRTH) / DAY)
    return Outcome(violation, plot._replace(steps=tuple(played)), life.story, life.counts)


def shrink(outcome: Outcome) -> Outcome:
    """Return the outcome of a plot that breaks the same rule, and from which no step can be left out."""
    assert outcome.violation
    rule = outcome.violation.rule

    def try_plot(plot: Plot) -> None:
        nonlocal outcome
        attempt = play(plot)
        if attempt.violation and attempt.violation.rule == rule:
            outcome = attempt

    shortest = None
    while shortest != outcome.played:
        shortest = outcome.played
        *earlier, last = shortest.steps
        try_plot(shortest._replace(steps=(*(step for step in earlier if step.action not in QUESTIONS), last)))
        try_plot(outcome.played._replace(shape=outcome.played.shape._replace(voter_count=1)))
        try_plot(outcome.played._replace(shape=outcome.played.shape._replace(has_copy_bucket=False)))
        for index in reversed(range(len(outcome.played.steps) - 1)):
            steps = outcome.played.steps
            try_plot(outcome.played._replace(steps=steps[:index] + steps[index + 1 :]))
    return outcome
