"""This module copies backups to the copy bucket, in another region or account: first the tarball, last the manifest.

Each copy is verified in the copy bucket too. A backup that could not be copied at once is copied later. A new copy bucket begins
with the newest backup.
"""

import contextlib
import time
from collections.abc import Callable, Iterator

from zkboot.backup import archive, progress
from zkboot.backup import manifest as manifests
from zkboot.backup.catalogue import Catalogue, Entry
from zkboot.backup.compressed import FAST
from zkboot.backup.manifest import ARCHIVE, DIFFERS, DRILLED, MANIFEST, Manifest
from zkboot.backup.repository import Repository
from zkboot.backup.verify import Tell, figures, read_back
from zkboot.errors import Damaged, UnknownFact, ZkbootError
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.stream.buckets import Buckets
from zkboot.upkeep import lease, prune, schedule, table
from zkboot.upkeep.inventory import gap_after, own_backups
from zkboot.upkeep.lease import attempt
from zkboot.upkeep.node import Node
from zkboot.world import World


def missing(listed: Catalogue, copied: Catalogue) -> tuple[Entry, ...]:
    """Return the verified backups that still need a copy, oldest first.

    These are all verified backups after the newest backup that has a verified copy. Without any copy, only the newest backup
    needs one. Copies that another region wrote into the bucket belong to no backup here, and do not count. A damaged copy is not
    made again, because objects are never overwritten.
    """
    verified = tuple(entry for entry in listed.entries if entry.good)
    names = {entry.name for entry in listed.entries}
    whole = [entry.name for entry in copied.entries if entry.verified is not None and entry.name in names]
    damaged = {entry.name for entry in copied.entries if entry.damaged is not None}
    later = (entry for entry in verified if entry.name > max(whole)) if whole else verified[-1:]
    return tuple(entry for entry in later if entry.name not in damaged)


def unmarked(listed: Catalogue, copied: Catalogue) -> dict[str, str]:
    """Return the suffix of the drill marker that each copy lacks, by the backup's name.

    A copy lacks a marker if its original has since differed in a drill, or has passed a drill after it had differed.
    """
    there = {entry.name: entry for entry in copied.entries}
    suffixes = {}
    for entry in listed.entries:
        copy_entry = there.get(entry.name)
        if copy_entry is None or bool(entry.differs) == bool(copy_entry.differs):
            continue
        if (entry.differs or entry.drilled or 0.0) > (copy_entry.differs or copy_entry.drilled or 0.0):
            suffixes[entry.name] = DIFFERS if entry.differs else DRILLED
    return suffixes


def copy_is_late(listed: Catalogue, copied: Catalogue | None) -> bool:
    """Whether the node that made a backup has failed to copy the backup in time, or to copy the result of its drill."""
    lacking = missing(listed, copied) if copied is not None else ()
    if copied is not None and unmarked(listed, copied):
        return True
    return any(listed.date - (entry.verified or 0.0) > schedule.TIMER_PERIOD for entry in lacking)


def any_copy(entry: Entry, manifest: Manifest) -> bool:
    """Count every copy.

    Only the primary bucket has the markers that say whether a backup is current, so `has_all_acknowledged_writes` cannot judge
    copies.
    """
    return True


def copies_of(buckets: Buckets, settings: Settings, listed: Catalogue, tell: Tell) -> Catalogue | None:
    """Return the copies of this cluster's backups, or the backups themselves if there is no copy bucket.

    If the copies cannot be read, the reason is logged and None is returned.
    """
    second = buckets.copy
    if second is None:
        return listed
    copied = attempt("the copies cannot be checked", lambda: own_backups(second, settings, any_copy), tell)
    return copied.as_current_as(listed.entries) if copied else None


def gap_in_any(buckets: Buckets, listed: Catalogue, copied: Catalogue | None, tell: Tell) -> str | None:
    """Return the result of `find_stream_gap` for the primary bucket or, if that shows no gap, for the copy bucket."""
    gap = gap_after(buckets.first, listed, tell)
    if gap or buckets.copy is None or copied is None:
        return gap
    there = gap_after(buckets.copy, copied, tell)
    return f"in {buckets.copy.place.bucket}, {there}" if there else gap


def copy_under_lease(world: World, buckets: Buckets, settings: Settings, node: Node, tell: Tell, prunes: bool = False) -> None:
    """Make the missing copies and, with `prune_copies`, delete old copies.

    This work has a separate lease, so that no backup waits for it.
    """
    first, second = buckets
    if second is None:
        return
    try:
        with lease.held(world.store, settings.cluster, node.me.instance_id, lease.COPIES) as (held, _):
            copy_over(first, second, node, held, tell)
            if prunes:
                what = "old copies are not deleted"
                attempt(what, lambda: prune.delete_old(world, second, settings, held, tell, table.read(first)), tell)
    except ZkbootError as error:
        tell(f"nothing more is copied to {second.place.bucket} now: {error}")


def copy_over(first: Repository, second: Repository, node: Node, held: lease.Lease, tell: Tell) -> None:
    what = f"copying to {second.place.bucket} failed and is tried again later"
    attempt(what, lambda: copy_missing(first, second, node.me.instance_id, held.confirm, tell), tell)


def copy_missing(first: Repository, second: Repository, by: str, confirm: Callable[[], None], tell: Tell) -> None:
    """Make the missing copies. `renew_lease` raises if this node has lost the lease. Raises Damaged, UnknownFact."""
    listed = first.catalogue()
    copied = second.catalogue()
    for name, kind in unmarked(listed, copied).items():
        second.mark(name, kind, by=by)

    def tell_there(sentence: str) -> None:
        tell(f"in {second.place.bucket}: {sentence}")

    for entry in missing(listed, copied):
        manifest = first.manifest_or_mark(entry.name, by)
        lacks = all(other.name != entry.name for other in copied.entries)
        if lacks:
            began = time.monotonic()
            try:
                copy(first, second, manifest, confirm)
            except Damaged as damage:  # without the marker, each run would fail at this backup, and never copy later ones
                first.mark_damaged(entry.name, by, damage)
                raise
            took = figures(manifest, time.monotonic() - began)
            tell(f"copied {entry.name} to {second.place}: {took}")
        elif is_another_backup(second, manifest):
            tell(f"{entry.name} is not copied: {second.place.bucket} has another region's backup with the same name")
            continue
        read_back(second, manifest, by, tell_there, known=lacks)


def is_another_backup(second: Repository, manifest: Manifest) -> bool:
    """Whether the copy bucket's manifest of the same name describes a different backup."""
    return manifest.sha256.encode() not in (second.store.get(second.key(manifest.name, MANIFEST)) or b"")


def copy(first: Repository, second: Repository, manifest: Manifest, confirm: Callable[[], None]) -> None:
    """Copy one backup to the copy bucket. Raises Damaged if the tarball is no longer intact: then nothing is stored."""
    key = second.key(manifest.name, ARCHIVE)
    second.store.abort_unfinished(key)
    upload = second.store.upload(key, manifest.size)

    def passed_on() -> Iterator[bytes]:
        for data in first.archive(manifest.name):
            upload.send(data)
            yield data

    try:
        with progress.shown(f"copying {manifest.name} to {second.place.bucket}", manifest.bytes) as moved:
            archive.check(manifest, passed_on(), lambda path, data: moved(len(data)), known=True, library=FAST)
        confirm()
        upload.complete()
    except BaseException:
        with contextlib.suppress(UnknownFact):  # the next copy aborts this upload
            upload.abort()
        raise
    with step("write manifest of copy"):
        second.store.put(second.key(manifest.name, MANIFEST), manifests.to_json(manifest))
