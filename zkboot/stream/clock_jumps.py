"""Markers for the places where the times of transactions go back, because a leader's clock was wrong before or after.

A time between the two ends of such a jump occurs twice in the stream. A search reads too few segments to notice that. So each
voter that uploads the jump writes an empty object, `<prefix><cluster id>/clock/<from>-<to>`, with both times in ms since 1970.
These keys sort after those of all segments, so each listing of the stream includes them.
"""

import re
from collections.abc import Iterable
from itertools import pairwise
from typing import NamedTuple

from zkboot.text import format_time_with_ms

MARKER_FOLDER = "clock/"
MARKER_NAME_PATTERN = re.compile(r"([0-9]{1,14})-([0-9]{1,14})")
MIN_JUMP_MS = 1000  # the clocks of two healthy leaders differ by less
TIME_FIELD = slice(20, 28)  # in a transaction's payload


class ClockJump(NamedTuple):
    """The times of two consecutive transactions, of which the second is the earlier."""

    from_ms: int
    to_ms: int


def read_time_ms(payload: bytes) -> int:
    return int.from_bytes(payload[TIME_FIELD])


def find_jumps(times_ms: Iterable[int]) -> list[ClockJump]:
    return [ClockJump(first, second) for first, second in pairwise(times_ms) if first - second >= MIN_JUMP_MS]


def build_marker_key(prefix: str, cluster_id: str, jump: ClockJump) -> str:
    return f"{prefix}{cluster_id}/{MARKER_FOLDER}{jump.from_ms}-{jump.to_ms}"


def parse_marker_keys(keys: Iterable[str], prefix: str, cluster_id: str) -> list[ClockJump]:
    folder = f"{prefix}{cluster_id}/{MARKER_FOLDER}"
    matches = (MARKER_NAME_PATTERN.fullmatch(key, len(folder)) for key in keys if key.startswith(folder))
    return [ClockJump(int(match[1]), int(match[2])) for match in matches if match]


def describe_ambiguity(jumps: Iterable[ClockJump], timestamp: float | None) -> str:
    """Return a warning if the time occurs twice in the stream; else ""."""
    for jump in jumps:
        if timestamp is not None and jump.to_ms / 1000 < timestamp <= jump.from_ms / 1000:
            return (
                f"This time is ambiguous, because the leader's clock went back from {format_time_with_ms(jump.from_ms / 1000)} "
                f"to {format_time_with_ms(jump.to_ms / 1000)}. Give a zxid instead, as `zkboot history` lists them"
            )
    return ""
