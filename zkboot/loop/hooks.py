"""Keeps Auto Scaling and systemd waiting for this node, and says how long Auto Scaling waits."""

import time
from collections.abc import Callable

from zkboot.host import systemd
from zkboot.loop.observe import learn
from zkboot.model import Observation, Unknown
from zkboot.steps import step
from zkboot.world import World

KEEP = 10.0  # seconds between two signs of life to systemd and Auto Scaling during a long action
SELDOM = 100.0  # seconds: the longest such time if AWS answers late or not at all. Lifecycle hooks wait longer
PATIENCE = 600.0  # seconds without a sign of life until systemd ends zkboot; the unit allows a whole turn the same


def keeper(world: World, hook: str) -> Callable[[], None]:
    """A function that a long action calls often, so that systemd and Auto Scaling keep waiting for this node.

    If AWS answers late or not at all, it is asked less often: the action itself must go on.
    """
    due = world.clock.monotonic() + KEEP

    def keep() -> None:
        nonlocal due
        began = world.clock.monotonic()
        if began < due:
            return
        systemd.ask_for_time(PATIENCE)
        keep_waiting(world, hook)
        now = world.clock.monotonic()
        due = now + min(max(KEEP, 4 * (now - began)), SELDOM)

    return keep


def keep_waiting(world: World, hook: str) -> None | Unknown:
    """Extend the lifecycle hook, if there is one."""
    if not hook:
        return None
    with step("heartbeat"):
        return learn(lambda: world.group.heartbeat(hook))


def deadline(world: World, hook: str, seen: Observation) -> str:
    """When AWS terminates this instance at the latest, as the end of a sentence. `hook` is the one that AWS waits for, or ""."""
    found = learn(lambda: world.group.wait(hook)) if hook else None
    if isinstance(found, Unknown):
        return f"; it is unknown when AWS terminates this instance: {found.why}"
    if found is None:
        return ""
    ends = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(found.ends))
    if seen.terminating is not True:
        return f"; if this instance is not in service at {ends}, AWS terminates it, and its data with it"
    return f"; AWS terminates this instance, and its data with it, at {ends} at the latest"
