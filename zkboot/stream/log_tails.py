"""Finds the log tails that members uploaded at an orderly end, and builds a restore chain through them.

A log tail may hold proposals that were never committed, so `search` uses only the part that the bucket proves. Here a log
tail counts up to a transaction that the caller knows from elsewhere, such as a shutdown report.
"""

from contextlib import suppress

from zkboot.backup.catalogue import has_all_acknowledged_writes
from zkboot.backup.repository import BackupRepository
from zkboot.errors import AccessDenied
from zkboot.model import ClusterIdentity, StreamEnds
from zkboot.stream import reach, segments
from zkboot.stream.listing import list_segments_near
from zkboot.stream.point_in_time import RestoreChain, RestorePoint
from zkboot.stream.segments import Position


def list_stream_ends(repository: BackupRepository, identity: ClusterIdentity, after_zxid: int) -> StreamEnds:
    """Return where a generation's segments and log tails end, as far as they go beyond `after_zxid`. Raises UnknownFact.

    A role without rights for the stream finds nothing, and has uploaded nothing either.
    """
    listed: list[segments.Segment] = []
    if repository.stream_enabled:
        with suppress(AccessDenied):
            listed = list_segments_near(repository, identity, after_zxid)
    later = [segment for segment in listed if segment.last_zxid > max(segment.after_zxid, after_zxid)]
    return StreamEnds(
        max((segment.last_zxid for segment in later if not segment.is_log_tail), default=0),
        frozenset(segment.last_zxid for segment in later if segment.is_log_tail),
    )


def has_stream(repository: BackupRepository, identity: ClusterIdentity, near_zxid: int) -> bool:
    """Whether the bucket has a segment of that generation. The short listing near a zxid mostly tells. Raises UnknownFact."""
    start_key = segments.build_listing_start_key(repository.stream_prefix, identity, near_zxid)
    folder = f"{start_key.rpartition('/')[0]}/"
    return repository.stream_enabled and any(repository.store.list(folder, after).objects for after in (start_key, ""))


def find_chain_through_log_tails(repository: BackupRepository, cluster_id: str, last_zxid: int) -> RestoreChain | None:
    """Return the chain that ends exactly with the last zxid of a stopped member's log; None if the bucket lacks a part."""
    listing = repository.list_backups()
    restore_point = RestorePoint(zxid=last_zxid + 1)
    for backups, listed in reach.list_backups_with_stream(repository, listing, cluster_id, restore_point, include_log_tails=True):
        stream = listed.with_log_tails_cut_at(last_zxid)
        for entry, manifest in backups:
            if lineage := stream.find_lineage_reaching(manifest, last_zxid):
                spans = lineage.find_spans_between(manifest.last, last_zxid) or ()
                return reach.build_chain((entry, manifest), lineage, spans, listing.listed_at)
            end = Position(max([manifest.generation, *stream.metadata.lineage_markers]), last_zxid)
            if has_all_acknowledged_writes(entry, manifest) and reach.find_route(stream, manifest, end):
                break  # the gap comes after this backup, so no older backup gets past it
    return None
