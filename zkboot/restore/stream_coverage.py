"""Finds which of a cluster's past transactions the bucket has, and which it lacks.

A restore needs a stream without a gap (`zkboot.stream.search`). `zkboot history` reads whatever is there, and names the gaps.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import pairwise
from math import inf
from typing import NamedTuple

from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository, BackupWithManifest
from zkboot.stream import cutoff_search, replay, search
from zkboot.stream.point_in_time import LATEST, RestoreChain, RestorePoint
from zkboot.stream.replay import Span, Stream


class StreamGap(NamedTuple):
    """The missing transactions after `after_zxid`, up to `last_zxid`. Times are in seconds since 1970, and None if unknown."""

    after_zxid: int
    last_zxid: int
    began_at: float | None = None  # when the transaction before the gap was made
    ended_at: float | None = None  # when the transaction after the gap was made


class StreamCoverage(NamedTuple):
    """The readable past of a cluster. `chain` has the backup to begin with, and the spans of the stream around the `gaps`."""

    chain: RestoreChain
    gaps: tuple[StreamGap, ...] = ()
    backups_after_gaps: tuple[Manifest, ...] = ()  # the first backup after each gap, oldest first
    unread_backup_count: int = 0  # the backups before the chain's backup; 0 if that backup is from before `since`


def find_stream_coverage(repository: BackupRepository, cluster_id: str, since: RestorePoint = LATEST) -> StreamCoverage:
    """Return the readable past from `since` on, or else as far back as the stream reaches.

    Raises NoBackupBeforeRestorePoint, UsageError, UnknownFact.
    """
    restorable = search.find_restore_chain(repository, LATEST, cluster_id)
    listing = repository.list_backups()
    stream = replay.list_stream(repository, cluster_id)
    lineage = stream.find_lineage(restorable.generation)
    end = _extend_past_gap(restorable, stream, listing.listed_at)
    usable = repository.iter_undamaged_backups(
        listing,
        cluster_id,
        lambda entry: entry.name <= end.entry.name and not entry.drill_differed_at,
        stream.adopted_backup_names,
    )
    backups = [backup for backup in reversed(list(usable)) if _is_in_lineage(stream, backup[1], lineage)]
    if backups:
        stream = stream.split_by_lineage(backups[0][1])[lineage]
    backups = [backup for backup in backups if _is_ancestor_of(stream, backup[1], end)]
    if not backups:
        return StreamCoverage(restorable)
    backup_before_since = _find_backup_before(repository, cluster_id, since, backups)
    first_backup = backup_before_since or _find_oldest_backup_with_stream(stream, backups)
    entry, manifest = first_backup
    spans, gaps = _split_into_spans_and_gaps(stream, manifest.last, _find_kept_spans(stream, manifest.last, end))
    gaps = [
        gap._replace(began_at=stream.read_timestamp(gap.after_zxid), ended_at=stream.read_timestamp(gap.last_zxid + 1))
        for gap in gaps
    ]
    gaps = [gap for gap in gaps if since.is_reached_at(gap.last_zxid, gap.ended_at or inf)]
    following = (next((later for _, later in backups if later.last >= gap.last_zxid), None) for gap in gaps)
    return StreamCoverage(
        end._replace(entry=entry, manifest=manifest, stream=stream, spans=tuple(spans)),
        tuple(gaps),
        tuple(dict.fromkeys(filter(None, following))),
        0 if backup_before_since else backups.index(first_backup),
    )


def find_longest_chain(repository: BackupRepository, cluster_id: str, since: RestorePoint = LATEST) -> RestoreChain:
    """Return the chain to the latest transaction from the oldest backup that the stream continues without a gap.

    With `since`, the backup is no older than that point needs. Raises NoBackupBeforeRestorePoint, UsageError, UnknownFact.
    """
    latest = search.find_restore_chain(repository, LATEST, cluster_id)
    chain_to_since = None
    if since != LATEST:
        with suppress(search.NoBackupBeforeRestorePoint):
            chain_to_since = search.find_restore_chain(repository, since, cluster_id)
    oldest_name = chain_to_since.entry.name if chain_to_since else ""
    stream = chain_to_since.stream if chain_to_since else replay.list_stream(repository, cluster_id)
    usable = repository.iter_undamaged_backups(
        repository.list_backups(),
        cluster_id,
        lambda entry: oldest_name <= entry.name < latest.entry.name and not entry.drill_differed_at,
        stream.adopted_backup_names,
    )
    older_backups = list(usable)
    for entry, manifest in reversed(older_backups):
        lineage = stream.split_by_lineage(manifest).get(stream.find_lineage(latest.generation))
        spans = lineage.find_gapless_spans_between(manifest.last, latest.last_zxid) if lineage else None
        if lineage and spans:
            return latest._replace(entry=entry, manifest=manifest, stream=lineage, spans=tuple(spans))
    if chain_to_since and older_backups:  # a restore has discarded the transactions at `since`
        return find_longest_chain(repository, cluster_id)
    return latest


def _extend_past_gap(end: RestoreChain, stream: Stream, now: float) -> RestoreChain:
    """Return the chain with the stream's last transaction as its end, even if a gap keeps a restore from reaching it."""
    newest = cutoff_search.find_cutoff(stream, LATEST) if end.gap_reason else None
    if (
        newest is None
        or newest.last_zxid <= end.last_zxid
        or stream.find_lineage(newest.generation) != stream.find_lineage(end.generation)
    ):
        return end
    timestamp = stream.read_timestamp(newest.last_zxid)
    age = now - (stream.read_last_time_current(newest.last_zxid) or timestamp or now - end.age_seconds)
    return end._replace(
        generation=newest.generation, last_zxid=newest.last_zxid, last_timestamp=timestamp, age_seconds=age, gap_reason=""
    )


