"""This module has the loops of the commands that run cycle after cycle: `wait`, `bootstrap`, `recover` and `leave`."""

from collections import Counter
from collections.abc import Callable

from zkboot.errors import DONE, FAILED, HALTED, WAITING
from zkboot.loop.rest import GLANCE, WAITS_FOR_INSTANCES, rest, waits
from zkboot.loop.turn import IDLE, Say, Turn, turn
from zkboot.loop.unknown_facts import learn
from zkboot.model import Action, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.table import AwaitedEvent, row_numbers_awaiting
from zkboot.settings.loading import Settings
from zkboot.world import World

ASK_GROUP = 30.0  # how often the Auto Scaling group's activity log is read
BEFORE_ALL = (
    0,
    *row_numbers_awaiting(AwaitedEvent.DISK, AwaitedEvent.FACTS, AwaitedEvent.INSTANCES),
)  # these rows create nothing; 0 is an error


def repeat(world: World, settings: Settings, say: Say, seconds: float, done: Callable[[Turn], bool]) -> Turn:
    """Run cycles until `is_done` accepts a result or the time is over, and return the last result.

    After a cycle that has changed something, the next cycle follows at once. Otherwise the loop backs off.
    """
    deadline = world.clock.monotonic() + seconds
    previous = None
    repeat_counts = Counter[tuple[int, Action]]()
    while True:
        latest = turn(world, settings, say)
        say(latest)
        if done(latest) or world.clock.monotonic() >= deadline:
            return latest
        decided = (latest.decision.row, latest.decision.action)
        repeat_counts[decided] += 1
        if latest.nothing_done and decided != previous:
            world.clock.sleep(GLANCE)
        elif decided == previous or latest.observation is None or waits(latest):
            rest(world, settings, latest, repeat_counts[decided])
        previous = decided
        if world.clock.monotonic() >= deadline:
            return latest


def wait(world: World, settings: Settings, say: Say) -> int:
    """Wait until the group's desired number of instances has reported, or a record or a quorum exists. Return the exit code."""
    started_at = world.clock.monotonic()
    log_with_reason = naming_the_missing(world, say)
    while True:
        latest = turn(world, settings, only=(Action.REPAIR_LOG, Action.QUARANTINE))  # a damaged disk is reported only after these
        if latest.decision.action is Action.HALT:
            say(latest)
            return HALTED
        if latest.decision.row not in BEFORE_ALL:
            return DONE
        if world.clock.monotonic() - started_at >= settings.timing.bootstrap_timeout:
            say(gave_up(settings, with_reason(world, latest), nothing_created(latest)))
            return FAILED
        log_with_reason(latest)
        world.clock.sleep(settings.timing.turn_pause)


def of_the_missing(world: World, latest: Turn) -> str:
    """Return a message suffix that says why instances are missing, or "" if the cycle does not wait for instances.

    If the group has not launched them, the suffix quotes its activity log. Otherwise it names the log to read on the instances.
    """
    group = ClusterView(latest.observation).group if latest.observation is not None else None
    if latest.decision.row != WAITS_FOR_INSTANCES or group is None:
        return ""
    if group.desired <= sum(bool(i.lifecycle) for i in group.instances.values() if i.id not in group.observers):
        return "; see /var/log/cloud-init-output.log on each of them"
    reason = learn(world.group.activity)
    if isinstance(reason, Unknown):
        return f"; the group's activity log could not be read ({reason.why})"
    return f"; the group's activity log says: {reason}" if reason else "; the group's activity log names no failed launch"


def gave_up(settings: Settings, latest: Turn, result: str = "") -> Turn:
    """Return the result with the command's last message, which says that the time is over."""
    why = latest.sentence.removeprefix("waiting: ")
    return latest._replace(sentence=f"gave up after {settings.timing.bootstrap_timeout:.0f} s{result}: {why}")


def nothing_created(latest: Turn) -> str:
    """Return a suffix that says that no cluster was created, but only if the record is known to be absent.

    Otherwise this node may be joining a cluster that serves.
    """
    return " and created nothing" if latest.observation is not None and latest.observation.record is None else ""


def bootstrap(world: World, settings: Settings, say: Say) -> int:
    """Wait until the group is complete, then run cycles until this node serves as a member and its launch hook is completed."""
    timeout = settings.timing.bootstrap_timeout
    may_have_created = False

    def done(latest: Turn) -> bool:
        nonlocal may_have_created
        may_have_created = may_have_created or latest.decision.row not in BEFORE_ALL
        return is_healthy(latest) or latest.decision.action is Action.HALT

    latest = repeat(world, settings, naming_the_missing(world, without_repeats(say)), timeout, done)
    if latest.exit_code != WAITING:
        return latest.exit_code
    say(gave_up(settings, with_reason(world, latest), "" if may_have_created else nothing_created(latest)))
    return FAILED


def with_reason(world: World, latest: Turn) -> Turn:
    return latest._replace(sentence=latest.sentence + of_the_missing(world, latest))


def naming_the_missing(world: World, say: Say) -> Say:
    """Wrap `log` so that it adds why instances are missing. The reason is read every half minute, and not before the first."""
    asked = world.clock.monotonic()
    reason = ""

    def tell(latest: Turn) -> None:
        nonlocal asked, reason
        if world.clock.monotonic() - asked >= ASK_GROUP:
            asked = world.clock.monotonic()
            reason = of_the_missing(world, latest)
        say(latest._replace(sentence=latest.sentence + (reason if latest.decision.row == WAITS_FOR_INSTANCES else "")))

    return tell


def without_repeats(say: Say) -> Say:
    """Wrap `log` so that it drops a `healthy` result right after a change.

    The change was logged already, and `zkboot timers` prints the last line of a boot.
    """
    before = Action.WAIT

    def tell(latest: Turn) -> None:
        nonlocal before
        if latest.decision.action is not Action.HEALTHY or before in IDLE:
            say(latest)
        before = Action.WAIT if latest.nothing_done else latest.decision.action

    return tell


def recover(world: World, settings: Settings, say: Say, wanted: Callable[[], bool]) -> int:
    """Run cycles until this node is healthy, another command waits for the lock, or the timer's interval is over."""
    return repeat(world, settings, say, settings.timing.recover_interval, lambda t: is_healthy(t) or wanted()).exit_code


def leave(world: World, settings: Settings, say: Say) -> int:
    """Do what zkboot does when Auto Scaling terminates this instance: leave the configuration and stop the server."""
    latest = repeat(world._replace(asked_to_leave=True), settings, say, settings.timing.bootstrap_timeout, has_left)
    if has_left(latest):
        return DONE
    say(gave_up(settings, latest))
    return max(latest.exit_code, WAITING)


def has_left(latest: Turn) -> bool:
    return latest.decision.action is Action.COMPLETE_TERMINATION_HOOK and not latest.nothing_done


def is_healthy(latest: Turn) -> bool:
    """Whether the node is healthy, and the cycle had nothing to change."""
    return latest.decision.action is Action.HEALTHY
