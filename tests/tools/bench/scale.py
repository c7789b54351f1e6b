"""The calls of a turn to AWS and their bytes, while the ensemble grows to 255 members and the bucket to 1,000 clusters."""

from collections import Counter
from typing import NamedTuple
from unittest.mock import patch

from tests.lab.sim.speed_patches import read_sequentially
from tests.tools.bench.figures import Figure, Figures, Step
from tests.tools.bench.scale_world import Ensemble, ensemble, other_clusters
from zkboot import parallel
from zkboot.loop.cycle import run_cycle
from zkboot.model import Action
from zkboot.record import json_format
from zkboot.world import World

SIZES = (3, 7, 15, 31, 63, 127, 255)
CLUSTERS = (1, 10, 100, 1000)


class Cost(NamedTuple):
    """The cost of one turn."""

    calls: Counter[str]
    bytes: int  # bytes of the objects that were read and written

    @property
    def called(self) -> int:
        return self.calls.total()


class Row(NamedTuple):
    record: int  # bytes
    healthy: Cost  # the leader's audit
    alone: Cost  # without a quorum, when every member's report is read


def scale(samples: int, step: Step) -> Figures:
    """Counts do not vary, so one sample is enough."""
    for size in SIZES:
        step(f"{size} members")
        with ensemble(size) as of:
            row = measure(of)
        yield from calls_of(f"{size} members", row)
        yield Figure("  the record", "B", (row.record,))
    with ensemble(3) as of:
        for count in CLUSTERS:
            step(f"{count:,} clusters")
            other_clusters(count - 1)
            yield from calls_of(f"{count:,} clusters in the bucket", measure(of))


def calls_of(what: str, row: Row) -> Figures:
    yield Figure(f"{what}: a healthy turn", "calls", (row.healthy.called,))
    yield Figure("  without a quorum", "calls", (row.alone.called,))


def measure(of: Ensemble) -> Row:
    return Row(len(json_format.record_to_json(of.record)), cost(of, serves=True), cost(of, serves=False))


def cost(of: Ensemble, serves: bool) -> Cost:
    """Measure the third turn, because the first two find facts that the next ones use, and write this node's own report."""
    world, asked = of.world(serves)
    take_turn(of, world)
    take_turn(of, world)
    before, bytes_before = Counter(of.node.region.calls(of.node.machine)), asked.bytes
    take_turn(of, world)
    calls = Counter(of.node.region.calls(of.node.machine)) - before
    assert calls, "the turn has not reached the lab's AWS"
    return Cost(calls, asked.bytes - bytes_before)


def take_turn(of: Ensemble, world: World) -> None:
    with patch.object(parallel, "map_in_threads", read_sequentially):  # one thread, because `Asked` counts without a lock
        found = run_cycle(world, of.node.settings)
    assert found.decision.action in (Action.HEALTHY, Action.WAIT) and found.observation is not None, found.message
