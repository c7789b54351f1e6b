"""The repository gives access to the backups and the stream of one backup location. It is the only way into such a bucket."""

import time
from collections.abc import Callable, Container, Iterator, Mapping
from contextlib import contextmanager, nullcontext, suppress
from functools import cached_property
from itertools import zip_longest

from zkboot import parallel, versioned_json
from zkboot.backup import catalogue
from zkboot.backup.backup_location import BackupLocation, candidate_stream_prefixes, stream_prefix_for
from zkboot.backup.catalogue import BackupEntry, Catalogue
from zkboot.backup.manifest import (
    CURRENT_SUFFIX,
    DAMAGED_SUFFIX,
    DIFFERS_SUFFIX,
    DRILLED_SUFFIX,
    MANIFEST_SUFFIX,
    NAME_LENGTH,
    SCHEMA,
    TARBALL_SUFFIX,
    VERIFIED_SUFFIX,
    Manifest,
    start_time_from_name,
)
from zkboot.backup.store import ObjectListing, ObjectStore, ReadOnlyStore, original_write_time
from zkboot.errors import AccessDenied, DamagedData, UnknownFact, UnreadableObject, ZkbootError
from zkboot.settings.keys import Settings
from zkboot.steps import step
from zkboot.text import escape_unprintable, format_time

IMPORT_MODE = "import"  # the mode of a backup that was made from another ensemble's files
USUAL_BACKUP_SECONDS = 600.0  # most manifests are stored within this time after their backup began
PARALLEL_READS = 8  # so many small objects are read at the same time
OPPOSITE_MARKER_SUFFIX = {
    VERIFIED_SUFFIX: DAMAGED_SUFFIX,
    DAMAGED_SUFFIX: VERIFIED_SUFFIX,
    DRILLED_SUFFIX: DIFFERS_SUFFIX,
    DIFFERS_SUFFIX: DRILLED_SUFFIX,
}

BackupWithManifest = tuple[BackupEntry, Manifest]


