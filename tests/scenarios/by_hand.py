"""What an operator does on a node."""

from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS

CONFIRM = ("--confirm", "zk")


def adopt_machine(zk: Group, machine: Machine) -> None:
    other = next(m for m in zk.living if m is not machine)
    done = machine.zkboot("adopt", "--through", other.address, *CONFIRM, timeout=LONG_TIMEOUT_SECONDS)
    assert done.returncode == 0, done.stdout
