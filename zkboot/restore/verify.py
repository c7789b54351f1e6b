"""Reads the stream after a backup once, before a restore or a drill uses it."""

from collections.abc import Callable
from typing import NamedTuple

from zkboot.backup import progress
from zkboot.restore import moment
from zkboot.restore.moment import Moment
from zkboot.stream.replay import DamagedStream
from zkboot.zookeeper.transactions import CREATES, MULTI, header_of

MANY = 1000  # transactions that are counted together


class Verified(NamedTuple):
    """What the transactions after the backup need, in bytes."""

    size: int
    longest: int
    created: int  # size of the transactions that add znodes


NO_STREAM = Verified(0, 0, 0)


def verify_stream(found: Moment) -> tuple[Moment, Verified]:
    """Read the stream once. Returns the moment to which it really leads: damage in all its copies ends it earlier."""
    with progress.shown("verifying the stream", found.transactions, "transactions") as moved:
        return _verified(found, moved)


def _verified(found: Moment, moved: Callable[[int], None]) -> tuple[Moment, Verified]:
    size, longest, created, last = 0, 0, 0, None
    try:
        for count, record in enumerate(moment.records(found), 1):
            last = record
            size += len(record.payload)
            longest = max(longest, len(record.payload))
            created += len(record.payload) if header_of(record).kind in (*CREATES, MULTI) else 0
            if count % MANY == 0:
                moved(MANY)
    except DamagedStream as damage:
        reached = last.zxid if last else found.manifest.last
        parts = tuple(part._replace(last=min(part.last, reached)) for part in found.parts if part.after < reached)
        instant = header_of(last).time / 1000 if last else None
        return found._replace(last=reached, instant=instant, gap=str(damage), parts=parts), Verified(size, longest, created)
    return found, Verified(size, longest, created)
