"""The systemd units of a booted instance."""

from tests.lab.full.machine import FullMachine
from tests.lab.group import Group

TIMER, RECOVER, SERVER = "zkboot-recover.timer", "zkboot-recover.service", "zookeeper.service"


def stop_turns(zk: Group, machine: FullMachine) -> None:
    """Stop all cycles, and wait until none is running or about to start.

    If the end of a server has asked for a cycle, systemd always has a job for it.
    """
    machine.run("systemctl", "stop", TIMER)
    zk.wait_until(lambda: "zkboot" not in jobs_of(machine), "no turn is under way")


def jobs_of(machine: FullMachine) -> str:
    """Return the running and waiting jobs of systemd, one on each line."""
    return machine.run("systemctl", "list-jobs").stdout


def shown(machine: FullMachine, unit: str, name: str) -> str:
    return machine.run("systemctl", "show", f"--property={name}", unit).stdout.strip()
