"""The backups and the stream in one place: the only way into a bucket of backups."""

import json
from collections.abc import Callable, Container, Iterator

from zkboot.backup import catalogue
from zkboot.backup.catalogue import Catalogue, Entry
from zkboot.backup.manifest import ARCHIVE, DAMAGED, SCHEMA, Manifest
from zkboot.backup.place import Place, stream_prefix
from zkboot.backup.store import ReadOnly, Store
from zkboot.errors import Damaged, ZkbootError
from zkboot.settings.keys import Settings
from zkboot.steps import step

IMPORT = "import"  # the mode of a backup that was made from another ensemble's files

Usable = tuple[Entry, Manifest]


class Repository:
    """It keeps no listing, so each call sees the bucket as it is. Every method may raise UnknownFact.

    `streamed` is False if the settings switch the stream off.
    """

    def __init__(self, store: Store, place: Place, streamed: bool = True) -> None:
        self.store = store
        self.place = place
        self.prefix = place.prefix
        self.streamed = streamed

    @classmethod
    def of(cls, store: Store, settings: Settings) -> "Repository":
        """The cluster's first bucket."""
        return cls(store, Place(settings.backup.bucket, settings.backup.prefix), settings.backup.stream != "off")

    @property
    def read_only(self) -> bool:
        """Whether `--from` or `--as-of` names it."""
        return isinstance(self.store, ReadOnly)

    @property
    def streams(self) -> str:
        """What the keys of the stream begin with."""
        return stream_prefix(self.prefix)

    def key(self, name: str, ending: str) -> str:
        return f"{self.prefix}{name}{ending}"

    def catalogue(self) -> Catalogue:
        return catalogue.read(self.store, self.prefix)

    def archive(self, name: str) -> Iterator[bytes]:
        """Raises Damaged if it does not exist."""
        return self.store.read(self.key(name, ARCHIVE))

    def manifest(self, name: str) -> Manifest:
        """Raises Damaged, NewerSchema."""
        return catalogue.load(self.store, self.prefix, name)

    def manifest_or_mark(self, name: str, by: str) -> Manifest:
        """The same, but a backup whose manifest is not valid is marked as damaged."""
        try:
            return self.manifest(name)
        except Damaged as damage:
            self.mark_damaged(name, by, damage)
            raise

    def named_or_latest(self, name: str | None, by: str) -> Manifest:
        """Raises UsageError if there is no backup `name`, ZkbootError if there is no backup at all, Damaged."""
        listed = self.catalogue()
        if listed.latest is None:
            raise ZkbootError(f"there is no backup under {self.place.url}", "zkboot backup makes one")
        return self.manifest_or_mark((listed.named(name) if name else listed.latest).name, by)

    def usable(
        self,
        listed: Catalogue,
        cluster_id: str | None = None,
        wanted: Callable[[Entry], bool] = lambda entry: True,
        adopted: Container[str] = (),
        on_damage: Callable[[Entry, Damaged], None] = lambda entry, damage: None,
    ) -> Iterator[Usable]:
        """The wanted, undamaged backups, newest first: those of one cluster and those that it has `adopted`, or all.

        A manifest is read only when its turn comes. If it is damaged, `on_damage` is told.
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

    def writers(self) -> dict[str, Manifest]:
        """The newest backup of each ensemble that has written here, by cluster id, newest first. An import is no ensemble's."""
        newest: dict[str, Manifest] = {}
        for _, manifest in self.usable(self.catalogue()):
            if manifest.mode != IMPORT:
                newest.setdefault(manifest.cluster_id, manifest)
        return newest

    def mark(self, name: str, kind: str, **facts: object) -> None:
        """Write a mark: an object beside the manifest. A place that is only read gets none."""
        if not self.read_only:
            document = {"schema": SCHEMA, "name": name, **facts}
            self.store.put(self.key(name, kind), (json.dumps(document, indent=1, sort_keys=True) + "\n").encode())

    def mark_damaged(self, name: str, by: str, damage: Damaged) -> None:
        with step("mark damaged"):
            self.mark(name, DAMAGED, by=by, damage=str(damage))
