"""Reads the stream after a backup once, before a restore or a drill uses it."""

from itertools import pairwise
from operator import sub
from typing import NamedTuple

from zkboot.restore.moment import Moment
from zkboot.stream.replay import DamagedStream
from zkboot.zookeeper.blocks import PAYLOAD, WHOSE
from zkboot.zookeeper.transactions import CREATES, MULTI


class Verified(NamedTuple):
    """What the transactions after the backup need, in bytes."""

    size: int
    longest: int
    created: int  # size of the transactions that add znodes


ADDING = (*CREATES, MULTI)
NO_STREAM = Verified(0, 0, 0)


def verify_stream(found: Moment) -> tuple[Moment, Verified]:
    """Read the stream once. Returns the moment to which it really leads: damage in all its copies ends it earlier."""
    size, longest, created, reached, instant = 0, 0, 0, found.manifest.last, None
    try:
        for block in found.stream.blocks(found.parts, "verifying"):
            size, reached, instant = size + block.size, block.last, block.instant(block.transactions - 1)
            longest = max(longest, max(map(sub, block.edges[1:], block.edges)) - PAYLOAD - 1)
            created += sum(end - at for at, end in pairwise(block.edges) if WHOSE.unpack_from(block.data, at)[1] in ADDING)
    except DamagedStream as damage:
        parts = tuple(part._replace(last=min(part.last, reached)) for part in found.parts if part.after < reached)
        return found._replace(last=reached, instant=instant, gap=str(damage), parts=parts), Verified(size, longest, created)
    return found, Verified(size, longest, created)
