"""Keeps the stream's listing short: finds the expired segments, and merges many small segments into a few large ones.

Three voters write about 29,000 segments a day, and S3 lists 1,000 keys in each answer.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby

from zkboot.backup.catalogue import BackupEntry, has_all_acknowledged_writes
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.backup.retention import DAY_SECONDS
from zkboot.backup.store import ObjectListing
from zkboot.errors import Damaged
from zkboot.model import ClusterIdentity
from zkboot.steps import step
from zkboot.stream import replay, segments
from zkboot.stream.replay import Span
from zkboot.stream.segments import MERGED, Segment
from zkboot.zookeeper.file_formats import data_files

SETTLED = 3600.0  # by then, every server that has the segment's transactions has uploaded them
LONG = 8 << 20  # before compression


def outdated(
    listing: ObjectListing, prefix: str, days: float, backups: Sequence[tuple[BackupEntry, Manifest]], own: str | None
) -> tuple[str, ...]:
    """Return the keys of the segments that are older than `retention_days`, and that no restore to a later point needs.

    Such a restore begins with a backup. So all segments after the newest verified backup of that age are kept, or, if no backup
    is that old, all segments after the oldest backup. Without a verified backup, no segment of the own cluster expires.
    """
    limit = listing.listed_at - days * DAY_SECONDS
    keys: list[str] = []
    for cluster_id in {key.removeprefix(prefix).partition("/")[0] for key in listing.objects if key.startswith(prefix)}:
        verified = [
            (e, m) for e, m in backups if m.cluster_id == cluster_id and e.is_restorable and has_all_acknowledged_writes(e, m)
        ]
        if not verified and own in (None, cluster_id):
            continue
        older = [(m.generation, m.last) for e, m in verified if e.started_at <= limit]
        base = max(older) if older else min(((m.generation, m.last) for _, m in verified), default=None)
        for segment in segments.listed(listing.objects.items(), prefix, cluster_id, rests=True):
            if segment.written <= limit and (base is None or (segment.generation, segment.last) <= base):
                keys += _objects(segment, listing)
    return tuple(keys)


def _objects(segment: Segment, listing: ObjectListing) -> list[str]:
    """Return a segment's key, and the key of its marker if the segment was found damaged."""
    return [key for key in (segment.key, segment.key + replay.DAMAGED) if key in listing.objects]


def merge_small(repository: BackupRepository, cluster_id: str, confirm: Callable[[], None], tell: Callable[[str], None]) -> None:
    """Merge the small segments of a cluster. `confirm_lease` raises if this node no longer has the lease.

    A merged segment is written before the small segments are deleted, and segments may overlap, so the merge can be interrupted
    at any time. A reader whose listing is outdated then lists the stream again (`replay.Stream`). Raises UnknownFact.
    """
    store = repository.store
    prefix = repository.stream_prefix
    listing = store.list(f"{prefix}{cluster_id}/")
    listed = list(segments.listed(listing.objects.items(), prefix, cluster_id))
    small = sorted(s for s in listed if s.server_id != MERGED and is_within_epoch(s) and listing.listed_at - s.written > SETTLED)
    merged = 0
    for generation, some in groupby(small, lambda segment: segment.generation):
        of_generation = list(some)
        left = deque(sorted(of_generation, key=lambda segment: segment.last))
        for run in runs(of_generation):
            of_run = deque(_taken(left, run.last))
            for after, last, payloads in _pieces(replay.Stream(store, of_run), run):
                confirm()
                key = segments.key_of(prefix, ClusterIdentity(cluster_id, generation), after, last, MERGED)
                with step("write merged segment"):
                    store.put(key, segments.pack(map(data_files.encode_record, payloads)))
                parts = list(_taken(of_run, last))
                with step("delete merged parts"):
                    store.delete_all([name for part in parts for name in _objects(part, listing)])
                merged += len(parts)
    if merged:
        tell(f"merged {merged} segments of the stream")


def _taken(left: deque[Segment], last: int) -> Iterator[Segment]:
    """Remove and yield the segments that end at or before `last_zxid`. `remaining` is sorted by the segments' ends."""
    while left and left[0].last <= last:
        yield left.popleft()


def is_within_epoch(segment: Segment) -> bool:
    """Whether a segment begins and ends in one epoch. Other segments show which zxid an epoch follows, and are never merged."""
    return segment.after >> 32 == segment.last >> 32


def runs(found: Iterable[Segment]) -> Iterator[Span]:
    """Yield the spans of transactions that these segments cover without a gap."""
    run: Span | None = None
    for segment in found:
        if run is not None and segment.after <= run.last and segment.after >> 32 == run.last >> 32:
            run = Span(run.after, max(run.last, segment.last))
            continue
        if run is not None:
            yield run
        run = Span(segment.after, segment.last)
    if run is not None:
        yield run


def _pieces(stream: replay.Stream, run: Span) -> Iterator[tuple[int, int, list[bytes]]]:
    """Yield a span's transactions in batches of about `MERGED_SEGMENT_BYTES`: the zxid before, the last zxid, and the payloads.

    The batches end before a transaction that is damaged in every segment, so that the damaged segments stay as they are.
    """
    after = last = run.after
    size = 0
    payloads: list[bytes] = []
    try:
        for record in stream.records([run]):
            payloads.append(record.payload)
            last = record.zxid
            size += len(record.payload)
            if size >= LONG or len(payloads) == segments.MOST:
                yield after, last, payloads
                after = last
                size = 0
                payloads = []
    except Damaged:
        pass
    if payloads:
        yield after, last, payloads
