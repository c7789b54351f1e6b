"""The part of `zkboot restore` that settles which of two clusters is active. `zkboot.restore.active_cluster` has the rules."""

from argparse import Namespace
from collections.abc import Callable
from contextlib import suppress

from zkboot.backup import moved_marker
from zkboot.backup.repository import BackupRepository
from zkboot.backup.restore_source import parse_restore_source
from zkboot.cli import restore_purpose
from zkboot.cli.backup_selection import source_cluster_id
from zkboot.cli.command_support import (
    build_world,
    confirm_with_cluster_name,
    make_logger,
    open_backup_buckets,
    report_nothing_done_on_signal,
)
from zkboot.cli.request_handler import ConfirmationNeeded
from zkboot.errors import (
    EXIT_DONE,
    EndedBySignal,
    UnknownFact,
    UnreadableObject,
    UsageError,
    ZkbootError,
    remaining_work_on_signal,
)
from zkboot.loop.cycle import plan_cycle
from zkboot.model import ClusterRecord, GenerationState
from zkboot.operator import preconditions
from zkboot.operator.preconditions import CommandRefused
from zkboot.record import store as records
from zkboot.remote.request import ConfirmationQuestion
from zkboot.restore import active_cluster
from zkboot.restore.missing_writes import find_missing_writes, name_cluster
from zkboot.restore.plans import RestorePlan
from zkboot.restore.source_selection import read_own_cluster_id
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
    with report_nothing_done_on_signal():
        own_markers, _ = active_cluster.read_moved_markers(buckets.repositories, record.cluster_id)
        missing = find_missing_writes(buckets, _name_own_cluster(record), competitors, is_marked=bool(own_markers))
    comparison = f"WARNING: {missing.description}" if missing.is_possible else missing.description
    effect = (
        f"restores nothing. It marks cluster {' and '.join(sorted(competitors))} as moved, which then raises an alarm and no "
        f"longer heals a lost majority. The clients stay in this cluster. {comparison}"
    )
    if options.dry_run:
        log(f"without --dry-run, this command {effect}")
        return EXIT_DONE
    confirm_with_cluster_name(
        options, settings, effect, f"{record.cluster_id} {sorted(competitors.items())} {missing.is_possible}"
    )
    _write_moved_markers(node_world, buckets, record, competitors, log)
    if missing.is_possible:  # with --confirm, nobody has seen the question
        log(comparison)
    return EXIT_DONE


def _name_own_cluster(record: ClusterRecord) -> str:
    return name_cluster(record.cluster_id, record.scope.region)


def choose_source_cluster_id(options: Namespace, repository: BackupRepository) -> str | None:
    """Like `source_cluster_id`, but `--from` needs no `--of` if an operator has marked all clusters there except one."""
    if options.place is not None and options.of is None and not options.name:
        with suppress(UnreadableObject):  # `source_cluster_id` meets it too, and gives the advice
            if active_id := active_cluster.find_only_active_cluster_id(repository):
                return active_id
    return source_cluster_id(options, repository)


def settle_purpose(
    options: Namespace, node_world: World, repository: BackupRepository, settings: Settings, restore_plan: RestorePlan
) -> RestorePlan:
    """Ask what the restore is for, if that matters and no flag says it. The answer sets its flag in `options`.

    Return the plan with the words on which cluster will be marked. Raises UsageError, CommandRefused, UnknownFact.
    """
    own_id = read_own_cluster_id(node_world, settings) or ""
    source_id = _find_competitor(restore_plan, own_id, settings)
    if source_id and not any((options.rehearsal, _takes_clients(options), options.dry_run)):
        _ask_for_purpose(options, f"takes the data of another cluster named {settings.cluster}, {source_id}")
        refuse_accidental_restore(options, node_world, settings)
    if options.rehearsal:
        _require_safe_rehearsal(options, repository, settings, own_id, source_id)
    if not source_id:
        return restore_plan
    warnings = [restore_plan.warning]
    if marker := moved_marker.read_marker(repository, source_id):
        warnings.append(f"Cluster {source_id} is not the active one ({marker})")
    own_marker = moved_marker.read_marker(repository, own_id) if own_id else None
    is_move_back = own_marker is not None and own_marker.reason is not moved_marker.MoveReason.REHEARSAL
    if is_move_back and not options.rehearsal and not options.planned_move:
        warnings.append(f"Without --planned-move, nothing checks that {repository.location} has that cluster's last writes")
    own_region = node_world.metadata.get_instance_identity().scope.region
    source_name = name_cluster(source_id, restore_plan.manifest.region if restore_plan.manifest.cluster_id == source_id else "")
    if options.rehearsal:
        purpose = f"This is a rehearsal in {own_region}: nothing changes for {source_name}"
    elif _takes_clients(options):
        purpose = (
            f"This is NO rehearsal: the clients move to {own_region}, and {source_name} is marked as moved, and no longer heals "
            "a lost majority"
        )
    else:
        purpose = "Add --rehearsal or --clients-stay-here to say which of the two clusters is the active one"
    return restore_plan._replace(
        warning=". ".join(filter(None, warnings)), advice=". ".join(filter(None, (restore_plan.advice, purpose)))
    )


