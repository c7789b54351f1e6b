"""Events that stop zkboot in the middle of its work. It continues when the next event has reached its moment."""

from tests.lab.machines import Machine
from tests.tools.sequences.events import HOLDS, SOON, End, Struck, event
from tests.tools.sequences.scene import CONFIRM, Scene

BEFORE_THE_CHANGE = "before:reconfigure:pause"


@event("one-joins", fewest=3, needs=[HOLDS])
def one_joins(scene: Scene, struck: Struck) -> End:
    """The group grows, and the new member is about to be let in."""
    known = set(scene.living)
    scene.environment["ZKBOOT_LAB_STEP"] = BEFORE_THE_CHANGE
    scene.scale(scene.size + 1)
    scene.launches(True)
    scene.within(SOON, lambda: set(scene.living) - known)
    del scene.environment["ZKBOOT_LAB_STEP"]
    return held(scene, *set(scene.living) - known)


@event("one-leaves", fewest=3, needs=[HOLDS])
def one_leaves(scene: Scene, struck: Struck) -> End:
    """Auto Scaling takes a member, which is about to leave."""
    if scene.region.lifecycle(machine := struck[0]) != "InService":
        return None
    machine.stop_at_step(BEFORE_THE_CHANGE)
    scene.launches(True)
    scene.note_gone([machine])
    scene.region.take(machine)
    return held(scene, machine)


@event("reseed", replaces=True, fewest=3, needs=[HOLDS])
def reseed(scene: Scene, struck: Struck) -> End:
    """The member leads the next generation alone. An operator's reseed may end the sessions, but loses no write."""
    struck[0].stop_at_step("after:prove:pause")
    scene.excuse(0.0)
    scene.type(struck[0], "reseed", "--replace-live", *CONFIRM)
    return held(scene, struck[0], typed=True)


@event("backup", needs=[HOLDS])
def backup(scene: Scene, struck: Struck) -> End:
    struck[0].stop_at_step("after:begin upload:pause")
    scene.type(struck[0], "backup")
    return held(scene, struck[0], typed=True)


def held(scene: Scene, *machines: Machine, typed: bool = False) -> End:
    """Wait until one of the machines has stopped at its step. After another event it may never get there."""

    def stopped() -> bool:
        return any(machine.stopped_at_step for machine in machines)

    scene.within(SOON * (4 if scene.was_whole else 1), lambda: stopped() or (typed and not scene.running()))
    if not stopped():
        scene.missed("zkboot has not reached the step")

    def go_on() -> None:
        for machine in machines:
            machine.stop_at_step()
            if machine.on:
                machine.thaw_zkboot()

    return go_on
