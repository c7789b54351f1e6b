"""Reads what the keys of a stream say: which segments can be used, which are damaged, and what each generation began from."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from zkboot.backup.repository import BackupRepository
from zkboot.model import ClusterIdentity
from zkboot.stream import clock_jumps, fork_markers, lineage_markers, segments
from zkboot.stream.lineage_markers import LineageMarker
from zkboot.stream.segments import Position, Segment

DAMAGED_MARKER_SUFFIX = ".damaged"  # appended to a damaged segment's key, it gives the key of the marker


class StreamMetadata(NamedTuple):
    """The facts about a stream besides its segments."""

    cluster_id: str = ""
    lineage_markers: Mapping[int, LineageMarker] = {}
    listing_error: str = ""  # why S3 denied the listing; the stream is then unknown, not empty
    backup_ends: Sequence[Position] = ()  # of the backups that the reader knows, oldest first
    marked_segments: Sequence[Segment] = ()  # the segments that are marked as damaged
    jumps: Sequence[clock_jumps.ClockJump] = ()
    forked_generations: frozenset[int] = frozenset()

    @property
    def is_forked_now(self) -> bool:
        """Whether the newest generation is forked, so that an operator has yet to choose a past."""
        return max([0, *self.forked_generations, *self.lineage_markers]) in self.forked_generations

    @property
    def committed(self) -> list[Position]:
        """The transactions with which backups end, and from which later generations began."""
        markers = (marker for marker in self.lineage_markers.values() if marker.parent_generation)
        return [*self.backup_ends, *(Position(marker.parent_generation, marker.zxid) for marker in markers)]


def parse_listing(
    repository: BackupRepository,
    objects: Mapping[str, float],
    cluster_id: str,
    backup_ends: Sequence[Position] = (),
    include_log_tails: bool = False,
) -> tuple[list[Segment], StreamMetadata]:
    """Return the usable segments of a listing, and its other facts. `replay.list_stream` explains the last two arguments."""
    prefix = repository.stream_prefix
    metadata = StreamMetadata(cluster_id, lineage_markers.parse_marker_keys(objects, prefix, cluster_id), "", backup_ends)
    listed = segments.parse_segment_keys(objects.items(), prefix, cluster_id, include_log_tails=True)
    usable: list[Segment] = []
    marked: list[Segment] = []
    for segment in listed if include_log_tails else segments.select_committed(listed, metadata.committed):
        is_marked = segment.key + DAMAGED_MARKER_SUFFIX in objects or segment.key in repository.unmarked_damaged_keys
        (marked if is_marked else usable).append(segment)
    return usable, metadata._replace(
        marked_segments=marked,
        jumps=clock_jumps.parse_marker_keys(objects, prefix, cluster_id),
        forked_generations=fork_markers.parse_marker_keys(objects, prefix, cluster_id),
    )


def list_segments_near(repository: BackupRepository, identity: ClusterIdentity, zxid: int) -> list[Segment]:
    """Return a generation's segments and log tails that end after `zxid`, and some earlier ones. Raises UnknownFact."""
    prefix = repository.stream_prefix
    start_key = segments.build_listing_start_key(prefix, identity, 0 if segments.is_early_in_epoch(zxid) else zxid)
    objects = repository.store.list(f"{start_key.rpartition('/')[0]}/", start_key).objects
    return list(segments.parse_segment_keys(objects.items(), prefix, identity.cluster_id, include_log_tails=True))
