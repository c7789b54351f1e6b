"""Helpers for scenarios in which too few voters remain.

They terminate machines, and read from the logs which survivor has the newest data and reseeds.
"""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.ledger import ROOT, Ledger
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.story import LONG, count_said, created_once, every_write_kept, hear, reports

ENDED = (KazooException, KazooTimeoutError)  # an election may end a session at any moment
RESEEDS = r"has the newest data, 0x\w+ of epoch \d+ on its disk: it starts the next generation"


def ensemble_of(region: Region, size: int, **options: Any) -> Group:
    """Create a serving group in which each member has reported its data.

    So a member that is left alone knows the others and their data.
    """
    zk = region.group(size, **options)
    zk.wait_serving(size)
    zk.wait_until(lambda: all_reported(zk, zk.living), "each has reported its data")
    return zk


def all_reported(zk: Group, machines: list[Machine]) -> bool:
    found = reports(zk)
    return all(found.get(machine.instance_id, {}).get("holds") == "data" for machine in machines)


# --- losing machines


def only_on(ledger: Ledger, region: Region, gone: list[Machine]) -> None:
    """Cut the power of these machines one by one, as long as writes are acknowledged.

    The machines that stay then hold every acknowledged write.
    """
    *first, last = gone
    for machine in first:
        machine.power_cut()
        ledger.wait_writing()
    last.power_cut()


def end(region: Region, machines: list[Machine]) -> None:
    """Terminate the machines. None of them is replaced."""
    region.no_capacity("a", "b", "c")
    for machine in machines:
        region.lose(machine)


def replaced(zk: Group, size: int, generation: int) -> None:
    """Let the group launch instances again, and wait until all of them serve in the new generation."""
    zk.region.no_capacity()
    zk.wait_serving(size, LONG)
    created_once(zk, generation)


def first_stopped(zk: Group, one: Machine, other: Machine, what: str) -> tuple[Machine, Machine]:
    """Wait until one of the two machines is stopped at its step.

    Returns this machine first. The other machine no longer stops at any step.
    """
    zk.wait_until(lambda: one.stopped_at_step or other.stopped_at_step, what, LONG)
    stopped, left = (one, other) if one.stopped_at_step else (other, one)
    left.set_environment(ZKBOOT_LAB_STEP=None)
    left.kill_zkboot()  # a running zkboot process keeps its orders from its start
    return stopped, left


# --- the data that must be kept


@contextmanager
def quiet_writes_kept(zk: Group) -> Iterator[None]:
    """Write before the block, and check after it that every znode is still there. No writes happen during the block."""
    with every_write_kept(zk):
        pass
    before = written(zk)
    yield
    assert before and before <= written(zk), f"lost: {sorted(before - written(zk))}"


def written(zk: Group) -> set[str]:
    """Return the names of the ledgers' znodes. They are read after a write through a serving member."""

    def read() -> list[str]:
        for machine in zk.living:
            if machine.answer():
                with suppress(*ENDED), ensemble.client(machine.address, **zk.client_options) as session:
                    session.create(f"{ROOT}/looked-", sequence=True, makepath=True)
                    return list(session.get_children(ROOT))
        return []

    return {name for name in zk.wait_until(read, "a member serves", LONG) if not name.startswith("looked-")}


# --- sentences in the logs


class Account(NamedTuple):
    """The content of the reseeding node's log line: its own data, and the known data of each other voter."""

    epoch: int
    zxid: int
    others: dict[str, str]  # instance id -> "is terminated, last reported 0x…", "reports 0x…"

    def reported(self, machine: Machine) -> int:
        found = re.search(r"report(?:s|ed) (0x\w+)", self.others[machine.instance_id])
        assert found, self.others[machine.instance_id]
        return int(found[1], 16)


def awaits(machine: Machine, silent: Machine, remaining: str, region: Region) -> None:
    """Wait until the machine logs that too few voters remain.

    The line must name the lost voters, and only the report of `unresponsive` may be missing.
    """
    text = rf"waiting: too few voters remain \({remaining}; lost: server .*\); reports are missing from {silent.instance_id}"
    hear(machine, text, region, LONG)


def reseed_told(machine: Machine, region: Region) -> Account:
    """Wait until the machine logs that it reseeds, and return the content of its last such line."""
    line = hear(machine, RESEEDS, region, LONG)
    found = re.search(
        rf"{machine.instance_id} has the newest data, (0x\w+) of epoch (\d+) on its disk: it starts the next generation\. (.*)",
        line,
    )
    assert found, line
    others = re.findall(r"server \d+ \((i-\w+), [\d.]+\) ([^;]*)", found[3])
    return Account(int(found[2]), int(found[1], 16), dict(others))


def reseeded(*machines: Machine) -> int:
    """Return how often these machines have logged that they reseed."""
    return sum(count_said(machine, RESEEDS) for machine in machines)


def archived(machine: Machine) -> dict[str, int]:
    """Return the last zxid of each entry in the machine's quarantine, by the entry's name."""
    manifests = (machine.root / "vol/archive").glob("*/archive.json")
    return {path.parent.name: int(json.loads(path.read_text())["zxid"], 16) for path in manifests}
