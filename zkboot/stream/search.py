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
from zkboot.stream.cutoff_search import Target, target
from zkboot.stream.point_in_time import END, Moment, Point, behind, missing, not_yet
from zkboot.stream.replay import Span, Stream
from zkboot.text import instant_in_ms

SETTLED = 60.0  # for this long after a segment arrived, another member may still upload the transactions before it
DOUBT = 1.0  # S3's clock, and so the name of a backup, has whole seconds only
AHEAD = 5.0  # how far the operator's clock may be ahead of S3's


class TooEarly(ZkbootError):
    """No usable backup is from before the restore point."""


def find(repository: BackupRepository, point: Point, cluster_id: str, differed: bool = False) -> Moment:
    """Return the backup and the spans that give the cluster's last data before the restore point, as the bucket has it.

    A backup that failed its drill is used only with `allow_failed_drill`. Nothing is verified, except the few segments that are
    read. Raises NoBackupBeforeRestorePoint, UsageError if the restore point is in the future, and UnknownFact.
    """
    listing = repository.list_backups()
    if point.instant is not None and point.instant > listing.listed_at + AHEAD:
        raise UsageError(
            f"{point.text} is in the future: it is {instant_in_ms(listing.listed_at)} now, and a time without a zone is UTC",
            "add your time zone, as in 2026-11-22T10:47+05:30, or write '10m ago'",
        )

    def is_candidate(entry: BackupEntry) -> bool:
        return point.may_follow(entry) and (differed or entry.drill_differed_at is None)

    def list_candidates(adopted: Container[str] = ()) -> Iterator[BackupWithManifest]:
        return (
            backup
            for backup in repository.iter_undamaged_backups(listing, cluster_id, is_candidate, adopted)
            if point.follows(*backup)
        )

    # Listing the whole stream is slow, and mostly the newest backup and the segments after it are enough.
    newest = list(islice(list_candidates(), 1))
    stream = replay.stream_of(repository, cluster_id, newest[0][1] if newest else None)
    chain = _build_chain(newest, stream, point, listing.listed_at)
    if chain is None or chain.gap or not chain.parts:
        stream = replay.stream_of(repository, cluster_id)
        chain = _build_chain(list_candidates(stream.adopted), stream, point, listing.listed_at)
    if chain is None:
        raise _make_no_backup_error(repository, listing, point, cluster_id)
    return chain._replace(gap=_explain_early_end(repository, stream, chain, point, listing.listed_at))


def _build_chain(backups: Iterable[BackupWithManifest], stream: Stream, point: Point, now: float) -> Moment | None:
    """Return the chain from the first of these backups that leads to the restore point; None if no backup does."""
    cutoff = target(stream, point)
    for entry, manifest in backups:
        lineages = stream.histories(manifest)
        cutoff_lineage = lineages.get(stream.history_of(cutoff.generation)) if cutoff else None
        lineage = cutoff_lineage or next(iter(lineages.values()))
        if _may_end_after_restore_point(entry, manifest, lineage, point, cutoff):
            continue
        is_own_backup = manifest.cluster_id == stream.whose.cluster_id
        backup_only = Moment(
            entry, manifest, manifest.generation, manifest.last, None, now - entry.complete_as_of, "", lineage, ()
        )
        gap_reason = ""
        if cutoff is not None:
            is_newer = is_own_backup and (manifest.generation, manifest.last) >= (cutoff.generation, cutoff.last)
            # A zxid is unique only within its lineage, so a backup of another lineage cannot stand for a requested zxid.
            contains_cutoff = cutoff_lineage is not None and manifest.last >= cutoff.last
            if is_newer and (point.zxid is None or contains_cutoff):
                gap_reason = missing(manifest.last, cutoff.upto)
            else:
                spans = cutoff_lineage.way(manifest.last, cutoff.last) if cutoff_lineage else None
                if spans is not None:
                    return _extend_chain(backup_only, spans, cutoff, now)
                # A backup that is newer than the whole stream counts, although the stream does not continue it: an operator has
                # backed up data that an earlier restore had left out.
                if point != END or not _began_after_stream_ended(entry, stream, cutoff, now):
                    continue
        if is_own_backup:
            return backup_only._replace(instant=lineage.instant(manifest.last), gap=gap_reason)
    return None


