"""Reads backups back to verify them, and stores the results as marks."""

import json
import time
import zlib
from collections.abc import Callable

from zkboot.backup import archive, catalogue, progress
from zkboot.backup import manifest as manifests
from zkboot.backup.compressed import FAST
from zkboot.backup.manifest import ARCHIVE, DAMAGED, VERIFIED, Manifest
from zkboot.backup.store import ReadOnly, Store
from zkboot.errors import Damaged, ZkbootError
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.text import mib, span

Tell = Callable[[str], None]


def chosen(store: Store, settings: Settings, name: str | None, by: str) -> Manifest:
    """The manifest of the backup `name`, or of the latest backup if `name` is None.

    Raises UsageError if there is no backup `name`, ZkbootError if there is no backup at all, Damaged, UnknownFact.
    """
    listed = catalogue.read(store, settings.backup.prefix)
    if listed.latest is None:
        where = f"s3://{settings.backup.bucket}/{settings.backup.prefix}"
        raise ZkbootError(f"there is no backup under {where}", "zkboot backup makes one")
    entry = listed.named(name) if name else listed.latest
    return load(store, settings, entry.name, by)


def load(store: Store, settings: Settings, name: str, by: str) -> Manifest:
    """The manifest of a backup from the list. Raises Damaged, UnknownFact, NewerSchema.

    If the manifest is not valid, the backup is marked as damaged.
    """
    try:
        return catalogue.load(store, settings.backup.prefix, name)
    except Damaged as damage:
        mark_damaged(store, settings, name, by, damage)
        raise


def verify(store: Store, settings: Settings, manifest: Manifest, by: str, tell: Tell, known: bool = False) -> None:
    """Read a backup back to its last record, and mark it as verified or as damaged. For `known` see `archive.check`.

    A `known` backup was made just now beside a server, so it is read with as little work as possible.

    Raises Damaged with the archive's name and the offset, UnknownFact.
    """
    started = time.monotonic()
    key = f"{settings.backup.prefix}{manifest.name}{ARCHIVE}"
    try:
        with step("read back"), progress.shown(f"verifying {manifest.name}", manifest.bytes) as moved:
            archive.check(manifest, store.read(key), lambda path, data: moved(len(data)), known, FAST if known else zlib)
    except Damaged as damage:
        mark_damaged(store, settings, manifest.name, by, damage)
        raise
    seconds = time.monotonic() - started
    with step("mark verified"):
        mark(store, settings, manifest.name, VERIFIED, by=by, sha256=manifest.sha256, seconds=round(seconds, 3))
    tell(f"verified {manifest.name} to its last record, 0x{manifest.last:x}: {figures(manifest, seconds)}")


def mark_damaged(store: Store, settings: Settings, name: str, by: str, damage: Damaged) -> None:
    with step("mark damaged"):
        mark(store, settings, name, DAMAGED, by=by, damage=str(damage))


def mark(store: Store, settings: Settings, name: str, kind: str, **facts: object) -> None:
    """Write a mark: an object beside the manifest. The time of the mark is the object's time in the store.

    A place that is only read gets no marks.
    """
    if isinstance(store, ReadOnly):
        return
    document = {"schema": manifests.SCHEMA, "name": name, **facts}
    body = (json.dumps(document, indent=1, sort_keys=True) + "\n").encode()
    store.put(f"{settings.backup.prefix}{name}{kind}", body)


def figures(manifest: Manifest, seconds: float) -> str:
    rate = mib(manifest.bytes / max(seconds, 0.001))
    return f"{mib(manifest.bytes)}, an archive of {mib(manifest.size)}, in {span(seconds)} ({rate}/s)"
