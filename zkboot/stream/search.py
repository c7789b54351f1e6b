"""Finds the backup and the spans of the stream that lead to a restore point. The only entry is `find_restore_chain`.

The search has three steps:

1. `cutoff_search.find_cutoff` finds the last transaction before the restore point, in the stream alone.
2. `_find_chain` takes the newest backup from which the stream leads to that cutoff, and follows the stream up to its first gap.
3. `_explain_early_end` words the reason if the chain ends before the restore point.
"""

from collections.abc import Iterable
from math import inf

from zkboot.backup.catalogue import BackupEntry, Catalogue
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository, BackupWithManifest
from zkboot.errors import UsageError, ZkbootError
from zkboot.stream import clock_jumps, reach
from zkboot.stream.cutoff_search import Cutoff, find_cutoff
from zkboot.stream.fork_markers import ForkedStream
from zkboot.stream.lineage_markers import find_kept_zxids, find_origin_generation
from zkboot.stream.point_in_time import (
    LATEST,
    RestoreChain,
    RestorePoint,
    describe_gap,
    describe_upload_lag,
    describe_upload_lag_before,
)
from zkboot.stream.replay import Stream
from zkboot.stream.segments import Position
from zkboot.text import format_time_with_ms
from zkboot.zxids import epoch_of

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

    now = listing.listed_at
    for backups, stream in reach.list_backups_with_stream(
        repository, listing, cluster_id, restore_point, allow_failed_drill=allow_failed_drill
    ):
        chain = _find_chain(backups, stream, restore_point, now)
        if chain and stream.segments and not chain.gap_reason:
            break
    if chain is None:
        raise _make_no_backup_error(repository, listing, restore_point, cluster_id)
    gap_reason = _explain_early_end(repository, stream, chain, restore_point, now)
    warnings = (
        _describe_fork(chain) or _describe_replacement(stream, chain),
        clock_jumps.describe_ambiguity(stream.metadata.jumps, restore_point.timestamp),
        "" if gap_reason else _describe_end_of_generation(stream, chain, restore_point),
    )
    return chain._replace(gap_reason=gap_reason, warning=". ".join(filter(None, warnings)))


def require_known_epoch(repository: BackupRepository, restore_point: RestorePoint, chain: RestoreChain) -> None:
    """Raise UsageError for a typed zxid whose epoch is later than all epochs in the bucket.

    Such a zxid may have one digit too many, or be a session's id. A restore would take it for "everything".
    """
    if restore_point.text and restore_point.zxid is not None and repository.stream_enabled and chain.stream.segments:
        newest_zxid = max(chain.last_zxid, *(segment.last_zxid for segment in chain.stream.segments))
        if epoch_of(restore_point.zxid) > epoch_of(newest_zxid):
            raise UsageError(
                f"{restore_point.text} is of a later epoch than the last transaction in the bucket, 0x{newest_zxid:x}",
                "check the zxid, and try again in some seconds",
            )


def require_members_past(chain: RestoreChain) -> None:
    """Raise ZkbootError if a fork lies between the chain and the members' data, so that writing from it would mix two pasts."""
    if chain.stream.metadata.is_forked_now:
        raise ForkedStream("nothing was done")
    if warning := _describe_fork(chain):
        raise ZkbootError(f"nothing was done. {warning}", "`zkboot show PATH --at TIME` still reads a znode of that past")


def _describe_fork(chain: RestoreChain) -> str:
    """Return a warning if the chain is of the bucket's past of a forked generation, unless a restore has chosen that past."""
    metadata = chain.stream.metadata
    forked = [generation for generation in metadata.forked_generations if generation >= chain.generation]
    if not forked:
        return ""
    markers = metadata.lineage_markers
    if not metadata.is_forked_now and chain.generation in find_kept_zxids(max(markers), markers):
        return ""
    return (
        f"This is the past that the members left in generation {min(forked)}, when they went back to older data. It has none of"
        " the writes since then (docs/volume-snapshots.md)"
    )


def _find_chain(
    backups: Iterable[BackupWithManifest], stream: Stream, restore_point: RestorePoint, now: float
) -> RestoreChain | None:
    """Return the chain from the first of these backups that leads to the restore point; None if no backup does."""
    cutoff = find_cutoff(stream, restore_point)
    adopted = None  # another cluster's zxids count only if this cluster's own past has no answer
    for backup in backups:
        entry, manifest = backup
        lineage = next(iter(stream.split_by_lineage(manifest).values()))
        if _may_end_after_restore_point(entry, manifest, lineage, restore_point, cutoff):
            continue
        if not adopted and manifest.cluster_id != stream.metadata.cluster_id and restore_point.zxid == manifest.last + 1:
            adopted = reach.build_chain(backup, lineage, (), now)
        gap_reason = ""
        if cutoff and _has_passed_cutoff(stream, manifest, cutoff, restore_point):
            gap_reason = _describe_gap_after_backup(stream, backup, cutoff, restore_point)
        elif cutoff:
            end = Position(cutoff.generation, cutoff.last_zxid)
            if route := reach.find_route(stream, manifest, end):
                chain = reach.build_chain(backup, route.stream, route.stream.truncate_at_first_gap(route.spans), now, end)
                gap_end_zxid = cutoff.gap_end_zxid if chain.last_zxid == end.zxid else end.zxid
                is_exact = restore_point.zxid == chain.last_zxid + 1
                return chain._replace(gap_reason="" if is_exact else describe_gap(chain.last_zxid, gap_end_zxid))
            # A backup that is newer than the whole stream counts, although the stream does not continue it: an operator has
            # backed up data that an earlier restore had left out.
            if restore_point != LATEST or not _began_after_stream_ended(entry, stream, cutoff, now):
                continue
        if manifest.cluster_id == stream.metadata.cluster_id:
            return reach.build_chain(backup, lineage, (), now)._replace(gap_reason=gap_reason)
    return adopted


