"""A prune deletes the backups and the stream's segments that no retention rule keeps.

If the bucket keeps versions of its objects (or locks them), a deleted backup is only hidden. zkboot never deletes versions: the
bucket's own lifecycle rules do.
"""

from collections.abc import Callable

from zkboot.backup import catalogue
from zkboot.backup.log_messages import LogCallback
from zkboot.backup.manifest import (
    MANIFEST_SUFFIX,
)
from zkboot.backup.repository import BackupRepository, BackupWithManifest
from zkboot.backup.restore_source import parse_restore_source
from zkboot.backup.retention import PrunePlan
from zkboot.backup.store import ObjectListing
from zkboot.errors import ZkbootError
from zkboot.model import ClusterRecord, GenerationState
from zkboot.record import store as records
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.stream import compaction, lineage_markers
from zkboot.stream.lineage_markers import LineageMarker
from zkboot.upkeep import backup_listing
from zkboot.upkeep.backup_listing import BackupListing
from zkboot.upkeep.lease import Lease, try_or_log
from zkboot.upkeep.node_facts import read_disk_identity
from zkboot.upkeep.prune_decision import SUFFIXES_IN_DELETION_ORDER, PruneFacts, decide_prune
from zkboot.world import World


def prune_and_merge(
    world: World,
    repository: BackupRepository,
    settings: Settings,
    held_lease: Lease,
    log: LogCallback,
    primary_listing: BackupListing | None = None,
    grace_seconds: float = 0.0,
) -> bool:
    """Delete old backups and merge the stream's small segments. Return whether there was anything to delete.

    `plan_prune` explains `primary_listing` and `grace_seconds`.
    """
    prune_plan = plan_prune(world, repository, settings, primary_listing, grace_seconds)
    execute_prune_plan(repository, settings, prune_plan, held_lease.renew, log)
    try_or_log("the stream is not merged", lambda: merge_small_segments(repository, settings, held_lease, log), log)
    return bool(prune_plan.backups_to_delete or prune_plan.incomplete_to_delete or prune_plan.segments_to_delete)


def merge_small_segments(repository: BackupRepository, settings: Settings, held_lease: Lease, log: LogCallback) -> None:
    if identity := read_disk_identity(settings):
        compaction.merge_small_segments(repository, identity.cluster_id, held_lease.renew, log)


def plan_prune(
    world: World,
    repository: BackupRepository,
    settings: Settings,
    primary_listing: BackupListing | None = None,
    grace_seconds: float = 0.0,
) -> PrunePlan:
    """Read the bucket and the cluster record, and return what `decide_prune` makes of them. Nothing is deleted yet.

    When the copy bucket is pruned, `primary_listing` has the backups of the primary bucket: a copy is as current as its original.

    With `grace_seconds`, the rules apply as of that long ago. Later backups are kept, and do not count for any rule.

    Raises UnknownFact if the store does not answer. Raises ZkbootError with the name of a manifest that cannot be read: then
    nothing is deleted, because the manifest's content is unknown.
    """
    listing = repository.list_objects()
    backup_catalogue = catalogue.catalogue_from_listing(listing, repository.prefix)
    if primary_listing is not None:
        backup_catalogue = backup_catalogue.with_current_markers_from(entry for entry, _ in primary_listing.rows)
    backups = _require_readable_manifests(repository, backup_listing.load_manifests(repository, backup_catalogue))
    record, _ = records.read_record(world.store, settings.cluster) or (None, "")
    own_cluster_id = _find_own_cluster_id(record, settings)
    stream = repository.store.list(f"{repository.stream_prefix}{own_cluster_id}/") if own_cluster_id else None
    facts = PruneFacts(
        location=repository.location,
        listing=listing,
        backups=backups,
        own_cluster_id=own_cluster_id,
        generations=_find_present_generations(record, settings),
        restore_sources=backups_needed_for_restore(record) if record else (),
        is_stream_enabled=repository.stream_enabled,
        stream_prefix=repository.stream_prefix,
        stream=stream,
        markers=_collect_lineage_markers(repository, stream, record, own_cluster_id),
        grace_seconds=grace_seconds,
    )
    return decide_prune(facts, settings)


