"""Former functions that took a store and settings. Today's take a `Repository`."""

from zkboot.backup.catalogue import Catalogue, Entry
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import Repository
from zkboot.backup.store import Store
from zkboot.restore import whole
from zkboot.settings.keys import Settings


def pick(
    store: Store, settings: Settings, listed: Catalogue, asked: whole.Asked, own: str | None, by: str
) -> tuple[Entry, Manifest]:
    return whole.pick(Repository(store, settings.backup.prefix, listed), settings, asked, own, by)
