"""Helpers for scenarios in which too few voters remain.

They terminate machines, and read from the logs which survivor has the newest data and reseeds.
"""

import json
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.ledger import LEDGER_ZNODE, Ledger
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    assert_generation_created,
    assert_no_write_lost,
    count_log_lines,
    read_reports,
    wait_for_log_line,
)
from zkboot.errors import EXIT_DONE, EXIT_HALTED

SESSION_ERRORS = (KazooException, KazooTimeoutError)  # an election may end a session at any moment
RESEED_LOG_PATTERN = r"has the newest data, 0x\w+ of epoch \d+ on its disk: it starts the next generation"
OFFERED_COMMAND_PATTERN = re.compile(r"`zkboot ((?:reseed|restore|create)[^`]*)`(?: on (i-\w+))?")


def create_reported_ensemble(region: Region, size: int, **options: Any) -> Group:
    """Create a serving group in which each member has reported its data.

    So a member that is left alone knows the others and their data.
    """
    zk = region.group(size, **options)
    zk.wait_serving(size)
    zk.wait_until(lambda: have_all_reported(zk, zk.living), "each has reported its data")
    return zk


def have_all_reported(zk: Group, machines: list[Machine]) -> bool:
    stored_reports = read_reports(zk)
    return all(stored_reports.get(machine.instance_id, {}).get("holds") == "data" for machine in machines)


# --- losing machines


def cut_power_one_by_one(ledger: Ledger, region: Region, gone: list[Machine]) -> None:
    """Cut the power of these machines one by one, as long as writes are acknowledged.

    The machines that stay then hold every acknowledged write.
    """
    *first, last = gone
    for machine in first:
        machine.power_cut()
        ledger.wait_writing()
    last.power_cut()


def terminate_without_replacement(region: Region, machines: list[Machine]) -> None:
    """Terminate the machines. None of them is replaced."""
    region.no_capacity("a", "b", "c")
    for machine in machines:
        region.lose(machine)


def wait_for_replacements(zk: Group, size: int, generation: int) -> None:
    """Let the group launch instances again, and wait until all of them serve in the new generation."""
    zk.region.no_capacity()
    zk.wait_serving(size, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, generation)


def answer_halt(zk: Group, before_typing: Callable[[str], None] = lambda command: None) -> str:
    """Wait until `zkboot status` reports a halt, and type the one command that it names. Returns that command."""

    def find_halt() -> tuple[Machine, str] | None:
        statuses = ((machine, machine.zkboot("status")) for machine in zk.living if machine.on and machine.said("halted:"))
        return next(((machine, done.stdout) for machine, done in statuses if done.returncode == EXIT_HALTED), None)

    halted, status = zk.wait_until(find_halt, "`zkboot status` reports a halt", LONG_TIMEOUT_SECONDS)
    offered = OFFERED_COMMAND_PATTERN.findall(status)
    assert len(offered) == 1 and "ensemble.require_lossless forbids" in status, status
    command, instance_id = offered[0]
    machine = zk.machines[instance_id] if instance_id else halted
    before_typing(command)
    done = machine.zkboot(*command.split(), "--confirm", zk.plan.cluster, timeout=LONG_TIMEOUT_SECONDS)
    assert done.returncode == EXIT_DONE, done.stdout
    return str(command)


def wait_for_first_at_step(zk: Group, first: Machine, second: Machine, what: str) -> tuple[Machine, Machine]:
    """Wait until one of the two machines is stopped at its step.

    Returns this machine first. The other machine no longer stops at any step.
    """
    zk.wait_until(lambda: first.stopped_at_step or second.stopped_at_step, what, LONG_TIMEOUT_SECONDS)
    stopped, left = (first, second) if first.stopped_at_step else (second, first)
    left.set_environment(ZKBOOT_LAB_STEP=None)
    left.kill_zkboot()  # a running zkboot process keeps its orders from its start
    return stopped, left


# --- the data that must be kept


@contextmanager
def assert_earlier_writes_kept(zk: Group) -> Iterator[None]:
    """Write before the block, and check after it that every znode is still there. No writes happen during the block."""
    with assert_no_write_lost(zk):
        pass
    before = list_ledger_znodes(zk)
    yield
    assert before and before <= list_ledger_znodes(zk), f"lost: {sorted(before - list_ledger_znodes(zk))}"


def list_ledger_znodes(zk: Group) -> set[str]:
    """Return the names of the ledgers' znodes. They are read after a write through a serving member."""

    def read() -> list[str]:
        for machine in zk.living:
            if machine.answer():
                with suppress(*SESSION_ERRORS), ensemble.client(machine.address, **zk.client_options) as session:
                    session.create(f"{LEDGER_ZNODE}/looked-", sequence=True, makepath=True)
                    return list(session.get_children(LEDGER_ZNODE))
        return []

    return {name for name in zk.wait_until(read, "a member serves", LONG_TIMEOUT_SECONDS) if not name.startswith("looked-")}


# --- sentences in the logs


class ReseedSummary(NamedTuple):
    """The content of the reseeding node's log line: its own data, and the known data of each other voter."""

    epoch: int
    zxid: int
    others: dict[str, str]  # instance id -> "is terminated, last reported 0x…", "reports 0x…"

    def reported(self, machine: Machine) -> int:
        match = re.search(r"report(?:s|ed) (0x\w+)", self.others[machine.instance_id])
        assert match, self.others[machine.instance_id]
        return int(match[1], 16)


def wait_for_missing_report_line(machine: Machine, unresponsive: Machine, remaining: str, region: Region) -> None:
    """Wait until the machine logs that too few voters remain.

    The line must name the lost voters, and only the report of `unresponsive` may be missing.
    """
    text = (
        rf"waiting: too few voters remain \({remaining}; lost: server .*\); reports are missing from {unresponsive.instance_id}"
    )
    wait_for_log_line(machine, text, region, LONG_TIMEOUT_SECONDS)


def wait_for_reseed_summary(machine: Machine, region: Region) -> ReseedSummary:
    """Wait until the machine logs that it reseeds, and return the content of its last such line."""
    line = wait_for_log_line(machine, RESEED_LOG_PATTERN, region, LONG_TIMEOUT_SECONDS)
    match = re.search(
        rf"{machine.instance_id} has the newest data, (0x\w+) of epoch (\d+) on its disk: it starts the next generation\. (.*)",
        line,
    )
    assert match, line
    others = re.findall(r"server \d+ \((i-\w+), [\d.]+\) ([^;]*)", match[3])
    return ReseedSummary(int(match[2]), int(match[1], 16), dict(others))


def count_reseeds(*machines: Machine) -> int:
    """Return how often these machines have logged that they reseed."""
    return sum(count_log_lines(machine, RESEED_LOG_PATTERN) for machine in machines)


def quarantined_zxids(machine: Machine) -> dict[str, int]:
    """Return the last zxid of each entry in the machine's quarantine, by the entry's name."""
    manifests = (machine.root / "vol/archive").glob("*/archive.json")
    return {path.parent.name: int(json.loads(path.read_text())["zxid"], 16) for path in manifests}
