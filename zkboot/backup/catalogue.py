"""The catalogue is the list of the backups under a prefix. It is built from one listing of the bucket."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from zkboot.backup import manifest as manifests
from zkboot.backup.manifest import (
    CURRENT_SUFFIX,
    DAMAGED_SUFFIX,
    DIFFERS_SUFFIX,
    DRILLED_SUFFIX,
    MANIFEST_SUFFIX,
    TARBALL_SUFFIX,
    VERIFIED_SUFFIX,
    Manifest,
)
from zkboot.backup.store import ObjectListing, ObjectStore
from zkboot.errors import DamagedData, UsageError


class BackupEntry(NamedTuple):
    """One backup with the times of its markers.

    Times are from the store's clock, in seconds since 1970. A time is None if the backup has no such marker.
    """

    name: str
    verified_at: float | None  # when the backup was last read back, if it was intact
    damaged_at: float | None  # when the backup was last read back, if it was damaged
    confirmed_current_at: float | None  # when zkboot last found that nothing was written since the backup
    drill_passed_at: float | None = None  # when the last drill was, if its server had the same data as the ensemble
    drill_differed_at: float | None = None  # when the last drill was, if its server had other data than the ensemble
    manifest_written_at: float | None = None  # when the manifest was written

    @property
    def started_at(self) -> float:
        return manifests.start_time_from_name(self.name)

    @property
    def is_restorable(self) -> bool:
        """Whether a restore can rely on the backup: it was verified, and its last drill found no divergence from the ensemble."""
        return self.verified_at is not None and self.drill_differed_at is None

    @property
    def complete_as_of(self) -> float:
        """The time up to which the backup holds all data, provided that `has_all_acknowledged_writes` is true.

        Backup names never go backwards. If the store's clock was once ahead, later names stay ahead. In this case the manifest's
        time is earlier than the name, and counts instead.
        """
        started_at = self.started_at if self.manifest_written_at is None else min(self.started_at, self.manifest_written_at)
        return max(started_at, self.confirmed_current_at or 0.0)


class Catalogue(NamedTuple):
    """The backups under one prefix, oldest first, and the time of the store's clock at the listing."""

    entries: tuple[BackupEntry, ...]
    listed_at: float

    @property
    def latest(self) -> BackupEntry | None:
        return self.entries[-1] if self.entries else None

    @property
    def newest_undamaged(self) -> BackupEntry | None:
        return next((entry for entry in reversed(self.entries) if entry.damaged_at is None), None)

    @property
    def newest_verified(self) -> BackupEntry | None:
        return next((entry for entry in reversed(self.entries) if entry.is_restorable), None)

    def with_current_markers_from(self, originals: Iterable[BackupEntry]) -> "Catalogue":
        """Return this catalogue of copies with the "current" markers of the originals, which only the primary bucket has."""
        confirmed_at = {entry.name: entry.confirmed_current_at for entry in originals}
        entries = (
            entry._replace(confirmed_current_at=confirmed_at.get(entry.name) or entry.confirmed_current_at)
            for entry in self.entries
        )
        return self._replace(entries=tuple(entries))

    def require_backup(self, name: str) -> BackupEntry:
        """Return the backup with this name. Raises UsageError, which names the latest backup, if there is no such backup."""
        for entry in self.entries:
            if entry.name == name:
                return entry
        latest_hint = f"; the latest is {self.latest.name}" if self.latest else ", and no other backup either"
        raise UsageError(f"there is no backup {name}{latest_hint}", "zkboot backups lists them")


def catalogue_from_listing(listing: ObjectListing, prefix: str) -> Catalogue:
    """Return the backups in a listing, with their markers. Objects without a manifest are no backup."""
    modified = {key.removeprefix(prefix): modified_at for key, modified_at in listing.objects.items()}
    names = sorted(key.removesuffix(MANIFEST_SUFFIX) for key in modified if key.endswith(MANIFEST_SUFFIX))
    return Catalogue(tuple(_build_entry(name, modified) for name in names if manifests.is_backup_name(name)), listing.listed_at)


def _build_entry(name: str, modified: Mapping[str, float]) -> BackupEntry:
    """Combine the markers of one backup. A backup without its tarball counts as damaged, whatever its markers say."""
    verified, damaged = _keep_later_marker(modified.get(name + VERIFIED_SUFFIX), modified.get(name + DAMAGED_SUFFIX))
    drilled, differs = _keep_later_marker(modified.get(name + DRILLED_SUFFIX), modified.get(name + DIFFERS_SUFFIX))
    if name + TARBALL_SUFFIX not in modified:
        verified = None
        damaged = damaged or modified[name + MANIFEST_SUFFIX]
    return BackupEntry(
        name, verified, damaged, modified.get(name + CURRENT_SUFFIX), drilled, differs, modified[name + MANIFEST_SUFFIX]
    )


def _keep_later_marker(success_at: float | None, failure_at: float | None) -> tuple[float | None, float | None]:
    """Keep only the later of two markers that contradict each other. If both are of the same second, the failure counts."""
    if success_at is None or failure_at is None:
        return success_at, failure_at
    return (success_at, None) if success_at > failure_at else (None, failure_at)


def has_all_acknowledged_writes(entry: BackupEntry, manifest: Manifest) -> bool:
    """Whether the backup is known to hold all data that was written before the backup began.

    This is known if there was a quorum when the backup was made, or if the backup was later found to be current.
    """
    return manifest.had_quorum or entry.confirmed_current_at is not None


def load_manifest(store: ObjectStore, prefix: str, name: str) -> Manifest:
    """Read the manifest of a backup that was listed. Raises DamagedData, UnknownFact, NewerSchema."""
    key = f"{prefix}{name}{MANIFEST_SUFFIX}"
    body = store.get(key)
    if body is None:
        raise DamagedData(f"{key} was listed but no longer exists")
    return manifests.parse_manifest(body, key)
