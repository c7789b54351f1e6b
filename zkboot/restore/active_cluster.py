"""Decides which of two clusters is the active one, after one was restored from the other.

The inactive cluster gets a moved marker. It then raises an alarm, never reseeds or restores automatically, and leaves the active
cluster's DNS records alone. The operator states which cluster that is. Only for a script that does not, zkboot infers it.

| the operator's flag | the source's stream | which cluster gets the marker |
|---|---|---|
| `--rehearsal` | does not matter | the restored cluster, before the restore begins |
| `--clients-stay-here`, `--planned-move` | does not matter | the source, once the restored cluster serves |
| none | has stopped | the source |
| none | goes on | the restored cluster |
| none | is off, or cannot be read | neither |

A move back follows the same rules. A cluster with another name, such as staging, leaves no marker.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from zkboot.aws import backup_locations
from zkboot.backup import moved_marker
from zkboot.backup.backup_location import BackupLocation
from zkboot.backup.manifest import Manifest
from zkboot.backup.moved_marker import MovedMarker, MoveReason
from zkboot.backup.repository import IMPORT_MODE, BackupRepository
from zkboot.backup.restore_source import RestoreSource, parse_restore_source
from zkboot.backup.verify import LogCallback
from zkboot.errors import AccessDenied, DamagedData, UnknownFact, ZkbootError
from zkboot.model import ClusterRecord
from zkboot.settings import string_formats
from zkboot.settings.keys import Settings
from zkboot.stream import log_shipping, replay
from zkboot.stream.buckets import BackupBuckets

UPLOAD_LATENCY_SECONDS = 3.0  # how long a segment may need to arrive
FINAL_BACKUP_DELAY_SECONDS = 600.0  # how long after its last segment a group that is scaled to zero may make its final backup


class NoEvidence(UnknownFact):
    """The buckets do not show whether a cluster runs, and asking again will not change that."""


class SourceCluster(NamedTuple):
    """The other cluster of the same name whose data a generation was restored from."""

    cluster_id: str
    backup: Manifest
    repository: BackupRepository  # the location from which its data was read, in its present state (without `--as-of`)


def find_competing_cluster_id(source: RestoreSource, backup: Manifest, own_id: str, settings: Settings) -> str | None:
    """Return the id of the cluster that competes with this cluster after the restore; None if there is no such cluster."""
    source_id = source.stream_cluster_id or backup.cluster_id
    is_import = backup.mode == IMPORT_MODE and not source.stream_cluster_id
    return None if backup.cluster != settings.cluster or source_id == own_id or is_import else source_id


def find_source_cluster(buckets: BackupBuckets, settings: Settings, record: ClusterRecord) -> SourceCluster | None:
    """Return the competing cluster that the record's generation was restored from, if any. Raises DamagedData, UnknownFact."""
    if record.origin is None or record.origin.parent or not record.source:
        return None
    source = parse_restore_source(record.source)
    if source.prefix == buckets.primary.prefix or source.location is None:
        repository = BackupRepository(buckets.primary.store, buckets.primary.location._replace(prefix=source.prefix))
        backup = repository.read_manifest(source.backup_name)
    else:
        repository = _open_repository(buckets, settings, source.location._replace(as_of=None))
        backup = _open_repository(buckets, settings, source.location).read_manifest(source.backup_name)
    source_id = find_competing_cluster_id(source, backup, record.cluster_id, settings)
    return SourceCluster(source_id, backup, repository) if source_id else None


def _open_repository(buckets: BackupBuckets, settings: Settings, location: BackupLocation) -> BackupRepository:
    """Return the repository at a location. The cluster's own client of a bucket is preferred, because it has short timeouts."""
    return next(
        (repository for repository in buckets.repositories if repository.location == location), None
    ) or backup_locations.open_read_only_repository(settings, location)


def is_stated_inactive(repository: BackupRepository, cluster_id: str) -> bool:
    """Whether an operator has said that the cluster is a rehearsal or has moved. Raises UnknownFact."""
    marker = moved_marker.read_marker(repository, cluster_id)
    return marker is not None and marker.stated


def find_only_active_cluster_id(repository: BackupRepository) -> str | None:
    """Return the one cluster with backups there of which no operator has said that it is inactive, if there is just one."""
    candidates = [writer for writer in repository.manifests_by_cluster_id() if not is_stated_inactive(repository, writer)]
    return candidates[0] if len(candidates) == 1 else None


def read_own_markers(buckets: BackupBuckets, own_id: str) -> list[MovedMarker]:
    """Return this cluster's moved markers. Raises UnknownFact if there is none, and a bucket does not answer."""
    markers, read_error = read_moved_markers(buckets.repositories, own_id)
    if read_error and not markers:
        raise read_error
    return list(markers.values())


def is_stated_rehearsal(buckets: BackupBuckets, own_id: str) -> bool:
    """Whether this cluster was restored with `--rehearsal`, and has not become the active one since. Raises UnknownFact."""
    return any(marker.is_stated_rehearsal for marker in read_own_markers(buckets, own_id))


