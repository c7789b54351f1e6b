"""A server that ends, or loses its leader.

Its unit starts zkboot only if nobody asked for the end. The timer is off, so that nothing else starts zkboot.
"""

from collections.abc import Callable, Iterator

import pytest

from tests.image.full.units import (
    RECOVER_SERVICE,
    RECOVER_TIMER,
    ZOOKEEPER_SERVICE,
    list_systemd_jobs,
    stop_cycles,
    unit_property,
)
from tests.lab.full.machine import FullMachine
from tests.lab.group import Group
from tests.lab.scenario_helpers import assert_no_write_lost

ARGUMENTS, SMALL = "/run/zkboot/java.arguments", "-Xmx6m"  # enough to start a JVM; zkboot writes this file again
CHECKED = "Finished zkboot-ended.service"
NOTES = "/var/lib/zkboot/state.json"


@pytest.fixture
def follower(zk: Group) -> Iterator[FullMachine]:
    machine = next(machine for machine in zk.followers() if isinstance(machine, FullMachine))
    stop_cycles(zk, machine)
    # zkboot counts its starts of a server that soon ends again, and after the fifth it waits. All tests here end the same server.
    machine.run("sed", "--in-place", 's/"starts": [0-9]*/"starts": 0/', NOTES)
    yield machine
    machine.run("systemctl", "start", RECOVER_TIMER)
    zk.wait_serving(3)


def killed(machine: FullMachine) -> None:
    machine.run("systemctl", "kill", "--signal=KILL", ZOOKEEPER_SERVICE)


def ended_by_itself(machine: FullMachine) -> None:
    """End the server as a call of exit() does. systemd counts this as a clean end, but nobody asked for it."""
    machine.run("sh", "-c", f"kill -TERM $(systemctl show --property=MainPID --value {ZOOKEEPER_SERVICE})")


def out_of_memory(machine: FullMachine) -> None:
    machine.run("sed", "--in-place", f's/^"-Xmx.*/"{SMALL}"/', ARGUMENTS)
    machine.run("systemctl", "restart", ZOOKEEPER_SERVICE)


@pytest.mark.parametrize(
    "end", [ended_by_itself, *(pytest.param(end, marks=pytest.mark.long) for end in (killed, out_of_memory))]
)
def test_an_end_that_nobody_asked_for_is_healed_at_once(
    zk: Group, follower: FullMachine, end: Callable[[FullMachine], None]
) -> None:
    before = follower.server_pid
    with assert_no_write_lost(zk):
        end(follower)
        zk.wait_until(lambda: follower.server_pid not in (0, before), "the server is started again")
        zk.wait_until(follower.answer, "it serves")


def test_members_without_a_leader_are_checked_at_once(zk: Group) -> None:
    (follower, *_), leader = zk.followers(), zk.leader()
    assert isinstance(follower, FullMachine) and isinstance(leader, FullMachine)
    zk.wait_until(lambda: "zkboot" not in list_systemd_jobs(follower), "no turn is under way")
    before = turns(follower).count(CHECKED)
    killed(leader)
    zk.wait_until(lambda: turns(follower).count(CHECKED) > before, "zkboot-watch.path has seen the election")
    zk.wait_serving(3)


def test_out_of_memory_is_logged_and_leaves_no_heap_dump(zk: Group, follower: FullMachine) -> None:
    out_of_memory(follower)
    zk.wait_until(lambda: SMALL not in follower.run("cat", ARGUMENTS).stdout and follower.answer(), "it serves again")
    assert ".hprof" not in follower.run("ls", "/var/log/zookeeper").stdout
    assert (
        "Terminating due to java.lang.OutOfMemoryError"
        in follower.run("journalctl", "--boot", f"--unit={ZOOKEEPER_SERVICE}").stdout
    )


def test_an_orderly_stop_calls_nobody(follower: FullMachine) -> None:
    before = turns(follower)
    follower.run("systemctl", "stop", ZOOKEEPER_SERVICE)
    assert unit_property(follower, ZOOKEEPER_SERVICE, "ActiveState") == "ActiveState=inactive"
    jobs = list_systemd_jobs(follower)
    assert "zkboot" not in jobs and ZOOKEEPER_SERVICE not in jobs, jobs
    assert turns(follower) == before


def turns(machine: FullMachine) -> str:
    """Return the journal's lines about zkboot's turns and their causes."""
    machine.run("journalctl", "--sync")
    return machine.run("journalctl", "--boot", f"--unit={RECOVER_SERVICE}", "--unit=zkboot-ended.service").stdout
