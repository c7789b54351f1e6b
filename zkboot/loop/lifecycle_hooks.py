"""This module keeps Auto Scaling and systemd waiting for this node, and tells how long Auto Scaling waits."""

import time
from collections.abc import Callable

from zkboot.actions.context import ActionContext
from zkboot.host import systemd
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import Decision, Observation, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terminating import is_routine_wait_for_dns
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.world import World

HEARTBEAT_INTERVAL_SECONDS = 10.0  # between two heartbeats to systemd and Auto Scaling during a long action
MAX_HEARTBEAT_INTERVAL_SECONDS = 100.0  # applies if AWS answers late or not at all; lifecycle hooks wait longer
SYSTEMD_TIMEOUT_SECONDS = 600.0  # systemd ends zkboot this long after a heartbeat; the unit gives a whole cycle the same time


def make_keep_alive(world: World, hook: str) -> Callable[[], None]:
    """Return a function that a long action calls often, so that systemd and Auto Scaling keep waiting for this node.

    If AWS answers late or not at all, the heartbeats are sent less often, because the action itself must go on.
    """
    due = world.clock.monotonic() + HEARTBEAT_INTERVAL_SECONDS

    def keep_alive() -> None:
        nonlocal due
        began = world.clock.monotonic()
        if began < due:
            return
        systemd.extend_start_timeout(SYSTEMD_TIMEOUT_SECONDS)
        extend_lifecycle_hook(world, hook)
        now = world.clock.monotonic()
        due = now + min(max(HEARTBEAT_INTERVAL_SECONDS, 4 * (now - began)), MAX_HEARTBEAT_INTERVAL_SECONDS)

    return keep_alive


def extend_lifecycle_hook(world: World, hook: str) -> None | Unknown:
    """Send a heartbeat for the lifecycle hook, unless `hook` is "". Return an `Unknown` if the heartbeat has failed."""
    if not hook:
        return None
    with step("heartbeat"):
        return read_or_unknown(lambda: world.group.send_hook_heartbeat(hook))


def extend_hooks_of_dead_hosts(context: ActionContext) -> None:
    """Send a heartbeat for the termination hook of each dead host that the decision keeps. Raises UnknownFact."""
    _extend_termination_hooks(context.world, context.settings, context.decision.hosts_to_keep)


def extend_planned_hooks(world: World, settings: Settings, decision: Decision) -> None:
    """Send the decision's heartbeats although its cycle has failed, so that an outage of S3 ends no hook."""
    extend_lifecycle_hook(world, decision.hook_to_extend)
    read_or_unknown(lambda: _extend_termination_hooks(world, settings, decision.hosts_to_keep))


def _extend_termination_hooks(world: World, settings: Settings, instance_ids: tuple[str, ...]) -> None:
    for instance_id in instance_ids:
        with step("heartbeat"):
            world.group.send_hook_heartbeat(settings.aws.termination_hook, instance_id)


def describe_termination_deadline(world: World, hook: str, observation: Observation) -> str:
    """Return a message suffix that says when AWS terminates this instance at the latest.

    `hook` is the lifecycle hook that holds the instance, or "" for none. A routine scale-in risks no data, and gets no suffix.
    """
    if is_routine_wait_for_dns(ClusterView(observation)):
        return ""
    wait_period = read_or_unknown(lambda: world.group.get_hook_wait_period(hook)) if hook else None
    if isinstance(wait_period, Unknown):
        return f"; it is unknown when AWS terminates this instance: {wait_period.why}"
    if wait_period is None:
        return ""
    end_time = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(wait_period.ends_at))
    if observation.terminating is not True:
        return f"; if this instance is not in service at {end_time}, AWS terminates it, and its data with it"
    return f"; AWS terminates this instance, and its data with it, at {end_time} at the latest"
