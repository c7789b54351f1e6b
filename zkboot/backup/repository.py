"""The repository gives access to the backups and the stream of one backup location. It is the only way into such a bucket."""

import json
import time
from collections.abc import Callable, Container, Iterator
from contextlib import suppress
from functools import cached_property

from zkboot import parallel
from zkboot.backup import catalogue
from zkboot.backup.catalogue import Catalogue, Entry
from zkboot.backup.manifest import ARCHIVE, CURRENT, DAMAGED, DIFFERS, DRILLED, MANIFEST, NAME_LENGTH, SCHEMA, VERIFIED, Manifest
from zkboot.backup.place import Place, stream_prefix, stream_prefixes
from zkboot.backup.store import Listing, ObjectStore, ReadOnly, made_at
from zkboot.errors import Damaged, Denied, UnknownFact, ZkbootError
from zkboot.settings.keys import Settings
from zkboot.steps import step
from zkboot.text import readable

IMPORT = "import"  # the mode of a backup that was made from another ensemble's files
READERS = 8  # so many small objects are read at the same time
OPPOSITE = {VERIFIED: DAMAGED, DAMAGED: VERIFIED, DRILLED: DIFFERS, DIFFERS: DRILLED}

Usable = tuple[Entry, Manifest]


class Repository:
    """The backups and the stream of one backup location.

    The repository caches no listing, so each call sees the bucket as it is. Every method may raise UnknownFact. `stream_enabled`
    is False if the settings switch the stream off.
    """

    def __init__(self, store: ObjectStore, place: Place, streamed: bool = True) -> None:
        self.store = store
        self.place = place
        self.prefix = place.prefix
        self.streamed = streamed

    @classmethod
    def of(cls, store: ObjectStore, settings: Settings) -> "Repository":
        """Return the repository in the cluster's primary bucket."""
        return cls(store, Place(settings.backup.bucket, settings.backup.prefix), settings.backup.stream != "off")

    @property
    def read_only(self) -> bool:
        """Whether the repository may only be read, because `--from` or `--as-of` names its location."""
        return isinstance(self.store, ReadOnly)

    @property
    def stream_places(self) -> list[str]:
        """The prefixes under which the stream is searched. A cluster writes to only one prefix."""
        return stream_prefixes(self.prefix) if self.read_only else [stream_prefix(self.prefix)]

    @cached_property
    def streams(self) -> str:
        """The prefix under which the stream's segments are stored."""
        usual, *others = self.stream_places
        for other in others:
            with suppress(Denied):
                if self.store.list(other).objects:
                    return other
        return usual

    def key(self, name: str, ending: str) -> str:
        return f"{self.prefix}{name}{ending}"

    def listing(self) -> Listing:
        """List the objects under the prefix.

        A marker whose time decides something is listed with its original write time, which survives a sync of the bucket.
        """
        objects, date = self.store.list(self.prefix)
        stem = len(self.prefix) + NAME_LENGTH
        contradicted = {key for key in objects if key[stem:] in OPPOSITE and key[:stem] + OPPOSITE[key[stem:]] in objects}
        marks = [key for key in objects if key[stem:] == CURRENT or key in contradicted]
        stated = zip(marks, parallel.read(self._time_in_mark, marks, READERS), strict=True)
        return Listing({**objects, **{key: made_at(objects[key], at) for key, at in stated}}, date)

    def _time_in_mark(self, key: str) -> float:
        try:
            return float(json.loads(self.store.get(key) or b"")["at"])
        except (Damaged, ValueError, LookupError, TypeError, RecursionError):
            return 0.0

    def catalogue(self) -> Catalogue:
        return catalogue.of_listing(self.listing(), self.prefix)

    def no_backup(self) -> ZkbootError:
        """Return the error for a location without any backup.

        A typed prefix may be too short or too long, so the error names nearby prefixes that have backups.
        """
        problem = f"there is no backup under {self.place.url}"
        if not self.read_only:
            return ZkbootError(problem, "zkboot backup makes one, and zkboot backups --as-of TIME lists deleted ones")
        folder = self.prefix.rstrip("/").rpartition("/")[0]
        with suppress(UnknownFact):
            keys = [key for key in self.store.list(f"{folder}/" if folder else self.prefix).objects if key.endswith(MANIFEST)]
            prefixes = {readable(key.removesuffix(MANIFEST)[:-NAME_LENGTH]) for key in keys}
            nearby = sorted(prefixes - {self.prefix})[:5]
            if nearby:
                return ZkbootError(problem, "there are some under " + ", ".join(f"s3://{self.place.bucket}/{p}" for p in nearby))
        return ZkbootError(problem, "check the prefix; with --as-of TIME, deleted backups are read too")

    def archive(self, name: str) -> Iterator[bytes]:
        """Yield a backup's tarball in chunks. Raises Damaged if the tarball does not exist."""
        return self.store.read(self.key(name, ARCHIVE))

    def manifest(self, name: str) -> Manifest:
        """Read and parse a backup's manifest. Raises Damaged, NewerSchema."""
        return catalogue.load(self.store, self.prefix, name)

    def manifest_or_mark(self, name: str, by: str) -> Manifest:
        """Read a backup's manifest. If the manifest is not valid, mark the backup as damaged, and raise Damaged."""
        try:
            return self.manifest(name)
        except Damaged as damage:
            self.mark_damaged(name, by, damage)
            raise

    def named_or_latest(self, name: str | None, by: str) -> Manifest:
        """Read the manifest of the backup `name`, or of the latest backup if no name is given.

        Raises UsageError if there is no backup `name`, ZkbootError if there is no backup at all, Damaged.
        """
        listed = self.catalogue()
        if listed.latest is None:
            raise self.no_backup()
        return self.manifest_or_mark((listed.named(name) if name else listed.latest).name, by)

    def usable(
        self,
        listed: Catalogue,
        cluster_id: str | None = None,
        wanted: Callable[[Entry], bool] = lambda entry: True,
        adopted: Container[str] = (),
        on_damage: Callable[[Entry, Damaged], None] = lambda entry, damage: None,
    ) -> Iterator[Usable]:
        """Yield the undamaged backups that `is_wanted` accepts, newest first.

        With a `cluster_id`, only the backups of that cluster and those in `adopted_names` are yielded. A manifest is read only
        when the iteration reaches its backup. `on_damage` is called for each damaged manifest.
        """
        for entry in reversed(listed.entries):
            if entry.damaged is not None or not wanted(entry):
                continue
            try:
                manifest = self.manifest(entry.name)
            except Damaged as damage:
                on_damage(entry, damage)
                continue
            if cluster_id in (None, manifest.cluster_id) or entry.name in adopted:
                yield entry, manifest

    def writers(self) -> dict[str, list[Manifest]]:
        """Return the manifests of each cluster that has written here, newest first. Imports belong to no cluster."""
        backups: dict[str, list[Manifest]] = {}
        for _, manifest in self.usable(self.catalogue()):
            if manifest.mode != IMPORT:
                backups.setdefault(manifest.cluster_id, []).append(manifest)
        return backups

    def mark(self, name: str, kind: str, **facts: object) -> None:
        """Write a marker beside a backup's manifest. In a read-only location, nothing is written."""
        if not self.read_only:
            document = {"schema": SCHEMA, "name": name, "at": int(time.time()), **facts}
            self.store.put(self.key(name, kind), (json.dumps(document, indent=1, sort_keys=True) + "\n").encode())

    def mark_damaged(self, name: str, by: str, damage: Damaged) -> None:
        with step("mark damaged"):
            self.mark(name, DAMAGED, by=by, damage=str(damage))
