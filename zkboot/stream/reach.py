"""Says how far the stream reaches from a backup. Every `RestoreChain` is made here, so its end, generation and age always agree.

1. `list_backups_with_stream` gives the backups to try, with as much of the stream's listing as they need.
2. `find_route` says whether a transaction descends from a backup, and through which spans.
3. `build_chain` makes the chain of the spans that the bucket has. `cut_at` moves a chain's end, and `start_at` its beginning.
"""

from collections.abc import Container, Iterable, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from zkboot.backup.catalogue import Catalogue
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository, BackupWithManifest
from zkboot.errors import UnknownFact, UnreadableObject
from zkboot.stream import lineage_markers, replay, segments
from zkboot.stream.point_in_time import RestoreChain, RestorePoint
from zkboot.stream.replay import Stream
from zkboot.stream.segment_reader import Span
from zkboot.stream.segments import Position


class Route(NamedTuple):
    """The transactions between a backup and one of its descendants. The bucket may lack some of them."""

    stream: Stream  # only the segments of the descendant's lineage
    spans: list[Span]


def list_backups_with_stream(
    repository: BackupRepository,
    listing: Catalogue,
    cluster_id: str,
    restore_point: RestorePoint,
    *,
    allow_failed_drill: bool = False,
    include_log_tails: bool = False,
) -> Iterator[tuple[Iterable[BackupWithManifest], Stream]]:
    """Yield the newest backup before the restore point with the stream after it, and then all such backups with the whole stream.

    The first answer is mostly enough, and its cost does not grow with the age of the bucket. Raises UnknownFact.
    """

    def iter_candidates(adopted: Container[str] = ()) -> Iterator[BackupWithManifest]:
        backups = repository.iter_undamaged_backups(
            listing,
            cluster_id,
            lambda entry: restore_point.may_be_after_backup(entry) and (allow_failed_drill or entry.drill_differed_at is None),
            adopted,
        )
        return (backup for backup in backups if restore_point.is_after_backup(*backup))

    candidates = iter_candidates()
    neighbours: list[Manifest] = []
    if newest := next(candidates, None):
        since_backup = newest[1]
        neighbours = [since_backup, *_find_next_backup(repository, listing, since_backup)]
        if segments.is_early_in_epoch(since_backup.last):  # the previous backup may spare the listing of the whole generation
            with suppress(UnknownFact):
                previous = next(candidates, newest)[1]
                if previous.generation == since_backup.generation and previous.last < since_backup.last:
                    since_backup = previous
        yield [newest], replay.list_stream(repository, cluster_id, since_backup, include_log_tails, neighbours)
    stream = replay.list_stream(repository, cluster_id, None, include_log_tails, neighbours)
    yield iter_candidates(stream.adopted_backup_names), stream


def _find_next_backup(repository: BackupRepository, listing: Catalogue, backup: Manifest) -> list[Manifest]:
    """Return a list with the same cluster's next backup, or an empty list."""
    later = listing._replace(entries=tuple(entry for entry in reversed(listing.entries) if entry.name > backup.name))
    return [manifest for _, manifest in islice(repository.iter_undamaged_backups(later, backup.cluster_id), 1)]


def find_route(stream: Stream, backup: Manifest, end: Position) -> Route | None:
    """Return the route from a backup to `end`; None if `end` is of another lineage, or does not descend from the backup."""
    lineage = stream.split_by_lineage(backup).get(stream.find_lineage(end.generation))
    if lineage is None or (spans := lineage.find_spans_between(backup.last, end.zxid, end.generation)) is None:
        return None
    # Across a gap, only the lineage markers show what a restore has discarded.
    if any(span.is_gap for span in spans) and backup.cluster_id == stream.metadata.cluster_id:
        kept_zxids = lineage_markers.find_kept_zxids(end.generation, stream.metadata.lineage_markers)
        if backup.last > kept_zxids.get(backup.generation, 0):
            return None
    return Route(lineage, spans)


def build_chain(
    backup: BackupWithManifest, stream: Stream, spans: Sequence[Span], now: float, end: Position | None = None
) -> RestoreChain:
    """Return the chain of a backup and these spans, which the stream has. `now` is the time of S3's clock.

    `end` names the generation that had the data, if the chain ends there. Otherwise it is the generation that made the data.
    """
    entry, manifest = backup
    last_zxid = spans[-1].last_zxid if spans else manifest.last
    generation = manifest.generation
    if spans:
        generation = end.generation if end and end.zxid == last_zxid else stream.find_generation(last_zxid)
    uploaded_at = timestamp = None
    try:
        uploaded_at = stream.read_last_time_current(last_zxid)
        timestamp = stream.read_timestamp(last_zxid)
    except UnreadableObject:
        if spans:  # otherwise the backup has all the data, and its own time counts
            raise
    if not spans or timestamp is None:
        current_at = max(entry.complete_as_of, uploaded_at or 0.0)
    else:  # a leader whose clock is ahead must not make the data look younger than its upload
        current_at = uploaded_at or min(timestamp, stream.find_first_upload_time(last_zxid))
    age = max(now - current_at, 0.0)  # the stream is listed after `now`, so it may have a later upload
    return RestoreChain(entry, manifest, generation, last_zxid, timestamp, age, "", stream, tuple(spans), now)


def make_backup_only_chain(repository: BackupRepository, backup: BackupWithManifest, now: float) -> RestoreChain:
    """Return the chain that ends with a backup which an operator has named. The stream is not read."""
    return build_chain(backup, Stream(repository.store, ()), (), now)


def cut_at(chain: RestoreChain, last_zxid: int, gap_reason: str) -> RestoreChain:
    """Return the chain up to one of its transactions, with the generation, the time and the age of that transaction."""
    spans = [Span(span.after_zxid, min(span.last_zxid, last_zxid)) for span in chain.spans if span.after_zxid < last_zxid]
    shorter = build_chain((chain.entry, chain.manifest), chain.stream, spans, chain.listed_at)
    return shorter._replace(gap_reason=gap_reason, warning=chain.warning)


def start_at(chain: RestoreChain, backup: BackupWithManifest, stream: Stream, spans: Iterable[Span]) -> RestoreChain:
    """Return the chain with the same end that begins with an earlier backup."""
    return chain._replace(entry=backup[0], manifest=backup[1], stream=stream, spans=tuple(spans))
