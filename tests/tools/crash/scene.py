"""An ensemble with a writing client, whose zkboot processes are stopped at their steps.

If an order cuts a machine's power, the power returns.
"""

import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from tests.lab.group import Group
from tests.lab.ledger import Ledger
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, StepFaults, read_cluster_record
from zkboot.errors import EXIT_DONE, EXIT_WAITING

KILLED = -signal.SIGKILL
AGAIN = (KILLED, EXIT_WAITING)  # the exit codes after which a command is typed again


class Order(NamedTuple):
    """An order to stop zkboot right before or right after a step, by a kill or by a power cut of its machine."""

    when: str  # before, after
    step: str
    how: str  # kill, power

    def __str__(self) -> str:
        return f"{self.when}:{self.step}:{self.how}"


def shared_file(region: Region) -> Path:
    """Return the path of a new file, for the orders that were carried out."""
    return region.path / f"steps-{time.time_ns():x}"


class Scene:
    """The ensemble of one story, the ledger that writes to it, and the orders of the case.

    Each order is carried out once. The machines note this in the file `done`.
    """

    def __init__(self, zk: Group, ledger: Ledger, orders: tuple[Order, ...], done: Path) -> None:
        self.zk = zk
        self.region: Region = zk.region
        self.ledger = ledger
        self.orders = orders
        self._done = done
        self._armed: tuple[Machine, ...] = ()
        self._returned: set[tuple[str, str]] = set()  # (instance id, order): the power has returned after this order

    # Orders

    def arm(self, *machines: Machine) -> None:
        """Give the orders to these machines. The first machine that reaches a step carries out its order."""
        self._armed = machines
        for machine in machines:
            machine.stop_at_step(*map(str, self.orders), shared=self._done)

    def arm_next(self, count: int = 9) -> None:
        """Give the orders to the next machines that are launched."""
        arm_launches(self._environment, len(self.zk.machines), count, self.orders, self._done)

    def arm_next_again(self) -> None:
        """Give all orders to the next machines that are launched, also those that were carried out."""
        self.disarm()
        self._done.unlink(missing_ok=True)
        self.arm_next()

    def disarm(self) -> None:
        """Remove the orders that were not carried out."""
        self._environment.clear()
        for machine in self.zk.living:
            machine.stop_at_step()

    @property
    def _environment(self) -> StepFaults:
        assert isinstance(self.zk.plan.environment, StepFaults)
        return self.zk.plan.environment

    @property
    def missed(self) -> list[Order]:
        """The orders that were not carried out.

        If a terminating machine has completed its hook, the group may end it before it is stopped at its step.
        """
        met = self._done.read_text().splitlines() if self._done.exists() else []
        ended = self._armed and not any(machine.on for machine in self._armed)
        gone = [order for order in self.orders if ended and order.when == "after" and order.step in ("let go", "abandon")]
        return [order for order in self.orders if str(order) not in met and order not in gone]

    @property
    def met_at(self) -> float:
        """Return when the last order was carried out (Unix time)."""
        return self._done.stat().st_mtime if self._done.exists() else time.time()

    # Waiting

    def until(self, condition: Callable[[], object], what: str, deadline: float = LONG_TIMEOUT_SECONDS) -> Any:
        return self.region.wait_until(lambda: self.power_is_back() and condition(), what, deadline)

    def power_is_back(self) -> bool:
        """Return the power to each machine that an order has switched off.

        Returns False while a machine is still going off, because it may seem to serve.
        """
        cut = [
            (machine, order)
            for machine in self.zk.living
            for order in machine.triggered_step_faults
            if order.endswith(":power") and (machine.instance_id, order) not in self._returned
        ]
        for machine, order in cut:
            if not machine.on:
                self._returned.add((machine.instance_id, order))
                machine.power_cut()
                machine.power_on()
        return not cut

    def power_on(self, machine: Machine) -> None:
        """Switch on a machine that the story itself has switched off.

        If an order was carried out at the same moment, no other power cut will follow from it.
        """
        self._returned |= {(machine.instance_id, order) for order in machine.triggered_step_faults}
        machine.power_on()

    def until_met(self) -> None:
        self.until(lambda: not self.missed, f"a zkboot is stopped {' and '.join(map(str, self.missed))}")

    def until_serving(self, size: int) -> None:
        self.until(lambda: self.zk.in_service(size) and self.zk.serving(size), f"{size} serve, all let in")

    def until_writing(self) -> None:
        begun = self.ledger.acknowledged
        self.until(lambda: self.ledger.acknowledged > begun + 2, "writes are acknowledged")

    def until_generation(self, above: int) -> None:
        self.until(lambda: read_cluster_record(self.zk).get("generation", 0) > above, f"a generation above {above} is begun")

    # What an operator types

    def typed(
        self,
        machine: Machine,
        *arguments: str,
        ready: Callable[[], object] | None = None,
        done: Callable[[], object] = lambda: False,
        ends_with: int = EXIT_DONE,
        again: tuple[int, ...] = AGAIN,
    ) -> str:
        """Type a command on this machine, and return its last output.

        Type it again if an order has killed it, or if it says that it cannot work now. Each time, wait until the machine is
        `ready` (by default: on). Stop when `done` is true. Returns "" if the command was not needed any more.
        """
        until = time.monotonic() + LONG_TIMEOUT_SECONDS
        while True:
            self.until(ready or (lambda: machine.on), f"{machine} is ready")
            if done():
                return ""
            code, said = self.run(machine, *arguments)
            last = "".join(said.strip().splitlines()[-1:])
            self.region.tell(f"{machine.instance_id}: zkboot {' '.join(arguments)}: ended with {code}: {last}")
            if code == ends_with:
                return said
            assert code in again or "run the command again" in last, said
            assert time.monotonic() < until, said

    def run(self, machine: Machine, *arguments: str) -> tuple[int, str]:
        """Run the command, and return its exit code and its output.

        The command may wait for a machine whose power an order has cut, and which returns meanwhile.
        """
        command = machine.start_zkboot(*arguments)
        try:
            self.until(lambda: command.poll() is not None, f"`zkboot {' '.join(arguments)}` on {machine} ends")
        finally:
            command.kill()
            said, _ = command.communicate()
        return command.returncode, said


def arm_launches(environment: StepFaults, first: int, count: int, orders: tuple[Order, ...], done: Path) -> None:
    """Give these orders to `count` machines from their launch on. `first` is the number of the first one, counted from 0."""
    environment.shared = done
    environment.update(dict.fromkeys(range(first, first + count), ",".join(map(str, orders))))
