"""Finds which of a cluster's past transactions the bucket has, and which it lacks.

A restore needs a stream without a gap (`zkboot.stream.search`). `zkboot history` reads whatever is there, and names the gaps.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from copy import copy
from itertools import pairwise
from math import inf
from typing import NamedTuple, TypeVar

from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository, BackupWithManifest
from zkboot.errors import UnreadableObject, ZkbootError
from zkboot.stream import cutoff_search, reach, replay, search, segment_reader
from zkboot.stream.point_in_time import LATEST, RestoreChain, RestorePoint, describe_gap
from zkboot.stream.replay import Stream
from zkboot.stream.segment_reader import Span
from zkboot.stream.segments import Position

T = TypeVar("T")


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
    backups_of_gaps: tuple[Manifest, ...] = ()  # the backups within each gap and the first one after it, oldest first
    unread_backup_count: int = 0  # the backups before the chain's backup; 0 with `since`
    unrelated_backup_names: tuple[str, ...] = ()  # the undamaged backups from which the chain's end does not descend


def find_stream_coverage(repository: BackupRepository, cluster_id: str, since: RestorePoint = LATEST) -> StreamCoverage:
    """Return the readable past from `since` on, or else as far back as the stream reaches.

    Raises NoBackupBeforeRestorePoint, UsageError, UnknownFact.
    """
    restorable = search.find_restore_chain(repository, LATEST, cluster_id)
    end = _extend_past_gap(restorable)
    routes, unread_names = _find_routes_to(repository, cluster_id, end, since)
    if not routes:
        return StreamCoverage(restorable)
    backups = list(routes)
    stream = routes[backups[0]].stream
    if since == LATEST:
        first_backup = _find_oldest_backup_with_stream(stream, backups)
    else:
        first_backup = _find_backup_before(repository, cluster_id, since, backups) or backups[0]
    spans, gaps = _split_into_spans_and_gaps(stream, first_backup[1].last, routes[first_backup].spans)
    gaps = [
        gap._replace(began_at=stream.read_timestamp(gap.after_zxid), ended_at=stream.read_timestamp(gap.last_zxid + 1))
        for gap in gaps
    ]
    gaps = [gap for gap in gaps if since.is_reached_at(gap.last_zxid, gap.ended_at or inf)]
    of_gaps = {manifest for gap in gaps for manifest in _iter_backups_of_gap(backups, gap)}
    related_names = {*unread_names, *(entry.name for entry, _ in backups)}
    return StreamCoverage(
        reach.start_at(end, first_backup, stream, spans),
        tuple(gaps),
        tuple(manifest for _, manifest in backups if manifest in of_gaps),
        len(unread_names) + backups.index(first_backup) if since == LATEST else 0,
        tuple(
            entry.name for entry in repository.list_backups().entries if entry.name not in related_names and not entry.damaged_at
        ),
    )


def find_since_after_unreadable(repository: BackupRepository, cluster_id: str, unreadable_name: str) -> RestorePoint | None:
    """Return an early zxid whose coverage needs only readable backups after the named one; None if no such zxid is known.

    A lifecycle rule archives all backups of some age, so the later backups are tried too, newest first.
    """
    readable: list[BackupWithManifest] = []
    with suppress(ZkbootError):
        listing = repository.list_backups()
        for entry, manifest in repository.iter_undamaged_backups(listing, cluster_id, lambda entry: entry.name > unreadable_name):
            next(repository.read_tarball(entry.name), b"")
            readable.insert(0, (entry, manifest))
    with suppress(ZkbootError):
        for _, manifest in readable:
            since = RestorePoint(hex(manifest.last + 1), zxid=manifest.last + 1)
            if find_stream_coverage(repository, cluster_id, since).chain.entry.name >= readable[0][0].name:
                return since
    return None


def find_longest_chain(repository: BackupRepository, cluster_id: str, since: RestorePoint = LATEST) -> RestoreChain:
    """Return the chain to the latest transaction from the oldest backup that the stream continues without a gap.

    With `since`, the backup is no older than that point needs. Raises NoBackupBeforeRestorePoint, UsageError, UnknownFact.
    """
    latest = search.find_restore_chain(repository, LATEST, cluster_id)
    routes, _ = _find_routes_to(repository, cluster_id, latest, since)
    gapless = [backup for backup, (stream, spans) in routes.items() if stream.truncate_at_first_gap(spans) == spans]
    if not gapless:
        return latest
    first_backup = _find_backup_before(repository, cluster_id, since, gapless) or gapless[0]
    return reach.start_at(latest, first_backup, *routes[first_backup])


def read_around_damage(repository: BackupRepository, read: Callable[[BackupRepository], T]) -> T:
    """Return the result of `read`. If it meets damaged segments, it begins again, and then sees a gap in their place."""
    while True:
        try:
            return read(repository)
        except segment_reader.DamagedStream as damage:
            if repository.unmarked_damaged_keys.issuperset(damage.keys):
                raise
            repository = copy(repository)
            repository.unmarked_damaged_keys |= set(damage.keys)


def _extend_past_gap(chain: RestoreChain) -> RestoreChain:
    """Return the chain with the last transaction of its lineage as its end, even if a gap keeps a restore from reaching it."""
    newest = cutoff_search.find_cutoff(chain.stream, LATEST) if chain.gap_reason else None
    if newest is None or newest.last_zxid <= chain.last_zxid:
        return chain
    end = Position(newest.generation, newest.last_zxid)
    spans = [Span(chain.last_zxid, end.zxid)]
    extended = reach.build_chain((chain.entry, chain.manifest), chain.stream, spans, chain.listed_at, end)
    return extended._replace(gap_reason=describe_gap(end.zxid, newest.gap_end_zxid), warning=chain.warning)


def _find_routes_to(
    repository: BackupRepository, cluster_id: str, end: RestoreChain, since: RestorePoint
) -> tuple[dict[BackupWithManifest, reach.Route], list[str]]:
    """Return the backups from which the end of a chain descends, even across a gap, with their routes. The oldest is first.

    The search ends at a manifest that S3 refuses, and the second result names the backups that are left unread. Raises
    UnreadableObject if the past from `since` on may need them.
    """
    listing = repository.list_backups()
    usable = repository.iter_undamaged_backups(
        listing,
        cluster_id,
        lambda entry: entry.name <= end.entry.name and not entry.drill_differed_at,
        end.stream.adopted_backup_names,
    )
    backups: list[BackupWithManifest] = []
    refusal = None
    try:
        for backup in usable:
            backups.insert(0, backup)
    except UnreadableObject as error:
        refusal = error
    stream = replay.list_stream(repository, cluster_id, known_backups=[manifest for _, manifest in backups])
    end_position = Position(end.generation, end.last_zxid)
    routes = {backup: route for backup in backups if (route := reach.find_route(stream, backup[1], end_position))}
    if refusal is None:
        return routes, []
    if not routes:
        raise refusal
    (_, oldest), route = next(iter(routes.items()))
    if since == LATEST:
        needs_older = any(segment.after_zxid < min(segment.last_zxid, oldest.last) for segment in route.stream.segments)
    else:
        needs_older = _find_backup_before(repository, cluster_id, since, list(routes)) is None
    if needs_older:
        raise refusal.with_way_around(f"to see only the later changes, repeat your command with --since {oldest.last + 1:#x}")
    return routes, [entry.name for entry in listing.entries if entry.name < backups[0][0].name and not entry.damaged_at]


def _find_backup_before(
    repository: BackupRepository, cluster_id: str, since: RestorePoint, backups: Sequence[BackupWithManifest]
) -> BackupWithManifest | None:
    """Return the newest of these backups from before `since`; None if `since` is `LATEST`, or if no backup is known to be."""
    if since != LATEST:
        with suppress(search.NoBackupBeforeRestorePoint, UnreadableObject):
            name = search.find_restore_chain(repository, since, cluster_id).entry.name
            return next((backup for backup in reversed(backups) if backup[0].name <= name), None)
    return None


def _iter_backups_of_gap(backups: Sequence[BackupWithManifest], gap: StreamGap) -> Iterator[Manifest]:
    """Yield the backups that end within a gap, and then the first backup that has the whole gap."""
    for _, manifest in backups:
        if manifest.last > gap.after_zxid:
            yield manifest
        if manifest.last >= gap.last_zxid:
            return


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
    stream: Stream, after_zxid: int, wanted_spans: Iterable[Span]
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
