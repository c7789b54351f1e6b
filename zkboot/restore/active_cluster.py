"""Decides which of two clusters is the active one, after one was restored from the other.

The inactive cluster gets a moved marker. It then raises an alarm, never reseeds or restores automatically, and leaves the active
cluster's DNS records alone. Only the operator says which cluster that is, and only the operator's command writes a marker.

| the operator's flag | which cluster gets the marker |
|---|---|
| `--rehearsal` | the restored cluster, before the restore begins |
| `--clients-stay-here`, `--planned-move` | the source, once the restored cluster serves |

A move back follows the same rules. A cluster with another name, such as staging, leaves no marker.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress

from zkboot.aws import backup_locations
from zkboot.backup import moved_marker
from zkboot.backup.backup_location import BackupLocation
from zkboot.backup.manifest import Manifest
from zkboot.backup.moved_marker import MovedMarker, MoveReason
from zkboot.backup.repository import IMPORT_MODE, BackupRepository
from zkboot.backup.restore_source import RestoreSource, parse_restore_source
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.model import ClusterRecord
from zkboot.settings import string_formats
from zkboot.settings.keys import Settings
from zkboot.stream.buckets import BackupBuckets


def find_competing_cluster_id(source: RestoreSource, backup: Manifest, own_id: str, settings: Settings) -> str | None:
    """Return the id of the cluster that competes with this cluster after the restore; None if there is no such cluster."""
    source_id = source.stream_cluster_id or backup.cluster_id
    is_import = backup.mode == IMPORT_MODE and not source.stream_cluster_id
    return None if backup.cluster != settings.cluster or source_id == own_id or is_import else source_id


def _find_source_cluster_id(buckets: BackupBuckets, settings: Settings, record: ClusterRecord) -> str | None:
    """Return the competing cluster that the record's generation was restored from, if any. Raises DamagedData, UnknownFact."""
    if record.origin is None or record.origin.parent or not record.source:
        return None
    source = parse_restore_source(record.source)
    if source.prefix == buckets.primary.prefix or source.location is None:
        repository = BackupRepository(buckets.primary.store, buckets.primary.location._replace(prefix=source.prefix))
    else:
        repository = _open_repository(buckets, settings, source.location)
    return find_competing_cluster_id(source, repository.read_manifest(source.backup_name), record.cluster_id, settings)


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
        source_id = _find_source_cluster_id(buckets, settings, record)
        if source_id and record.origin:
            competitors[source_id] = record.origin.zxid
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
