"""Keeps the stream's listing short: finds the expired segments, and merges many small segments into a few large ones.

Three voters write about 29,000 segments a day, and S3 lists 1,000 keys in each answer.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import groupby

from zkboot.backup.catalogue import BackupEntry, has_all_acknowledged_writes
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.backup.retention import DAY_SECONDS
from zkboot.backup.store import ObjectListing
from zkboot.model import ClusterIdentity
from zkboot.steps import step
from zkboot.stream import replay, segment_reader, segments
from zkboot.stream.listing import DAMAGED_MARKER_SUFFIX
from zkboot.stream.segment_reader import Span
from zkboot.stream.segments import MERGED_SERVER_ID, Position, Segment
from zkboot.zookeeper.file_formats import data_files
from zkboot.zxids import epoch_of

MERGE_AFTER_SECONDS = 3600.0  # by then, every server that has the segment's transactions has uploaded them
MERGED_SEGMENT_BYTES = 8 << 20  # before compression


def find_expired_segment_keys(
    listing: ObjectListing,
    prefix: str,
    retention_days: float,
    backups: Sequence[tuple[BackupEntry, Manifest]],
    own_cluster_id: str | None,
    kept_zxids: Mapping[int, int] = {},
) -> tuple[str, ...]:
    """Return the keys of the own cluster's segments that are older than `retention_days`, and that no later restore point needs.

    Such a restore begins with a backup. So all segments after the newest verified backup of that age are kept, or, if no backup
    is that old, all segments after the oldest backup. Without a verified backup, no segment expires.

    If a restore has gone back to before that backup, the segments that lead past it to the present data are kept too.
    `kept_zxids` is the result of `lineage_markers.find_kept_zxids` for the present generation.
    """
    expiry_time = listing.listed_at - retention_days * DAY_SECONDS
    verified = [
        (entry, Position(manifest.generation, manifest.last))
        for entry, manifest in backups
        if manifest.cluster_id == own_cluster_id and entry.is_restorable and has_all_acknowledged_writes(entry, manifest)
    ]
    if not verified or own_cluster_id is None:
        return ()
    oldest_end = min(end for _, end in verified)
    base_backup_end = max((end for entry, end in verified if entry.started_at <= expiry_time), default=oldest_end)
    ancestor_ends = (end for _, end in verified if end <= base_backup_end and end.zxid <= kept_zxids.get(end.generation, -1))
    ancestor_end = max(ancestor_ends, default=Position(0, 0))

    def leads_to_present(segment: Segment) -> bool:
        # The seed of a discarded generation may have been the only server to upload transactions of the generation before.
        generation = max((ancestor for ancestor in kept_zxids if ancestor <= segment.generation), default=0)
        return segment.after_zxid < kept_zxids.get(generation, 0)

    return tuple(
        key
        for segment in segments.parse_segment_keys(listing.objects.items(), prefix, own_cluster_id, include_log_tails=True)
        if segment.written_at <= expiry_time and segment.end <= base_backup_end
        if segment.end <= ancestor_end or not leads_to_present(segment)
        for key in _list_segment_and_marker_keys(segment, listing)
    )


def _list_segment_and_marker_keys(segment: Segment, listing: ObjectListing) -> list[str]:
    """Return a segment's key, and the key of its marker if the segment was found damaged."""
    return [key for key in (segment.key, segment.key + DAMAGED_MARKER_SUFFIX) if key in listing.objects]


def merge_small_segments(
    repository: BackupRepository, cluster_id: str, confirm_lease: Callable[[], None], log: Callable[[str], None]
) -> None:
    """Merge the small segments of a cluster. `confirm_lease` raises if this node no longer has the lease.

    A merged segment is written before the small segments are deleted, and segments may overlap, so the merge can be interrupted
    at any time. A reader whose listing is outdated then lists the stream again (`replay.Stream`). Raises UnknownFact.
    """
    store = repository.store
    prefix = repository.stream_prefix
    listing = store.list(f"{prefix}{cluster_id}/")
    all_segments = list(segments.parse_segment_keys(listing.objects.items(), prefix, cluster_id))
    mergeable = sorted(
        segment
        for segment in all_segments
        if segment.server_id != MERGED_SERVER_ID
        and is_within_epoch(segment)
        and segment.key + DAMAGED_MARKER_SUFFIX not in listing.objects
        and listing.listed_at - segment.written_at > MERGE_AFTER_SECONDS
    )
    merged_count = 0
    for generation, group in groupby(mergeable, lambda segment: segment.generation):
        of_generation = list(group)
        remaining = deque(sorted(of_generation, key=lambda segment: segment.last_zxid))
        for run in find_contiguous_spans(of_generation):
            of_run = deque(_pop_segments_up_to(remaining, run.last_zxid))
            for after_zxid, last_zxid, payloads in _read_merged_batches(repository, of_run, run, log):
                confirm_lease()
                key = segments.build_segment_key(
                    prefix, ClusterIdentity(cluster_id, generation), after_zxid, last_zxid, MERGED_SERVER_ID
                )
                with step("write merged segment"):
                    store.put(key, segments.encode_segment(map(data_files.encode_record, payloads)))
                replaced = list(_pop_segments_up_to(of_run, last_zxid))
                with step("delete merged parts"):
                    store.delete_all([part.key for part in replaced])
                merged_count += len(replaced)
    if merged_count:
        log(f"merged {merged_count} segments of the stream")


def _pop_segments_up_to(remaining: deque[Segment], last_zxid: int) -> Iterator[Segment]:
    """Remove and yield the segments that end at or before `last_zxid`. `remaining` is sorted by the segments' ends."""
    while remaining and remaining[0].last_zxid <= last_zxid:
        yield remaining.popleft()


def is_within_epoch(segment: Segment) -> bool:
    """Whether a segment begins and ends in one epoch. Other segments show which zxid an epoch follows, and are never merged."""
    return epoch_of(segment.after_zxid) == epoch_of(segment.last_zxid)


def find_contiguous_spans(sorted_segments: Iterable[Segment]) -> Iterator[Span]:
    """Yield the spans of transactions that these segments cover without a gap."""
    for after_zxid, run in groupby(segments.join_segments(sorted_segments), lambda joined: joined[0]):
        yield Span(after_zxid, max(segment.last_zxid for _, segment in run))


def _read_merged_batches(
    repository: BackupRepository, parts: Iterable[Segment], run: Span, log: Callable[[str], None]
) -> Iterator[tuple[int, int, list[bytes]]]:
    """Yield a span's transactions in batches of about `MERGED_SEGMENT_BYTES`: the zxid before, the last zxid, and the payloads.

    The batches end before a transaction that is damaged in every segment. Those segments are marked, so that the listing
    shows the gap, and the next merge continues after it.
    """
    after_zxid = last_zxid = run.after_zxid
    size = 0
    payloads: list[bytes] = []
    try:
        for record in replay.Stream(repository.store, parts).read_records([run]):
            payloads.append(record.payload)
            last_zxid = record.zxid
            size += len(record.payload)
            if size >= MERGED_SEGMENT_BYTES or len(payloads) == segments.MAX_SEGMENT_TRANSACTIONS:
                yield after_zxid, last_zxid, payloads
                after_zxid = last_zxid
                size = 0
                payloads = []
    except segment_reader.DamagedStream as damage:
        log(f"WARNING: {damage}")
        damage.mark_segments_damaged(repository)
    if payloads:
        yield after_zxid, last_zxid, payloads
