"""A prune deletes the backups and the stream's segments that no retention rule keeps.

If the bucket keeps versions of its objects (or locks them), a deleted backup is only hidden. zkboot never deletes versions: the
bucket's own lifecycle rules do.
"""

from collections import ChainMap
from collections.abc import Callable, Collection, Mapping
from typing import NamedTuple

from zkboot.backup import catalogue, retention
from zkboot.backup.backup_location import BackupLocation
from zkboot.backup.manifest import (
    CURRENT_SUFFIX,
    DAMAGED_SUFFIX,
    DIFFERS_SUFFIX,
    DRILLED_SUFFIX,
    MANIFEST_SUFFIX,
    NAME_LENGTH,
    TARBALL_SUFFIX,
    VERIFIED_SUFFIX,
    Manifest,
    is_backup_name,
)
from zkboot.backup.repository import IMPORT_MODE, BackupRepository, BackupWithManifest
from zkboot.backup.restore_source import parse_restore_source
from zkboot.backup.retention import PrunePlan
from zkboot.backup.store import ObjectListing
from zkboot.backup.verify import LogCallback
from zkboot.errors import UnknownFact, ZkbootError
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
from zkboot.world import World

# The manifest is deleted first: without it there is no backup. If zkboot is interrupted, the next prune deletes the rest.
SUFFIXES_IN_DELETION_ORDER = (
    MANIFEST_SUFFIX,
    VERIFIED_SUFFIX,
    DAMAGED_SUFFIX,
    CURRENT_SUFFIX,
    DRILLED_SUFFIX,
    DIFFERS_SUFFIX,
    TARBALL_SUFFIX,
)
INCOMPLETE_GRACE_SECONDS = 86_400.0  # after this time, objects without a manifest count as left over


class PruneFacts(NamedTuple):
    """What a prune knows about one bucket, and about the cluster that prunes it."""

    location: BackupLocation
    listing: ObjectListing  # the objects of all backups
    backups: list[BackupWithManifest]  # oldest first
    own_cluster_id: str | None
    generations: set[int]  # the generation that serves; during a recovery, the former and the next one
    restore_sources: tuple[str, ...]  # the backups (prefix and name) that an intent or a restore in progress needs
    is_stream_enabled: bool
    stream_prefix: str
    stream: ObjectListing | None  # this cluster's own stream; None if it is unknown
    markers: Mapping[int, LineageMarker]
    grace_seconds: float

    @property
    def as_of(self) -> float:
        """The time of the store's clock at which the rules apply."""
        return self.listing.listed_at - self.grace_seconds

    @property
    def kept_zxids(self) -> dict[int, int]:
        """For each generation from which the present data descends, the last zxid that this data has of it."""
        return lineage_markers.find_kept_zxids(max(self.generations, default=0), self.markers)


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
    stream = _list_own_stream(repository, own_cluster_id)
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


def decide_prune(facts: PruneFacts, settings: Settings) -> PrunePlan:
    """Decide what is deleted. A backup stays for the first of these reasons that it has, and is deleted if it has none.

    Another region may write to the same copy bucket, and its cluster may have the same name. Its backups are foreign.

    The retention rules rely on the newest verified backup. If a recovery may have gone back to before that backup, the present
    data depends on an older backup and its stream. Then nothing expires until the next backup is verified.
    """
    too_new = _select_too_new_backups(facts)
    foreign = _select_foreign_backups(facts, settings.cluster)
    not_counted = {*too_new, *foreign}
    own_backups = [(entry, manifest) for entry, manifest in facts.backups if entry.name not in not_counted]
    awaits_backup = _may_depend_on_older_backup(facts)
    reasons_in_order = (
        _select_sources_of_restore(facts),
        too_new,
        foreign,
        _apply_retention_rules(own_backups, settings, facts.as_of),
        {entry.name: "no backup is verified since the last recovery" for entry, _ in facts.backups if awaits_backup},
        _select_base_of_window(facts, own_backups, settings),
        _select_base_of_restored_data(facts, own_backups, settings),
    )
    keep_reasons = dict(ChainMap(*reasons_in_order))  # the first mapping that has a name wins
    retained = [(entry, manifest) for entry, manifest in own_backups if entry.name in keep_reasons]
    # A restore in progress may also need the expired stream after its backup.
    keeps_whole_stream = awaits_backup or bool(facts.restore_sources)
    names = [entry.name for entry, _ in facts.backups]
    return PrunePlan(
        backups_to_delete=tuple(name for name in names if name not in keep_reasons),
        keep_reasons=keep_reasons,
        incomplete_to_delete=_find_incomplete_backups(facts.listing, facts.location.prefix, set(names)),
        segments_to_delete=() if keeps_whole_stream else _find_expired_segments(facts, retained, settings),
    )


