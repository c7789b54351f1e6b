"""EC2 shuts instances down in order before it stops or terminates them. Then no acknowledged write is lost, even with all disks.

Fifty runs of each story: make test-long ARGS="-k test_shutdown"
"""

from collections.abc import Callable
from contextlib import ExitStack

import pytest

from tests.lab.autoscaling import LONGEST_WAIT
from tests.lab.group import Group
from tests.lab.restores import back_up
from tests.lab.story import LONG, created_once, every_write_kept, record
from tests.tools.apps.lab import applications_stay_correct

RUNS = 50
WRITERS = 4  # each writes as fast as the ensemble answers
BEFORE = 50  # writes of each before the shutdown


def all_terminated(zk: Group) -> None:
    for machine in zk.living:
        zk.region.terminate(machine)


def majority_terminated(zk: Group) -> None:
    """The survivor hangs before, so it lacks the last writes."""
    leader, (follower, survivor) = zk.leader(), zk.followers()
    survivor.freeze_server()
    with every_write_kept(zk):
        pass
    for machine in (leader, follower):
        zk.region.terminate(machine)
    zk.wait_until(lambda: not leader.on and not follower.on, "both are off")
    survivor.thaw_server()


def all_stopped(zk: Group) -> None:
    machines = zk.living
    for machine in machines:
        zk.region.stop(machine)
    zk.wait_until(lambda: {zk.region.lifecycle(machine) for machine in machines} == {"Terminating:Wait"}, "the group ends them")
    for machine in machines:
        zk.region.autoscaling.let_pass(machine.instance_id, LONGEST_WAIT)


CASES = [
    pytest.param(ending, id=f"{ending.__name__}-{run}", marks=pytest.mark.long)
    for run in range(RUNS)
    for ending in (all_terminated, majority_terminated, all_stopped)
]


@pytest.mark.parametrize("ending", CASES)  # in CI, the demo and tests/tools/sequences shut down all and a majority
def test_nothing_is_lost(zk: Group, ending: Callable[[Group], None]) -> None:
    generation = record(zk)["generation"]
    back_up(zk, zk.leader())
    with applications_stay_correct(zk), ExitStack() as writing:
        ledgers = [writing.enter_context(every_write_kept(zk, pause=0)) for _ in range(WRITERS)]
        zk.wait_until(lambda: all(ledger.acknowledged > BEFORE for ledger in ledgers), "all clients write")
        ending(zk)
        zk.wait_until(lambda: record(zk)["generation"] > generation, "the next generation begins", LONG)
        ledgers[0].wait_writing(LONG)
    zk.wait_serving(3, LONG)
    created_once(zk, generation + 1)
    assert record(zk)["origin"]["whole"] and zk.machines[record(zk)["seed"]].said("nothing was lost")
