"""The backups under one prefix of one store, as one listing shows them."""

from collections.abc import Callable, Container, Iterator

from zkboot.backup import catalogue
from zkboot.backup.catalogue import Catalogue, Entry
from zkboot.backup.manifest import Manifest
from zkboot.backup.store import Store
from zkboot.errors import Damaged

IMPORT = "import"  # the mode of a backup that was made from another ensemble's files


class Repository:
    """It lists the store once, when that is first needed, and reads each manifest once. Every method may raise UnknownFact."""

    def __init__(self, store: Store, prefix: str, listed: Catalogue | None = None) -> None:
        self.store = store
        self.prefix = prefix
        self._listed = listed
        self._manifests: dict[str, Manifest] = {}

    @property
    def listed(self) -> Catalogue:
        self._listed = self._listed or catalogue.read(self.store, self.prefix)
        return self._listed

    def manifest(self, name: str) -> Manifest:
        """Raises Damaged, NewerSchema."""
        if name not in self._manifests:
            self._manifests[name] = catalogue.load(self.store, self.prefix, name)
        return self._manifests[name]

    def usable(
        self,
        cluster_id: str | None = None,
        wanted: Callable[[Entry], bool] = lambda entry: True,
        adopted: Container[str] = (),
        on_damage: Callable[[Entry, Damaged], None] = lambda entry, damage: None,
    ) -> Iterator[tuple[Entry, Manifest]]:
        """The wanted, undamaged backups, newest first: those of one cluster and those that it has `adopted`, or all.

        A manifest is read only when its turn comes. If it is damaged, `on_damage` is told.
        """
        for entry in reversed(self.listed.entries):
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
        found: dict[str, Manifest] = {}
        for _, manifest in self.usable():
            if manifest.mode != IMPORT:
                found.setdefault(manifest.cluster_id, manifest)
        return found