def _is_in_lineage(stream: Stream, backup: Manifest, lineage: int) -> bool:
    """Whether a backup was made in this lineage, or is the adopted backup with which the lineage began."""
    if backup.cluster_id == stream.metadata.cluster_id:
        return stream.find_lineage(backup.generation) == lineage
    return lineage in stream.metadata.lineage_markers and stream.metadata.lineage_markers[lineage].adopted_backup == backup.name


def _find_last_kept_zxid(stream: Stream, generation: int, end: RestoreChain) -> float:
    """Return a generation's last zxid that its descendants up to `end` have kept. A restore may have discarded the rest."""
    kept_zxid = inf
    descendant = end.generation
    while descendant > generation:
        marker = stream.metadata.lineage_markers.get(descendant)
        if marker is None or not marker.parent_generation:
            break
        kept_zxid = min(kept_zxid, marker.zxid)
        descendant = marker.parent_generation
    return kept_zxid


def _is_ancestor_of(stream: Stream, backup: Manifest, end: RestoreChain) -> bool:
    """Whether the data at `end` descends from this backup, even across a gap."""
    is_adopted = backup.cluster_id != stream.metadata.cluster_id
    is_kept = is_adopted or backup.last <= _find_last_kept_zxid(stream, backup.generation, end)
    return is_kept and stream.find_spans_between(backup.last, end.last_zxid) is not None


def _find_kept_spans(stream: Stream, after_zxid: int, end: RestoreChain) -> Iterator[Span]:
    """Yield the spans from `after_zxid` to `end`, without the transactions that a restore has discarded.

    Across a gap, `Stream.find_spans_between` may include such transactions.
    """
    for span in stream.find_spans_between(after_zxid, end.last_zxid) or ():
        kept_zxid = (
            inf if span.is_gap else _find_last_kept_zxid(stream, stream.find_generation(span.last_zxid) or end.generation, end)
        )
        last_zxid = int(min(span.last_zxid, kept_zxid))
        if span.after_zxid < last_zxid:
            yield Span(span.after_zxid, last_zxid)


def _find_backup_before(
    repository: BackupRepository, cluster_id: str, since: RestorePoint, backups: Sequence[BackupWithManifest]
) -> BackupWithManifest | None:
    """Return the newest of these backups from before `since`; None if `since` is `LATEST`, or if all backups are later."""
    if since != LATEST:
        with suppress(search.NoBackupBeforeRestorePoint):
            name = search.find_restore_chain(repository, since, cluster_id).entry.name
            return next((backup for backup in reversed(backups) if backup[0].name <= name), None)
    return None


def _find_oldest_backup_with_stream(stream: Stream, backups: Sequence[BackupWithManifest]) -> BackupWithManifest:
    """Return the oldest backup with a part of the stream between it and the next backup. Older backups outlive their stream."""
    for backup, (_, next_backup) in pairwise(backups):
        last_zxid = backup[1].last
        later_segments = (segment for segment in stream.segments if max(last_zxid, segment.after_zxid) < segment.last_zxid)
        if last_zxid < next_backup.last and any(
            segment.after_zxid <= last_zxid or segment.last_zxid <= next_backup.last for segment in later_segments
        ):
            return backup
    return backups[-1]


def _split_into_spans_and_gaps(
    stream: Stream, after_zxid: int, wanted_spans: Iterator[Span]
) -> tuple[list[Span], list[StreamGap]]:
    """Return the parts of the wanted spans that the stream has, and the gaps between these parts."""
    spans: list[Span] = []
    gaps: list[StreamGap] = []
    for span in wanted_spans:
        reached_zxid = span.after_zxid
        while reached_zxid < span.last_zxid:
            if present := stream.truncate_at_first_gap([Span(reached_zxid, span.last_zxid)]):
                spans += present
                reached_zxid = present[-1].last_zxid
                continue
            resume_zxids = (
                segment.after_zxid for segment in stream.segments if reached_zxid < segment.after_zxid < segment.last_zxid
            )
            reached_zxid = min((span.last_zxid, *resume_zxids))
            gap_start = spans[-1].last_zxid if spans else after_zxid
            if gaps and gaps[-1].after_zxid == gap_start:  # the same gap goes on in another epoch
                gaps.pop()
            gaps.append(StreamGap(gap_start, reached_zxid))
    return spans, gaps
