"""Builds a restore chain through the log tails that members uploaded at shutdown.

A log tail may hold proposals that were never committed, so `search` uses only the part that the bucket proves. Here a log
tail counts up to a transaction that the caller knows from elsewhere, such as a shutdown report.
"""

from zkboot.backup.catalogue import has_all_acknowledged_writes
from zkboot.backup.repository import BackupRepository
from zkboot.stream import reach
from zkboot.stream.point_in_time import RestoreChain, RestorePoint
from zkboot.stream.segments import Position


def find_chain_through_log_tails(repository: BackupRepository, cluster_id: str, last_zxid: int) -> RestoreChain | None:
    """Return the chain that ends exactly with a zxid that a stopped member has reported; None if the bucket lacks a part."""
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
