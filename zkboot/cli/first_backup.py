"""The end of `restore`, `reseed` and `create`, which are done only when the bucket has a backup of the new generation."""

from argparse import Namespace
from collections.abc import Callable
from typing import TYPE_CHECKING

from zkboot.cli.shared import buckets_of, loop, patience_of, settings_of, speaker, world
from zkboot.errors import EXIT_DONE, ZkbootError, remaining_work_on_signal
from zkboot.host.clock import SystemClock
from zkboot.loop.lock import hold_node_lock
from zkboot.settings.keys import Settings

if TYPE_CHECKING:
    from zkboot.loop.cycle import CycleLogger
    from zkboot.world import World

PREFIX = "backup.prefix"
STORE = ("backup.bucket", "backup.endpoint", "backup.profile")
LEFT = "the new generation serves, but has no backup yet: type `zkboot backup`"


def with_first_backup(options: Namespace, begin: "Callable[[World, Settings, CycleLogger], int]", done: str = "") -> int:
    """Start a generation, back it up, and log `done_message`. Return the exit code.

    A `--set` may name the backup location from which a restore reads. The new generation writes to the cluster's own location.
    A failed backup is only a warning, because a pipeline that repeats the command would replace the data again.
    """
    code = loop(_without(options, PREFIX), begin)
    if code != EXIT_DONE:
        return code
    settings = settings_of(_without(options, PREFIX, *STORE))
    speak = speaker(options)
    try:
        with remaining_work_on_signal(LEFT):
            _back_up(settings, speak)
    except ZkbootError as error:
        speak(f"WARNING: {LEFT}. The backup failed: {error}")
    speak(done or "done: the new generation serves")
    return EXIT_DONE


def _back_up(settings: Settings, speak: Callable[[str], None]) -> None:
    from zkboot.upkeep import tasks

    if settings.backup.interval:
        with hold_node_lock(f"{settings.node.state_dir}/backup", patience_of(settings), speak, SystemClock()):
            tasks.run_first_backup_of_generation(world(settings), buckets_of(settings), settings, speak)


def _without(options: Namespace, *keys: str) -> Namespace:
    return Namespace(**vars(options) | {"set": {key: value for key, value in options.set.items() if key not in keys}})
