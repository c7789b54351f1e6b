"""The calls of a turn, and its cost for the node. The cost is CPU time, because other work on the machine does not change it."""

import time
from collections.abc import Callable
from statistics import median
from typing import NamedTuple
from unittest.mock import patch

from tests.lab.sim.quick import in_turn
from tests.tools.scale.world import Ensemble
from zkboot import parallel
from zkboot.loop.turn import Turn, turn
from zkboot.model import Action
from zkboot.policy import decide
from zkboot.record import documents
from zkboot.world import World

SIZES = (3, 7, 15, 31, 63, 127, 255)
CLUSTERS = (1, 10, 100, 1000)
SAMPLES = 3


class Cost(NamedTuple):
    """The cost of one turn. Times are milliseconds of CPU."""

    calls: dict[str, int]
    bytes: int  # bytes of the objects that were read and written
    turn: float  # with AWS's client, but without AWS, which is an emulator here
    decide: float  # the policy's part of the turn

    @property
    def called(self) -> int:
        return sum(self.calls.values())


class Row(NamedTuple):
    members: int
    record: int  # bytes
    parse: float  # milliseconds of CPU
    healthy: Cost  # the leader's audit
    alone: Cost  # without a quorum, when every member's report is read


def measure(of: Ensemble, samples: int = SAMPLES) -> Row:
    """Measure both kinds of turns. With 0 `samples`, no time is measured, and all times are 0."""
    body = documents.record_to_json(of.record)
    parse = timed(lambda: documents.record_of_json(body, "record"), samples)
    return Row(len(of.servers), len(body), parse, cost(of, True, samples), cost(of, False, samples))


def cost(of: Ensemble, serves: bool, samples: int = SAMPLES) -> Cost:
    """Measure the turns after the first two, because these find facts that the next ones use, and write this node's own report.

    The calls are counted once, and the time is measured several times.
    """
    world, asked = of.world(serves)
    took_turn(of, world)
    took_turn(of, world)
    before, bytes_before = of.node.region.calls(of.node.machine), asked.bytes
    seen = took_turn(of, world).observation
    assert seen is not None
    after, bytes_after = of.node.region.calls(of.node.machine), asked.bytes
    calls = {name: count - before.get(name, 0) for name, count in sorted(after.items()) if count > before.get(name, 0)}
    assert calls, "the turn has not reached the lab's AWS"
    took = timed(lambda: took_turn(of, world), samples)
    return Cost(calls, bytes_after - bytes_before, took, timed(lambda: decide(seen), samples))


def took_turn(of: Ensemble, world: World) -> Turn:
    with patch.object(parallel, "read", in_turn):  # run in the thread whose time is measured
        found = turn(world, of.node.settings)
    assert found.decision.action in (Action.HEALTHY, Action.WAIT) and found.observation is not None, found.sentence
    return found


def timed(what: Callable[[], object], samples: int) -> float:
    """Return the median of so many runs, in milliseconds of CPU."""
    times = []
    for _ in range(samples):
        began = time.thread_time()
        what()
        times.append((time.thread_time() - began) * 1000)
    return round(median(times or [0.0]), 3)
