"""Parses a time or a zxid as an operator types it. Every command uses this parser."""

import re
import time
from typing import NamedTuple

from zkboot.errors import UsageError
from zkboot.text import SECONDS_PER_UNIT, parse_iso_time
from zkboot.zxids import make_zxid

RELATIVE_TIME_PATTERN = re.compile(r"([0-9]+) ?(s|m|h|d|sec|min|second|minute|hour|day)(?:(?<=[a-z]{3})s)?(?: ago)?")
NUMBER_PATTERN = re.compile(r"(@?)([0-9]{9,})(\.[0-9]+)?")
# A plain number tells by its size what it is. A zxid has its epoch above 32 bits, which Unix seconds reach only in 2106.
ZXID_RANGE = range(make_zxid(1, 0), 1 << 63)
# 2017 to 2049; the zxids of epochs 349 to 582 need their 0x.
UNIX_MILLISECONDS_RANGE = range(1_500_000_000_000, 2_500_000_000_000)
TIME_FORMATS_HINT = "a time such as 2026-11-22T10:47:00Z, '10m ago', or Unix seconds or milliseconds"


class TimeOrZxid(NamedTuple):
    """A parsed zxid or a parsed time. Exactly one of the two fields is set."""

    zxid: int | None = None
    timestamp: float | None = None  # seconds since 1970


def parse_time_or_zxid(text: str, now: float | None = None) -> TimeOrZxid:
    """Parse a time (UTC if it has no time zone) or a zxid, such as 0x100000a31 or 4294969905. Raises UsageError."""
    if parsed := _try_parse(text, now):
        return parsed
    raise UsageError(f"{text!r} is no time and no transaction", f"write {TIME_FORMATS_HINT}, or a zxid such as 0x100000a31")


def parse_time(text: str, now: float | None = None) -> float:
    """Parse a time into seconds since 1970, for a command that takes no zxid. Raises UsageError."""
    parsed = _try_parse(text, now)
    if parsed is None or parsed.timestamp is None:
        raise UsageError(f"{text!r} is {'a transaction, not a' if parsed else 'no'} time", f"write {TIME_FORMATS_HINT}")
    return parsed.timestamp


def _try_parse(text: str, now: float | None) -> TimeOrZxid | None:
    text = text.strip().lower()
    try:
        if text.startswith("0x"):
            return TimeOrZxid(zxid=int(text, 16))
        if ago := RELATIVE_TIME_PATTERN.fullmatch(text):
            return TimeOrZxid(timestamp=(time.time() if now is None else now) - int(ago[1]) * SECONDS_PER_UNIT[ago[2][0]])
        if number := NUMBER_PATTERN.fullmatch(text):
            integer = int(number[2])
            value = float(text.removeprefix("@"))
            if integer in UNIX_MILLISECONDS_RANGE:
                return TimeOrZxid(timestamp=value / 1000)
            if integer < ZXID_RANGE.start:
                return TimeOrZxid(timestamp=value)
            return TimeOrZxid(zxid=integer) if integer in ZXID_RANGE and not number[1] and not number[3] else None
        return TimeOrZxid(timestamp=parse_iso_time(text.upper().removesuffix("UTC").strip()))
    except (ValueError, OverflowError):
        return None
