"""The end of `restore`, `reseed` and `create`, which are done only when the bucket has a backup of the new generation."""

from argparse import Namespace
from collections.abc import Callable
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
from zkboot.settings.keys import Settings

if TYPE_CHECKING:
    from zkboot.loop.cycle import CycleLogger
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


def _make_first_backup(settings: Settings, log: Callable[[str], None]) -> None:
    from zkboot.upkeep import tasks

    if settings.backup.interval:
        with hold_node_lock(f"{settings.node.state_dir}/backup", lock_timeout_seconds(settings), log, SystemClock()):
            tasks.run_first_backup_of_generation(build_world(settings), open_backup_buckets(settings), settings, log)


def _without_overrides(options: Namespace, *keys: str) -> Namespace:
    return Namespace(**vars(options) | {"set": {key: value for key, value in options.set.items() if key not in keys}})
