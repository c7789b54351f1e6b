"""Events that leave a machine or its server half alive, and faults of the network and of AWS."""

from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack, suppress
from functools import partial

from tests.lab import gray
from tests.lab.errors import LabError, NotPossibleHere
from tests.lab.faults import Fault
from tests.lab.machines import Machine
from tests.lab.scenario_helpers import force_full_check
from tests.tools.sequences.events import APART, SMALL_DISKS, End, Struck, event
from tests.tools.sequences.scene import Scene

Ailment = Callable[[int], AbstractContextManager[None]]  # of the server with this process id
NO_COMMITS = partial(gray.stall_thread, name=gray.COMMIT_THREAD)
AHEAD = 600.0  # seconds


@event("server-killed")
def server_killed(scene: Scene, struck: Struck) -> End:
    for machine in struck:
        with suppress(LabError, ProcessLookupError):  # no server runs there
            machine.kill_server()
    return None


@event("server-stuck")
def server_stuck(scene: Scene, struck: Struck) -> End:
    for machine in struck:
        with suppress(LabError):  # no server runs there
            machine.freeze_server()
    return None


def ail(scene: Scene, struck: Struck, ailment: Ailment) -> ExitStack:
    """The ailment ends with the returned stack, or with the scene."""
    stack = scene.stack.enter_context(ExitStack())
    for machine in struck:
        try:
            with suppress(LookupError, FileNotFoundError):  # no server serves there, so it lacks the thread
                stack.enter_context(ailment(machine.server_pid))
        except PermissionError as error:
            raise NotPossibleHere(str(error)) from None
    return stack


def until_cured(ailment: Ailment, scene: Scene, struck: Struck) -> End:
    """It never ends by itself: the ensemble is not whole until zkboot has found it."""

    def is_cured(machine: Machine, pid: int, epoch: int) -> bool:
        if machine.server_pid != pid:
            return True
        if (answer := machine.answer()) is None:
            return False
        if answer.mode == "observer" and ailment is not NO_COMMITS:  # it serves without its election port, and without its log
            return True
        # An election gives it new threads for commits and flushes.
        return ailment is not gray.close_election_port and answer.zxid >> 32 > epoch

    for machine in struck:
        if answer := machine.answer():
            scene.awaited.append(partial(is_cured, machine, machine.server_pid, answer.zxid >> 32))
            ail(scene, [machine], ailment)
    return None


event("no-commits", weight=0.5, fewest=3)(partial(until_cured, NO_COMMITS))
event("fsync-hangs", weight=0.5, fewest=3)(partial(until_cured, partial(gray.stall_thread, name=gray.FSYNC_THREAD)))
event("deaf", weight=0.5, fewest=3)(partial(until_cured, gray.close_election_port))


@event("slow-disk", weight=2)
def slow_disk(scene: Scene, struck: Struck) -> End:
    return ail(scene, struck, partial(gray.stall_thread, name=gray.FSYNC_THREAD, seconds=0.3)).close


@event("disk-full", weight=2, needs=[SMALL_DISKS])
def disk_full(scene: Scene, struck: Struck) -> End:
    for machine in struck:
        machine.fill_disk()
    return lambda: [machine.free_disk() for machine in struck]


@event("partitioned", fewest=3, needs=[APART])
def partitioned(scene: Scene, struck: Struck) -> End:
    """AWS and clients reach both sides. If all are struck, each is cut off from each."""
    struck, others = [one for one in struck if one.on], [one for one in scene.living if one.on and one not in struck]
    cuts = ExitStack()
    for sides in [(struck, others)] if others else [(struck[:i], [struck[i]]) for i in range(1, len(struck))]:
        cuts.enter_context(scene.region.partition(*sides))

    def end() -> None:
        with suppress(NotPossibleHere):  # a machine that has booted since has forgotten the cut
            cuts.close()

    return end


@event("clock-jumps", weight=0.5)
def clock_jumps(scene: Scene, struck: Struck) -> End:
    for machine in struck:
        machine.skew_clock(AHEAD)
    return lambda: [machine.skew_clock(0.0) for machine in struck]


@event("aws-away", weight=3)
def aws_away(scene: Scene, struck: Struck) -> End:
    return without_aws(scene, struck, scene.region.aws_outage(*struck))


@event("throttled", weight=0.5)
def throttled(scene: Scene, struck: Struck) -> End:
    return without_aws(scene, struck, scene.region.throttle(*struck))


def without_aws(scene: Scene, struck: Struck, fault: Fault) -> End:
    scene.without_aws.update(struck)
    scene.stream.interrupt(fault)
    scene.copy_stream.interrupt(fault)
    for machine in struck if scene.was_whole else ():  # else a turn is under way
        force_full_check(machine)

    def end() -> None:
        fault.end()
        scene.without_aws.difference_update(struck)
        scene.stream.resume(fault)
        scene.copy_stream.resume(fault)

    return end
