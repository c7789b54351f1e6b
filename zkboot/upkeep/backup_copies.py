"""This module copies backups to the copy bucket, in another region or account: first the tarball, last the manifest.

Each copy is verified in the copy bucket too. A backup that could not be copied at once is copied later. A new copy bucket begins
with the newest backup.
"""

import contextlib
import time
from collections.abc import Callable, Iterator

from zkboot.backup import manifest as manifests
from zkboot.backup import progress, tarball
from zkboot.backup.backup_location import advise_on_refused_copy
from zkboot.backup.catalogue import BackupEntry, Catalogue
from zkboot.backup.gzip_stream import FAST_ZLIB
from zkboot.backup.log_messages import LogCallback, format_size_and_rate
from zkboot.backup.manifest import DIFFERS_SUFFIX, DRILLED_SUFFIX, MANIFEST_SUFFIX, TARBALL_SUFFIX, Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.errors import DamagedData, UnknownFact, ZkbootError
from zkboot.restore.backup_verifier import verify_and_mark_backup
from zkboot.settings.loading import Settings
from zkboot.steps import step
from zkboot.stream.buckets import BackupBuckets
from zkboot.upkeep import backup_listing, lease, prune, schedule
from zkboot.upkeep.inventory import find_stream_gap, list_own_backups
from zkboot.upkeep.lease import try_or_log
from zkboot.upkeep.node_facts import NodeFacts
from zkboot.world import World


def find_uncopied_backups(originals: Catalogue, copies: Catalogue) -> tuple[BackupEntry, ...]:
    """Return the verified backups that still need a copy, oldest first.

    These are all verified backups after the newest backup that has a verified copy. Without any copy, only the newest backup
    needs one. Copies that another region wrote into the bucket belong to no backup here, and do not count. A damaged copy is not
    made again, because objects are never overwritten.
    """
    verified = tuple(entry for entry in originals.entries if entry.is_restorable)
    names = {entry.name for entry in originals.entries}
    verified_copies = [entry.name for entry in copies.entries if entry.verified_at is not None and entry.name in names]
    damaged_copies = {entry.name for entry in copies.entries if entry.damaged_at is not None}
    candidates = (entry for entry in verified if entry.name > max(verified_copies)) if verified_copies else verified[-1:]
    return tuple(entry for entry in candidates if entry.name not in damaged_copies)


def find_uncopied_drill_markers(originals: Catalogue, copies: Catalogue) -> dict[str, str]:
    """Return the suffix of the drill marker that each copy lacks, by the backup's name.

    A copy lacks a marker if its original has since differed in a drill, or has passed a drill after it had differed.
    """
    copies_by_name = {entry.name: entry for entry in copies.entries}
    suffixes = {}
    for entry in originals.entries:
        copy_entry = copies_by_name.get(entry.name)
        if copy_entry is None or bool(entry.drill_differed_at) == bool(copy_entry.drill_differed_at):
            continue
        if (entry.drill_differed_at or entry.drill_passed_at or 0.0) > (
            copy_entry.drill_differed_at or copy_entry.drill_passed_at or 0.0
        ):
            suffixes[entry.name] = DIFFERS_SUFFIX if entry.drill_differed_at else DRILLED_SUFFIX
    return suffixes


def is_copy_overdue(originals: Catalogue, copies: Catalogue | None) -> bool:
    """Whether the node that made a backup has failed to copy the backup in time, or to copy the result of its drill."""
    uncopied = find_uncopied_backups(originals, copies) if copies is not None else ()
    if copies is not None and find_uncopied_drill_markers(originals, copies):
        return True
    return any(originals.listed_at - (entry.verified_at or 0.0) > schedule.TIMER_PERIOD_SECONDS for entry in uncopied)


def count_every_copy(entry: BackupEntry, manifest: Manifest) -> bool:
    """Count every copy.

    Only the primary bucket has the markers that say whether a backup is current, so `has_all_acknowledged_writes` cannot judge
    copies.
    """
    return True


def list_own_copies(buckets: BackupBuckets, settings: Settings, originals: Catalogue, log: LogCallback) -> Catalogue | None:
    """Return the copies of this cluster's backups, or the backups themselves if there is no copy bucket.

    If the copies cannot be read, the reason is logged and None is returned.
    """
    copy_repository = buckets.copy
    if copy_repository is None:
        return originals
    copies = try_or_log(
        "the copies cannot be checked", lambda: list_own_backups(copy_repository, settings, count_every_copy), log
    )
    return copies.with_current_markers_from(originals.entries) if copies else None


def find_stream_gap_in_either_bucket(
    buckets: BackupBuckets, originals: Catalogue, copies: Catalogue | None, log: LogCallback
) -> str | None:
    """Return the result of `find_stream_gap` for the primary bucket or, if that shows no gap, for the copy bucket."""
    gap = find_stream_gap(buckets.primary, originals, log)
    if gap or buckets.copy is None or copies is None:
        return gap
    copy_gap = find_stream_gap(buckets.copy, copies, log)
    return f"in {buckets.copy.location.bucket}, {copy_gap}" if copy_gap else gap


