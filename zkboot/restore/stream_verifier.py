"""Verifies and measures the stream after a backup, before a restore or a drill uses it."""

from itertools import pairwise
from operator import sub
from typing import NamedTuple

from zkboot.stream import reach
from zkboot.stream.point_in_time import RestoreChain
from zkboot.stream.segment_reader import DamagedStream
from zkboot.zookeeper.file_formats.log_blocks import PAYLOAD_OFFSET, SESSION_AND_TYPE_STRUCT
from zkboot.zookeeper.file_formats.transactions import CREATE_TYPES, MULTI


class StreamSize(NamedTuple):
    """The sizes of the transactions after a backup."""

    total_bytes: int
    largest_record_bytes: int
    created_bytes: int  # size of the transactions that add znodes


CREATING_TYPES = (*CREATE_TYPES, MULTI)
NO_STREAM = StreamSize(0, 0, 0)


def verify_stream(chain: RestoreChain) -> tuple[RestoreChain, StreamSize]:
    """Read the chain's spans once. Return the chain, cut before a transaction that is damaged in all copies, and its sizes."""
    total_bytes = largest_bytes = created_bytes = 0
    reached_zxid = chain.manifest.last
    try:
        for block in chain.stream.read_blocks(chain.spans, "verifying"):
            total_bytes += block.size_bytes
            reached_zxid = block.last_zxid
            largest_bytes = max(largest_bytes, max(map(sub, block.record_offsets[1:], block.record_offsets)) - PAYLOAD_OFFSET - 1)
            created_bytes += sum(
                end - start
                for start, end in pairwise(block.record_offsets)
                if SESSION_AND_TYPE_STRUCT.unpack_from(block.data, start)[1] in CREATING_TYPES
            )
    except DamagedStream as damage:
        chain = reach.cut_at(chain, reached_zxid, str(damage))
    return chain, StreamSize(total_bytes, largest_bytes, created_bytes)
