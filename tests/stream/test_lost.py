"""Everything is lost at once, under writes: the bucket has all acknowledged writes up to a few seconds before."""

import re
import time
from collections.abc import Iterator
from contextlib import suppress
from itertools import pairwise

import pytest

from tests.lab.group import Group
from tests.lab.ledger import Ledger
from tests.lab.region import Region
from tests.scenarios.restores import back_up
from tests.scenarios.story import LONG, Orders, every_write_kept, record
from zkboot.stream import segments
from zkboot.stream.segments import Segment

pytestmark = pytest.mark.slow
WRITTEN = re.compile(rb"/ledger/([0-9a-f]+)/([0-9]{8})")
STREAM = {"backup": {"stream": "on"}}


class Killed(Exception):
    """There is no ensemble to read the writes back from."""


@pytest.fixture
def region() -> Iterator[Region]:
    with Region() as region:
        yield region


def stored(zk: Group, bucket: str = "") -> list[Segment]:
    """Return the segments in the cluster's bucket, or in another one, as a restore lists them."""
    prefix = segments.prefix_of(f"backups/{zk.plan.cluster}/")
    keys = ((key, 0.0) for key in zk.region.objects(prefix, bucket or zk.plan.bucket))
    return list(segments.listed(keys, prefix, record(zk)["cluster_id"]))


def kept(zk: Group, ledger: Ledger) -> set[int]:
    """Return the numbers of the ledger's writes that the stream has, from the cluster's first transaction without a gap."""
    contents = zk.region.objects("streams/", zk.plan.bucket)
    chain = segments.chain(stored(zk), 0)
    payloads = (record.payload for found in chain for record in segments.unpack(contents[found.key], found.key))
    matches = filter(None, map(WRITTEN.search, payloads))
    return {int(match[2]) for match in matches if match[1].decode() == ledger.name}


def lost(zk: Group, shippers: int) -> float:
    """Write until all machines lose their power and their disks. Returns how many seconds of acknowledged writes are lost."""
    with suppress(Killed), Ledger(zk) as ledger:
        ledger.wait_writing()
        zk.wait_until(lambda: len({s.server_id for s in stored(zk) if s.after < s.last}) == shippers, "all servers send")
        written = ledger.acknowledged
        zk.wait_until(lambda: max(kept(zk, ledger), default=0) > written, "the stream goes on")
        time.sleep(time.time() % 3)  # any moment between two turns
        for machine in zk.living:
            machine.power_cut()
        raise Killed
    there = kept(zk, ledger)
    missing = [number for number in ledger.numbers if number not in there]
    assert all(number > max(there) for number in missing), "there is no hole before the stream's end"
    # The time of the power cuts does not count: on a busy machine they take a while, and the first ones already end all writes.
    return ledger.when(missing[-1]) - ledger.when(missing[0]) if missing else 0.0


def test_three_voters_lose_less_than_four_seconds(region: Region) -> None:
    zk = region.group(3, settings=STREAM)
    zk.wait_serving(3)
    assert lost(zk, 3) < 4
    assert not region.gateway.refused


def test_one_voter_loses_less_than_four_seconds(region: Region) -> None:
    zk = region.group(1, settings=STREAM)
    zk.wait_serving(1)
    (machine,) = zk.living
    machine.stop_at_step("before:put segment:kill", "after:put segment:kill")
    with every_write_kept(zk) as ledger:
        zk.wait_until(lambda: len(machine.steps_met) == 2, "zkboot stream was killed before and after it sent a segment")
        written = max(ledger.numbers)
        zk.wait_until(lambda: max(kept(zk, ledger), default=0) > written, "it runs again")
        with ledger.rest():
            machine.shut_down()
            assert kept(zk, ledger) >= set(ledger.numbers), "it sent the rest before the server stopped"
            machine.power_on()
    assert lost(zk, 1) < 4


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
    ledger.wait_writing(LONG)


def test_a_seed_sends_its_writes_before_its_first_boot_has_ended(region: Region) -> None:
    """Only the seed's log leads from the former stream to the new generation. Its server serves before zkboot has finished."""
    zk = region.group(1, environment=Orders({1: "after:start:pause"}))
    zk.wait_serving(1)
    back_up(zk, zk.leader())
    with Ledger(zk) as ledger:
        ledger.wait_writing()
        region.terminate(zk.leader())
        zk.wait_until(lambda: any(machine.steps_met for machine in zk.living), "the successor has restored", LONG)
        ledger.wait_writing(LONG)
        written = max(ledger.numbers)
        zk.wait_until(lambda: written in kept(zk, ledger), "the stream leads into the new generation")
    assert kept(zk, ledger) >= {number for number in ledger.numbers if number <= written}


@pytest.mark.long
@pytest.mark.parametrize("seconds", [1, 3, 5, 8])
@pytest.mark.parametrize("ended", [2, 3], ids=["reseed", "restore"])
def test_a_new_generation_loses_less_than_four_seconds(region: Region, ended: int, seconds: int) -> None:
    zk = region.group(3)
    zk.wait_serving(3)
    back_up(zk, zk.leader())
    with Ledger(zk) as ledger:
        ledger.wait_writing()
        for machine in [*zk.followers(), zk.leader()][:ended]:
            region.terminate(machine)
        zk.wait_until(lambda: record(zk)["generation"] > 1, "the next generation begins", LONG)
        ledger.wait_writing(LONG)
        until = ledger.seconds + seconds
        zk.wait_until(lambda: ledger.seconds > until, "the moment of the power cut has come")
        lose_everything(zk, ledger)
    print(f"lost: {seconds_lost(ledger):.1f} s")
    assert seconds_lost(ledger) < 4
