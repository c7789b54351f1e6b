"""Two regions share a bucket: a cluster goes on in the second, and the first returns. No restore mixes their histories."""

from collections.abc import Iterator
from contextlib import closing
from functools import partial
from random import Random
from unittest.mock import patch

import pytest

from tests.lab.sim import basic_scenarios, streams
from tests.lab.sim.backups import NodeBackups, allow_auto_restore
from tests.lab.sim.director import Director
from tests.lab.sim.files import REWOUND, client_writes
from tests.lab.sim.node import Node
from tests.lab.sim.simulation import Simulation
from zkboot.model import GenerationState

THEIRS = 1_000_000  # the numbers of the second region's writes begin here
SILENCE = 300.0  # seconds for which the old region has sent nothing when its data is restored
SENDS = 12.0  # seconds in which the members send some of their writes


@pytest.fixture
def there() -> Iterator[Director]:
    with closing(Simulation(2)) as sim:
        yield Director(sim)


def held(region: Director) -> set[int]:
    leader = region.sim.leader()
    assert leader is not None
    return client_writes(leader.files.log or []) - {REWOUND}


def begin_to_take_over(old: Director, new: Director) -> Node:
    """Begin to create the cluster in the new region from the old one's backup, with that bucket as its own. Returns the seed."""
    sim, backups = new.sim, new.sim.backups
    backups.objects, backups.made = old.sim.backups.objects, list(old.sim.backups.made)
    backups.objects._now = lambda: max(old.sim.now, sim.now)
    sim.ledger._number = THEIRS
    catch_up(new, old)
    new.run(SILENCE)
    allow_auto_restore(sim)
    sim.scale(3)
    new.wait(lambda: len(sim.living()) == 3 and all("has no record" in node.said for node in sim.living()), "all halt")
    typing, source = sim.living()[0], backups.prefix + backups.made[0].about.name
    sim.command(typing, "restore --adopt-cluster-id", partial(basic_scenarios.bootstrap_from_backup, typing, source))
    return typing


def take_over(old: Director, new: Director) -> None:
    begin_to_take_over(old, new)
    new.wait(new.sim.settled, "the cluster serves there")
    assert not marks(new), "only the operator's command marks a cluster"


def marks(region: Director) -> list[str]:
    return [key for key in region.sim.backups.objects.list("").objects if key.endswith(".moved.json")]


def catch_up(late: Director, other: Director) -> None:
    late.run(max(other.sim.now - late.sim.now, 0.0))


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(2, 21))])
def test_each_region_restores_only_its_own_history(directed: Director, there: Director, seed: int) -> None:
    choose, regions = Random(seed), [directed, there]
    directed.grow(3)
    directed.back_up()
    common = directed.sim.backups.made[0].writes
    streams.schedule_shipping(directed.sim, choose)
    directed.run(SENDS)
    take_over(directed, there)
    streams.schedule_shipping(there.sim, choose)
    # Each loses a majority or all disks, once or twice: so both begin generations of the same numbers.
    for region in choose.sample(2 * regions, 4):
        other = there if region is directed else directed
        catch_up(region, other)
        region.back_up()
        region.run(SENDS)
        catch_up(other, region)
        before, generation = held(region), region.record().generation
        region.terminate(*choose.sample(region.sim.living(), choose.choice((2, 3))))
        region.assert_recovers()
        assert region.record().generation > generation and common < held(region) & before
        assert [write for write in held(region) - common if (write > THEIRS) != (region is there)] == []
    assert directed.record().zk_epoch < there.record().zk_epoch


def test_a_restore_that_is_completed_by_a_reseed_marks_no_cluster(directed: Director, there: Director) -> None:
    directed.grow(3)
    directed.back_up()
    streams.schedule_shipping(directed.sim, Random(1))
    directed.run(SENDS)
    seed = begin_to_take_over(directed, there)
    others = [node for node in there.sim.living() if node is not seed]
    holds = [there.hold(node, "reconfigure") for node in others]
    there.wait(lambda: any(hold.there for hold in holds), "another node has the data, and no vote yet")
    restoring = there.record()
    assert restoring.state is GenerationState.RESTORING and not marks(there)
    there.terminate(seed)
    there.assert_recovers()
    assert restoring.generation not in there.record().created and not marks(there)


@pytest.mark.parametrize("lost", [2, 3])
def test_an_ensemble_whose_data_went_on_elsewhere_begins_no_generation_by_itself(directed: Director, lost: int) -> None:
    members = directed.grow(3)
    directed.back_up()
    with patch.object(NodeBackups, "describe_move", return_value="its data goes on elsewhere"):
        directed.terminate(*members[:lost])
        directed.sim.fleet.frozen = False
        living = directed.sim.living
        directed.wait(
            lambda: len(living()) == 3 and all("halted" in n.said and "elsewhere" in n.said for n in living()), "all halt"
        )
        assert directed.record().generation == 1
    directed.assert_recovers()
    assert directed.record().generation == 2