def _find_own_cluster_id(record: ClusterRecord | None, settings: Settings) -> str | None:
    """Return the cluster id from the cluster record or, without a record, from this node's disk."""
    if record:
        return record.cluster_id
    identity = read_disk_identity(settings)
    return identity.cluster_id if identity else None


def _find_present_generations(record: ClusterRecord | None, settings: Settings) -> set[int]:
    """Return the generation that serves. During a recovery, which may be given up, return the former and the next generation."""
    if record:
        return {record.generation, max(record.created, default=record.generation)}
    identity = read_disk_identity(settings)
    return {identity.generation} if identity else set()


def _collect_lineage_markers(
    repository: BackupRepository, stream: ObjectListing | None, record: ClusterRecord | None, own_cluster_id: str | None
) -> dict[int, LineageMarker]:
    """Return the known lineage markers. The record stands in for the last marker, which a bucket without a stream lacks."""
    markers: dict[int, LineageMarker] = {}
    if record and record.origin and record.origin.parent:
        parent = min(record.origin.parent, record.generation - 1)
        markers[record.generation] = LineageMarker(record.generation, record.origin.zxid, parent)
    if stream is not None and own_cluster_id:
        markers |= lineage_markers.parse_marker_keys(stream.objects, repository.stream_prefix, own_cluster_id)
    return markers


def _require_readable_manifests(repository: BackupRepository, listing: BackupListing) -> list[BackupWithManifest]:
    if listing.has_unreadable_manifest:
        errors = {entry.name: manifest for entry, manifest in listing.rows if isinstance(manifest, str)}
        commands = (f"`aws s3 rm {repository.location.url}{name}{MANIFEST_SUFFIX}`" for name in errors)
        advice = f"if you do not need that backup, an administrator deletes its manifest: {', '.join(commands)}"
        if listing.refusal:
            raise listing.refusal.with_way_around(f"until then no backup is deleted; {advice}")
        raise ZkbootError(f"no backup is deleted, because a manifest cannot be read: {'; '.join(errors.values())}", advice)
    return listing.readable_backups


def backups_needed_for_restore(record: ClusterRecord) -> tuple[str, ...]:
    """Return the backups (prefix and name) that an intent or a restore in progress needs."""
    intent_sources = (record.intent.source,) if record.intent else ()
    sources = (*intent_sources, record.source) if record.state is GenerationState.RESTORING else intent_sources
    return tuple(parse_restore_source(source).backup_path for source in sources if source)


def execute_prune_plan(
    repository: BackupRepository, settings: Settings, prune_plan: PrunePlan, renew_lease: Callable[[], None], log: LogCallback
) -> None:
    """Delete the planned backups and segments. `renew_lease` raises if this node has lost the lease.

    Raises UnknownFact with the name of an object that could not be deleted.
    """
    for name in prune_plan.backups_to_delete:
        renew_lease()
        delete_backup(repository, name)
        log(f"deleted backup {name}, which no rule keeps")
    for name in prune_plan.incomplete_to_delete:
        renew_lease()
        delete_backup(repository, name)
        log(f"deleted the incomplete backup {name}, which has no manifest")
    if prune_plan.segments_to_delete:
        renew_lease()
        with step("delete segments"):
            repository.store.delete_all(prune_plan.segments_to_delete)
        log(f"deleted {len(prune_plan.segments_to_delete)} segments of the stream, older than {settings.backup.stream_days:g} d")


def delete_backup(repository: BackupRepository, name: str) -> None:
    """Delete all objects of a backup."""
    for suffix in SUFFIXES_IN_DELETION_ORDER:
        with step("delete"):
            repository.store.delete(repository.object_key(name, suffix))
