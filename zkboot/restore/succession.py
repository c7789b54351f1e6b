"""Decides which of two clusters is the active one, after one was restored from the other.

The inactive cluster gets a moved marker. It then raises an alarm, and never reseeds or restores automatically. A cluster that
runs, or may run, gets a marker from another cluster only if the operator says so.

| the source of the restore | which cluster gets the marker |
|---|---|
| its stream has stopped | the source: the restore is a move |
| its stream goes on | the restored cluster: the restore is a rehearsal |
| its stream is off, or cannot be read | neither |
| the operator says that the clients stay in the restored cluster | the source |

A move back follows the same rules. A cluster with another name, such as staging, leaves no marker.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from zkboot.aws import places
from zkboot.backup import moved_marker
from zkboot.backup.backup_location import BackupLocation
from zkboot.backup.manifest import Manifest
from zkboot.backup.moved_marker import MovedMarker, MoveReason
from zkboot.backup.repository import IMPORT_MODE, BackupRepository
from zkboot.backup.restore_source import RestoreSource, parse_restore_source
from zkboot.backup.verify import LogCallback
from zkboot.errors import Damaged, Denied, UnknownFact, ZkbootError
from zkboot.model import ClusterRecord
from zkboot.settings import forms
from zkboot.settings.keys import Settings
from zkboot.stream import replay, ship
from zkboot.stream.buckets import Buckets

SENDING = 3.0  # how long a segment may need to arrive
SHUTDOWN = 600.0  # how long after its last segment a group that is scaled to zero may make its final backup


class NoEvidence(UnknownFact):
    """The buckets do not show whether a cluster runs, and asking again will not change that."""


class SourceCluster(NamedTuple):
    """The other cluster of the same name whose data a generation was restored from."""

    cluster_id: str
    backup: Manifest
    repository: BackupRepository  # the location from which its data was read, in its present state (without `--as-of`)


def source_cluster_id(source: RestoreSource, backup: Manifest, own_id: str, settings: Settings) -> str | None:
    """Return the id of the cluster that competes with this cluster after the restore; None if there is no such cluster."""
    source_id = source.stream_cluster_id or backup.cluster_id
    is_import = backup.mode == IMPORT_MODE and not source.stream_cluster_id
    return None if backup.cluster != settings.cluster or source_id == own_id or is_import else source_id


def find_source_cluster(buckets: Buckets, settings: Settings, record: ClusterRecord) -> SourceCluster | None:
    """Return the competing cluster that the record's generation was restored from, if any. Raises Damaged, UnknownFact."""
    if record.origin is None or record.origin.parent or not record.source:
        return None
    source = parse_restore_source(record.source)
    if source.location is None:
        repository = BackupRepository(buckets.first.store, buckets.first.location._replace(prefix=source.prefix))
        backup = repository.read_manifest(source.backup_name)
    else:
        repository = _open(buckets, settings, source.location._replace(as_of=None))
        backup = _open(buckets, settings, source.location).read_manifest(source.backup_name)
    source_id = source_cluster_id(source, backup, record.cluster_id, settings)
    return SourceCluster(source_id, backup, repository) if source_id else None


def _open(buckets: Buckets, settings: Settings, place: BackupLocation) -> BackupRepository:
    """Return the repository at a location. The cluster's own client of a bucket is preferred, because it has short timeouts."""
    return next((own for own in buckets.both if own.location == place), None) or places.read_only(settings, place)


def announce(buckets: Buckets, settings: Settings, record: ClusterRecord, now: float, tell: LogCallback) -> None:
    """Mark the inactive cluster after a restore, as far as the source's stream shows which cluster that is.

    See `BackupsApi.write_move_marker`.
    """
    try:
        source = find_source_cluster(buckets, settings, record)
        if source is None:
            return
        assert record.origin is not None
        own_id = record.cluster_id
        zxid = record.origin.zxid
        if not _has_moved_to(source, own_id) and source_is_running(source, buckets, record.origin.at, now, settings):
            buckets.mark_moved(own_id, MovedMarker(source.cluster_id, zxid, MoveReason.REHEARSAL), tell)
            if not _has_moved_to(source, own_id):  # `--clients-stay-here` may have run meanwhile, and it wins
                return
        buckets.mark_moved(source.cluster_id, MovedMarker(own_id, zxid), tell)
    except (Damaged, Denied) as error:
        raise NoEvidence(error.problem) from error


def _has_moved_to(source: SourceCluster, own_id: str) -> bool:
    """Whether the source's moved marker already names this cluster.

    Only the location of the source's data counts. This cluster's primary bucket keeps the source's old marker after a move back,
    because the source cannot delete it there.
    """
    mark = moved_marker.read_marker(source.repository, source.cluster_id)
    return mark is not None and mark.successor_cluster_id == own_id


