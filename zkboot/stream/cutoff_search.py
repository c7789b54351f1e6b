"""Finds the last transaction before a restore point, by a binary search over the segments. This is the first step of `search`.

A key shows a segment's zxids, but not its times. So a search for a time downloads each segment that it probes.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

from zkboot.errors import DamagedData
from zkboot.stream.point_in_time import LATEST, RestorePoint
from zkboot.stream.replay import Stream
from zkboot.stream.segments import Segment
from zkboot.zxids import epoch_of


class Cutoff(NamedTuple):
    """The last transaction before a restore point, as far as the stream shows it."""

    generation: int
    last_zxid: int
    gap_end_zxid: int = 0  # if the restore point may lie in a gap after `last_zxid`: the last zxid of that gap


def find_cutoff(stream: Stream, restore_point: RestorePoint) -> Cutoff | None:
    """Return the last transaction before the restore point; None if the stream is empty or begins later. Raises UnknownFact."""
    if not stream.segments:
        return None
    own_segments = (
        segment for segment in stream.segments if not stream.is_from_other_cluster(segment.generation, segment.last_zxid)
    )
    ascending = _select_ascending_segments(own_segments)
    if restore_point == LATEST:
        index = len(ascending)
    else:
        index = bisect_left(ascending, True, key=lambda segment: _ends_at_or_after(stream, segment, restore_point))
    if index == len(ascending):
        final_segment = stream.segments[-1]
        return Cutoff(final_segment.generation, final_segment.last_zxid)
    segment = ascending[index]
    previous = ascending[index - 1] if index else None
    try:
        records = list(stream.read_segment(segment))
    except DamagedData:
        remaining = stream.without_segment(segment)
        cutoff = find_cutoff(remaining, restore_point)
        last_needed_zxid = segment.last_zxid if restore_point.zxid is None else min(segment.last_zxid, restore_point.zxid - 1)
        return _add_gap_for_damage(remaining, segment, cutoff, last_needed_zxid)
    last_included = next(
        (record.zxid for record in reversed(records) if not restore_point.excludes_record(record)), segment.after_zxid
    )
    if restore_point.zxid is None:
        return _decide_cutoff_for_time(stream, segment, previous, last_included)
    is_in_segment = any(record.zxid == restore_point.zxid for record in records)
    return _decide_cutoff_for_zxid(restore_point.zxid, is_in_segment, segment, previous, last_included)


def _select_ascending_segments(segments: Iterable[Segment]) -> list[Segment]:
    """Return the segments that end later than all segments before them, so that times and zxids only grow."""
    ascending: list[Segment] = []
    for segment in segments:
        if segment.after_zxid < segment.last_zxid and (not ascending or segment.last_zxid > ascending[-1].last_zxid):
            ascending.append(segment)
    return ascending


def _ends_at_or_after(stream: Stream, segment: Segment, restore_point: RestorePoint) -> bool:
    """Whether a restore to the point leaves out the segment's last transaction."""
    if restore_point.zxid is not None:
        return segment.last_zxid >= restore_point.zxid
    assert restore_point.timestamp is not None
    try:
        (last_record,) = deque(stream.read_segment(segment), 1)
    except (DamagedData, ValueError):
        return segment.written_at >= restore_point.timestamp  # a segment is uploaded a few seconds after its last transaction
    return restore_point.excludes_record(last_record)


def _add_gap_for_damage(remaining: Stream, damaged: Segment, cutoff: Cutoff | None, last_needed_zxid: int) -> Cutoff | None:
    """Return the cutoff that was found without a damaged segment, with a gap if that segment may hold earlier transactions.

    Only a readable copy of the transaction after the cutoff proves that the restore point excludes it.
    """
    known = cutoff or Cutoff(0, 0)  # no readable transaction is from before the time, so each backup is newer than this cutoff
    readable_end = max(known.last_zxid, damaged.after_zxid)
    if readable_end >= last_needed_zxid:
        return cutoff
    for copy in remaining.segments:
        if copy.generation == damaged.generation and copy.after_zxid <= readable_end < copy.last_zxid:
            with suppress(DamagedData):
                list(remaining.read_segment(copy))
                return cutoff
    return known._replace(gap_end_zxid=max(known.gap_end_zxid, last_needed_zxid))


def _decide_cutoff_for_time(stream: Stream, segment: Segment, previous: Segment | None, last_included: int) -> Cutoff | None:
    """Return the cutoff for a time that falls into `segment`, right after `last_included`, or between the two segments."""
    end_of_previous = Cutoff(previous.generation, previous.last_zxid) if previous else None
    if stream.is_from_other_cluster(segment.generation, last_included):
        return end_of_previous  # the new lineage had not begun at that time
    if previous and previous.generation < segment.generation and last_included <= previous.last_zxid:
        return end_of_previous  # the new generation had not begun at that time, whichever transaction it continues
    return _cut_at_zxid_or_gap(segment, previous, last_included)


def _decide_cutoff_for_zxid(
    requested_zxid: int, is_in_segment: bool, segment: Segment, previous: Segment | None, last_included: int
) -> Cutoff | None:
    """Return the cutoff for a zxid that falls into `segment`, or between the two segments."""
    if previous and last_included < previous.last_zxid and not is_in_segment:
        # The zxid lies beyond the transactions that a restore has discarded, not at the beginning of the next generation.
        is_same_epoch = epoch_of(requested_zxid) == epoch_of(previous.last_zxid)
        return Cutoff(previous.generation, previous.last_zxid, requested_zxid - 1 if is_same_epoch else 0)
    if last_included < requested_zxid:
        return Cutoff(segment.generation, last_included)
    return _cut_at_zxid_or_gap(segment, previous, last_included)


def _cut_at_zxid_or_gap(segment: Segment, previous: Segment | None, last_included: int) -> Cutoff | None:
    """Return `last_included` as the cutoff, or the end of `previous` if the restore point may lie in a gap between the two."""
    if last_included > segment.after_zxid or (previous and last_included <= previous.last_zxid):
        return Cutoff(segment.generation, last_included)
    return Cutoff(previous.generation, previous.last_zxid, segment.after_zxid) if previous else None
