"""Plans a restore of the whole cluster: finds the data that the operator asks for, and checks that it can be restored here.

`plan_restore` is the entry, and the functions after it are its steps, in their order. Planning does not change the cluster.
"""

import os

from zkboot.backup import catalogue
from zkboot.backup.catalogue import BackupEntry, Catalogue
from zkboot.backup.repository import BackupRepository
from zkboot.backup.restore_source import parse_restore_source
from zkboot.backup.sequence_verifier import require_compatible_settings
from zkboot.backup.verify import LogCallback, verify_and_mark_backup
from zkboot.errors import UnknownFact, UsageError
from zkboot.loop.turn import plan
from zkboot.model import BackupSummary, ClusterIdentity, ClusterRecord, GenerationState
from zkboot.operator.preconditions import Refused
from zkboot.record import store as records
from zkboot.restore import clone, plans, source_selection
from zkboot.restore.unpack import expect_room
from zkboot.restore.verify import verify_stream
from zkboot.settings.loading import Settings
from zkboot.stream import last_reports, log_tails, search
from zkboot.stream.point_in_time import END, Moment, Point, of_backup_alone
from zkboot.world import World

PLANNED = (
    "That cluster was scaled to zero then, but its later writes may never have come here, so all sessions end. If you know that "
    "it has not been started since, add --planned-move"
)


def choose(world: World, repository: BackupRepository, settings: Settings, asked: plans.Asked, tell: LogCallback) -> plans.Chosen:
    """Return the plan for a request. Its backup is verified now if it never was, and fits this cluster and this node's disks.

    Raises Refused, UsageError, Unfit, NoRoom, Damaged or UnknownFact; the cluster is unchanged then.
    """
    # Decide whose data is restored.
    listed = repository.list_backups()
    record, _ = records.read(world.store, settings.cluster) or (None, "")
    own_cluster_id = record.cluster_id if record else world.store.secret(settings.aws.witness)
    # After a rehearsal, this cluster's id is the rehearsal's. So its backups are preferred only if nothing points to another id.
    may_want_other_cluster = asked.adopt or (own_cluster_id and world.backups.moved(own_cluster_id))
    preferred_id = None if may_want_other_cluster else own_cluster_id
    backup = source_selection.pick(repository, listed, asked, preferred_id, os.uname().nodename)
    cluster_id = source_selection.cluster_of(repository, settings, asked, backup[1], own_cluster_id)

    # Find the backup and the spans of the stream, and verify them.
    lossless_ends: list[int] = []
    if asked.name:
        state = of_backup_alone(repository, backup, listed.listed_at)
    else:
        point = point_of(world, asked, record)
        state = moment_of(repository, point, cluster_id)
        if asked.to_the_end and record and cluster_id == own_cluster_id and not repository.read_only:
            state = with_rests(world, repository, settings, state, point)
        elif asked.to_the_end:
            state, lossless_ends = handed_over(repository, state, asked)
        if skipped := passed_over(listed, state.entry, point):
            tell(f"newer backups are damaged or failed their drill, and are not used: {', '.join(skipped)}")
    state = verified(repository, settings, state, tell)
    entry = state.entry
    manifest = state.manifest
    has_lossless_proof = state.last in lossless_ends and entry.drill_differed_at is None
    if asked.planned and not has_lossless_proof:
        raise Refused(
            f"{repository.location} has no proof that cluster {cluster_id} has stopped at 0x{state.last:x}: nothing was done",
            "scale it to zero and wait until all its instances are terminated, or remove --planned-move",
        )

    # Collect what the operator must know before confirming.
    warning = "" if manifest.cluster == settings.cluster else clone.warning(repository, settings, state)
    has_named_source = asked.name or asked.of or repository.read_only
    if record is None and own_cluster_id not in (None, cluster_id) and not has_named_source:
        warning = warning or f"{repository.location} has no backup of this cluster, {own_cluster_id}: this is the data of another"
    last = state.last if state.parts else manifest.last
    advice = PLANNED if has_lossless_proof and record is None and not asked.planned else ""
    if settings.backup.copy_bucket and asked.to_the_end and not (asked.name or repository.read_only):
        copy_warning = warning_about_copy(world, cluster_id, last)
        if copy_warning:
            warning = ". ".join(filter(None, (warning, copy_warning)))
            # Only the question shows the advice. After the restore, its command would replace a cluster that takes writes.
            advice = world.backups.better_copy(cluster_id, last) or advice
    return plans.Chosen(
        source=str(state.source(str(repository.location) if repository.read_only else repository.prefix)),
        manifest=manifest,
        last=last,
        instant=state.instant,
        gap=state.gap,
        age=state.age if state.parts else listed.listed_at - entry.complete_as_of,
        had_all=bool(state.parts) or catalogue.has_all_acknowledged_writes(entry, manifest),
        differed=entry.drill_differed_at is not None,
        recorded=record is not None,
        warning=warning,
        advice=advice,
        whole=asked.planned and record is None,
    )


