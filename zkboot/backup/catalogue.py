"""The catalogue is the list of the backups under a prefix. It is built from one listing of the bucket."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from zkboot.backup import manifest as manifests
from zkboot.backup.manifest import ARCHIVE, CURRENT, DAMAGED, DIFFERS, DRILLED, MANIFEST, VERIFIED, Manifest
from zkboot.backup.store import Listing, ObjectStore
from zkboot.errors import Damaged, UsageError


class Entry(NamedTuple):
    """One backup with the times of its markers.

    Times are from the store's clock, in seconds since 1970. A time is None if the backup has no such marker.
    """

    name: str
    verified: float | None  # when the backup was last read back, if it was intact
    damaged: float | None  # when the backup was last read back, if it was damaged
    current: float | None  # when zkboot last found that nothing was written since the backup
    drilled: float | None = None  # when the last drill was, if its server had the same data as the ensemble
    differs: float | None = None  # when the last drill was, if its server had other data than the ensemble
    written: float | None = None  # when the manifest was written

    @property
    def began(self) -> float:
        return manifests.instant_of(self.name)

    @property
    def good(self) -> bool:
        """Whether a restore can rely on the backup: it was verified, and its last drill found no divergence from the ensemble."""
        return self.verified is not None and self.differs is None

    @property
    def as_of(self) -> float:
        """The time up to which the backup holds all data, provided that `has_all_acknowledged_writes` is true.

        Backup names never go backwards. If the store's clock was once ahead, later names stay ahead. In this case the manifest's
        time is earlier than the name, and counts instead.
        """
        began = self.began if self.written is None else min(self.began, self.written)
        return max(began, self.current or 0.0)


class Catalogue(NamedTuple):
    """The backups under one prefix, oldest first, and the time of the store's clock at the listing."""

    entries: tuple[Entry, ...]
    date: float

    @property
    def latest(self) -> Entry | None:
        return self.entries[-1] if self.entries else None

    @property
    def newest(self) -> Entry | None:
        return next((entry for entry in reversed(self.entries) if entry.damaged is None), None)

    @property
    def newest_verified(self) -> Entry | None:
        return next((entry for entry in reversed(self.entries) if entry.good), None)

    def as_current_as(self, backups: Iterable[Entry]) -> "Catalogue":
        """Return this catalogue of copies with the "current" markers of the originals, which only the primary bucket has."""
        current = {entry.name: entry.current for entry in backups}
        entries = (entry._replace(current=current.get(entry.name) or entry.current) for entry in self.entries)
        return self._replace(entries=tuple(entries))

    def named(self, name: str) -> Entry:
        """Return the backup with this name. Raises UsageError, which names the latest backup, if there is no such backup."""
        for entry in self.entries:
            if entry.name == name:
                return entry
        latest = f"; the latest is {self.latest.name}" if self.latest else ", and no other backup either"
        raise UsageError(f"there is no backup {name}{latest}", "zkboot backups lists them")


def read(store: ObjectStore, prefix: str) -> Catalogue:
    """List the backups that the store has now under a prefix. Raises UnknownFact."""
    return of_listing(store.list(prefix), prefix)


def of_listing(listing: Listing, prefix: str) -> Catalogue:
    """Return the backups in a listing, with their markers. Objects without a manifest are no backup."""
    modified = {key.removeprefix(prefix): instant for key, instant in listing.objects.items()}
    names = sorted(key.removesuffix(MANIFEST) for key in modified if key.endswith(MANIFEST))
    return Catalogue(tuple(_entry(name, modified) for name in names if manifests.is_name(name)), listing.date)


def _entry(name: str, modified: Mapping[str, float]) -> Entry:
    """Combine the markers of one backup. A backup without its tarball counts as damaged, whatever its markers say."""
    verified, damaged = _later(modified.get(name + VERIFIED), modified.get(name + DAMAGED))
    drilled, differs = _later(modified.get(name + DRILLED), modified.get(name + DIFFERS))
    if name + ARCHIVE not in modified:
        verified = None
        damaged = damaged or modified[name + MANIFEST]
    return Entry(name, verified, damaged, modified.get(name + CURRENT), drilled, differs, modified[name + MANIFEST])


def _later(good: float | None, bad: float | None) -> tuple[float | None, float | None]:
    """Keep only the later of two markers that contradict each other. If both are of the same second, the failure counts."""
    if good is None or bad is None:
        return good, bad
    return (good, None) if good > bad else (None, bad)


def has_all(entry: Entry, manifest: Manifest) -> bool:
    """Whether the backup is known to hold all data that was written before the backup began.

    This is known if there was a quorum when the backup was made, or if the backup was later found to be current.
    """
    return manifest.had_quorum or entry.current is not None


def load(store: ObjectStore, prefix: str, name: str) -> Manifest:
    """Read the manifest of a backup that was listed. Raises Damaged, UnknownFact, NewerSchema."""
    key = f"{prefix}{name}{MANIFEST}"
    body = store.get(key)
    if body is None:
        raise Damaged(f"{key} was listed but no longer exists")
    return manifests.of_json(body, key)
