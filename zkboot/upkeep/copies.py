"""Copies backups to a second bucket, in another region or account: first the archive, last the manifest.

Each copy is read back there, too. A backup that could not be copied at once is copied later. A new bucket begins with the newest
backup.
"""

import contextlib
import time
from collections.abc import Callable, Iterator

from zkboot.backup import archive, catalogue, progress
from zkboot.backup import manifest as manifests
from zkboot.backup.catalogue import Catalogue, Entry
from zkboot.backup.compressed import FAST
from zkboot.backup.manifest import ARCHIVE, DIFFERS, DRILLED, MANIFEST, Manifest
from zkboot.backup.store import Store
from zkboot.backup.verify import Tell, figures, load, mark, mark_damaged, verify
from zkboot.errors import Damaged, UnknownFact
from zkboot.settings.loading import Settings
from zkboot.steps import step


def missing(listed: Catalogue, copied: Catalogue) -> tuple[Entry, ...]:
    """The verified backups that still need a copy, oldest first.

    These are all verified backups after the newest backup that has a verified copy. Without any copy, it is only the newest
    backup. Copies that another region made there belong to no backup here, and do not count. A damaged copy is not made again,
    because objects are never written twice.
    """
    verified = tuple(entry for entry in listed.entries if entry.good)
    names = {entry.name for entry in listed.entries}
    whole = [entry.name for entry in copied.entries if entry.verified is not None and entry.name in names]
    damaged = {entry.name for entry in copied.entries if entry.damaged is not None}
    found = (entry for entry in verified if entry.name > max(whole)) if whole else verified[-1:]
    return tuple(entry for entry in found if entry.name not in damaged)


def unmarked(listed: Catalogue, copied: Catalogue) -> dict[str, str]:
    """The marks that copies lack, by name: their backup has differed in a drill since, or has passed one after that."""
    there = {entry.name: entry for entry in copied.entries}
    return {
        entry.name: DIFFERS if entry.differs else DRILLED
        for entry in listed.entries
        if (copy := there.get(entry.name))
        and bool(entry.differs) != bool(copy.differs)
        and (entry.differs or entry.drilled or 0.0) > (copy.differs or copy.drilled or 0.0)
    }


def copy_missing(first: Store, second: Store, settings: Settings, by: str, confirm: Callable[[], None], tell: Tell) -> None:
    """Make the copies that are missing. `confirm` raises if this node no longer has the lease. Raises Damaged, UnknownFact."""
    prefix = settings.backup.prefix
    listed, copied = catalogue.read(first, prefix), catalogue.read(second, prefix)
    for name, kind in unmarked(listed, copied).items():
        mark(second, settings, name, kind, by=by)

    def tell_there(sentence: str) -> None:
        tell(f"in {settings.backup.copy_bucket}: {sentence}")

    for entry in missing(listed, copied):
        manifest = load(first, settings, entry.name, by)
        lacks = all(other.name != entry.name for other in copied.entries)
        if lacks:
            began = time.monotonic()
            try:
                copy(first, second, settings, manifest, confirm)
            except Damaged as damage:  # without this mark, each run would read it again, and never copy the backups after it
                mark_damaged(first, settings, entry.name, by, damage)
                raise
            took = figures(manifest, time.monotonic() - began)
            tell(f"copied {entry.name} to s3://{settings.backup.copy_bucket}/{prefix}: {took}")
        elif is_another_backup(second, f"{prefix}{entry.name}{MANIFEST}", manifest):
            tell(f"{entry.name} is not copied: {settings.backup.copy_bucket} has another region's backup with the same name")
            continue
        verify(second, settings, manifest, by, tell_there, known=lacks)


def is_another_backup(second: Store, key: str, manifest: Manifest) -> bool:
    """Whether the manifest at `key` in the second bucket is not a copy of this backup's manifest."""
    return manifest.sha256.encode() not in (second.get(key) or b"")


def copy(first: Store, second: Store, settings: Settings, manifest: Manifest, confirm: Callable[[], None]) -> None:
    """Copy one backup to the second bucket. Raises Damaged if the archive is no longer whole: then nothing is stored there."""
    stem = f"{settings.backup.prefix}{manifest.name}"
    second.abort_unfinished(f"{stem}{ARCHIVE}")
    upload = second.upload(f"{stem}{ARCHIVE}", manifest.size)

    def passed_on() -> Iterator[bytes]:
        for data in first.read(f"{stem}{ARCHIVE}"):
            upload.send(data)
            yield data

    try:
        with progress.shown(f"copying {manifest.name} to {settings.backup.copy_bucket}", manifest.bytes) as moved:
            archive.check(manifest, passed_on(), lambda path, data: moved(len(data)), known=True, library=FAST)
        confirm()
        upload.complete()
    except BaseException:
        with contextlib.suppress(UnknownFact):  # the next copy aborts this upload
            upload.abort()
        raise
    with step("write manifest of copy"):
        second.put(f"{stem}{MANIFEST}", manifests.to_json(manifest))