def _has_passed_cutoff(stream: Stream, backup: Manifest, cutoff: Cutoff, restore_point: RestorePoint) -> bool:
    """Whether a backup of this cluster is at least as near to the restore point as the stream comes."""
    if backup.cluster_id != stream.metadata.cluster_id:
        return False
    if (backup.generation, backup.last) < cutoff[:2]:
        # The logs that a restore or a move back has brought along may be all that is left of the stream around this backup.
        if cutoff.last_zxid < backup.last <= cutoff.gap_end_zxid:
            return True
        return restore_point.zxid == backup.last + 1 and stream.is_from_other_cluster(cutoff.generation, backup.last + 1)
    if restore_point.zxid is None:
        return True
    # A zxid is unique only within its lineage, so the zxid of another cluster cannot stand for a requested zxid.
    is_same_lineage = stream.find_lineage(backup.generation) == stream.find_lineage(cutoff.generation)
    is_comparable = is_same_lineage or not cutoff.generation or not stream.is_from_other_cluster(backup.generation, backup.last)
    return is_comparable and backup.last >= cutoff.last_zxid


def _describe_gap_after_backup(stream: Stream, backup: BackupWithManifest, cutoff: Cutoff, restore_point: RestorePoint) -> str:
    """Return why a backup that has passed the cutoff may end before the restore point; "" if nothing suggests that."""
    entry, manifest = backup
    if restore_point.zxid == manifest.last + 1 or (restore_point.timestamp or inf) <= (entry.confirmed_current_at or 0):
        return ""
    if gap_reason := describe_gap(manifest.last, cutoff.gap_end_zxid):
        return gap_reason
    # A later generation does not show how the backup's generation went on, because a restore may have discarded that.
    next_generation = stream.find_generation(manifest.last)
    if manifest.last > cutoff.last_zxid and next_generation > manifest.generation:
        return f"the stream has nothing of generation {manifest.generation} after 0x{manifest.last:x}"
    return ""


def _describe_replacement(stream: Stream, chain: RestoreChain) -> str:
    """Return a warning if the data of another cluster has replaced the chain's lineage, as after a move back or an import.

    The bucket does not say since when the clients had used the other cluster. An idle cluster has a transaction for each time,
    because of its health probes, so its stale data looks right.
    """
    markers = stream.metadata.lineage_markers
    if chain.cluster_id != stream.metadata.cluster_id or not markers:
        return ""
    # A restore that was given up leaves a marker too.
    started = {
        stream.find_lineage(generation) for generation in {max(markers), *(segment.generation for segment in stream.segments)}
    }
    replacing = [lineage for lineage in started if lineage > chain.generation and markers[lineage].zxid]
    if not replacing:
        return ""
    return (
        f"This is data of generation {chain.generation}, which the data of another cluster replaced in generation "
        f"{min(replacing)}. If the clients used that cluster at the restore point, they saw other data: "
        "read it with --from and --of (docs/rehearsals-and-moves.md#move-back)"
    )


def _describe_end_of_generation(stream: Stream, chain: RestoreChain, restore_point: RestorePoint) -> str:
    """Return a warning if the restore point lies between a generation's last known transaction and the next generation.

    Writes that were never uploaded leave no trace. If the bucket was unreachable before the hosts failed, they can be many.
    """
    generation = find_origin_generation(chain.generation, chain.last_zxid, stream.metadata.lineage_markers)
    known = [*stream.metadata.committed, *(segment.end for segment in stream.segments)]
    goes_on = any(position.generation == generation and position.zxid > chain.last_zxid for position in known)
    if restore_point.timestamp is None or goes_on or all(position.generation <= generation for position in known):
        return ""
    return (
        f"The stream of generation {generation} ends with this transaction. If its hosts failed or were cut off, "
        "its last writes may never have reached the bucket"
    )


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


def _explain_early_end(
    repository: BackupRepository, stream: Stream, chain: RestoreChain, restore_point: RestorePoint, now: float
) -> str:
    """Return why the chain ends before the restore point; "" if it does not."""
    if stream.metadata.listing_error and repository.stream_enabled:
        return f"the stream after the backup cannot be read ({stream.metadata.listing_error})"
    if repository.stream_enabled and not stream.segments and not chain.gap_reason and restore_point.zxid != chain.last_zxid + 1:
        urls = " or ".join(
            f"s3://{repository.location.bucket}/{prefix}{chain.cluster_id}/" for prefix in repository.stream_prefix_candidates
        )
        return " and ".join(
            filter(None, (describe_upload_lag_before(restore_point.zxid, chain.last_zxid), f"there is no stream under {urls}"))
        )
    if chain.gap_reason and may_gap_still_be_filled(chain):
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


def may_gap_still_be_filled(chain: RestoreChain) -> bool:
    """Whether all segments after the chain's end are so new that another member may still upload the missing transactions."""
    listed = (*chain.stream.segments, *chain.stream.metadata.marked_segments)
    later = [segment for segment in listed if segment.after_zxid > chain.last_zxid]
    if not later:  # the gap may be a damaged segment at the end of the stream
        later = [segment for segment in listed if segment.generation == chain.generation and segment.last_zxid > chain.last_zxid]
    return bool(later) and all(chain.listed_at - segment.written_at < UPLOAD_GRACE_SECONDS for segment in later)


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
        f"no backup of cluster {cluster_id} is from before {restore_point.text}{unused}",
        "zkboot backups lists them all, and `zkboot show PATH --at NAME` reads a znode in any of them",
    )
