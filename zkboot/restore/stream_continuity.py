"""Finds from a listing of the bucket how far the stream continues a backup, and where transactions are missing."""

from collections.abc import Sequence
from typing import NamedTuple

from zkboot.backup.catalogue import Catalogue
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.errors import DamagedData
from zkboot.model import ClusterIdentity
from zkboot.stream import replay, segments
from zkboot.stream.point_in_time import describe_gap
from zkboot.stream.search import UPLOAD_GRACE_SECONDS
from zkboot.stream.segments import Segment
from zkboot.text import format_duration
from zkboot.zxids import epoch_start_of

SIZE_SAMPLE_SEGMENTS = 8  # segments that are read to estimate the size of many
STALE_AFTER_SECONDS = 600.0  # each voter uploads at least an empty segment each minute


class StreamExtent(NamedTuple):
    """How far the stream continues a backup without a gap."""

    last_zxid: int  # the last transaction that the backup and the stream have without a gap
    age_seconds: float | None  # since a member last confirmed that zxid as its newest; None if no member did within an hour
    gap_end_zxid: int | None = None  # the stream has later transactions, but lacks those up to this zxid

    @property
    def gap_reason(self) -> str:
        """The reason why a new backup is needed; "" if the stream is continuous and current."""
        if self.gap_end_zxid is not None:
            return describe_gap(self.last_zxid, self.gap_end_zxid)
        if self.age_seconds is None:
            return f"the stream has nothing after 0x{self.last_zxid:x}"
        return (
            f"the stream ends at 0x{self.last_zxid:x}, {format_duration(self.age_seconds)} ago"
            if self.age_seconds > STALE_AFTER_SECONDS
            else ""
        )

    def format_status_line(self) -> str:
        if self.gap_reason:
            return f"{self.gap_reason}: a new backup is due"
        return (
            f"the stream goes on from the newest verified one to 0x{self.last_zxid:x}, "
            f"{format_duration(self.age_seconds or 0.0)} ago"
        )


def find_extent_after_newest_backup(repository: BackupRepository, listing: Catalogue) -> StreamExtent | None:
    """Return how far the stream continues the newest verified backup. Raises UnknownFact.

    The result is None if there is no such backup, if it was made just now, or if the stream is off.
    """
    newest = listing.newest_verified
    if not repository.stream_enabled or newest is None or listing.listed_at - newest.complete_as_of < UPLOAD_GRACE_SECONDS:
        return None
    try:
        manifest = repository.read_manifest(newest.name)
    except DamagedData:
        return None
    identity = ClusterIdentity(manifest.cluster_id, manifest.generation)
    return read_stream_extent(repository, identity, manifest.last)


def read_stream_extent(repository: BackupRepository, identity: ClusterIdentity, after_zxid: int) -> StreamExtent:
    """Return how far the stream of this generation goes on from `after_zxid`. Raises UnknownFact."""
    nearby, now = _list_segments_from(repository, identity, after_zxid)
    extent = compute_stream_extent(nearby, after_zxid, now)
    final_segments = replay.Stream(repository.store, (segment for segment in nearby if segment.last_zxid == extent.last_zxid))
    current_at = final_segments.read_last_time_current(extent.last_zxid) if final_segments.segments else None
    return extent if current_at is None else extent._replace(age_seconds=max(now - current_at, 0.0))


def _list_segments_from(repository: BackupRepository, identity: ClusterIdentity, after_zxid: int) -> tuple[list[Segment], float]:
    """Return the segments of this generation from `after_zxid` on, and the time of S3's clock.

    There may be many earlier segments, so the listing begins shortly before that zxid. The whole generation is listed only if no
    segment in the short listing has that zxid.
    """
    prefix = repository.stream_prefix
    folder = segments.build_segment_key(prefix, identity, 0, 0, 0).rpartition("/")[0] + "/"
    for start_zxid in (max(after_zxid - segments.MAX_SEGMENT_TRANSACTIONS, epoch_start_of(after_zxid)), 0):
        listing = repository.store.list(folder, segments.build_segment_key(prefix, identity, start_zxid, 0, 0))
        nearby = list(segments.parse_segment_keys(listing.objects.items(), prefix, identity.cluster_id))
        if any(segment.after_zxid <= after_zxid <= segment.last_zxid for segment in nearby):
            break
    return nearby, listing.listed_at


def compute_stream_extent(listed_segments: Sequence[Segment], after_zxid: int, now: float) -> StreamExtent:
    """Return how far these segments go on from `after_zxid` without a gap. `now` is the time of S3's clock."""
    covering = segments.select_covering_segments(listed_segments, after_zxid)
    last_zxid = covering[-1].last_zxid if covering else after_zxid
    current_at = segments.find_last_time_current(listed_segments, last_zxid)
    resume_zxids = [
        segment.after_zxid
        for segment in listed_segments
        if segment.after_zxid > last_zxid and now - segment.written_at > UPLOAD_GRACE_SECONDS
    ]
    return StreamExtent(last_zxid, None if current_at is None else max(now - current_at, 0.0), min(resume_zxids, default=None))


def estimate_stream_bytes(repository: BackupRepository, backup: Manifest) -> int:
    """Estimate how many bytes of log a restore makes of the stream after a backup. Raises DamagedData, UnknownFact."""
    store = repository.store
    identity = ClusterIdentity(backup.cluster_id, backup.generation)
    covering = segments.select_covering_segments(_list_segments_from(repository, identity, backup.last)[0], backup.last)
    sample = covering[:: max(len(covering) // SIZE_SAMPLE_SEGMENTS, 1)]
    sample_bytes = sum(len(segments.decompress_segment(store.get(segment.key) or b"", segment.key)) for segment in sample)
    return sample_bytes * len(covering) // max(len(sample), 1)