class BackupRepository:
    """The backups and the stream of one backup location.

    The repository caches no listing, so each call sees the bucket as it is. Every method may raise UnknownFact. `stream_enabled`
    is False if the settings switch the stream off.
    """

    def __init__(self, store: ObjectStore, location: BackupLocation, stream_enabled: bool = True) -> None:
        self.store = store
        self.location = location
        self.prefix = location.prefix
        self.stream_enabled = stream_enabled
        # The segments that count as marked, for a command that has found them damaged and writes no markers.
        self.unmarked_damaged_keys = frozenset[str]()

    @classmethod
    def from_settings(cls, store: ObjectStore, settings: Settings) -> "BackupRepository":
        """Return the repository in the cluster's primary bucket."""
        return cls(store, BackupLocation(settings.backup.bucket, settings.backup.prefix), settings.backup.stream != "off")

    @property
    def read_only(self) -> bool:
        """Whether the repository may only be read, because `--from` or `--as-of` names its location."""
        return isinstance(self.store, ReadOnlyStore)

    @property
    def stream_prefix_candidates(self) -> list[str]:
        """The prefixes under which the stream is searched. A cluster writes to only one prefix."""
        return candidate_stream_prefixes(self.prefix) if self.read_only else [stream_prefix_for(self.prefix)]

    @cached_property
    def stream_prefix(self) -> str:
        """The prefix under which the stream's segments are stored."""
        default_prefix, *other_prefixes = self.stream_prefix_candidates
        for prefix in other_prefixes:
            with suppress(AccessDenied):
                if self.store.list(prefix).objects:
                    return prefix
        return default_prefix

    def object_key(self, name: str, suffix: str) -> str:
        return f"{self.prefix}{name}{suffix}"

    def list_objects(self) -> ObjectListing:
        """List the objects under the prefix.

        A marker whose time decides something is listed with its original write time, which survives a sync of the bucket.
        """
        objects, listed_at = self.store.list(self.prefix)
        suffix_start = len(self.prefix) + NAME_LENGTH
        contradicted = {
            key
            for key in objects
            if key[suffix_start:] in OPPOSITE_MARKER_SUFFIX
            and key[:suffix_start] + OPPOSITE_MARKER_SUFFIX[key[suffix_start:]] in objects
        }
        marker_keys = [*contradicted, *self._find_possibly_copied_current_markers(objects)]
        stated_times = zip(marker_keys, parallel.map_in_threads(self._read_marker_time, marker_keys, PARALLEL_READS), strict=True)
        return ObjectListing(
            {**objects, **{key: original_write_time(objects[key], stated_at) for key, stated_at in stated_times}}, listed_at
        )

    def _find_possibly_copied_current_markers(self, objects: Mapping[str, float]) -> Iterator[str]:
        """Yield the keys of the markers `current` whose listed time may be that of a sync. A quiet cluster has many markers.

        A marker has its original time if its manifest was stored soon after the backup, and the marker before the next backup.
        """
        entries = catalogue.catalogue_from_listing(ObjectListing(objects, 0.0), self.prefix).entries
        for entry, next_entry in zip_longest(entries, entries[1:]):
            if entry.confirmed_current_at is not None and (
                next_entry is None
                or entry.confirmed_current_at > next_entry.started_at
                or (entry.manifest_written_at or 0.0) > entry.started_at + USUAL_BACKUP_SECONDS
            ):
                yield self.object_key(entry.name, CURRENT_SUFFIX)

    def _read_marker_time(self, key: str) -> float:
        try:
            return float(versioned_json.parse_or_empty(self.store.get(key), SCHEMA)["at"])
        except (DamagedData, UnreadableObject, ValueError, LookupError, TypeError):
            return 0.0

    def list_backups(self) -> Catalogue:
        return catalogue.catalogue_from_listing(self.list_objects(), self.prefix)

    def no_backup_error(self) -> ZkbootError:
        """Return the error for a location without any backup.

        A typed prefix may be too short or too long, so the error names nearby prefixes that have backups.
        """
        problem = f"there is no backup under {self.location.url}"
        if not self.read_only:
            return ZkbootError(problem, "zkboot backup makes one, and zkboot backups --as-of TIME lists deleted ones")
        folder = self.prefix.rstrip("/").rpartition("/")[0]
        with suppress(UnknownFact):
            keys = [
                key for key in self.store.list(f"{folder}/" if folder else self.prefix).objects if key.endswith(MANIFEST_SUFFIX)
            ]
            prefixes = {escape_unprintable(key.removesuffix(MANIFEST_SUFFIX)[:-NAME_LENGTH]) for key in keys}
            nearby = sorted(prefixes - {self.prefix})[:5]
            if nearby:
                return ZkbootError(
                    problem, "there are some under " + ", ".join(f"s3://{self.location.bucket}/{p}" for p in nearby)
                )
        return ZkbootError(problem, "check the prefix; with --as-of TIME, deleted backups are read too")

    def read_tarball(self, name: str) -> Iterator[bytes]:
        """Yield a backup's tarball in chunks. Raises DamagedData if the tarball does not exist."""
        return self.store.read(self.object_key(name, TARBALL_SUFFIX))

    @contextmanager
    def advise_on_damage(self, name: str, is_marked: bool = False) -> Iterator[None]:
        """Add the operator's next step to an error about a damaged backup. Commands pass over a backup once it is marked.

        `is_marked` says that the caller writes that marker, unless the location is read-only.
        """
        try:
            yield
        except DamagedData as damage:
            raise DamagedData(damage.problem, self._describe_way_around(name, is_marked)) from damage

    def _describe_way_around(self, name: str, is_marked: bool) -> str:
        repeat = "repeat your command, which then uses an older backup unless you name this one"
        if not self.read_only:
            mark = "the backup is marked as damaged:" if is_marked else f"run `zkboot verify {name}` to mark it as damaged, and"
            return f"{mark} {repeat}"
        earlier_view = f"--as-of {format_time(start_time_from_name(name) - 1)}, which leaves out all later writes"
        if self.location.as_of is not None:
            return f"repeat your command with {earlier_view}"
        marker_url = f"s3://{self.location.bucket}/{self.object_key(name, DAMAGED_SUFFIX)}"
        return (
            f"mark the backup as damaged with `echo {{}} | aws s3 cp - {marker_url}`, and {repeat}. If you may not write to"
            f" that bucket, add {earlier_view}"
        )

    def read_manifest(self, name: str) -> Manifest:
        """Read and parse a backup's manifest. Raises DamagedData, NewerSchema."""
        return catalogue.load_manifest(self.store, self.prefix, name)

    def read_manifest_or_mark_damaged(self, name: str, author: str) -> Manifest:
        """Read a backup's manifest. If the manifest is not valid, mark the backup as damaged, and raise DamagedData."""
        try:
            return self.read_manifest(name)
        except DamagedData as damage:
            self.mark_damaged(name, author, damage)
            raise

    def read_named_or_latest_manifest(self, name: str | None, author: str) -> Manifest:
        """Read the manifest of the backup `name`, or of the latest backup if no name is given.

        Raises UsageError if there is no backup `name`, ZkbootError if there is no backup at all, DamagedData.
        """
        backups = self.list_backups()
        if backups.latest is None:
            raise self.no_backup_error()
        return self.read_manifest_or_mark_damaged((backups.require_backup(name) if name else backups.latest).name, author)

    def iter_undamaged_backups(
        self,
        backups: Catalogue,
        cluster_id: str | None = None,
        is_wanted: Callable[[BackupEntry], bool] = lambda entry: True,
        adopted_names: Container[str] = (),
        on_damage: Callable[[BackupEntry, DamagedData], None] = lambda entry, damage: None,
    ) -> Iterator[BackupWithManifest]:
        """Yield the undamaged backups that `is_wanted` accepts, newest first.

        With a `cluster_id`, only the backups of that cluster and those in `adopted_names` are yielded. A manifest is read only
        when the iteration reaches its backup. `on_damage` is called for each damaged manifest.
        """
        for entry in reversed(backups.entries):
            if entry.damaged_at is not None or not is_wanted(entry):
                continue
            try:
                manifest = self.read_manifest(entry.name)
            except DamagedData as damage:
                on_damage(entry, damage)
                continue
            if cluster_id in (None, manifest.cluster_id) or entry.name in adopted_names:
                yield entry, manifest

    def manifests_by_cluster_id(self, stop_at_unreadable: bool = False) -> dict[str, list[Manifest]]:
        """Return the manifests of each cluster that has written here, newest first. Imports belong to no cluster.

        With `stop_at_unreadable`, a manifest that S3 refuses is no error, and the result has only the later backups.
        """
        backups: dict[str, list[Manifest]] = {}
        with suppress(UnreadableObject) if stop_at_unreadable else nullcontext():
            for _, manifest in self.iter_undamaged_backups(self.list_backups()):
                if manifest.mode != IMPORT_MODE:
                    backups.setdefault(manifest.cluster_id, []).append(manifest)
        return backups

    def write_marker(self, name: str, suffix: str, **facts: object) -> None:
        """Write a marker beside a backup's manifest. In a read-only location, nothing is written."""
        if not self.read_only:
            document = {"name": name, "at": int(time.time()), **facts}
            self.store.put(self.object_key(name, suffix), versioned_json.dump(document, SCHEMA, multiline=True).encode())

    def mark_damaged(self, name: str, author: str, damage: DamagedData) -> None:
        with step("mark damaged"):
            self.write_marker(name, DAMAGED_SUFFIX, by=author, damage=damage.problem)
