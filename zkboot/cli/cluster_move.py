"""The part of `zkboot restore` that settles which of two clusters is active. `zkboot.restore.active_cluster` has the rules."""

from argparse import Namespace
from collections.abc import Callable

from zkboot.backup.restore_source import parse_restore_source
from zkboot.cli.backup_selection import source_cluster_id
from zkboot.cli.command_support import (
    build_world,
    confirm_with_cluster_name,
    make_logger,
    open_backup_buckets,
    report_nothing_done_on_signal,
)
from zkboot.errors import EXIT_DONE, UnknownFact, remaining_work_on_signal
from zkboot.loop.cycle import plan_cycle
from zkboot.model import ClusterRecord, GenerationState
from zkboot.operator import preconditions
from zkboot.operator.preconditions import CommandRefused
from zkboot.record import store as records
from zkboot.restore import active_cluster
from zkboot.restore.plans import RestorePlan
from zkboot.settings.keys import Settings
from zkboot.stream.buckets import BackupBuckets
from zkboot.world import World

# With one of these options, `--clients-stay-here` is part of a restore. Without them, it only writes markers.
RESTORE_OPTIONS = ("name", "latest", "before", "place", "as_of", "adopt_cluster_id", "planned_move", "replace_live")


def is_marker_only_request(options: Namespace) -> bool:
    """Whether the command line asks only for markers, and for no restore.

    An option with an empty value, as from an unset shell variable, counts as a restore, which then refuses that value.
    """
    return options.clients_stay_here and all(getattr(options, name) in (None, False) for name in RESTORE_OPTIONS)


def mark_other_clusters_as_moved(options: Namespace, settings: Settings) -> int:
    """Carry out `zkboot restore --clients-stay-here` without a restore. Raises CommandRefused, UnknownFact."""
    node_world = build_world(settings)
    buckets = open_backup_buckets(settings)
    log = make_logger(options)
    with report_nothing_done_on_signal():
        record, _ = records.read_record(node_world.store, settings.cluster) or (None, "")
        if record is None:
            raise CommandRefused(f"cluster {settings.cluster} has no record: nothing was done", "to restore it too, add --from")
        named_cluster_id = source_cluster_id(options, buckets.primary)
        competitors = active_cluster.find_competitors(buckets, settings, record, named_cluster_id)
    if named_cluster_id is not None and named_cluster_id not in competitors:
        problem = "is this cluster" if named_cluster_id == record.cluster_id else "has no backup in this cluster's buckets"
        raise CommandRefused(f"{named_cluster_id} {problem}: nothing was done", "--of takes the id of the other cluster")
    if not competitors:
        raise CommandRefused("no other cluster with this data is known: nothing was done", "name it with --of CLUSTER_ID")
    names = " and ".join(sorted(competitors))
    effect = (
        f"restores nothing. It marks cluster {names} as moved, which then raises an alarm and no longer heals a lost majority. "
        f"The clients stay in this cluster, {record.cluster_id}"
    )
    if options.dry_run:
        log(f"without --dry-run, this command {effect}")
        return EXIT_DONE
    confirm_with_cluster_name(options, settings, effect)
    _write_moved_markers(node_world, buckets, record, competitors, log)
    return EXIT_DONE


def refuse_accidental_restore(options: Namespace, node_world: World, settings: Settings) -> None:
    """Refuse a restore that may be a repetition only to add `--clients-stay-here`.

    It would discard all writes since the first.
    """
    if not options.clients_stay_here or options.replace_live or options.dry_run:
        return
    observation = plan_cycle(node_world, settings).observation
    if (
        observation is None
        or not isinstance(observation.record, ClusterRecord)
        or observation.record.state is not GenerationState.CREATED
        or observation.record.intent
    ):
        return
    if serving := preconditions.explain_why_ensemble_may_serve(observation, observation.record):
        raise CommandRefused(
            f"{serving}: nothing was done",
            "if it has been restored already, `zkboot restore --clients-stay-here` keeps its data and marks the other cluster. "
            "Only if its data shall be replaced, add --replace-live",
        )


def mark_inactive_cluster_after_restore(
    options: Namespace, node_world: World, settings: Settings, restore_plan: RestorePlan
) -> None:
    """Mark the inactive cluster as moved once the restored cluster serves, and tell the operator the result.

    The member that completed the generation has tried this once. But that member does not wait for the source's stream, and it
    may run an older zkboot. A failure is only a warning, because a pipeline that repeats the command would replace the data
    again.
    """
    buckets = open_backup_buckets(settings)
    log = make_logger(options)
    unfinished = "the restored cluster serves. If the clients stay here, type `zkboot restore --clients-stay-here`"
    try:
        record, _ = records.read_record(node_world.store, settings.cluster) or (None, "")
        if record is None:
            raise UnknownFact("the record is missing")
        source_id = active_cluster.find_competing_cluster_id(
            parse_restore_source(restore_plan.source), restore_plan.manifest, record.cluster_id, settings
        )
        with remaining_work_on_signal(unfinished):
            if source_id and (options.clients_stay_here or options.planned_move):
                _write_moved_markers(node_world, buckets, record, {source_id: restore_plan.last_zxid}, log)
            elif source_id:
                _announce_move_once_source_state_is_known(node_world, buckets, settings, record, source_id, log)
            elif options.clients_stay_here and (competitors := active_cluster.find_competitors(buckets, settings, record, None)):
                _write_moved_markers(node_world, buckets, record, competitors, log)
    except UnknownFact as error:
        log(f"WARNING: the restored cluster serves, but {error}")
        return
    if warning := node_world.backups.describe_move(record.cluster_id):
        log(f"WARNING: {warning}")


def _write_moved_markers(
    node_world: World, buckets: BackupBuckets, record: ClusterRecord, competitors: dict[str, int], log: Callable[[str], None]
) -> None:
    active_cluster.mark_competitors_moved(buckets, record.cluster_id, competitors)
    node_world.backups.describe_move(record.cluster_id)  # this node's alarm ends at once
    locations = " and ".join(str(repository.location) for repository in buckets.repositories)
    log(f"the clients stay here: cluster {' and '.join(sorted(competitors))} is marked as moved in {locations}")


def _announce_move_once_source_state_is_known(
    node_world: World,
    buckets: BackupBuckets,
    settings: Settings,
    record: ClusterRecord,
    source_id: str,
    log: Callable[[str], None],
) -> None:
    """Announce the restore as soon as it is known whether the source cluster still runs, or warn that this stays unknown.

    The wait lasts as long as a running source may write nothing to its stream, and a little longer in case the bucket fails.
    """
    deadline = (
        node_world.clock.monotonic() + active_cluster.max_seconds_between_segments(settings) + 2 * settings.timing.turn_pause
    )
    while True:
        try:
            node_world.backups.write_move_marker(record, buckets.primary.list_objects().listed_at, log)
            return
        except UnknownFact as error:
            if isinstance(error, active_cluster.NoEvidence) or node_world.clock.monotonic() >= deadline:
                log(
                    f"WARNING: it is unknown whether cluster {source_id} still runs ({error.problem}), so it is not"
                    " marked as moved. If the clients stay here, type"
                    f" {active_cluster.format_clients_stay_command(source_id)}, which restores nothing"
                )
                return
        node_world.clock.sleep(settings.timing.turn_pause)