def point_of(world: World, asked: plans.Asked, record: ClusterRecord | None) -> Point:
    """Return the restore point that the operator typed, or else the end of the data as an earlier run of the command found it."""
    if asked.before and not asked.to_the_end:
        return asked.before
    if record and asked.end == END:
        return interrupted(record, world.metadata.me().instance_id)
    return asked.end


def interrupted(record: ClusterRecord, me: str) -> Point:
    """Return the restore point of a restore that this node has begun and not finished; `LATEST` if there is no such restore.

    The stream may have grown since, but a repeated command must ask for the same data.
    """
    own_sources = [record.intent.source] if record.intent and record.intent.instance_id == me else []
    if record.state is GenerationState.RESTORING and record.seed == me:
        own_sources.append(record.source)
    for source in own_sources:
        last = parse_restore_source(source).end_zxid
        if last is not None:
            return Point(zxid=last + 1)
    return END


def moment_of(repository: BackupRepository, point: Point, cluster_id: str) -> Moment:
    """Return the chain to the restore point. A backup that failed its drill is the last choice, and the plan then says so.

    Raises UsageError for a typed zxid whose epoch is later than all epochs in the bucket.
    """
    try:
        state = search.find(repository, point, cluster_id)
    except search.TooEarly:
        state = search.find(repository, point, cluster_id, differed=True)
    if point.text and point.zxid is not None and repository.stream_enabled and state.stream.segments:
        newest_zxid = max(state.last, *(segment.last for segment in state.stream.segments))
        if point.zxid >> 32 > newest_zxid >> 32:  # the zxid may have one digit too many
            raise UsageError(
                f"{point.text} is of a later epoch than the last transaction in the bucket, 0x{newest_zxid:x}",
                "check the zxid, and try again in some seconds; without --before, all is restored",
            )
    return state


def with_rests(world: World, repository: BackupRepository, settings: Settings, end: Moment, point: Point) -> Moment:
    """Extend the chain by the log tails that members uploaded at shutdown.

    The log tails count up to the zxid that an earlier run of the command chose, or else as far as a cycle would restore them.
    """
    if point.zxid is not None:
        last = point.zxid - 1
    else:
        seen = plan(world, settings).observation
        last = seen.backup.zxid if seen and isinstance(seen.backup, BackupSummary) else 0
    if last <= end.last:
        return end
    return log_tails.reaching(repository, end.cluster_id, last) or end


def handed_over(repository: BackupRepository, end: Moment, asked: plans.Asked) -> tuple[Moment, list[int]]:
    """Extend the chain by the log tails of a group that was scaled to zero, as far as its shutdown reports vouch for them.

    Also return the zxids that these reports prove to include every acknowledged write.
    """
    if end.stream.whose.refused or repository.location.as_of:  # the ensemble may have run again after the time of `--as-of`
        return end, []
    lossless_ends = last_reports.ends(repository, ClusterIdentity(end.cluster_id, end.generation))
    for last in lossless_ends:
        if last >= end.last and asked.end.zxid in (None, last + 1):
            extended = log_tails.reaching(repository, end.cluster_id, last)
            if extended is not None:
                return extended, lossless_ends
    return end, lossless_ends


def passed_over(listed: Catalogue, chosen: BackupEntry, point: Point) -> list[str]:
    """Return the names of the unusable backups between the chosen backup and the restore point, newest first."""
    wanted = (e for e in reversed(listed.entries) if point.may_follow(e))
    return [e.name for e in wanted if e.name > chosen.name and (e.damaged_at or e.drill_differed_at)]


def verified(repository: BackupRepository, settings: Settings, state: Moment, tell: LogCallback) -> Moment:
    """Verify the backup and the stream, and check that this cluster's settings and this node's disks can take them.

    Return the chain as far as the stream is undamaged. Raises Unfit, NoRoom, Damaged, UnknownFact.
    """
    entry = state.entry
    manifest = state.manifest
    require_compatible_settings(manifest, settings)
    expect_room(manifest, settings)
    if entry.verified_at is None:
        tell(f"backup {manifest.name} was {'found damaged' if entry.damaged_at else 'never verified'}: it is verified now")
        verify_and_mark_backup(repository, manifest, os.uname().nodename, tell)
    else:  # the marker does not prove that this node can read the tarball now: S3 may have archived it, or may refuse its key
        next(repository.read_tarball(manifest.name), None)
    state, stream = verify_stream(state)
    require_compatible_settings(manifest._replace(largest=max(manifest.largest, stream.longest)), settings)
    expect_room(manifest, settings, stream.size)
    return state


def warning_about_copy(world: World, cluster_id: str, last: int) -> str:
    """Return a warning if the copy bucket has writes after `last_zxid`, or cannot be read; else ""."""
    try:
        newer = world.backups.copy_ahead(cluster_id, last)
    except UnknownFact as error:
        return f"It is unknown whether the copy has later writes ({error.problem})"
    return f"The copy has later writes, up to {newer.zxid:#x}, which this restore leaves out" if newer else ""
