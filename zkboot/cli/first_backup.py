"""The first backup of a generation, which its seed makes.

`restore`, `reseed` and `create` make it themselves, and are done only when the bucket has it. `bootstrap` and `recover` start the
backup unit, because their cycles must go on.
"""

from argparse import Namespace
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING

from zkboot.cli.command_support import (
    build_world,
    load_command_settings,
    lock_timeout_seconds,
    make_logger,
    open_backup_buckets,
    run_loop_under_node_lock,
)
from zkboot.errors import EXIT_DONE, ZkbootError, remaining_work_on_signal
from zkboot.host.clock import SystemClock
from zkboot.loop.lock import hold_node_lock
from zkboot.model import ClusterIdentity, GenerationState
from zkboot.settings.keys import Settings

if TYPE_CHECKING:
    from zkboot.loop.cycle import CycleLogger, CycleResult
    from zkboot.loop.cycle_commands import CycleCallback
    from zkboot.world import World

BACKUP_PREFIX_SETTING = "backup.prefix"
BACKUP_STORE_SETTINGS = ("backup.bucket", "backup.endpoint", "backup.profile")
NO_BACKUP_YET_MESSAGE = "the new generation serves, but has no backup yet: type `zkboot backup`"


def start_generation_and_back_up(
    options: Namespace, start_generation: "Callable[[World, Settings, CycleLogger], int]", done_message: str = ""
) -> int:
    """Start a generation, back it up, and log `done_message`. Return the exit code.

    A `--set` may name the backup location from which a restore reads. The new generation writes to the cluster's own location.
    A failed backup is only a warning, because a pipeline that repeats the command would replace the data again.
    """
    exit_code = run_loop_under_node_lock(_without_overrides(options, BACKUP_PREFIX_SETTING), start_generation)
    if exit_code != EXIT_DONE:
        return exit_code
    settings = load_command_settings(_without_overrides(options, BACKUP_PREFIX_SETTING, *BACKUP_STORE_SETTINGS))
    log = make_logger(options)
    try:
        with remaining_work_on_signal(NO_BACKUP_YET_MESSAGE):
            _make_first_backup(settings, log)
    except ZkbootError as error:
        log(f"WARNING: {NO_BACKUP_YET_MESSAGE}. The backup failed: {error}")
    log(done_message or "done: the new generation serves")
    return EXIT_DONE


def make_first_backup_starter(settings: Settings) -> "CycleCallback":
    """Return a callback that starts the backup unit once a cycle finds this node serving the generation that it has seeded.

    That does not depend on the launch hook, which may be long over, or may still hold a member that takes writes. If the unit
    does not take the request, because it was running already or could not list the backups, the next command starts it again.
    """
    from zkboot.host import timers
    from zkboot.upkeep import first_backup_request

    has_tried = False

    def start_backup_if_seed(result: "CycleResult") -> None:
        nonlocal has_tried
        if has_tried or not settings.backup.interval or (identity := _find_seeded_generation(result)) is None:
            return
        has_tried = True
        with suppress(OSError, ZkbootError):  # the repairs must go on, and the backup timers make up for it
            if first_backup_request.write_unless_taken(settings.node.state_dir, identity):
                timers.start_backup_check(settings)

    return start_backup_if_seed


def _find_seeded_generation(result: "CycleResult") -> ClusterIdentity | None:
    """Return the generation in the cluster record, if it is created and this node serves as its seed."""
    from zkboot.policy.cluster_view import ClusterView

    observation = result.observation or result.observation_before_failure
    view = ClusterView(observation) if observation else None
    if view is None or view.record is None or view.record.state is not GenerationState.CREATED:
        return None
    is_serving_seed = view.is_seed and view.is_serving and view.quorum is not None
    return ClusterIdentity(view.record.cluster_id, view.record.generation) if is_serving_seed else None


def _make_first_backup(settings: Settings, log: Callable[[str], None]) -> None:
    from zkboot.upkeep import tasks

    if settings.backup.interval:
        with hold_node_lock(f"{settings.node.state_dir}/backup", lock_timeout_seconds(settings), log, SystemClock()):
            tasks.run_first_backup_of_generation(build_world(settings), open_backup_buckets(settings), settings, log)


def _without_overrides(options: Namespace, *keys: str) -> Namespace:
    return Namespace(**vars(options) | {"set": {key: value for key, value in options.set.items() if key not in keys}})
