"""Builds a restore chain through the log tails that members uploaded at shutdown.

A log tail may hold proposals that were never committed, so `search` ignores log tails. They count only up to a transaction that
the caller knows from elsewhere, such as a shutdown report.
"""

from collections.abc import Container, Iterable, Iterator
from itertools import islice

from zkboot.backup.repository import BackupRepository, BackupWithManifest
from zkboot.stream import replay
from zkboot.stream.point_in_time import RestoreChain
from zkboot.stream.replay import Stream
from zkboot.stream.segments import MERGED_SERVER_ID


def find_chain_through_log_tails(repository: BackupRepository, cluster_id: str, last_zxid: int) -> RestoreChain | None:
    """Return the chain that ends exactly with a zxid that a stopped member has reported; None if the bucket lacks a part."""
    listing = repository.list_backups()

    def list_candidates(adopted: Container[str] = ()) -> Iterator[BackupWithManifest]:
        usable = repository.iter_undamaged_backups(listing, cluster_id, lambda entry: entry.drill_differed_at is None, adopted)
        return (backup for backup in usable if backup[1].last <= last_zxid)

    # Listing the whole stream is slow, and mostly the newest backup and the segments after it are enough.
    if newest := list(islice(list_candidates(), 1)):
        stream = replay.list_stream(repository, cluster_id, newest[0][1], include_log_tails=True)
        if chain := _build_gapless_chain(newest, stream, last_zxid, listing.listed_at):
            return chain
    stream = replay.list_stream(repository, cluster_id, include_log_tails=True)
    return _build_gapless_chain(list_candidates(stream.adopted_backup_names), stream, last_zxid, listing.listed_at)


def _build_gapless_chain(
    backups: Iterable[BackupWithManifest], stream: Stream, last_zxid: int, now: float
) -> RestoreChain | None:
    """Return the chain from the first of these backups that the stream continues to `last_zxid` without a gap."""
    for entry, manifest in backups:
        lineage = stream.find_lineage_reaching(manifest, last_zxid)
        if lineage is None:
            continue
        spans = tuple(lineage.find_spans_between(manifest.last, last_zxid) or ())
        uploads = (
            segment
            for segment in lineage.segments
            if segment.after_zxid <= last_zxid <= segment.last_zxid and segment.server_id != MERGED_SERVER_ID
        )
        timestamp = lineage.read_timestamp(last_zxid)
        current_at = max(entry.complete_as_of, lineage.read_latest_upload_time(uploads) or timestamp or 0.0)
        generation = lineage.find_generation(last_zxid) if spans else manifest.generation
        return RestoreChain(entry, manifest, generation, last_zxid, timestamp, now - current_at, "", lineage, spans)
    return None
