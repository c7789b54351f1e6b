"""Decides which backups and segments a prune deletes. This module does no I/O: `prune` reads the facts, and deletes."""

from collections import ChainMap
from collections.abc import Collection, Mapping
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
from zkboot.backup.repository import IMPORT_MODE, BackupWithManifest
from zkboot.backup.retention import PrunePlan
from zkboot.backup.store import ObjectListing
from zkboot.settings.loading import Settings
from zkboot.stream import compaction, lineage_markers
from zkboot.stream.lineage_markers import LineageMarker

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


def _prunable_cluster_ids(backups: list[BackupWithManifest], own_cluster_id: str | None) -> set[str]:
    """Return the cluster ids whose backups this cluster's rules apply to: its own id, and the ids of its imports.

    Nothing proves that another cluster has ended: its stream may be off, or its region cut off. If another cluster has backups
    here, the imports may be that cluster's too.
    """
    if own_cluster_id is None:
        return set()
    is_shared = any(manifest.cluster_id != own_cluster_id and manifest.mode != IMPORT_MODE for _, manifest in backups)
    return {own_cluster_id} if is_shared else {own_cluster_id, *_distinct_cluster_ids(backups)}


def _distinct_cluster_ids(backups: list[BackupWithManifest]) -> set[str]:
    return {manifest.cluster_id for _, manifest in backups}


def reason_backup_is_foreign(manifest: Manifest, cluster: str, prunable_ids: Collection[str]) -> str:
    """Return why this cluster must not delete a backup, or "" if the cluster's retention rules apply to the backup."""
    if manifest.cluster != cluster:
        return f"it belongs to cluster {manifest.cluster}"
    return "" if manifest.cluster_id in prunable_ids else f"it belongs to cluster {manifest.cluster_id}, which may still run"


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


def retention_rules_from_settings(settings: Settings) -> retention.RetentionRules:
    backup = settings.backup
    return retention.RetentionRules(
        backup.keep_count, backup.keep_days, backup.keep_daily, backup.keep_weekly, backup.keep_monthly
    )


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


def _find_expired_segments(facts: PruneFacts, retained: list[BackupWithManifest], settings: Settings) -> tuple[str, ...]:
    if facts.stream is None:
        return ()
    stream = facts.stream._replace(listed_at=facts.stream.listed_at - facts.grace_seconds)
    return compaction.find_expired_segment_keys(
        stream, facts.stream_prefix, settings.backup.stream_days, retained, facts.own_cluster_id, facts.kept_zxids
    )
