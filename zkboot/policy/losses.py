"""Whether a new generation lacks writes that clients have seen."""

from zkboot.model import Record, State
from zkboot.text import instant


def may_go_back(record: Record, zxid: int) -> bool:
    """Whether the clients must be told that history may have gone back, if the seed's data ends with `zxid`."""
    whole = record.origin is not None and record.origin.whole and zxid >= record.origin.zxid
    return record.state is not State.CREATING and not whole  # an empty tree has no sessions


def told(record: Record) -> str:
    """When the generation began, and what may be missing; "" if the record does not say."""
    origin = record.origin
    if origin is None:
        return ""
    lost = f"writes after transaction {origin.zxid:#x} may be missing" if origin.zxid else "all earlier writes are missing"
    result = "nothing was lost" if origin.whole else f"{lost}, and all sessions were ended; see docs/after-lost-writes.md"
    return f"generation {record.generation} began at {instant(origin.at)}: {result}"
