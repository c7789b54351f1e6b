"""Builds a restore chain through the log tails that members uploaded at shutdown.

A log tail may hold proposals that were never committed, so `search` ignores log tails. They count only up to a transaction that
the caller knows from elsewhere, such as a shutdown report.
"""

from collections.abc import Container, Iterable, Iterator
from itertools import islice

from zkboot.backup.repository import BackupRepository, BackupWithManifest
from zkboot.stream import replay
from zkboot.stream.point_in_time import Moment
from zkboot.stream.replay import Stream
from zkboot.stream.segments import MERGED


def reaching(repository: BackupRepository, cluster_id: str, last: int) -> Moment | None:
    """Return the chain that ends exactly with a zxid that a stopped member has reported; None if the bucket lacks a part."""
    listing = repository.list_backups()

    def list_candidates(adopted: Container[str] = ()) -> Iterator[BackupWithManifest]:
        usable = repository.iter_undamaged_backups(listing, cluster_id, lambda entry: entry.drill_differed_at is None, adopted)
        return (backup for backup in usable if backup[1].last <= last)

    # Listing the whole stream is slow, and mostly the newest backup and the segments after it are enough.
    if newest := list(islice(list_candidates(), 1)):
        stream = replay.stream_of(repository, cluster_id, newest[0][1], rests=True)
        if chain := _build_gapless_chain(newest, stream, last, listing.listed_at):
            return chain
    stream = replay.stream_of(repository, cluster_id, rests=True)
    return _build_gapless_chain(list_candidates(stream.adopted), stream, last, listing.listed_at)


def _build_gapless_chain(backups: Iterable[BackupWithManifest], stream: Stream, last: int, now: float) -> Moment | None:
    """Return the chain from the first of these backups that the stream continues to `last_zxid` without a gap."""
    for entry, manifest in backups:
        lineage = stream.leading(manifest, last)
        if lineage is None:
            continue
        spans = tuple(lineage.way(manifest.last, last) or ())
        uploads = (
            segment for segment in lineage.segments if segment.after <= last <= segment.last and segment.server_id != MERGED
        )
        timestamp = lineage.instant(last)
        current_at = max(entry.complete_as_of, lineage.last_sent(uploads) or timestamp or 0.0)
        generation = lineage.generation_of(last) if spans else manifest.generation
        return Moment(entry, manifest, generation, last, timestamp, now - current_at, "", lineage, spans)
    return None