def copy_backups_under_lease(
    world: World,
    buckets: BackupBuckets,
    settings: Settings,
    node: NodeFacts,
    log: LogCallback,
    prune_grace_seconds: float | None = None,
) -> None:
    """Make the missing copies and, with `prune_grace_seconds` (see `prune.plan_prune`), delete old copies.

    This work has a separate lease, so that no backup waits for it.
    """
    primary, copy_repository = buckets
    if copy_repository is None:
        return
    try:
        with lease.hold_lease(world.store, settings.cluster, node.me.instance_id, lease.COPY_LEASE) as (held_lease, _):
            try_copy_missing_backups(primary, copy_repository, node, held_lease, log)
            if prune_grace_seconds is not None:
                failure_message = "old copies are not deleted"
                try_or_log(
                    failure_message,
                    lambda: prune.prune_and_merge(
                        world,
                        copy_repository,
                        settings,
                        held_lease,
                        log,
                        backup_listing.read_listing(primary),
                        prune_grace_seconds,
                    ),
                    log,
                )
    except ZkbootError as error:
        log(f"nothing more is copied to {copy_repository.location.bucket} now: {error}")


def try_copy_missing_backups(
    primary: BackupRepository, copy_repository: BackupRepository, node: NodeFacts, held_lease: lease.Lease, log: LogCallback
) -> None:
    def copy() -> None:
        with advise_on_refused_copy(copy_repository.location.bucket, copy_repository.prefix):
            copy_missing_backups(primary, copy_repository, node.me.instance_id, held_lease.renew, log)

    try_or_log(f"copying to {copy_repository.location.bucket} failed and is tried again later", copy, log)


def copy_missing_backups(
    primary: BackupRepository, copy_repository: BackupRepository, author: str, renew_lease: Callable[[], None], log: LogCallback
) -> None:
    """Make the missing copies. `renew_lease` raises if this node has lost the lease. Raises DamagedData, UnknownFact."""
    originals = primary.list_backups()
    copies = copy_repository.list_backups()
    for name, suffix in find_uncopied_drill_markers(originals, copies).items():
        copy_repository.write_marker(name, suffix, by=author)

    def log_with_bucket(message: str) -> None:
        log(f"in {copy_repository.location.bucket}: {message}")

    for entry in find_uncopied_backups(originals, copies):
        manifest = primary.read_manifest_or_mark_damaged(entry.name, author)
        is_absent = all(other.name != entry.name for other in copies.entries)
        if is_absent:
            started_at = time.monotonic()
            try:
                copy_backup(primary, copy_repository, manifest, renew_lease)
            except DamagedData as damage:  # without the marker, each run would fail at this backup, and never copy later ones
                primary.mark_damaged(entry.name, author, damage)
                raise
            statistics = format_size_and_rate(manifest, time.monotonic() - started_at)
            log(f"copied {entry.name} to {copy_repository.location}: {statistics}")
        elif has_name_conflict(copy_repository, manifest):
            log(f"{entry.name} is not copied: {copy_repository.location.bucket} has another region's backup with the same name")
            continue
        verify_and_mark_backup(copy_repository, manifest, author, log_with_bucket, checksums_only=is_absent)


def has_name_conflict(copy_repository: BackupRepository, manifest: Manifest) -> bool:
    """Whether the copy bucket's manifest of the same name describes a different backup."""
    return manifest.sha256.encode() not in (
        copy_repository.store.get(copy_repository.object_key(manifest.name, MANIFEST_SUFFIX)) or b""
    )


def copy_backup(
    primary: BackupRepository, copy_repository: BackupRepository, manifest: Manifest, renew_lease: Callable[[], None]
) -> None:
    """Copy one backup to the copy bucket. Raises DamagedData if the tarball is no longer intact: then nothing is stored."""
    key = copy_repository.object_key(manifest.name, TARBALL_SUFFIX)
    copy_repository.store.abort_unfinished(key)
    upload = copy_repository.store.upload(key, manifest.size)

    def read_and_upload() -> Iterator[bytes]:
        for data in primary.read_tarball(manifest.name):
            upload.send(data)
            yield data

    try:
        with progress.show_progress_bar(
            f"copying {manifest.name} to {copy_repository.location.bucket}", manifest.uncompressed_bytes
        ) as advance:
            tarball.verify_tarball(
                manifest, read_and_upload(), lambda path, data: advance(len(data)), checksums_only=True, gzip_library=FAST_ZLIB
            )
        renew_lease()
        upload.complete()
    except BaseException:
        with contextlib.suppress(UnknownFact):  # the next copy aborts this upload
            upload.abort()
        raise
    with step("write manifest of copy"):
        copy_repository.store.put(
            copy_repository.object_key(manifest.name, MANIFEST_SUFFIX), manifests.serialize_manifest(manifest)
        )
