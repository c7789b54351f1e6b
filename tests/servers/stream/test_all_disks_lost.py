"""All machines and disks are lost at once. The ensemble comes back by itself, and an operator then goes back to any moment."""

import json
from collections.abc import Iterator
from contextlib import suppress

import pytest

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.ledger import LEDGER_ZNODE, Ledger
from tests.lab.region import Region
from tests.lab.restores import ensure_current_backup
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_generation_created
from tests.lab.stream_checks import EnsembleKilled, streamed_write_numbers

pytestmark = pytest.mark.long
SETTINGS = {"backup": {"stream": "on"}, "ensemble": {"auto_restore": 3600, "require_lossless": False}}


@pytest.fixture
def zk() -> Iterator[Group]:
    with Region() as region:
        zk = region.group(3, settings=SETTINGS)
        zk.wait_serving(3)
        yield zk


def znodes(zk: Group, ledger: Ledger) -> dict[str, int]:
    """Return the ledger's znodes, each with the transaction that created it."""
    with ensemble.client(zk.leader().address, **zk.client_options) as session:
        folder = f"{LEDGER_ZNODE}/{ledger.name}"
        return {f"{folder}/{name}": session.exists(f"{folder}/{name}").czxid for name in session.get_children(folder)}


def test_all_is_lost_and_comes_back_and_goes_back_further(zk: Group) -> None:
    ensure_current_backup(zk, zk.living[0])
    with suppress(EnsembleKilled), Ledger(zk) as ledger:
        ledger.wait_writing()
        written = ledger.acknowledged
        zk.wait_until(lambda: len(streamed_write_numbers(zk, ledger)) > written + 20, "the stream goes on", LONG_TIMEOUT_SECONDS)
        for machine in zk.living:
            zk.region.lose(machine)
        killed = ledger.seconds
        raise EnsembleKilled
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 2)
    there = znodes(zk, ledger)
    missing = [number for number in ledger.numbers if f"{LEDGER_ZNODE}/{ledger.name}/{number:08}" not in there]
    assert all(killed - ledger.when(number) < 10 for number in missing), missing

    path, zxid = sorted(there.items())[len(there) // 2]
    typing = zk.living[0]
    (created,) = map(json.loads, typing.zkboot("--json", "history", path).stdout.splitlines())
    assert (created["event"], created["zxid"]) == ("created", hex(zxid))
    assert typing.zkboot("show", path, "--at", hex(zxid)).returncode == 0
    assert f"{path} did not exist after transaction" in typing.zkboot("show", path, "--before", hex(zxid)).stdout
    done = typing.zkboot("restore", "--before", hex(zxid), "--replace-live", "--confirm", "zk", timeout=LONG_TIMEOUT_SECONDS)
    assert done.returncode == 0 and f"restored at 0x{zxid - 1:x} of 20" in done.stdout, done.stdout
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 3)
    assert znodes(zk, ledger) == {name: czxid for name, czxid in there.items() if czxid < zxid}
    assert not zk.region.gateway.refused
