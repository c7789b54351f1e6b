"""This module keeps Auto Scaling and systemd waiting for this node, and tells how long Auto Scaling waits."""

import time
from collections.abc import Callable

from zkboot.host import systemd
from zkboot.loop.unknown_facts import learn
from zkboot.model import Observation, Unknown
from zkboot.steps import step
from zkboot.world import World

KEEP = 10.0  # between two heartbeats to systemd and Auto Scaling during a long action
SELDOM = 100.0  # applies if AWS answers late or not at all; lifecycle hooks wait longer
PATIENCE = 600.0  # systemd ends zkboot this long after a heartbeat; the unit gives a whole cycle the same time


def keeper(world: World, hook: str) -> Callable[[], None]:
    """Return a function that a long action calls often, so that systemd and Auto Scaling keep waiting for this node.

    If AWS answers late or not at all, the heartbeats are sent less often, because the action itself must go on.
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
    """Send a heartbeat for the lifecycle hook, unless `hook` is "". Return an `Unknown` if the heartbeat has failed."""
    if not hook:
        return None
    with step("heartbeat"):
        return learn(lambda: world.group.heartbeat(hook))


def deadline(world: World, hook: str, seen: Observation) -> str:
    """Return a message suffix that says when AWS terminates this instance at the latest.

    `hook` is the lifecycle hook that holds the instance, or "" for none.
    """
    found = learn(lambda: world.group.wait(hook)) if hook else None
    if isinstance(found, Unknown):
        return f"; it is unknown when AWS terminates this instance: {found.why}"
    if found is None:
        return ""
    ends = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(found.ends))
    if seen.terminating is not True:
        return f"; if this instance is not in service at {ends}, AWS terminates it, and its data with it"
    return f"; AWS terminates this instance, and its data with it, at {ends} at the latest"
