"""This module has the loops of the commands that run cycle after cycle: `wait`, `bootstrap`, `recover` and `leave`."""

from collections import Counter
from collections.abc import Callable

from zkboot.errors import EXIT_DONE, EXIT_FAILED, EXIT_HALTED, EXIT_WAITING
from zkboot.loop.backoff import POLL_INTERVAL_SECONDS, ROW_AWAITING_INSTANCES, is_waiting_for_change, sleep_between_cycles
from zkboot.loop.cycle import IDLE_ACTIONS, CycleLogger, CycleResult, run_cycle
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import Action, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.table import AwaitedEvent, row_numbers_awaiting
from zkboot.settings.loading import Settings
from zkboot.world import World

ACTIVITY_LOG_INTERVAL_SECONDS = 30.0  # how often the Auto Scaling group's activity log is read
# These rows create nothing; 0 is an error.
ROWS_BEFORE_CREATION = (
    0,
    *row_numbers_awaiting(AwaitedEvent.DISK, AwaitedEvent.FACTS, AwaitedEvent.INSTANCES),
)

CycleCallback = Callable[[CycleResult], None]


def run_cycles_until(
    world: World,
    settings: Settings,
    log: CycleLogger,
    timeout_seconds: float,
    is_done: Callable[[CycleResult], bool],
    after_cycle: CycleCallback | None = None,
) -> CycleResult:
    """Run cycles until `is_done` accepts a result or the time is over, and return the last result.

    After a cycle that has changed something, the next cycle follows at once. Otherwise the loop backs off.
    `after_cycle` gets the result of each cycle, also of the last one.
    """
    deadline = world.clock.monotonic() + timeout_seconds
    previous = None
    repeat_counts = Counter[tuple[int, Action]]()
    while True:
        result = run_cycle(world, settings, log)
        log(result)
        if after_cycle:
            after_cycle(result)
        if is_done(result) or world.clock.monotonic() >= deadline:
            return result
        row_and_action = (result.decision.row, result.decision.action)
        repeat_counts[row_and_action] += 1
        if result.nothing_done and row_and_action != previous:
            world.clock.sleep(POLL_INTERVAL_SECONDS)
        elif row_and_action == previous or result.observation is None or is_waiting_for_change(result):
            sleep_between_cycles(world, settings, result, repeat_counts[row_and_action])
        previous = row_and_action
        if world.clock.monotonic() >= deadline:
            return result


def wait_for_instances(world: World, settings: Settings, log: CycleLogger) -> int:
    """Wait until the group's desired number of instances has reported, or a record or a quorum exists. Return the exit code."""
    started_at = world.clock.monotonic()
    log_with_reason = make_logger_explaining_missing_instances(world, log)
    while True:
        # A damaged disk is reported only after these actions.
        result = run_cycle(world, settings, allowed_actions=(Action.REPAIR_LOG, Action.QUARANTINE))
        if result.decision.action is Action.HALT:
            log(result)
            return EXIT_HALTED
        if result.decision.row not in ROWS_BEFORE_CREATION:
            return EXIT_DONE
        if world.clock.monotonic() - started_at >= settings.timing.bootstrap_timeout:
            log(with_timeout_message(settings, with_missing_instances_reason(world, result), nothing_created_suffix(result)))
            return EXIT_FAILED
        log_with_reason(result)
        world.clock.sleep(settings.timing.turn_pause)


def explain_missing_instances(world: World, result: CycleResult) -> str:
    """Return a message suffix that says why instances are missing, or "" if the cycle does not wait for instances.

    If the group has not launched them, the suffix quotes its activity log. Otherwise it names the log to read on the instances.
    """
    group = ClusterView(result.observation).group if result.observation is not None else None
    if result.decision.row != ROW_AWAITING_INSTANCES or group is None:
        return ""
    if group.desired <= sum(
        bool(instance.lifecycle) for instance in group.instances.values() if instance.id not in group.observers
    ):
        return "; see /var/log/cloud-init-output.log on each of them"
    reason = read_or_unknown(world.group.get_launch_failure_reason)
    if isinstance(reason, Unknown):
        return f"; the group's activity log could not be read ({reason.why})"
    return f"; the group's activity log says: {reason}" if reason else "; the group's activity log names no failed launch"


