"""The systemd units of a booted instance."""

from tests.lab.full.machine import FullMachine
from tests.lab.group import Group

RECOVER_TIMER, RECOVER_SERVICE, ZOOKEEPER_SERVICE = "zkboot-recover.timer", "zkboot-recover.service", "zookeeper.service"


def stop_cycles(zk: Group, machine: FullMachine) -> None:
    """Stop all cycles, and wait until none is running or about to start.

    If the end of a server has asked for a cycle, systemd always has a job for it.
    """
    machine.run("systemctl", "stop", RECOVER_TIMER)
    zk.wait_until(lambda: "zkboot" not in list_systemd_jobs(machine), "no turn is under way")


def list_systemd_jobs(machine: FullMachine) -> str:
    """Return the running and waiting jobs of systemd, one on each line."""
    return machine.run("systemctl", "list-jobs").stdout


def unit_property(machine: FullMachine, unit: str, name: str) -> str:
    return machine.run("systemctl", "show", f"--property={name}", unit).stdout.strip()