def _may_end_after_restore_point(
    entry: BackupEntry, manifest: Manifest, stream: Stream, point: Point, cutoff: Target | None
) -> bool:
    """Whether the backup may hold a transaction from the requested time on.

    The stream is the best evidence, because its transactions have the leader's clock.
    """
    if point.instant is None or (cutoff is not None and manifest.last <= cutoff.last):
        return False
    backup_ended_at = stream.instant(manifest.last) or entry.started_at + manifest.seconds + DOUBT
    return backup_ended_at >= point.instant


def _began_after_stream_ended(entry: BackupEntry, stream: Stream, stream_end: Target, now: float) -> bool:
    stream_ended_at = stream.still_at(stream_end.last) or stream.instant(stream_end.last) or now
    return entry.started_at > stream_ended_at


def _extend_chain(backup_only: Moment, wanted_spans: list[Span], cutoff: Target, now: float) -> Moment:
    """Extend a backup by the spans that lead to the cutoff, as far as the stream has them without a gap."""
    stream = backup_only.stream
    spans = stream.reachable(wanted_spans)
    last_zxid = spans[-1].last if spans else backup_only.last
    reaches_cutoff = last_zxid == cutoff.last
    gap_reason = missing(last_zxid, cutoff.upto if reaches_cutoff else cutoff.last)
    timestamp = stream.instant(last_zxid)
    chain = backup_only._replace(last=last_zxid, instant=timestamp, gap=gap_reason, parts=tuple(spans))
    if not spans:
        return chain
    generation = cutoff.generation if reaches_cutoff else stream.generation_of(last_zxid)
    current_at = stream.still_at(last_zxid) or timestamp or now
    return chain._replace(generation=generation, age=now - current_at)


def _explain_early_end(repository: BackupRepository, stream: Stream, chain: Moment, point: Point, now: float) -> str:
    """Return why the chain ends before the restore point; "" if it does not."""
    if stream.whose.refused and repository.stream_enabled:
        return f"the stream after the backup cannot be read ({stream.whose.refused})"
    if repository.stream_enabled and not stream.segments and point.zxid != chain.last + 1:
        urls = " or ".join(
            f"s3://{repository.location.bucket}/{prefix}{chain.cluster_id}/" for prefix in repository.stream_prefix_candidates
        )
        return " and ".join(filter(None, (not_yet(point.zxid, chain.last), f"there is no stream under {urls}")))
    if chain.gap and _may_gap_still_be_filled(stream, chain, now):
        return f"{chain.gap}; another member may still send them, which takes some seconds"
    stream_end_zxid = stream.segments[-1].last if stream.segments else 0
    if chain.gap or chain.last < stream_end_zxid or not (repository.stream_enabled or stream_end_zxid):
        return chain.gap
    # The chain ends where the stream ends, so later transactions may still be on their way to the bucket.
    is_after_last_upload = point.instant is not None and point.instant > now - chain.age
    return behind(chain.last) if is_after_last_upload else not_yet(point.zxid, chain.last)


def _may_gap_still_be_filled(stream: Stream, chain: Moment, now: float) -> bool:
    """Whether all segments after the chain's end are so new that another member may still upload the missing transactions."""
    later = [segment for segment in stream.segments if segment.after > chain.last]
    if not later:  # the gap may be a damaged segment at the end of the stream
        later = [segment for segment in stream.segments if segment.generation == chain.generation and segment.last > chain.last]
    return all(now - segment.written < SETTLED for segment in later)


def _make_no_backup_error(repository: BackupRepository, listing: Catalogue, point: Point, cluster_id: str) -> TooEarly:
    if not listing.entries:
        error = repository.no_backup_error()
        return TooEarly(error.problem, error.next_step)
    failed_names = ", ".join(entry.name for entry in listing.entries if entry.drill_differed_at is not None)
    unused = f" (not used, because of a failed drill: {failed_names})" if failed_names else ""
    if point == END:
        next_step = "type zkboot restore and the name of a backup, as zkboot backups lists them"
        return TooEarly(f"no backup is left from which the stream of cluster {cluster_id} continues{unused}", next_step)
    return TooEarly(f"no backup of cluster {cluster_id} is from before {point.text}{unused}", "zkboot backups lists them all")
