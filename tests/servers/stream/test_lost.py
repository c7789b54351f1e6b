"""Everything is lost at once, under writes: the bucket has all acknowledged writes up to a few seconds before."""

from itertools import pairwise

import pytest

from tests.lab.group import Group
from tests.lab.ledger import Ledger
from tests.lab.region import Region
from tests.lab.restores import ensure_current_backup
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, StepFaults, assert_no_write_lost, read_cluster_record
from tests.lab.settings import ALLOW_LOSS
from tests.lab.stream_checks import WITH_STREAM, measure_loss_after_power_cut, streamed_write_numbers

pytestmark = pytest.mark.slow


def test_three_voters_lose_only_the_writes_after_the_last_upload(region: Region) -> None:
    """A unit test proves the pace of the uploads on a virtual clock, and `make bench ARGS=lost` gives the real seconds."""
    zk = region.group(3, settings=WITH_STREAM)
    zk.wait_serving(3)
    measure_loss_after_power_cut(zk, 3)  # fails if the stream stands still, or has a hole
    assert not region.gateway.refused


@pytest.mark.long
def test_one_voter_loses_less_than_four_seconds(region: Region) -> None:
    zk = region.group(1, settings=WITH_STREAM)
    zk.wait_serving(1)
    (machine,) = zk.living
    machine.stop_at_step("before:put segment:kill", "after:put segment:kill")
    with assert_no_write_lost(zk) as ledger:
        zk.wait_until(
            lambda: len(machine.triggered_step_faults) == 2, "zkboot stream was killed before and after it sent a segment"
        )
        written = max(ledger.numbers)
        zk.wait_until(lambda: max(streamed_write_numbers(zk, ledger), default=0) > written, "it runs again")
        with ledger.rest():
            machine.shut_down()
            assert streamed_write_numbers(zk, ledger) >= set(ledger.numbers), "it sent the rest before the server stopped"
            machine.power_on()
    assert measure_loss_after_power_cut(zk, 1) < 4


def seconds_lost(ledger: Ledger) -> float:
    """For how long the lost writes were acknowledged. Pauses, in which the ensemble did not serve, do not count."""
    assert ledger.report
    times = [ledger.when(number) for number in ledger.report.lost]
    return sum(later - earlier for earlier, later in pairwise(times) if later - earlier < 1)


def lose_everything(zk: Group, ledger: Ledger) -> None:
    machines = zk.living
    with ledger.rest():
        for machine in machines:
            machine.power_cut()
    for machine in machines:
        zk.region.lose(machine)
    ledger.wait_writing(LONG_TIMEOUT_SECONDS)


def test_a_seed_sends_its_writes_before_its_first_boot_has_ended(region: Region) -> None:
    """Only the seed's log leads from the former stream to the new generation. Its server serves before zkboot has finished."""
    zk = region.group(1, environment=StepFaults({1: "after:start:pause"}))
    zk.wait_serving(1)
    ensure_current_backup(zk, zk.leader())
    with Ledger(zk) as ledger:
        ledger.wait_writing()
        region.terminate(zk.leader())
        zk.wait_until(
            lambda: any(machine.triggered_step_faults for machine in zk.living),
            "the successor has restored",
            LONG_TIMEOUT_SECONDS,
        )
        ledger.wait_writing(LONG_TIMEOUT_SECONDS)
        written = max(ledger.numbers)
        zk.wait_until(lambda: written in streamed_write_numbers(zk, ledger), "the stream leads into the new generation")
    assert streamed_write_numbers(zk, ledger) >= {number for number in ledger.numbers if number <= written}


@pytest.mark.long
@pytest.mark.parametrize("seconds", [1, 3, 5, 8])
@pytest.mark.parametrize("ended", [2, 3], ids=["reseed", "restore"])
def test_a_new_generation_loses_less_than_four_seconds(region: Region, ended: int, seconds: int) -> None:
    zk = region.group(3, settings=ALLOW_LOSS)
    zk.wait_serving(3)
    ensure_current_backup(zk, zk.leader())
    with Ledger(zk) as ledger:
        ledger.wait_writing()
        for machine in [*zk.followers(), zk.leader()][:ended]:
            region.terminate(machine)
        zk.wait_until(lambda: read_cluster_record(zk)["generation"] > 1, "the next generation begins", LONG_TIMEOUT_SECONDS)
        ledger.wait_writing(LONG_TIMEOUT_SECONDS)
        until = ledger.seconds + seconds
        zk.wait_until(lambda: ledger.seconds > until, "the moment of the power cut has come")
        lose_everything(zk, ledger)
    print(f"lost: {seconds_lost(ledger):.1f} s")
    assert seconds_lost(ledger) < 4
