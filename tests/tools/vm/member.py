"""The one member that all stories share, because a boot takes minutes."""

import math
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

from tests.lab import ensemble
from tests.lab.errors import ConditionTimeout
from tests.lab.group import Group
from tests.lab.ledger import Ledger
from tests.lab.vm.machine import TIMEOUT_SECONDS, VirtualMachine
from tests.lab.vm.region import BUCKET, CLUSTER

WRITERS = 4
SLOWER = 10  # a client waits so many times longer than in the other labs
LOOK_EVERY = 2.0  # seconds; each look costs the machine time


class Member:
    """The instance of a group of one, whichever that is now. It has no peer that could make up for a lost write."""

    def __init__(self, group: Group, tell: Callable[[str], None]) -> None:
        self.group = group
        self.region = group.region
        self.tell = tell
        self.boot_instructions = math.inf  # of the shortest boot so far, until it served
        self._ledgers: list[Ledger] = []

    @property
    def machine(self) -> VirtualMachine:
        *_, newest = self.group.machines.values()
        assert isinstance(newest, VirtualMachine)
        return newest

    def wait(self, condition: Callable[[], object], what: str, every: float = LOOK_EVERY) -> None:
        self.tell(f"waiting until {what}")
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not condition():
            if time.monotonic() > deadline:
                raise ConditionTimeout(f"not within {TIMEOUT_SECONDS:g} s: {what}")
            time.sleep(every)

    def serves(self) -> bool:
        assert self.machine.on, "the emulator has ended"
        return ensemble.query_srvr(self.machine.address, SLOWER) is not None

    def wait_serving(self) -> None:
        self.wait(self.serves, "the member serves")
        self.boot_instructions = min(self.boot_instructions, self.machine.instructions)

    def wait_in_service(self) -> None:
        """Wait for the end of a first boot."""
        self.wait_serving()
        self.wait(lambda: self.region.lifecycle(self.machine) == "InService", "the instance is in service")
        self.machine.shell("until [ -e /run/cloud-init/result.json ]; do sleep 1; done")

    def uptime(self) -> float:
        return float(self.machine.shell("cat /proc/uptime").split()[0])

    def keys(self, folder: str) -> list[str]:
        """Return the cluster's keys in a folder of the bucket."""
        return list(self.region.objects(f"{folder}/{CLUSTER}/", BUCKET))

    def logged(self, words: str) -> str:
        """Return the last line with these words that has reached CloudWatch Logs, or ""."""
        pages = self.region.client("logs").get_paginator("filter_log_events").paginate(logGroupName=f"/zkboot/{CLUSTER}")
        lines: list[str] = [line for line in pages.search("events[].message") if words in line]
        return lines[-1] if lines else ""

    def expect_no_failed_unit(self) -> None:
        failed = self.machine.shell("systemctl --failed --plain --no-legend")
        assert not failed, f"units have failed: {failed}"

    @contextmanager
    def writing(self, before: int = 100) -> Iterator[Callable[[], int]]:
        """Let clients write, and begin the block after so many writes. Yields a function that counts the acknowledged writes.

        At the end the member must serve, and have each of them, and those of earlier stories too. The clients end first, because
        their attempts to connect would make an emulated server's start several times longer.
        """
        with ExitStack() as stack:
            ledgers = [Ledger(self.group, earlier=[] if n else self._ledgers, pause=0, slower=SLOWER) for n in range(WRITERS)]
            for ledger in ledgers:
                stack.enter_context(ledger)

            def acknowledged() -> int:
                return sum(ledger.acknowledged for ledger in ledgers)

            self.wait(lambda: acknowledged() >= before, f"{before} writes are acknowledged", 0.01)
            yield acknowledged
            for ledger in ledgers:
                ledger.stop()
            self.wait_serving()
            self.tell("reading each acknowledged write back")
        self._ledgers += ledgers[1:]
        for ledger in ledgers:
            assert ledger.report and not (ledger.report.lost or ledger.report.lost_since), f"writes are lost: {ledger.report}"