def may_be_production(buckets: BackupBuckets, own_id: str, source_repository: BackupRepository, source_id: str) -> bool:
    """Whether this cluster has no marker, and either shares the source's bucket or has succeeded the source. Raises UnknownFact.

    A new stack that may only read the source's backups has an empty cluster, to which neither applies.
    """
    if read_own_markers(buckets, own_id):
        return False
    markers = (moved_marker.read_marker(repository, source_id) for repository in (source_repository, *buckets.repositories))
    return own_id in source_repository.manifests_by_cluster_id() or any(
        marker and marker.successor_cluster_id == own_id for marker in markers
    )


def mark_rehearsal(buckets: BackupBuckets, own_id: str, source_id: str, zxid: int) -> None:
    """Mark this cluster as a rehearsal in all its buckets. Raises UnknownFact."""
    for repository in buckets.repositories:
        moved_marker.write_marker(repository, own_id, MovedMarker(source_id, zxid, MoveReason.REHEARSAL, stated=True))


def mark_inactive_cluster(
    buckets: BackupBuckets, settings: Settings, record: ClusterRecord, now: float, log: LogCallback, keep_rehearsal: bool = True
) -> None:
    """Mark the inactive cluster after a restore, as far as the source's stream shows which cluster that is.

    See `BackupsApi.write_move_marker`. A stated rehearsal stays one, unless the caller knows that this restore has no
    `--rehearsal`, and clears `keep_rehearsal`.
    """
    try:
        source = find_source_cluster(buckets, settings, record)
        if source is None or (keep_rehearsal and is_stated_rehearsal(buckets, record.cluster_id)):
            return
        assert record.origin is not None
        own_id = record.cluster_id
        zxid = record.origin.zxid
        if not _has_moved_to(source, own_id) and source_is_running(source, buckets, record.origin.at, now, settings):
            buckets.write_moved_marker(own_id, MovedMarker(source.cluster_id, zxid, MoveReason.REHEARSAL), log)
            if not _has_moved_to(source, own_id):  # `--clients-stay-here` may have run meanwhile, and it wins
                return
        stated = _has_moved_to(source, own_id) and is_stated_inactive(source.repository, source.cluster_id)
        buckets.write_moved_marker(source.cluster_id, MovedMarker(own_id, zxid, stated=stated), log)
    except (DamagedData, AccessDenied) as error:
        raise NoEvidence(error.problem) from error


def _has_moved_to(source: SourceCluster, own_id: str) -> bool:
    """Whether the source's moved marker already names this cluster.

    Only the location of the source's data counts. This cluster's primary bucket keeps the source's old marker after a move back,
    because the source cannot delete it there.
    """
    marker = moved_marker.read_marker(source.repository, source.cluster_id)
    return marker is not None and marker.successor_cluster_id == own_id


def source_is_running(
    source: SourceCluster, buckets: BackupBuckets, restore_began_at: float, now: float, settings: Settings
) -> bool:
    """Whether the source has uploaded a segment since the restore began. False means that its stream has provably stopped.

    This cluster's own buckets are listed too, because the source would read its marker there. Raises UnknownFact, NoEvidence.
    """
    last_segment_at = last_backup_at = 0.0
    for repository in (source.repository, *(own for own in buckets.repositories if own.location != source.repository.location)):
        stream = replay.list_stream(repository, source.cluster_id, source.backup)
        if stream.metadata.listing_error:
            raise NoEvidence(f"its stream cannot be listed: {stream.metadata.listing_error}")
        last_segment_at = max([last_segment_at, *(segment.written_at for segment in stream.segments)])
        if last_segment_at > restore_began_at:
            return True
        if newest := next(repository.iter_undamaged_backups(repository.list_backups(), source.cluster_id), None):
            last_backup_at = max(last_backup_at, newest[0].complete_as_of)
    if not last_segment_at:
        raise NoEvidence(f"{source.repository.location} has no stream of it")
    max_interval = max_seconds_between_segments(settings)
    if now - last_segment_at < max_interval:
        raise UnknownFact(f"its stream has been silent for less than {max_interval:.0f} s")
    if last_backup_at > min(restore_began_at, last_segment_at + FINAL_BACKUP_DELAY_SECONDS):
        raise NoEvidence("it has made a backup after the end of its stream")
    return False


def max_seconds_between_segments(settings: Settings) -> float:
    """Return the longest time between two segments of a running cluster."""
    return (
        min(log_shipping.HEARTBEAT_INTERVAL_SECONDS, settings.timing.recover_interval)
        + log_shipping.FOLLOWER_INTERVAL_SECONDS
        + UPLOAD_LATENCY_SECONDS
    )


