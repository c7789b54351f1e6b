"""Finds the backup and the spans of the stream that lead to a restore point. The only entry is `find_restore_chain`.

The search has three steps:

1. `cutoff_search.find_cutoff` finds the last transaction before the restore point, in the stream alone.
2. `_build_chain` takes the newest backup from which the stream leads to that cutoff, and follows the stream up to its first gap.
3. `_explain_early_end` words the reason if the chain ends before the restore point.
"""

from collections.abc import Container, Iterable, Iterator
from itertools import islice

from zkboot.backup.catalogue import BackupEntry, Catalogue
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository, BackupWithManifest
from zkboot.errors import UsageError, ZkbootError
from zkboot.stream import replay
from zkboot.stream.cutoff_search import Cutoff, find_cutoff
from zkboot.stream.point_in_time import (
    LATEST,
    RestoreChain,
    RestorePoint,
    describe_gap,
    describe_upload_lag,
    describe_upload_lag_before,
)
from zkboot.stream.replay import Span, Stream
from zkboot.text import format_time_with_ms

UPLOAD_GRACE_SECONDS = 60.0  # for this long after a segment arrived, another member may still upload the transactions before it
BACKUP_TIME_PRECISION_SECONDS = 1.0  # S3's clock, and so the name of a backup, has whole seconds only
MAX_CLOCK_SKEW_SECONDS = 5.0  # how far the operator's clock may be ahead of S3's


class NoBackupBeforeRestorePoint(ZkbootError):
    """No usable backup is from before the restore point."""


def find_restore_chain(
    repository: BackupRepository, restore_point: RestorePoint, cluster_id: str, allow_failed_drill: bool = False
) -> RestoreChain:
    """Return the backup and the spans that give the cluster's last data before the restore point, as the bucket has it.

    A backup that failed its drill is used only with `allow_failed_drill`. Nothing is verified, except the few segments that are
    read. Raises NoBackupBeforeRestorePoint, UsageError if the restore point is in the future, and UnknownFact.
    """
    listing = repository.list_backups()
    if restore_point.timestamp is not None and restore_point.timestamp > listing.listed_at + MAX_CLOCK_SKEW_SECONDS:
        raise UsageError(
            f"{restore_point.text} is in the future: it is {format_time_with_ms(listing.listed_at)} now, "
            "and a time without a zone is UTC",
            "add your time zone, as in 2026-11-22T10:47+05:30, or write '10m ago'",
        )

    def is_candidate(entry: BackupEntry) -> bool:
        return restore_point.may_be_after_backup(entry) and (allow_failed_drill or entry.drill_differed_at is None)

    def list_candidates(adopted: Container[str] = ()) -> Iterator[BackupWithManifest]:
        return (
            backup
            for backup in repository.iter_undamaged_backups(listing, cluster_id, is_candidate, adopted)
            if restore_point.is_after_backup(*backup)
        )

    # Listing the whole stream is slow, and mostly the newest backup and the segments after it are enough.
    newest = list(islice(list_candidates(), 1))
    stream = replay.list_stream(repository, cluster_id, newest[0][1] if newest else None)
    chain = _build_chain(newest, stream, restore_point, listing.listed_at)
    if chain is None or chain.gap_reason or not chain.spans:
        stream = replay.list_stream(repository, cluster_id)
        chain = _build_chain(list_candidates(stream.adopted_backup_names), stream, restore_point, listing.listed_at)
    if chain is None:
        raise _make_no_backup_error(repository, listing, restore_point, cluster_id)
    return chain._replace(gap_reason=_explain_early_end(repository, stream, chain, restore_point, listing.listed_at))


def _build_chain(
    backups: Iterable[BackupWithManifest], stream: Stream, restore_point: RestorePoint, now: float
) -> RestoreChain | None:
    """Return the chain from the first of these backups that leads to the restore point; None if no backup does."""
    cutoff = find_cutoff(stream, restore_point)
    for entry, manifest in backups:
        lineages = stream.split_by_lineage(manifest)
        cutoff_lineage = lineages.get(stream.find_lineage(cutoff.generation)) if cutoff else None
        lineage = cutoff_lineage or next(iter(lineages.values()))
        if _may_end_after_restore_point(entry, manifest, lineage, restore_point, cutoff):
            continue
        is_own_backup = manifest.cluster_id == stream.metadata.cluster_id
        backup_only = RestoreChain(
            entry, manifest, manifest.generation, manifest.last, None, now - entry.complete_as_of, "", lineage, ()
        )
        gap_reason = ""
        if cutoff is not None:
            is_newer = is_own_backup and (manifest.generation, manifest.last) >= (cutoff.generation, cutoff.last_zxid)
            # A zxid is unique only within its lineage, so a backup of another lineage cannot stand for a requested zxid.
            contains_cutoff = cutoff_lineage is not None and manifest.last >= cutoff.last_zxid
            if is_newer and (restore_point.zxid is None or contains_cutoff):
                gap_reason = describe_gap(manifest.last, cutoff.gap_end_zxid)
            else:
                spans = cutoff_lineage.find_spans_between(manifest.last, cutoff.last_zxid) if cutoff_lineage else None
                if spans is not None:
                    return _extend_chain(backup_only, spans, cutoff, now)
                # A backup that is newer than the whole stream counts, although the stream does not continue it: an operator has
                # backed up data that an earlier restore had left out.
                if restore_point != LATEST or not _began_after_stream_ended(entry, stream, cutoff, now):
                    continue
        if is_own_backup:
            return backup_only._replace(last_timestamp=lineage.read_timestamp(manifest.last), gap_reason=gap_reason)
    return None


