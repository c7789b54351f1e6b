"""Verifies and measures the stream after a backup, before a restore or a drill uses it."""

from itertools import pairwise
from operator import sub
from typing import NamedTuple

from zkboot.stream.point_in_time import Moment
from zkboot.stream.replay import DamagedStream
from zkboot.zookeeper.file_formats.log_blocks import PAYLOAD_OFFSET, SESSION_AND_TYPE_STRUCT
from zkboot.zookeeper.file_formats.transactions import CREATE_TYPES, MULTI


class Verified(NamedTuple):
    """The sizes of the transactions after a backup."""

    size: int
    longest: int
    created: int  # size of the transactions that add znodes


ADDING = (*CREATE_TYPES, MULTI)
NO_STREAM = Verified(0, 0, 0)


def verify_stream(found: Moment) -> tuple[Moment, Verified]:
    """Read the chain's spans once. Return the chain, cut before a transaction that is damaged in all copies, and its sizes."""
    total_bytes = largest_bytes = created_bytes = 0
    reached_zxid = found.manifest.last
    timestamp = None
    try:
        for block in found.stream.blocks(found.parts, "verifying"):
            total_bytes += block.size_bytes
            reached_zxid = block.last_zxid
            timestamp = block.timestamp_at(block.transaction_count - 1)
            largest_bytes = max(largest_bytes, max(map(sub, block.record_offsets[1:], block.record_offsets)) - PAYLOAD_OFFSET - 1)
            created_bytes += sum(
                end - start
                for start, end in pairwise(block.record_offsets)
                if SESSION_AND_TYPE_STRUCT.unpack_from(block.data, start)[1] in ADDING
            )
    except DamagedStream as damage:
        spans = tuple(span._replace(last=min(span.last, reached_zxid)) for span in found.parts if span.after < reached_zxid)
        found = found._replace(last=reached_zxid, instant=timestamp, gap=str(damage), parts=spans)
    return found, Verified(total_bytes, largest_bytes, created_bytes)