def source_is_running(source: SourceCluster, buckets: Buckets, began: float, now: float, settings: Settings) -> bool:
    """Whether the source has uploaded a segment since the restore began. False means that its stream has provably stopped.

    This cluster's own buckets are listed too, because the source would read its marker there. Raises UnknownFact, NoEvidence.
    """
    last_segment = last_backup = 0.0
    for repository in (source.repository, *(own for own in buckets.both if own.location != source.repository.location)):
        stream = replay.stream_of(repository, source.cluster_id, source.backup)
        if stream.whose.refused:
            raise NoEvidence(f"its stream cannot be listed: {stream.whose.refused}")
        last_segment = max([last_segment, *(segment.written for segment in stream.segments)])
        if last_segment > began:
            return True
        if newest := next(repository.iter_undamaged_backups(repository.list_backups(), source.cluster_id), None):
            last_backup = max(last_backup, newest[0].complete_as_of)
    if not last_segment:
        raise NoEvidence(f"{source.repository.location} has no stream of it")
    silence = longest_silence(settings)
    if now - last_segment < silence:
        raise UnknownFact(f"its stream has been silent for less than {silence:.0f} s")
    if last_backup > min(began, last_segment + SHUTDOWN):
        raise NoEvidence("it has made a backup after the end of its stream")
    return False


def longest_silence(settings: Settings) -> float:
    """Return the longest time between two segments of a running cluster."""
    return min(ship.QUIET, settings.timing.recover_interval) + ship.INTERVAL + SENDING


def find_competitors(buckets: Buckets, settings: Settings, record: ClusterRecord, named: str | None) -> dict[str, int]:
    """Return the clusters to mark if the clients stay here, each with the last zxid that both clusters have, or 0 if unknown.

    These are the source of the last restore, the cluster that this cluster's own marker names, and the cluster `named_id`, if it
    has backups here. Raises UnknownFact.
    """
    marks, unknown = marks_of(buckets.both, record.cluster_id)
    competitors = {
        mark.successor_cluster_id: mark.last_common_zxid for mark in marks.values() if forms.NAME.fits(mark.successor_cluster_id)
    }
    with suppress(ZkbootError):  # the backup may have been pruned since, or its region is lost
        source = find_source_cluster(buckets, settings, record)
        if source and record.origin:
            competitors[source.cluster_id] = record.origin.zxid
    if named and named not in competitors and any(named in repository.manifests_by_cluster_id() for repository in buckets.both):
        competitors[named] = 0
    if unknown and not competitors:
        raise unknown
    return {cluster_id: zxid for cluster_id, zxid in competitors.items() if cluster_id != record.cluster_id}


def keep_clients_here(buckets: Buckets, own_id: str, competitors: Mapping[str, int]) -> None:
    """Mark the competitors as moved, and delete this cluster's own marker, in each bucket that answers.

    Raises UnknownFact if a bucket does not answer.
    """
    failures = []
    for repository in buckets.both:
        try:
            for cluster_id, zxid in competitors.items():
                moved_marker.write_marker(repository, cluster_id, MovedMarker(own_id, zxid))
        except UnknownFact as error:
            failures.append(f"the marks in {repository.location} are not up to date ({error.problem})")
    if failures:
        raise UnknownFact(" and ".join(failures), f"when that is mended, type {command_to_stay(next(iter(competitors)))}")


def command_to_stay(other_id: str) -> str:
    """Return the command by which an operator says that the clients stay in this cluster, and not in the other cluster."""
    return f"`zkboot restore --clients-stay-here --of {other_id or 'OTHER_CLUSTER_ID'}`"


def marks_of(
    repositories: Sequence[BackupRepository], cluster_id: str
) -> tuple[dict[BackupRepository, MovedMarker], UnknownFact | None]:
    """Return a cluster's moved marker from each bucket that has it, and the error of a bucket that does not answer."""
    marks = {}
    unknown = None
    for repository in repositories:
        try:
            if mark := moved_marker.read_marker(repository, cluster_id):
                marks[repository] = mark
        except UnknownFact as error:
            unknown = error
    return marks, unknown


def warning(buckets: Buckets, cluster_id: str) -> str:
    """Return the warning that another cluster is the active one, with the next step; "" without a marker. Raises UnknownFact."""
    marked, unknown = marks_of(buckets.both, cluster_id)
    if unknown and not marked:
        raise unknown
    if not marked:
        return ""
    repository, mark = list(marked.items())[-1]
    stay = f"{command_to_stay(mark.successor_cluster_id)}, which restores nothing, and marks the other cluster instead"
    if mark.reason is MoveReason.REHEARSAL:
        return f"this cluster is {mark}, which was still running. If this is no rehearsal, and the clients stay here, type {stay}"
    where = f"in cluster {mark.successor_cluster_id}" if mark.successor_cluster_id else "elsewhere"
    history = f"`zkboot history / --below --since {mark.last_common_zxid + 1:#x} --from {repository.location} --of {cluster_id}`"
    return (
        f"this cluster's data was restored {where}, and goes on there: keep clients away from here. "
        + (f"{history} lists what was written only here. " if mark.last_common_zxid else "")
        + f"If that restore was a rehearsal, and the clients stay here, type {stay}"
    )
