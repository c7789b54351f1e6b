"""`zkboot prune --of`: deletes the backups and the stream of a former cluster, from a bucket that it shared with this cluster.

Silence alone never shows that a cluster has ended, because its region may be cut off. So the former cluster must also be marked
as moved or as a rehearsal, and this cluster must be the active one. The marker stays, in case the former cluster returns.
"""

from typing import NamedTuple

from zkboot.backup import moved_marker, progress
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.errors import StaleState, UsageError, ZkbootError
from zkboot.model import ClusterRecord, GenerationState
from zkboot.stream.buckets import BackupBuckets
from zkboot.text import format_duration
from zkboot.upkeep import backup_listing, prune
from zkboot.upkeep.backup_listing import BackupListing

# A cluster that runs uploads a segment each minute. Without a stream, it only confirms its backup once a day.
MIN_SILENCE_SECONDS = 15 * 60.0
MIN_SILENCE_WITHOUT_STREAM_SECONDS = 50 * 3600.0
REFUSAL = "nothing was deleted, because"


class FormerBackups(NamedTuple):
    manifests: list[Manifest]
    stream_keys: list[str]


def find_deletable_backups(
    buckets: BackupBuckets, repository: BackupRepository, record: ClusterRecord | None, former_id: str
) -> FormerBackups:
    """Return all that a former cluster has in the repository. Raises ZkbootError if the bucket shows that it may be needed."""
    if record is None or record.intent or record.state is not GenerationState.CREATED:
        raise StaleState(f"{REFUSAL} this cluster is not restored yet", "run `zkboot status --wait` first")
    _require_own_cluster_is_active(buckets, record, former_id)
    listing = backup_listing.read_listing(repository)
    if listing.refusal:
        raise listing.refusal
    if unreadable := [error for _, error in listing.rows if isinstance(error, str)]:
        raise ZkbootError(f"{REFUSAL} a manifest cannot be read: {unreadable[0]}", "put its previous version back, or delete it")
    backups = listing.filter_by_cluster(former_id).readable_backups
    stream = repository.store.list(f"{repository.stream_prefix}{former_id}/")
    if not backups and not stream.objects:
        raise UsageError(
            f"{repository.location} has nothing of cluster {former_id}",
            "`zkboot backups` shows the cluster ids, and --copies selects the copy bucket",
        )
    last_write = max([*stream.objects.values(), *(entry.complete_as_of for entry, _ in backups)])
    min_silence = MIN_SILENCE_SECONDS if stream.objects else MIN_SILENCE_WITHOUT_STREAM_SECONDS
    if (silence := max(stream.listed_at - last_write, 0.0)) < min_silence:
        raise StaleState(
            f"{REFUSAL} cluster {former_id} may run: it has written to {repository.location} {format_duration(silence)} ago",
            f"destroy its stack, and run the command again {format_duration(min_silence)} after its last write",
        )
    if moved_marker.read_marker(repository, former_id) is None:
        raise ZkbootError(
            f"{REFUSAL} cluster {former_id} may be the active one: it is marked neither as moved nor as a rehearsal",
            f"only if the clients use the cluster in {record.scope.region}, run"
            f" `zkboot restore --clients-stay-here --of {former_id}`",
        )
    _require_own_backup(repository, listing, record)
    return FormerBackups([manifest for _, manifest in backups], sorted(stream.objects))


def _require_own_cluster_is_active(buckets: BackupBuckets, record: ClusterRecord, former_id: str) -> None:
    advice = "run the command for the cluster that the clients use: check --region, AWS_REGION and AWS_PROFILE"
    place = f"in account {record.scope.account}, region {record.scope.region}"
    if record.cluster_id == former_id:
        raise UsageError(f"{REFUSAL} {former_id} is the cluster that runs {place}", f"correct --of, or {advice}")
    for repository in buckets.repositories:
        if marker := moved_marker.read_marker(repository, record.cluster_id):
            raise ZkbootError(f"{REFUSAL} cluster {record.cluster_id} {place} is not the active one ({marker})", advice)


def _require_own_backup(repository: BackupRepository, listing: BackupListing, record: ClusterRecord) -> None:
    """Require a backup of the present generation. An older one lacks the data that was restored from the former cluster."""
    own_backups = listing.filter_by_cluster(record.cluster_id).readable_backups
    if not any(entry.is_restorable and manifest.generation == record.generation for entry, manifest in own_backups):
        raise StaleState(
            f"{REFUSAL} {repository.location} has no verified backup of this cluster's present data", "run `zkboot backup` first"
        )


def delete_backups(repository: BackupRepository, former: FormerBackups) -> None:
    """Delete the backups, the oldest first, and then the stream. So an interrupted run leaves the newest data usable."""
    with progress.show_progress_bar("deleting", len(former.manifests), "backups") as advance_progress:
        for manifest in former.manifests:
            prune.delete_backup(repository, manifest.name)
            advance_progress(1)
    repository.store.delete_all(former.stream_keys)
