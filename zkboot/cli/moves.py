"""The part of `zkboot restore` that settles which of two clusters is active. `zkboot.restore.active_cluster` has the rules."""

from argparse import Namespace
from collections.abc import Callable

from zkboot.backup.restore_source import parse_restore_source
from zkboot.cli.places import meant
from zkboot.cli.shared import buckets_of, confirm, nothing_done, speaker, world
from zkboot.errors import EXIT_DONE, UnknownFact, remaining_work_on_signal
from zkboot.loop.cycle import plan_cycle
from zkboot.model import ClusterRecord, GenerationState
from zkboot.operator import preconditions
from zkboot.operator.preconditions import Refused
from zkboot.record import store as records
from zkboot.restore import active_cluster
from zkboot.restore.plans import RestorePlan
from zkboot.settings.keys import Settings
from zkboot.stream.buckets import BackupBuckets
from zkboot.world import World

# With one of these options, `--clients-stay-here` is part of a restore. Without them, it only writes markers.
RESTORE_OPTIONS = ("name", "latest", "before", "place", "as_of", "adopt_cluster_id", "planned_move", "replace_live")


def only_marks(options: Namespace) -> bool:
    """Whether the command line asks only for markers, and for no restore.

    An option with an empty value, as from an unset shell variable, counts as a restore, which then refuses that value.
    """
    return options.clients_stay_here and all(getattr(options, name) in (None, False) for name in RESTORE_OPTIONS)


def mark_competitors(options: Namespace, settings: Settings) -> int:
    """Carry out `zkboot restore --clients-stay-here` without a restore. Raises Refused, UnknownFact."""
    here = world(settings)
    buckets = buckets_of(settings)
    speak = speaker(options)
    with nothing_done():
        record, _ = records.read_record(here.store, settings.cluster) or (None, "")
        if record is None:
            raise Refused(f"cluster {settings.cluster} has no record: nothing was done", "to restore it too, add --from")
        named = meant(options, buckets.primary)
        competitors = active_cluster.find_competitors(buckets, settings, record, named)
    if named is not None and named not in competitors:
        problem = "is this cluster" if named == record.cluster_id else "has no backup in this cluster's buckets"
        raise Refused(f"{named} {problem}: nothing was done", "--of takes the id of the other cluster")
    if not competitors:
        raise Refused("no other cluster with this data is known: nothing was done", "name it with --of CLUSTER_ID")
    names = " and ".join(sorted(competitors))
    effect = (
        f"restores nothing. It marks cluster {names} as moved, which then raises an alarm and no longer heals a lost majority. "
        f"The clients stay in this cluster, {record.cluster_id}"
    )
    if options.dry_run:
        speak(f"without --dry-run, this command {effect}")
        return EXIT_DONE
    confirm(options, settings, effect)
    _keep_clients_here(here, buckets, record, competitors, speak)
    return EXIT_DONE


def expect_restore_is_meant(options: Namespace, here: World, settings: Settings) -> None:
    """Refuse a restore that may be a repetition only to add `--clients-stay-here`.

    It would discard all writes since the first.
    """
    if not options.clients_stay_here or options.replace_live or options.dry_run:
        return
    seen = plan_cycle(here, settings).observation
    if (
        seen is None
        or not isinstance(seen.record, ClusterRecord)
        or seen.record.state is not GenerationState.CREATED
        or seen.record.intent
    ):
        return
    if serving := preconditions.may_serve(seen, seen.record):
        raise Refused(
            f"{serving}: nothing was done",
            "if it has been restored already, `zkboot restore --clients-stay-here` keeps its data and marks the other cluster. "
            "Only if its data shall be replaced, add --replace-live",
        )


def settle_after_restore(options: Namespace, here: World, settings: Settings, chosen: RestorePlan) -> None:
    """Mark the inactive cluster as moved once the restored cluster serves, and tell the operator the result.

    The member that completed the generation has tried this once. But that member does not wait for the source's stream, and it
    may run an older zkboot. A failure is only a warning, because a pipeline that repeats the command would replace the data
    again.
    """
    buckets = buckets_of(settings)
    speak = speaker(options)
    unfinished = "the restored cluster serves. If the clients stay here, type `zkboot restore --clients-stay-here`"
    try:
        record, _ = records.read_record(here.store, settings.cluster) or (None, "")
        if record is None:
            raise UnknownFact("the record is missing")
        source_id = active_cluster.find_competing_cluster_id(
            parse_restore_source(chosen.source), chosen.manifest, record.cluster_id, settings
        )
        with remaining_work_on_signal(unfinished):
            if source_id and (options.clients_stay_here or options.planned_move):
                _keep_clients_here(here, buckets, record, {source_id: chosen.last_zxid}, speak)
            elif source_id:
                _announce_when_known(here, buckets, settings, record, source_id, speak)
            elif options.clients_stay_here and (competitors := active_cluster.find_competitors(buckets, settings, record, None)):
                _keep_clients_here(here, buckets, record, competitors, speak)
    except UnknownFact as error:
        speak(f"WARNING: the restored cluster serves, but {error}")
        return
    if warning := here.backups.describe_move(record.cluster_id):
        speak(f"WARNING: {warning}")


def _keep_clients_here(
    here: World, buckets: BackupBuckets, record: ClusterRecord, competitors: dict[str, int], speak: Callable[[str], None]
) -> None:
    active_cluster.mark_competitors_moved(buckets, record.cluster_id, competitors)
    here.backups.describe_move(record.cluster_id)  # this node's alarm ends at once
    where = " and ".join(str(repository.location) for repository in buckets.repositories)
    speak(f"the clients stay here: cluster {' and '.join(sorted(competitors))} is marked as moved in {where}")


def _announce_when_known(
    here: World, buckets: BackupBuckets, settings: Settings, record: ClusterRecord, source_id: str, speak: Callable[[str], None]
) -> None:
    """Announce the restore as soon as it is known whether the source cluster still runs, or warn that this stays unknown.

    The wait lasts as long as a running source may write nothing to its stream, and a little longer in case the bucket fails.
    """
    deadline = here.clock.monotonic() + active_cluster.max_seconds_between_segments(settings) + 2 * settings.timing.turn_pause
    while True:
        try:
            here.backups.write_move_marker(record, buckets.primary.list_objects().listed_at, speak)
            return
        except UnknownFact as error:
            if isinstance(error, active_cluster.NoEvidence) or here.clock.monotonic() >= deadline:
                speak(
                    f"WARNING: it is unknown whether cluster {source_id} still runs ({error.problem}), so it is not marked as "
                    f"moved. If the clients stay here, type {active_cluster.format_clients_stay_command(source_id)}, which restores nothing"
                )
                return
        here.clock.sleep(settings.timing.turn_pause)
