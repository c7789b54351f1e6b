"""The faults. Each strikes some machines, until it is ended."""

import json
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, suppress
from functools import partial
from typing import NamedTuple

from tests.lab import gray
from tests.lab.errors import NotPossibleHere
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.story import LONG, NOTES, between_turns, have_it_look, notes_of

NO_COMMITS = partial(gray.stuck, name=gray.COMMITS)
AHEAD = 600.0  # seconds


class Blow(NamedTuple):
    """One fault in progress. `met` counts the struck machines, processes or calls. `end` is None if the fault is over at once."""

    met: Callable[[], int]
    end: Callable[[], None] | None = None


Strike = Callable[[Group, Sequence[Machine]], Blow]


def at_once(machines: Iterable[Machine], effect: Callable[[Machine], None]) -> None:
    struck = list(machines)
    with ThreadPoolExecutor(len(struck) or 1) as pool:
        list(pool.map(effect, struck))


def running(machines: Sequence[Machine]) -> list[Machine]:
    """Return the machines with a running server. At some moments, a machine has no server to strike."""
    return [machine for machine in machines if machine.server_pid]


def kill(zk: Group, struck: Sequence[Machine]) -> Blow:
    hit = running(struck)
    at_once(hit, Machine.kill_server)
    return Blow(lambda: len(hit))


def hang(zk: Group, struck: Sequence[Machine]) -> Blow:
    hit = running(struck)
    at_once(hit, Machine.freeze_server)
    return Blow(lambda: len(hit))


def half_kill(fault: Callable[[int], AbstractContextManager[None]], zk: Group, struck: Sequence[Machine]) -> Blow:
    """The fault never ends by itself: a cell in which zkboot does not find it is a problem."""
    faults, hit = ExitStack(), dict[Machine, tuple[int, int]]()
    for machine in running(struck):
        if (answer := machine.answer()) is None:
            continue
        try:
            with suppress(LookupError):  # it has just stopped serving, and lacks the thread
                faults.enter_context(fault(pid := machine.server_pid))
                hit[machine] = pid, answer.zxid >> 32
        except PermissionError as error:
            raise NotPossibleHere(str(error)) from None

    def is_over(machine: Machine) -> bool:
        pid, epoch = hit[machine]
        if machine.server_pid != pid:
            return True
        if (answer := machine.answer()) is None:
            return False
        if answer.mode == "observer" and fault is not NO_COMMITS:  # it serves without its election port, and without its log
            return True
        return fault is not gray.deaf and answer.zxid >> 32 > epoch  # an election gives it new threads for commits and flushes

    def end() -> None:
        with faults:
            zk.wait_until(lambda: all(map(is_over, hit)), "the servers are restarted", LONG)

    return Blow(lambda: len(hit), end)


def forget_cures(machine: Machine) -> None:
    """zkboot waits twice as long with each restart of a stuck server. A cell must not inherit that from the cells before."""
    if notes_of(machine).get("cures"):
        with between_turns(machine):
            (machine.root / NOTES).write_text(json.dumps(notes_of(machine) | {"cures": 0}))


def cut_power(zk: Group, struck: Sequence[Machine]) -> Blow:
    at_once(struck, Machine.power_cut)
    return Blow(lambda: len(struck), lambda: at_once(struck, Machine.power_on))


def reboot(zk: Group, struck: Sequence[Machine]) -> Blow:
    at_once(struck, Machine.reboot)
    return Blow(lambda: len(struck))


def terminate(zk: Group, struck: Sequence[Machine]) -> Blow:
    at_once(struck, zk.region.lose)
    return Blow(lambda: len(struck))


def wipe(zk: Group, struck: Sequence[Machine]) -> Blow:
    at_once(struck, Machine.power_cut)
    at_once(struck, Machine.wipe_disk)
    at_once(struck, Machine.power_on)
    return Blow(lambda: len(struck))


def fill_disk(zk: Group, struck: Sequence[Machine]) -> Blow:
    roomy = [machine for machine in struck if (machine.root / "vol").is_mount()]  # a new machine has no separate volume
    at_once(roomy, Machine.fill_disk)
    return Blow(lambda: len(roomy), lambda: at_once(roomy, Machine.free_disk))


def cut_off(zk: Group, struck: Sequence[Machine]) -> Blow:
    """Cut the struck machines off from the others. If all are struck, cut each off from each."""
    others = [machine for machine in zk.living if machine not in struck]
    sides = [(struck, others)] if others else [(struck[:i], struck[i : i + 1]) for i in range(1, len(struck))]
    cuts = ExitStack()
    for side, other in sides:
        cuts.enter_context(zk.region.partition(side, other))
    return Blow(lambda: len(struck), cuts.close)


def refuse_aws(zk: Group, struck: Sequence[Machine]) -> Blow:
    fault = zk.region.aws_outage(*struck)
    at_once(struck, have_it_look)
    return Blow(lambda: fault.met, fault.end)


def throttle(zk: Group, struck: Sequence[Machine]) -> Blow:
    fault = zk.region.throttle(*struck)
    at_once(struck, have_it_look)
    return Blow(lambda: fault.met, fault.end)


def jump_clock(zk: Group, struck: Sequence[Machine]) -> Blow:
    for machine in struck:
        machine.skew_clock(AHEAD)
    return Blow(lambda: len(struck), lambda: set_clocks_right(zk))


def set_clocks_right(zk: Group) -> None:
    for machine in zk.living:
        machine.skew_clock(0.0)


STRIKES: dict[str, Strike] = {
    "process killed": kill,
    "hung": hang,
    "stuck": partial(half_kill, NO_COMMITS),
    "fsync hangs": partial(half_kill, partial(gray.stuck, name=gray.FSYNC)),
    "deaf": partial(half_kill, gray.deaf),
    "power": cut_power,
    "reboot": reboot,
    "terminated": terminate,
    "disk wiped": wipe,
    "disk full": fill_disk,
    "partitioned": cut_off,
    "AWS out": refuse_aws,
    "throttled": throttle,
    "clock jumped": jump_clock,
}
