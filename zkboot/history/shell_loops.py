"""Joins the steps of a shell loop, which has a session for each step. This is the only guess of `zkboot history`.

A step is all that a session has changed. It has one action, and its session was opened for it. A loop has at least three steps
that follow each other closely, and that go through at least three names below one parent. So these sessions give three rows:

    0x11  delete /app/tenants/a     the first step of a loop
    0x03  delete /app/tenants/x     a row of its own, because the session is an hour old
    0x12  delete /app/tenants/b     the second step
    0x13  delete /app/config        a row of its own, because /app has only two names here: tenants and config
    0x14  delete /app/tenants/c     the third step
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import pairwise
from math import inf
from statistics import median

from zkboot.history.session_lives import SessionLives
from zkboot.history.session_runs import Run, find_common_top

MAX_STEP_SECONDS = 10.0  # between two steps; a shell loop starts a JVM for each
MIN_STEPS = 3  # two sessions may as well be a right command and a wrong one
# `zkCli.sh` with one command leaves its session to expire. That takes 30 s, and begins anew after an election.
MAX_EXPIRY_SECONDS = 120.0


def may_be_step(run: Run, lives: SessionLives) -> bool:
    opened_at = lives.get_life(run.session).opened_at
    is_new_session = opened_at is not None and run.first.timestamp - opened_at <= MAX_STEP_SECONDS
    return is_new_session and len(run.actions) == 1 and not run.last_part and not run.first.command


def join_loops(steps: Sequence[Run], lives: SessionLives) -> Iterator[Run]:
    """Yield one run for each loop, and the steps that belong to no loop."""
    alike: dict[tuple[str, int], list[Run]] = defaultdict(list)
    for step in sorted(steps, key=lambda step: step.first.zxid):
        alike[step.first.action, step.stretch].append(step)
    pending = list(alike.values())
    while pending:
        group = pending.pop()
        if len(group) < MIN_STEPS:
            yield from group
        elif parts := _split(group, lives):
            pending += parts
        else:
            yield _join(group)


def _join(steps: Sequence[Run]) -> Run:
    return replace(
        steps[0],
        last=max((step.last for step in steps), key=lambda event: event.zxid),
        top=find_common_top(step.top for step in steps),
        effects={path: effect for step in steps for path, effect in step.effects.items()},
        later_sessions=tuple(step.session for step in steps[1:]),
    )


def _split(steps: list[Run], lives: SessionLives) -> list[list[Run]] | None:
    """Return the parts into which the first rule that objects divides the steps; None if the steps are one loop."""
    rules = (_split_at_pauses, lambda steps: _split_off_lasting_sessions(steps, lives), _split_by_name, _split_at_repetitions)
    return next((parts for rule in rules if len(parts := list(filter(None, rule(steps)))) > 1), None)


def _split_at_pauses(steps: list[Run]) -> list[list[Run]]:
    parts, busy_until = [[steps[0]]], steps[0].last.timestamp
    for previous, step in pairwise(steps):
        if not previous.first.timestamp - MAX_STEP_SECONDS <= step.first.timestamp <= busy_until + MAX_STEP_SECONDS:
            parts.append([])
            busy_until = step.last.timestamp
        parts[-1].append(step)
        busy_until = max(busy_until, step.last.timestamp)
    return parts


def _split_off_lasting_sessions(steps: list[Run], lives: SessionLives) -> list[list[Run]]:
    """The session of a step ends soon after it, and not long after the sessions of later steps."""
    parts: list[list[Run]] = [[]]
    earliest_later_end = inf
    for step in reversed(steps):
        ended_at = lives.get_life(step.session).ended_at or inf
        if (
            ended_at > earliest_later_end + MAX_EXPIRY_SECONDS
            or min(ended_at, lives.read_until) > step.last.timestamp + MAX_EXPIRY_SECONDS
        ):
            parts.append([step])
        else:
            parts[0].append(step)
            earliest_later_end = min(earliest_later_end, ended_at)
    parts[0].reverse()
    return parts


def _split_by_name(steps: list[Run]) -> list[list[Run]]:
    """Split off the steps that span the others' subtree. Divide the rest by their names below its top, if these are too few."""
    top = find_common_top(step.top for step in steps)
    by_name: dict[str, list[Run]] = defaultdict(list)
    spanning = []
    for step in steps:
        if step.top == top and len(step.effects) > 1:
            spanning.append([step])
        else:
            by_name[step.top.removeprefix(top).lstrip("/").partition("/")[0]].append(step)
    if spanning:
        return [*spanning, sorted((step for part in by_name.values() for step in part), key=lambda step: step.first.zxid)]
    deletes_top = "" in by_name and steps[0].first.action == "deleted"  # a recursive delete, with a session for each znode
    return [steps] if deletes_top or len(by_name) >= MIN_STEPS else list(by_name.values())


def _split_at_repetitions(steps: list[Run]) -> list[list[Run]]:
    """A loop writes each znode once. A second loop writes all znodes again, and a periodic job writes a few of them often."""
    write_counts = Counter(path for step in steps for path in step.effects)
    usual_count = median(write_counts.values())
    periodic: list[list[Run]] = []
    loops: list[list[Run]] = [[]]
    written: set[str] = set()
    for step in steps:
        if any(write_counts[path] > usual_count + 1 for path in step.effects):
            periodic.append([step])
            continue
        if not written.isdisjoint(step.effects):
            loops.append([])
            written.clear()
        loops[-1].append(step)
        written.update(step.effects)
    return periodic + loops