def _select_sources_of_restore(facts: PruneFacts) -> dict[str, str]:
    prefixes = facts.location.prefix, facts.location.url  # a restore with --from names its source by the URL
    return {
        entry.name: "a restore needs it"
        for entry, _ in facts.backups
        if any(prefix + entry.name in facts.restore_sources for prefix in prefixes)
    }


def _select_too_new_backups(facts: PruneFacts) -> dict[str, str]:
    if not facts.grace_seconds:
        return {}
    return {entry.name: "too new to count" for entry, _ in facts.backups if entry.started_at > facts.as_of}


def _select_foreign_backups(facts: PruneFacts, cluster: str) -> dict[str, str]:
    prunable_ids = _prunable_cluster_ids(facts.backups, facts.own_cluster_id)
    return {
        entry.name: reason
        for entry, manifest in facts.backups
        if (reason := reason_backup_is_foreign(manifest, cluster, prunable_ids))
    }


def _select_base_of_window(facts: PruneFacts, backups: list[BackupWithManifest], settings: Settings) -> dict[str, str]:
    """Return the one of these backups with which a restore to the oldest promised moment begins, if there may be a stream."""
    if not facts.is_stream_enabled or (facts.stream is not None and not facts.stream.objects):
        return {}
    bases = [
        entry
        for entry, manifest in backups
        if manifest.cluster_id == facts.own_cluster_id and catalogue.has_all_acknowledged_writes(entry, manifest)
    ]
    window_days = min(settings.backup.stream_days, settings.backup.keep_days)
    return retention.select_base_of_window(bases, window_days, facts.as_of)


def _select_base_of_restored_data(facts: PruneFacts, backups: list[BackupWithManifest], settings: Settings) -> dict[str, str]:
    """Return the window's base among the backups from which the present data descends. A restore may have left the others."""
    kept_zxids = facts.kept_zxids
    ancestors = [(entry, manifest) for entry, manifest in backups if manifest.last <= kept_zxids.get(manifest.generation, -1)]
    return dict.fromkeys(_select_base_of_window(facts, ancestors, settings), "the restored data descends from it")


def _find_expired_segments(facts: PruneFacts, retained: list[BackupWithManifest], settings: Settings) -> tuple[str, ...]:
    if facts.stream is None:
        return ()
    stream = facts.stream._replace(listed_at=facts.stream.listed_at - facts.grace_seconds)
    return compaction.find_expired_segment_keys(
        stream, facts.stream_prefix, settings.backup.stream_days, retained, facts.own_cluster_id, facts.kept_zxids
    )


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


def _may_depend_on_older_backup(facts: PruneFacts) -> bool:
    """Whether one of the generations may descend from another backup than this cluster's newest verified backup."""
    verified = (manifest for entry, manifest in reversed(facts.backups) if entry.is_restorable)
    newest = next((manifest for manifest in verified if manifest.cluster_id == facts.own_cluster_id), None)
    if newest is None:  # the cluster may depend on an import, which a later import of the same ensemble would displace
        return any(marker.adopted_backup for marker in facts.markers.values())
    return not all(
        lineage_markers.is_proven_ancestor(newest.generation, newest.last, generation, facts.markers)
        for generation in facts.generations
        if generation > newest.generation
    )


def _require_readable_manifests(repository: BackupRepository, listing: BackupListing) -> list[BackupWithManifest]:
    if listing.has_unreadable_manifest:
        errors = {entry.name: manifest for entry, manifest in listing.rows if isinstance(manifest, str)}
        commands = (f"`aws s3 rm {repository.location.url}{name}{MANIFEST_SUFFIX}`" for name in errors)
        raise ZkbootError(
            f"no backup is deleted, because a manifest cannot be read: {'; '.join(errors.values())}",
            f"if you do not need that backup, an administrator deletes its manifest: {', '.join(commands)}",
        )
    return listing.readable_backups


