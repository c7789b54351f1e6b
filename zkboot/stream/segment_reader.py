"""Downloads segments, and reads their transactions and times. `replay` finds out which transactions are to be read."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from math import inf
from typing import NamedTuple

from zkboot import parallel
from zkboot.backup import progress
from zkboot.backup.repository import BackupRepository
from zkboot.backup.store import ObjectStore, original_write_time
from zkboot.errors import DamagedData
from zkboot.stream import segments
from zkboot.stream.listing import DAMAGED_MARKER_SUFFIX
from zkboot.stream.segments import Segment
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.log_blocks import LogBlock
from zkboot.zxids import counter_of

PARALLEL_DOWNLOADS = 8


class DamagedStream(DamagedData):
    """Needed transactions are missing, or are damaged in every segment that has them. `keys` names the damaged segments.

    `reached_zxid` is the last transaction before the damage.
    """

    def __init__(self, text: str, keys: Iterable[str] = (), reached_zxid: int = 0) -> None:
        super().__init__(text)
        self.keys = tuple(keys)
        self.reached_zxid = reached_zxid

    def mark_segments_damaged(self, repository: BackupRepository) -> None:
        """Write a marker beside each damaged segment, so that no reader tries it again. Raises UnknownFact."""
        for key in self.keys:
            repository.store.put(key + DAMAGED_MARKER_SUFFIX, str(self).encode())


@contextmanager
def advise_earlier_point() -> Iterator[None]:
    """Add the next step to an error about the stream, for a command that takes --before."""
    try:
        yield
    except DamagedStream as damage:
        point = f"--before 0x{damage.reached_zxid + 1:x}"
        raise DamagedData(damage.problem, f"for the last state before the damage, repeat your command with {point}") from damage


class Span(NamedTuple):
    """Consecutive transactions of one epoch: those after `after_zxid`, up to `last_zxid`."""

    after_zxid: int
    last_zxid: int

    @property
    def is_gap(self) -> bool:
        """Whether the span stands for the unknown transactions before an epoch. It then ends with a zxid whose counter is 0."""
        return self.after_zxid < self.last_zxid and counter_of(self.last_zxid) == 0


class SegmentReader:
    """Reads listed segments. Other nodes merge segments at any time, so `list_again` is called if a listed segment is gone."""

    def __init__(
        self, store: ObjectStore, listed_segments: Iterable[Segment], list_again: Callable[[], Iterable[Segment]] | None
    ) -> None:
        self._store = store
        self.segments = _sort_segments(listed_segments)
        self._list_again = list_again or (lambda: self.segments)
        self.found_damaged: set[Segment] = set()  # the segments that could not be read, here or in a derived stream

    def find_first_upload_time(self, zxid: int) -> float:
        """Return a time of S3's clock by which a transaction had been made."""
        return min((segment.written_at for segment in self.segments if segment.last_zxid >= zxid), default=inf)

    def read_timestamp(self, zxid: int) -> float | None:
        """Return when a transaction was made, in seconds since 1970; None if no readable segment has it."""
        for segment in self._find_segments_containing(zxid):
            with suppress(DamagedData):
                for block in self.read_segment_blocks(segment):
                    if block.after_zxid < zxid <= block.last_zxid:
                        return block.timestamp_at(zxid - block.after_zxid - 1)
        return None

    def read_last_time_current(self, zxid: int) -> float | None:
        """Return when a member last confirmed that this is the newest transaction, in seconds since 1970.

        The result is None if the stream has later transactions, or if the time is unknown.
        """
        senders = [
            segment for segment in self.segments if segment.last_zxid == zxid and segment.server_id != segments.MERGED_SERVER_ID
        ]
        return self.read_latest_upload_time(senders) if senders and self.segments[-1].last_zxid == zxid else None

    def read_latest_upload_time(self, candidates: Iterable[Segment]) -> float | None:
        """Return when the last of these segments was uploaded, in seconds since 1970.

        Only one segment is downloaded, unless the bucket was copied, which gives the objects later times than their headers have.
        """
        times: list[float] = []
        for segment in sorted(candidates, key=lambda segment: segment.written_at, reverse=True):
            if segment.written_at <= max(times, default=0):
                break
            times.append(
                original_write_time(segment.written_at, segments.parse_upload_time(self._download_segment(segment) or b""))
            )
        return max(times, default=None)

    def _download_segment(self, segment: Segment) -> bytes | None:
        """Return a segment's bytes; None if it does not exist. An oversized object is returned empty, so it counts as damaged."""
        try:
            return self._store.get(segment.key)
        except DamagedData:
            return b""

    def read_records(self, spans: Iterable[Span]) -> Iterator[data_files.LogEntry]:
        """Yield all transactions of the spans. Raises DamagedStream, UnknownFact."""
        return (record for span in spans for block in self._read_span(span) for record in block.iter_records())

    def read_blocks(self, spans: Sequence[Span], progress_verb: str = "reading") -> Iterator[LogBlock]:
        """Yield the transactions of the spans in blocks, which is much faster than `read_records`. A terminal shows progress."""
        with progress.show_progress_bar(
            f"{progress_verb} the stream", sum(span.last_zxid - span.after_zxid for span in spans), "transactions"
        ) as advance_progress:
            for block in (block for span in spans for block in self._read_span(span)):
                yield block
                advance_progress(block.transaction_count)

    def _read_span(self, span: Span) -> Iterator[LogBlock]:
        """Yield the blocks of one span. A damaged segment is replaced by other segments with the same transactions."""
        reached_zxid = span.after_zxid
        tried: set[Segment] = set()
        while reached_zxid < span.last_zxid:
            untried = (segment for segment in self.segments if segment not in tried)
            covering = segments.select_covering_segments(untried, reached_zxid, span.last_zxid)
            if not covering:
                damaged_keys = sorted(segment.key for segment in self.found_damaged)
                problem = f"the stream has no whole copy of the transactions after 0x{reached_zxid:x}"
                raise DamagedStream(problem, damaged_keys, reached_zxid)
            for segment, content in self._download_in_batches(covering):
                if content is None and self._relist_and_check_merged(segment):
                    break
                with suppress(DamagedData):
                    for segment_block in self._decode_blocks(segment, content):
                        block = segment_block.slice_by_zxid(reached_zxid, span.last_zxid)
                        if block.transaction_count and block.after_zxid == reached_zxid:
                            reached_zxid = block.last_zxid
                            yield block
                # An intact segment falls short too, if it leads from this epoch to a generation that discarded the span's end.
                if reached_zxid < min(segment.last_zxid, span.last_zxid):
                    tried.add(segment)
                    break

    def read_segment_blocks(self, segment: Segment) -> list[LogBlock]:
        """Return the transactions of one segment, also if it was merged since the listing. Raises DamagedData, UnknownFact."""
        content = self._download_segment(segment)
        if content is None and self._relist_and_check_merged(segment):
            return list(self._read_span(Span(segment.after_zxid, segment.last_zxid)))
        return self._decode_blocks(segment, content)

    def _decode_blocks(self, segment: Segment, content: bytes | None) -> list[LogBlock]:
        try:
            return segments.decode_listed_blocks(segment, content or b"")
        except DamagedData:
            self.found_damaged.add(segment)
            raise

    def _download_in_batches(self, wanted_segments: list[Segment]) -> Iterator[tuple[Segment, bytes | None]]:
        """Yield each segment with its content, in order. Several segments are downloaded in parallel."""
        for start in range(0, len(wanted_segments), PARALLEL_DOWNLOADS):
            batch = wanted_segments[start : start + PARALLEL_DOWNLOADS]
            yield from zip(batch, parallel.map_in_threads(self._download_segment, batch, PARALLEL_DOWNLOADS), strict=True)

    def _relist_and_check_merged(self, missing_segment: Segment) -> bool:
        """Replace the listing, and return whether a segment that could not be downloaded has left it, as after a merge."""
        self.segments = _sort_segments(self._list_again())
        return all(segment.key != missing_segment.key for segment in self.segments)

    def _find_segments_containing(self, zxid: int) -> list[Segment]:
        return [segment for segment in self.segments if segment.after_zxid < zxid <= segment.last_zxid]


def _sort_segments(listed_segments: Iterable[Segment]) -> list[Segment]:
    return sorted(listed_segments, key=lambda segment: (segment.generation, segment.last_zxid, segment.after_zxid))