def with_timeout_message(settings: Settings, result: CycleResult, outcome: str = "") -> CycleResult:
    """Return the result with the command's last message, which says that the time is over."""
    reason = result.message.removeprefix("waiting: ")
    return result._replace(message=f"gave up after {settings.timing.bootstrap_timeout:.0f} s{outcome}: {reason}")


def nothing_created_suffix(result: CycleResult) -> str:
    """Return a suffix that says that no cluster was created, but only if the record is known to be absent.

    Otherwise this node may be joining a cluster that serves.
    """
    return " and created nothing" if result.observation is not None and result.observation.record is None else ""


def bootstrap_node(
    world: World,
    settings: Settings,
    log: CycleLogger,
    after_cycle: CycleCallback | None = None,
    is_shutdown_waiting: Callable[[], bool] = lambda: False,
) -> int:
    """Wait until the group is complete, then run cycles until this node serves as a member and its launch hook is completed."""
    timeout = settings.timing.bootstrap_timeout
    may_have_created = False

    def is_done(result: CycleResult) -> bool:
        nonlocal may_have_created
        may_have_created = may_have_created or result.decision.row not in ROWS_BEFORE_CREATION
        return is_healthy(result) or result.decision.action is Action.HALT or is_shutdown_waiting()

    result = run_cycles_until(
        world,
        settings,
        make_logger_explaining_missing_instances(world, make_logger_skipping_redundant_healthy(log)),
        timeout,
        is_done,
        after_cycle,
    )
    if result.exit_code != EXIT_WAITING or is_shutdown_waiting():
        return result.exit_code
    log(
        with_timeout_message(
            settings, with_missing_instances_reason(world, result), "" if may_have_created else nothing_created_suffix(result)
        )
    )
    return EXIT_FAILED


def with_missing_instances_reason(world: World, result: CycleResult) -> CycleResult:
    return result._replace(message=result.message + explain_missing_instances(world, result))


def make_logger_explaining_missing_instances(world: World, log: CycleLogger) -> CycleLogger:
    """Wrap `log` so that it adds why instances are missing. The reason is read every half minute, and not before the first."""
    read_at = world.clock.monotonic()
    reason = ""

    def log_with_reason(result: CycleResult) -> None:
        nonlocal read_at, reason
        if world.clock.monotonic() - read_at >= ACTIVITY_LOG_INTERVAL_SECONDS:
            read_at = world.clock.monotonic()
            reason = explain_missing_instances(world, result)
        log(result._replace(message=result.message + (reason if result.decision.row == ROW_AWAITING_INSTANCES else "")))

    return log_with_reason


def make_logger_skipping_redundant_healthy(log: CycleLogger) -> CycleLogger:
    """Wrap `log` so that it drops a `healthy` result right after a change, unless that result has a warning.

    The change was logged already, and `zkboot timers` prints the last line of a boot.
    """
    previous_action = Action.WAIT

    def log_unless_redundant(result: CycleResult) -> None:
        nonlocal previous_action
        if result.decision.action is not Action.HEALTHY or previous_action in IDLE_ACTIONS or result.decision.has_warning:
            log(result)
        previous_action = Action.WAIT if result.nothing_done else result.decision.action

    return log_unless_redundant


def recover_node(
    world: World,
    settings: Settings,
    log: CycleLogger,
    is_lock_awaited: Callable[[], bool],
    after_cycle: CycleCallback | None = None,
) -> int:
    """Run cycles until this node is healthy, another command waits for the lock, or the timer's interval is over."""
    return run_cycles_until(
        world,
        settings,
        log,
        settings.timing.recover_interval,
        lambda result: is_healthy(result) or is_lock_awaited(),
        after_cycle,
    ).exit_code


def leave_and_stop(world: World, settings: Settings, log: CycleLogger) -> int:
    """Do what zkboot does when Auto Scaling terminates this instance: leave the configuration and stop the server."""
    result = run_cycles_until(
        world._replace(asked_to_leave=True), settings, log, settings.timing.bootstrap_timeout, has_left_ensemble
    )
    if has_left_ensemble(result):
        return EXIT_DONE
    log(with_timeout_message(settings, result))
    return max(result.exit_code, EXIT_WAITING)


def has_left_ensemble(result: CycleResult) -> bool:
    return result.decision.action is Action.COMPLETE_TERMINATION_HOOK and not result.nothing_done


def is_healthy(result: CycleResult) -> bool:
    """Whether the node is healthy, and the cycle had nothing to change."""
    return result.decision.action is Action.HEALTHY