def _distinct_cluster_ids(backups: list[BackupWithManifest]) -> set[str]:
    return {manifest.cluster_id for _, manifest in backups}


def _apply_retention_rules(backups: list[BackupWithManifest], settings: Settings, now: float) -> dict[str, str]:
    """Return the backups that the retention rules keep, with the reasons. The rules apply to each cluster id separately."""
    volume_triggered = {
        entry.name for entry, manifest in backups if manifest.by_volume and any(retention_rules_from_settings(settings))
    }
    stream_retention_seconds = (settings.backup.stream_days + 1) * retention.DAY_SECONDS
    interval = settings.backup.interval or retention.DAY_SECONDS
    keep_reasons: dict[str, str] = {}
    for cluster_id in _distinct_cluster_ids(backups):
        entries = [entry for entry, manifest in backups if manifest.cluster_id == cluster_id]
        keep_reasons |= retention.select_backups_to_keep(
            retention.thin_out_volume_backups(entries, volume_triggered, now, stream_retention_seconds, interval),
            retention_rules_from_settings(settings),
            now,
        )
    return keep_reasons


def _prunable_cluster_ids(backups: list[BackupWithManifest], own_cluster_id: str | None) -> set[str]:
    """Return the cluster ids whose backups this cluster's rules apply to: its own id, and the ids of its imports.

    Nothing proves that another cluster has ended: its stream may be off, or its region cut off. If another cluster has backups
    here, the imports may be that cluster's too.
    """
    if own_cluster_id is None:
        return set()
    is_shared = any(manifest.cluster_id != own_cluster_id and manifest.mode != IMPORT_MODE for _, manifest in backups)
    return {own_cluster_id} if is_shared else {own_cluster_id, *_distinct_cluster_ids(backups)}


def reason_backup_is_foreign(manifest: Manifest, cluster: str, prunable_ids: Collection[str]) -> str:
    """Return why this cluster must not delete a backup, or "" if the cluster's retention rules apply to the backup."""
    if manifest.cluster != cluster:
        return f"it belongs to cluster {manifest.cluster}"
    return "" if manifest.cluster_id in prunable_ids else f"it belongs to cluster {manifest.cluster_id}, which may still run"


def _list_own_stream(repository: BackupRepository, own_cluster_id: str | None) -> ObjectListing | None:
    """Return the objects of this cluster's own stream; None if they are unknown."""
    try:
        return repository.store.list(f"{repository.stream_prefix}{own_cluster_id}/") if own_cluster_id else None
    except UnknownFact:  # the IAM role of an earlier version may not list the stream, but backups must still be pruned
        return None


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


def retention_rules_from_settings(settings: Settings) -> retention.RetentionRules:
    backup = settings.backup
    return retention.RetentionRules(
        backup.keep_count, backup.keep_days, backup.keep_daily, backup.keep_weekly, backup.keep_monthly
    )


def delete_backup(repository: BackupRepository, name: str) -> None:
    """Delete all objects of a backup."""
    for suffix in SUFFIXES_IN_DELETION_ORDER:
        with step("delete"):
            repository.store.delete(repository.object_key(name, suffix))


def _find_incomplete_backups(listing: ObjectListing, prefix: str, complete_names: Collection[str]) -> tuple[str, ...]:
    """Return the names that have objects but no manifest, and no object younger than `INCOMPLETE_GRACE_SECONDS`."""
    last_written: dict[str, float] = {}
    for key, modified in listing.objects.items():
        name = key.removeprefix(prefix)[:NAME_LENGTH]
        if is_backup_name(name) and key.removeprefix(prefix + name) in SUFFIXES_IN_DELETION_ORDER:
            last_written[name] = max(last_written.get(name, 0.0), modified)
    return tuple(
        sorted(
            name
            for name, modified in last_written.items()
            if name not in complete_names and listing.listed_at - modified > INCOMPLETE_GRACE_SECONDS
        )
    )
