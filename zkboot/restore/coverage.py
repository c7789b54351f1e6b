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
from zkboot.stream.point_in_time import END, Moment, Point
from zkboot.stream.replay import Span, Stream


class Gap(NamedTuple):
    """The missing transactions after `after_zxid`, up to `last_zxid`. Times are in seconds since 1970, and None if unknown."""

    after: int
    last: int
    began: float | None = None  # when the transaction before the gap was made
    ended: float | None = None  # when the transaction after the gap was made


class Coverage(NamedTuple):
    """The readable past of a cluster. `chain` has the backup to begin with, and the spans of the stream around the `gaps`."""

    end: Moment
    gaps: tuple[Gap, ...] = ()
    backups_after_gaps: tuple[Manifest, ...] = ()  # the first backup after each gap, oldest first
    unread_backups: int = 0  # the backups before the chain's backup; 0 if that backup is from before `since`


def find(repository: BackupRepository, cluster_id: str, since: Point = END) -> Coverage:
    """Return the readable past from `since` on, or else as far back as the stream reaches.

    Raises NoBackupBeforeRestorePoint, UsageError, UnknownFact.
    """
    restorable = search.find(repository, END, cluster_id)
    listed = repository.list_backups()
    stream = replay.stream_of(repository, cluster_id)
    history = stream.history_of(restorable.generation)
    end = _beyond_gap(restorable, stream, listed.listed_at)
    usable = repository.iter_undamaged_backups(
        listed, cluster_id, lambda e: e.name <= end.entry.name and not e.drill_differed_at, stream.adopted
    )
    backups = [backup for backup in reversed(list(usable)) if _is_in_history(stream, backup[1], history)]
    if backups:
        stream = stream.histories(backups[0][1])[history]
    backups = [backup for backup in backups if _leads_to(stream, backup[1], end)]
    if not backups:
        return Coverage(restorable)
    backup_before_since = _backup_before(repository, cluster_id, since, backups)
    first_backup = backup_before_since or _oldest_with_stream(stream, backups)
    entry, manifest = first_backup
    parts, gaps = _split(stream, manifest.last, _way(stream, manifest.last, end))
    gaps = [gap._replace(began=stream.instant(gap.after), ended=stream.instant(gap.last + 1)) for gap in gaps]
    gaps = [gap for gap in gaps if since.has_come(gap.last, gap.ended or inf)]
    following = (next((later for _, later in backups if later.last >= gap.last), None) for gap in gaps)
    return Coverage(
        end._replace(entry=entry, manifest=manifest, stream=stream, parts=tuple(parts)),
        tuple(gaps),
        tuple(dict.fromkeys(filter(None, following))),
        0 if backup_before_since else backups.index(first_backup),
    )


def earliest(repository: BackupRepository, cluster_id: str, since: Point = END) -> Moment:
    """Return the chain to the latest transaction from the oldest backup that the stream continues without a gap.

    With `since`, the backup is no older than that point needs. Raises NoBackupBeforeRestorePoint, UsageError, UnknownFact.
    """
    latest = search.find(repository, END, cluster_id)
    chain_to_since = None
    if since != END:
        with suppress(search.TooEarly):
            chain_to_since = search.find(repository, since, cluster_id)
    oldest_name = chain_to_since.entry.name if chain_to_since else ""
    stream = chain_to_since.stream if chain_to_since else replay.stream_of(repository, cluster_id)
    usable = repository.iter_undamaged_backups(
        repository.list_backups(),
        cluster_id,
        lambda e: oldest_name <= e.name < latest.entry.name and not e.drill_differed_at,
        stream.adopted,
    )
    older_backups = list(usable)
    for entry, manifest in reversed(older_backups):
        lineage = stream.histories(manifest).get(stream.history_of(latest.generation))
        spans = lineage.whole_way(manifest.last, latest.last) if lineage else None
        if lineage and spans:
            return latest._replace(entry=entry, manifest=manifest, stream=lineage, parts=tuple(spans))
    if chain_to_since and older_backups:  # a restore has discarded the transactions at `since`
        return earliest(repository, cluster_id)
    return latest


