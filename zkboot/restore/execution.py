"""Carries out a confirmed `RestorePlan`: writes its source into the cluster record, and runs cycles until the ensemble serves.

If the cluster has a record, the restore is an intent, like the other commands of `zkboot.operator`. If it has none, as in a new
region or with a new bucket, `first_record` creates the cluster from the backup.
"""

from collections.abc import Callable

from zkboot.errors import EXIT_DONE, EXIT_FAILED
from zkboot.loop.cycle import CycleLogger, CycleResult
from zkboot.loop.cycle_commands import bootstrap_node
from zkboot.operator import forced_recovery
from zkboot.operator.preconditions import CommandRefused
from zkboot.record import store as records
from zkboot.restore import first_record
from zkboot.restore.plans import RestorePlan
from zkboot.settings.loading import Settings
from zkboot.world import World


def execute_restore_plan(
    world: World,
    settings: Settings,
    log: CycleLogger,
    plan: RestorePlan,
    replace_live: bool,
    prepare: Callable[[str], None] | None = None,
) -> int:
    """Restore the cluster as planned, and return the exit code. `prepare` is first called with this cluster's id.

    Raises CommandRefused before anything was changed, and Halted if members do not stop in time. The caller marks the inactive
    cluster, makes the new generation's first backup, and then prints `plan.success_message`.
    """
    last_cycle: list[CycleResult] = []

    def log_and_remember(cycle: CycleResult) -> None:
        last_cycle[:] = [cycle]
        log(cycle)

    if plan.cluster_has_record:
        if prepare:
            stored = records.read_record(world.store, settings.cluster)
            if stored is None:
                raise CommandRefused("nothing was done, because the cluster record has just gone", "run the command again")
            prepare(stored[0].cluster_id)
        exit_code = forced_recovery.start_new_generation(world, settings, log_and_remember, "restore", replace_live, plan.source)
    else:
        first_record.create_record_for_restore(world, settings, plan.source, plan.lossless, prepare)
        exit_code = bootstrap_node(world, settings, log_and_remember)
    if exit_code != EXIT_DONE:
        return exit_code
    stored = records.read_record(world.store, settings.cluster)
    if stored is None or stored[0].source != plan.source:
        fallback = "the ensemble continues with the newest data of its members"
        log(last_cycle[0]._replace(message=f"not restored: {plan.source_description} could not be used, and {fallback}"))
        return EXIT_FAILED
    return EXIT_DONE