def _takes_clients(options: Namespace) -> bool:
    return bool(options.clients_stay_here or options.planned_move)


def _find_competitor(restore_plan: RestorePlan, own_id: str, settings: Settings) -> str | None:
    source = parse_restore_source(restore_plan.source)
    return active_cluster.find_competing_cluster_id(source, restore_plan.manifest, own_id, settings)


def _ask_for_purpose(options: Namespace, effect: str) -> None:
    operator = getattr(options, "operator", None)
    if operator is None:
        restore_purpose.ask_for_purpose(options, effect)
    elif operator.agreed or options.confirm:  # the operator's machine will not ask again
        raise UsageError(restore_purpose.PURPOSE_MISSING, restore_purpose.PURPOSE_ADVICE)
    else:
        raise ConfirmationNeeded(ConfirmationQuestion(effect, restore_purpose.PURPOSE_QUESTION))


def _require_safe_rehearsal(
    options: Namespace, repository: BackupRepository, settings: Settings, own_id: str, source_id: str | None
) -> str:
    """Return the id of the source. Refuse a rehearsal that would replace the data of production, as with the wrong region."""
    if any(key.startswith("backup.") for key in options.set):
        raise UsageError("a rehearsal needs the cluster's own buckets for its marker:", "use --from instead of --set backup.…")
    if source_id is None:
        raise CommandRefused(
            f"a rehearsal needs the data of another cluster named {settings.cluster}: nothing was done",
            "check that --region names the region of the rehearsal. To see what a restore would do, use --dry-run",
        )
    if own_id and active_cluster.may_be_production(open_backup_buckets(settings), own_id, repository, source_id):
        raise CommandRefused(
            f"this cluster, {own_id}, counts as active, and a rehearsal would replace its data: nothing was done",
            "check that --region names the region of the rehearsal; see docs/rehearsals-and-moves.md#which-cluster-is-active",
        )
    return source_id


def mark_rehearsal_before_restore(
    options: Namespace, repository: BackupRepository, settings: Settings, restore_plan: RestorePlan, own_id: str
) -> None:
    """Write the marker by which each member knows that this is a rehearsal, even if the command is interrupted.

    The checks are repeated, because this cluster may have become the active one while the question was open.
    """
    source_id = _require_safe_rehearsal(options, repository, settings, own_id, _find_competitor(restore_plan, own_id, settings))
    try:
        active_cluster.mark_rehearsal(open_backup_buckets(settings), own_id, source_id, restore_plan.last_zxid)
    except UnknownFact as error:
        problem = f"nothing was restored, because this cluster cannot be marked as a rehearsal: {error.problem}"
        raise UnknownFact(problem, error.next_step or "run the command again") from error


def refuse_accidental_restore(options: Namespace, node_world: World, settings: Settings) -> None:
    """Refuse a restore with a purpose, and without `--replace-live`, if the ensemble serves.

    A repetition only to add `--clients-stay-here` would discard all writes since the first restore. A rehearsal would change this
    cluster's marker before it is refused.
    """
    if not (options.clients_stay_here or options.rehearsal) or options.replace_live or options.dry_run:
        return
    observation = plan_cycle(node_world, settings).observation
    if (
        observation is None
        or not isinstance(observation.record, ClusterRecord)
        or observation.record.state is not GenerationState.CREATED
        or observation.record.intent
    ):
        return
    serving = preconditions.explain_why_ensemble_may_serve(observation, observation.record)
    if serving:
        advice = _advise_on_serving_cluster(open_backup_buckets(settings), settings, observation.record, options.rehearsal)
        raise CommandRefused(f"{serving}: nothing was done", advice)