def _may_end_after_restore_point(
    entry: BackupEntry, manifest: Manifest, stream: Stream, restore_point: RestorePoint, cutoff: Cutoff | None
) -> bool:
    """Whether the backup may hold a transaction from the requested time on.

    The stream is the best evidence, because its transactions have the leader's clock.
    """
    if restore_point.timestamp is None or (cutoff is not None and manifest.last <= cutoff.last_zxid):
        return False
    backup_ended_at = stream.read_timestamp(manifest.last) or entry.started_at + manifest.seconds + BACKUP_TIME_PRECISION_SECONDS
    return backup_ended_at >= restore_point.timestamp


def _began_after_stream_ended(entry: BackupEntry, stream: Stream, stream_end: Cutoff, now: float) -> bool:
    stream_ended_at = stream.read_last_time_current(stream_end.last_zxid) or stream.read_timestamp(stream_end.last_zxid) or now
    return entry.started_at > stream_ended_at


def _extend_chain(backup_only: RestoreChain, wanted_spans: list[Span], cutoff: Cutoff, now: float) -> RestoreChain:
    """Extend a backup by the spans that lead to the cutoff, as far as the stream has them without a gap."""
    stream = backup_only.stream
    spans = stream.truncate_at_first_gap(wanted_spans)
    last_zxid = spans[-1].last_zxid if spans else backup_only.last_zxid
    reaches_cutoff = last_zxid == cutoff.last_zxid
    gap_reason = describe_gap(last_zxid, cutoff.gap_end_zxid if reaches_cutoff else cutoff.last_zxid)
    timestamp = stream.read_timestamp(last_zxid)
    chain = backup_only._replace(last_zxid=last_zxid, last_timestamp=timestamp, gap_reason=gap_reason, spans=tuple(spans))
    if not spans:
        return chain
    generation = cutoff.generation if reaches_cutoff else stream.find_generation(last_zxid)
    current_at = stream.read_last_time_current(last_zxid) or timestamp or now
    return chain._replace(generation=generation, age_seconds=now - current_at)


def _explain_early_end(
    repository: BackupRepository, stream: Stream, chain: RestoreChain, restore_point: RestorePoint, now: float
) -> str:
    """Return why the chain ends before the restore point; "" if it does not."""
    if stream.metadata.listing_error and repository.stream_enabled:
        return f"the stream after the backup cannot be read ({stream.metadata.listing_error})"
    if repository.stream_enabled and not stream.segments and restore_point.zxid != chain.last_zxid + 1:
        urls = " or ".join(
            f"s3://{repository.location.bucket}/{prefix}{chain.cluster_id}/" for prefix in repository.stream_prefix_candidates
        )
        return " and ".join(
            filter(None, (describe_upload_lag_before(restore_point.zxid, chain.last_zxid), f"there is no stream under {urls}"))
        )
    if chain.gap_reason and _may_gap_still_be_filled(stream, chain, now):
        return f"{chain.gap_reason}; another member may still send them, which takes some seconds"
    stream_end_zxid = stream.segments[-1].last_zxid if stream.segments else 0
    if chain.gap_reason or chain.last_zxid < stream_end_zxid or not (repository.stream_enabled or stream_end_zxid):
        return chain.gap_reason
    # The chain ends where the stream ends, so later transactions may still be on their way to the bucket.
    is_after_last_upload = restore_point.timestamp is not None and restore_point.timestamp > now - chain.age_seconds
    return (
        describe_upload_lag(chain.last_zxid)
        if is_after_last_upload
        else describe_upload_lag_before(restore_point.zxid, chain.last_zxid)
    )


def _may_gap_still_be_filled(stream: Stream, chain: RestoreChain, now: float) -> bool:
    """Whether all segments after the chain's end are so new that another member may still upload the missing transactions."""
    later = [segment for segment in stream.segments if segment.after_zxid > chain.last_zxid]
    if not later:  # the gap may be a damaged segment at the end of the stream
        later = [
            segment
            for segment in stream.segments
            if segment.generation == chain.generation and segment.last_zxid > chain.last_zxid
        ]
    return all(now - segment.written_at < UPLOAD_GRACE_SECONDS for segment in later)


def _make_no_backup_error(
    repository: BackupRepository, listing: Catalogue, restore_point: RestorePoint, cluster_id: str
) -> NoBackupBeforeRestorePoint:
    if not listing.entries:
        error = repository.no_backup_error()
        return NoBackupBeforeRestorePoint(error.problem, error.next_step)
    failed_names = ", ".join(entry.name for entry in listing.entries if entry.drill_differed_at is not None)
    unused = f" (not used, because of a failed drill: {failed_names})" if failed_names else ""
    if restore_point == LATEST:
        next_step = "type zkboot restore and the name of a backup, as zkboot backups lists them"
        return NoBackupBeforeRestorePoint(
            f"no backup is left from which the stream of cluster {cluster_id} continues{unused}", next_step
        )
    return NoBackupBeforeRestorePoint(
        f"no backup of cluster {cluster_id} is from before {restore_point.text}{unused}", "zkboot backups lists them all"
    )
