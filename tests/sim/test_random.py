"""Random schedules. They have their own file, so that another test worker runs the simulation's other tests."""

import os
import time
from multiprocessing import active_children

import pytest

from tests.lab.sim import schedule
from tests.tools import soak

# The seeds are fixed, so these schedules never change. `make soak` plays new ones.
SCHEDULES = (range(80), pytest.param(range(80, 430), marks=pytest.mark.slow))
NICE = 5  # the tests that run at the same time have deadlines and this one has none, so its processes get a lower priority


@pytest.mark.parametrize("seed", (6946, 11378, 16442, 22569, 24719, 31176, 34962, 37534, 37694, 37784, 47222))
def test_a_schedule_that_has_found_a_fault_ends_well(seed: int) -> None:
    assert not schedule.run(seed, schedule.NOT_IN_PINNED_SEEDS | {schedule.REQUIRE_LOSSLESS}).found


@pytest.mark.parametrize("seed", (2034, 6138))
def test_a_halt_names_another_backup_after_the_first_has_turned_out_damaged(seed: int) -> None:
    assert not schedule.run(seed, schedule.NOT_IN_PINNED_SEEDS).found


def test_status_does_not_say_down_of_a_member_that_serves_with_a_damaged_disk() -> None:
    assert not schedule.run(34353, schedule.NOT_IN_PINNED_SEEDS).found


def test_a_reseed_waits_for_a_leader_that_is_cut_off_from_its_followers() -> None:
    assert not schedule.run(89491891).found


def test_the_last_termination_waits_for_the_end_of_an_earlier_one() -> None:
    assert not schedule.run(882978910).found


@pytest.mark.timeout(3600)
@pytest.mark.parametrize("seeds", SCHEDULES, ids=["the first", "the others"])
def test_random_schedules_end_well(seeds: range) -> None:
    failed: dict[int, str] = {}
    began = time.monotonic()
    for part in soak.parts(seeds.start, len(seeds), os.cpu_count() or 1):
        failed |= part.failed
        for process in active_children() if part.first == seeds.start else ():
            os.setpriority(os.PRIO_PROCESS, process.pid or 0, NICE)
    print(f"{len(seeds):,} schedules, {len(seeds) / (time.monotonic() - began):,.0f} a second")
    assert not failed, "\n".join(f"seed {seed}: {text}; {soak.REPLAYED.format(seed=seed)}" for seed, text in failed.items())