def _advise_on_serving_cluster(buckets: BackupBuckets, settings: Settings, record: ClusterRecord, is_rehearsal: bool) -> str:
    """Say which cluster serves here, and what it lacks. A marker that no operator has stated may be wrong: name both ways."""
    own_name = _name_own_cluster(record)
    markers = active_cluster.read_own_markers(buckets, record.cluster_id)
    if is_rehearsal and not markers:
        return "that is no rehearsal, so check --region. Only to replace its data, add --replace-live"
    competitors = active_cluster.find_competitors(buckets, settings, record, None)
    if not markers and not competitors:
        return (
            f"that is {own_name}, which is not known to have this data, so check --region. "
            "Only to replace its data, add --replace-live"
        )
    missing = find_missing_writes(buckets, own_name, competitors, is_marked=bool(markers))
    keep = "`zkboot restore --clients-stay-here` keeps its data and marks the other cluster"
    # Once an operator has moved the clients here, later writes in the other cluster do not make this cluster the stale one.
    has_clients = all(_is_stated_move(buckets, other_id, record.cluster_id) for other_id in competitors)
    if not markers and (has_clients or not missing.is_possible):
        return (
            f"if it has been restored already, {keep}. {missing.description}. "
            "Only if this cluster's data shall be replaced, add --replace-live"
        )
    verdict = "this cluster has older data"
    replace = "To replace this cluster's data, add --replace-live"
    if markers and markers[-1].reason is moved_marker.MoveReason.REHEARSAL:
        verdict = "that is a rehearsal"
    elif markers:
        verdict = "this cluster has moved, so check --region"
        replace = "To move back, follow docs/rehearsals-and-moves.md#move-back, which adds --replace-live"
    may_have_clients = not is_rehearsal and not any(marker.stated for marker in markers)
    alternative = f"Only if the clients already use this cluster, {keep}" if may_have_clients else ""
    return ". ".join(filter(None, (verdict, missing.description, replace, alternative)))


def _is_stated_move(buckets: BackupBuckets, cluster_id: str, successor_id: str) -> bool:
    markers, _ = active_cluster.read_moved_markers(buckets.repositories[-1:], cluster_id)  # only the copy bucket is shared
    return any(marker.stated and marker.successor_cluster_id == successor_id for marker in markers.values())


def execute_or_warn_of_missing_marker(
    options: Namespace, node_world: World, settings: Settings, restore_plan: RestorePlan, execute: Callable[[], int]
) -> int:
    """Return the exit code of `execute`. If the command ends before the restore does, name the step that is then left.

    The members finish a restore that has begun, but they do not know its purpose, and mark no cluster.
    """
    try:
        exit_code = execute()
    except (ZkbootError, EndedBySignal) as error:
        if not isinstance(error, CommandRefused):
            _warn_of_missing_marker(options, node_world, settings, restore_plan)
        raise
    if exit_code != EXIT_DONE:
        _warn_of_missing_marker(options, node_world, settings, restore_plan)
    return exit_code


def _warn_of_missing_marker(options: Namespace, node_world: World, settings: Settings, restore_plan: RestorePlan) -> None:
    if not _takes_clients(options):
        return
    own_id = ""
    with suppress(UnknownFact):  # then the restore may have begun
        stored = records.read_record(node_world.store, settings.cluster)
        if stored is None or stored[0].source != restore_plan.source:
            return
        own_id = stored[0].cluster_id
    if source_id := _find_competitor(restore_plan, own_id, settings):
        command = active_cluster.format_clients_stay_command(source_id)
        make_logger(options)(
            f"WARNING: cluster {source_id} is not marked as moved yet, and the members do not mark it. "
            f"Once `zkboot status` shows that the restored cluster serves, type {command}, which restores nothing"
        )


def mark_inactive_cluster_after_restore(
    options: Namespace, node_world: World, settings: Settings, restore_plan: RestorePlan
) -> None:
    """Mark the inactive cluster as moved once the restored cluster serves, and tell the operator the result.

    A failure is only a warning, because a pipeline that repeats the command would replace the data again.
    """
    buckets = open_backup_buckets(settings)
    log = make_logger(options)
    unfinished = "the restored cluster serves. If the clients stay here, type `zkboot restore --clients-stay-here`"
    try:
        record, _ = records.read_record(node_world.store, settings.cluster) or (None, "")
        if record is None:
            raise UnknownFact("the record is missing")
        source_id = _find_competitor(restore_plan, record.cluster_id, settings)
        if options.rehearsal:
            # The node caches the marker, which raises its alarm.
            node_world.backups.describe_move(record.cluster_id)
            log(f"this cluster is marked as a rehearsal; nothing has changed for cluster {source_id}")
            return
        with remaining_work_on_signal(unfinished):
            if source_id and _takes_clients(options):
                _write_moved_markers(node_world, buckets, record, {source_id: restore_plan.last_zxid}, log)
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