def _beyond_gap(end: Moment, stream: Stream, now: float) -> Moment:
    """Return the chain with the stream's last transaction as its end, even if a gap keeps a restore from reaching it."""
    newest = cutoff_search.target(stream, END) if end.gap else None
    if newest is None or newest.last <= end.last or stream.history_of(newest.generation) != stream.history_of(end.generation):
        return end
    instant = stream.instant(newest.last)
    age = now - (stream.still_at(newest.last) or instant or now - end.age)
    return end._replace(generation=newest.generation, last=newest.last, instant=instant, age=age, gap="")


def _is_in_history(stream: Stream, backup: Manifest, history: int) -> bool:
    """Whether a backup was made in this lineage, or is the adopted backup with which the lineage began."""
    if backup.cluster_id == stream.whose.cluster_id:
        return stream.history_of(backup.generation) == history
    return history in stream.whose.began and stream.whose.began[history].backup == backup.name


def _kept_until(stream: Stream, generation: int, end: Moment) -> float:
    """Return a generation's last zxid that its descendants up to `end` have kept. A restore may have discarded the rest."""
    kept = inf
    later = end.generation
    while later > generation:
        began = stream.whose.began.get(later)
        if began is None or not began.parent:
            break
        kept = min(kept, began.zxid)
        later = began.parent
    return kept


def _leads_to(stream: Stream, backup: Manifest, end: Moment) -> bool:
    """Whether the data at `end` descends from this backup, even across a gap."""
    is_adopted = backup.cluster_id != stream.whose.cluster_id
    is_kept = is_adopted or backup.last <= _kept_until(stream, backup.generation, end)
    return is_kept and stream.way(backup.last, end.last) is not None


def _way(stream: Stream, begin: int, end: Moment) -> Iterator[Span]:
    """Yield the spans from `after_zxid` to `end`, without the transactions that a restore has discarded.

    Across a gap, `Stream.find_spans_between` may include such transactions.
    """
    for span in stream.way(begin, end.last) or ():
        kept = inf if span.is_gap else _kept_until(stream, stream.generation_of(span.last) or end.generation, end)
        last = int(min(span.last, kept))
        if span.after < last:
            yield Span(span.after, last)


def _backup_before(
    repository: BackupRepository, cluster_id: str, since: Point, backups: Sequence[BackupWithManifest]
) -> BackupWithManifest | None:
    """Return the newest of these backups from before `since`; None if `since` is `LATEST`, or if all backups are later."""
    if since != END:
        with suppress(search.TooEarly):
            name = search.find(repository, since, cluster_id).entry.name
            return next((backup for backup in reversed(backups) if backup[0].name <= name), None)
    return None


def _oldest_with_stream(stream: Stream, backups: Sequence[BackupWithManifest]) -> BackupWithManifest:
    """Return the oldest backup with a part of the stream between it and the next backup. Older backups outlive their stream."""
    for backup, (_, following) in pairwise(backups):
        last = backup[1].last
        later = (segment for segment in stream.segments if max(last, segment.after) < segment.last)
        if last < following.last and any(segment.after <= last or segment.last <= following.last for segment in later):
            return backup
    return backups[-1]


def _split(stream: Stream, begin: int, way: Iterator[Span]) -> tuple[list[Span], list[Gap]]:
    """Return the parts of the wanted spans that the stream has, and the gaps between these parts."""
    parts: list[Span] = []
    gaps: list[Gap] = []
    for span in way:
        reached = span.after
        while reached < span.last:
            if present := stream.reachable([Span(reached, span.last)]):
                parts += present
                reached = present[-1].last
                continue
            resumes = (segment.after for segment in stream.segments if reached < segment.after < segment.last)
            reached = min((span.last, *resumes))
            known = parts[-1].last if parts else begin
            if gaps and gaps[-1].after == known:  # the same gap goes on in another epoch
                gaps.pop()
            gaps.append(Gap(known, reached))
    return parts, gaps
