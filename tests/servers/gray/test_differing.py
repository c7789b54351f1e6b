"""Servers with a wrong tree, and the steps of "A drill failed, or a tree differs" in docs/backup-and-recovery.md."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.lab import ensemble
from tests.lab.gray import falsify
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.restores import CONFIRM, back_up
from tests.lab.story import LONG, between_turns, hear, holder, nobody_serves, record, says, serves_again
from tests.lab.survivors import archived, ensemble_of
from tests.lab.watched import Watched
from zkboot.errors import HALTED
from zkboot.zookeeper import own_load


@contextmanager
def falsified(zk: Group, machine: Machine) -> Iterator[None]:
    """The server is stopped, and one write in its log has other data. No turn runs in the block."""
    with between_turns(machine):
        machine.kill_server()
        zk.wait_until(lambda: not machine.server_pid, "its server has ended")
        falsify(machine.root / "vol/data", b"the truth")
        yield


def make_wrong(zk: Group, machine: Machine) -> None:
    """The server has a wrong tree, which an operator has accepted."""
    server = machine.server_pid
    with ensemble.client(machine.address) as client:
        mzxid = client.exists("/precious").mzxid
    with falsified(zk, machine):
        (machine.root / "vol/data" / own_load.KEPT).write_text(f"{mzxid}{own_load.ACCEPTED}\n")
    serves_again(zk, machine, server)


def precious(zk: Group) -> list[bytes]:
    zk.wait_serving(3, LONG)
    found = []
    for machine in zk.living:
        with ensemble.client(machine.address) as client:
            client.sync("/")
            found.append(client.get("/precious")[0])
    return found


@pytest.mark.long
@pytest.mark.parametrize("all_stop", [False, True], ids=["a quorum serves", "all start at once"])
def test_a_member_that_has_loaded_a_wrong_tree_joins_again(region: Region, all_stop: bool) -> None:
    zk = ensemble_of(region, 3)
    wrong, *others = zk.followers()[0], zk.followers()[1], zk.leader()
    with ensemble.client(wrong.address) as client:
        client.create("/precious", b"the truth")
    with falsified(zk, wrong):
        for machine in others if all_stop else ():
            machine.kill_server()
    hear(wrong, "has loaded a wrong tree .* joins again", region, LONG)
    zk.wait_until(lambda: archived(wrong), "its data is archived", LONG)
    assert precious(zk) == [b"the truth"] * 3 and record(zk)["generation"] == 1


@pytest.mark.long
@pytest.mark.parametrize(
    ("choice", "then"), [(0, b"the truth"), (1, b"before"), (2, b"THE TRUTH")], ids=["another member", "go back", "accept"]
)
def test_a_wrong_seed_halts_and_each_of_its_commands_works(region: Region, choice: int, then: bytes) -> None:
    zk = ensemble_of(region, 3)
    seed = zk.followers()[0]
    with ensemble.client(seed.address) as client:
        client.create("/precious", b"before")
        back_up(zk, seed)
        client.set("/precious", b"the truth")
    zk.wait_until(lambda: seed.zkboot("show", "/precious", "--raw").stdout == "the truth", "the stream has the write")
    seed.stop_at_step("before:build:pause")
    typed = seed.start_zkboot("reseed", "--replace-live", *CONFIRM)
    zk.wait_until(lambda: seed.stopped_at_step, "the seed is about to build its disk", LONG)
    falsify(seed.root / "vol/data", b"the truth")
    seed.stop_at_step()
    seed.thaw_zkboot()
    said = typed.communicate(timeout=LONG)[0]
    assert typed.returncode == HALTED and "has loaded a wrong tree" in said, said
    seed.reboot()
    with says(region, "halted: .* has loaded a wrong tree", seed):
        assert nobody_serves(zk) and not any(map(archived, zk.living))
    command, place = re.findall(r"- `zkboot ([^`]+)`(?: on (\S+))?", seed.zkboot("plan").stdout)[choice]
    done = region.machine(place or seed.instance_id).zkboot(*command.split(), *CONFIRM, timeout=LONG)
    assert done.returncode == 0, done.stdout
    assert precious(zk) == [then] * 3


def wrong_znodes(machine: Machine) -> list[str]:
    done = machine.zkboot("restore", "--path", "/", "--before", "1s ago", "--dry-run", "--json")
    assert done.returncode == 0, done.stdout
    return list(json.loads(done.stdout)["change"])


@pytest.mark.long
def test_the_member_that_differs_is_the_last_right_one(watched: Watched) -> None:
    zk = watched.group(3, {})
    zk.wait_serving(3)
    right, wrong = zk.leader(), zk.followers()
    with ensemble.client(right.address) as client:
        client.create("/precious", b"the truth")
    back_up(zk, right)
    watched.wait_alarm("impaired", fires=False)
    for machine in wrong:
        make_wrong(zk, machine)
    with between_turns(right):
        right.kill_server()
        zk.wait_until(lambda: zk.leader() in wrong, "a wrong member leads")
    zk.wait_serving(3)
    watched.wait_alarm("impaired")
    assert re.findall(r"the tree of server (\d+)", wrong[0].zkboot("status").stdout) == [str(holder(zk, right))]
    assert right.zkboot("verify", "--drill").returncode == 1
    right.zkboot("backup", "--scheduled")
    watched.wait_alarm("drill-failed")

    assert [wrong_znodes(machine) for machine in (right, *wrong)] == [[], ["/precious"], ["/precious"]]
    assert right.zkboot("reseed", "--replace-live", "--confirm", "zk", timeout=LONG).returncode == 0
    zk.wait_serving(3, LONG)
    for machine in zk.living:
        with ensemble.client(machine.address) as client:
            assert client.get("/precious")[0] == b"the truth"
    back_up(zk, right)
    assert right.zkboot("verify", "--drill").returncode == 0
    right.zkboot("backup", "--scheduled")
    for alarm in ("impaired", "drill-failed"):
        watched.wait_alarm(alarm, fires=False)
    assert "the tree of" not in right.zkboot("status").stdout
    assert right.said("WARNING: .* has another tree")
