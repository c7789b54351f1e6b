"""The steps of "A drill failed, or a tree differs" in docs/backup-and-recovery.md."""

import json
import re

import pytest

from tests.gray.watched import Watched
from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.scenarios.restores import back_up
from tests.scenarios.story import LONG, between_turns, holder, serves_again
from tests.stream.bucket import records
from zkboot.zookeeper import formats


def falsify(zk: Group, machine: Machine) -> None:
    """Restart the server from a log in which one write has other data."""
    data, server = machine.root / "vol/data", machine.server_pid
    with between_turns(machine):
        machine.kill_server()
        zk.wait_until(lambda: not machine.server_pid, "its server has ended")
        true = next(one.payload for one in records(data) if b"the truth" in one.payload)
        false = true.replace(b"the truth", b"a falsity")
        for log in data.glob("version-2/log.*"):
            log.write_bytes(log.read_bytes().replace(formats.pack_record(true), formats.pack_record(false)))
    serves_again(zk, machine, server)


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
        falsify(zk, machine)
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