def find_competitors(buckets: BackupBuckets, settings: Settings, record: ClusterRecord, named_id: str | None) -> dict[str, int]:
    """Return the clusters to mark if the clients stay here, each with the last zxid that both clusters have, or 0 if unknown.

    These are the source of the last restore, the cluster that this cluster's own marker names, and the cluster `named_id`, if it
    has backups here. Raises UnknownFact.
    """
    markers, read_error = read_moved_markers(buckets.repositories, record.cluster_id)
    competitors = {
        marker.successor_cluster_id: marker.last_common_zxid
        for marker in markers.values()
        if string_formats.CLUSTER_NAME.matches(marker.successor_cluster_id)
    }
    with suppress(ZkbootError):  # the backup may have been pruned since, or its region is lost
        source = find_source_cluster(buckets, settings, record)
        if source and record.origin:
            competitors[source.cluster_id] = record.origin.zxid
    if (
        named_id
        and named_id not in competitors
        and any(named_id in repository.manifests_by_cluster_id() for repository in buckets.repositories)
    ):
        competitors[named_id] = 0
        with suppress(UnknownFact):
            competitors[named_id] = find_predecessors(buckets, record.cluster_id).get(named_id, 0)
    if read_error and not competitors:
        raise read_error
    return {cluster_id: zxid for cluster_id, zxid in competitors.items() if cluster_id != record.cluster_id}


def find_predecessors(buckets: BackupBuckets, own_id: str) -> dict[str, int]:
    """Return the clusters whose marker names this cluster as the active one, each with the last zxid that both clusters have.

    Raises UnknownFact if there is none, and a bucket does not answer.
    """
    predecessors = {}
    read_error = None
    for repository in buckets.repositories:
        try:
            for key in repository.store.list(repository.prefix).objects:
                cluster_id = key.removeprefix(repository.prefix).removesuffix(moved_marker.MOVED_SUFFIX)
                marker = moved_marker.read_marker(repository, cluster_id) if key.endswith(moved_marker.MOVED_SUFFIX) else None
                if marker and marker.successor_cluster_id == own_id:
                    predecessors[cluster_id] = marker.last_common_zxid
        except UnknownFact as error:
            read_error = error
    if read_error and not predecessors:
        raise read_error
    return predecessors


def mark_competitors_moved(buckets: BackupBuckets, own_id: str, competitors: Mapping[str, int]) -> None:
    """Mark the competitors as moved, and delete this cluster's own marker, in each bucket that answers.

    Raises UnknownFact if a bucket does not answer.
    """
    failures = []
    for repository in buckets.repositories:
        try:
            for cluster_id, zxid in competitors.items():
                moved_marker.write_marker(repository, cluster_id, MovedMarker(own_id, zxid, stated=True))
        except UnknownFact as error:
            failures.append(f"the marks in {repository.location} are not up to date ({error.problem})")
    if failures:
        raise UnknownFact(
            " and ".join(failures), f"when that is mended, type {format_clients_stay_command(next(iter(competitors)))}"
        )


def format_clients_stay_command(other_id: str) -> str:
    """Return the command by which an operator says that the clients stay in this cluster, and not in the other cluster."""
    return f"`zkboot restore --clients-stay-here --of {other_id or 'OTHER_CLUSTER_ID'}`"


def read_moved_markers(
    repositories: Sequence[BackupRepository], cluster_id: str
) -> tuple[dict[BackupRepository, MovedMarker], UnknownFact | None]:
    """Return a cluster's moved marker from each bucket that has it, and the error of a bucket that does not answer."""
    markers = {}
    read_error = None
    for repository in repositories:
        try:
            if marker := moved_marker.read_marker(repository, cluster_id):
                markers[repository] = marker
        except UnknownFact as error:
            read_error = error
    return markers, read_error


def describe_moved_warning(buckets: BackupBuckets, cluster_id: str) -> str:
    """Return the warning that another cluster is the active one, with the next step; "" without a marker. Raises UnknownFact."""
    markers, read_error = read_moved_markers(buckets.repositories, cluster_id)
    if read_error and not markers:
        raise read_error
    if not markers:
        return ""
    repository, marker = list(markers.items())[-1]
    if marker.is_stated_rehearsal:
        command = f"`zkboot restore --from {repository.location} --of {marker.successor_cluster_id}`"
        advice = f". For another rehearsal, or if that cluster is lost, {command} brings its newest data" if buckets.copy else ""
        return f"this cluster is {marker}{advice}; see docs/rehearsals-and-moves.md#rehearse"
    stay_advice = (
        f"{format_clients_stay_command(marker.successor_cluster_id)}, which restores nothing, and marks the other cluster instead"
    )
    if marker.reason is MoveReason.REHEARSAL:
        return (
            f"this cluster is {marker}, which was still running. If this is no rehearsal, and the clients stay here, "
            f"type {stay_advice}"
        )
    destination = f"in cluster {marker.successor_cluster_id}" if marker.successor_cluster_id else "elsewhere"
    history_command = (
        f"`zkboot history / --below --since {marker.last_common_zxid + 1:#x} --from {repository.location} --of {cluster_id}`"
    )
    return (
        f"this cluster's data was restored {destination}, and goes on there: keep clients away from here. "
        + (f"{history_command} lists what was written only here. " if marker.last_common_zxid else "")
        + f"If that restore was a rehearsal, and the clients stay here, type {stay_advice}"
    )
