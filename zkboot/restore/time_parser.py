"""Parses a time or a zxid as an operator types it. Every command uses this parser."""

import re
import time
from contextlib import suppress
from typing import NamedTuple

from zkboot.errors import UsageError
from zkboot.text import SECONDS_PER_UNIT, format_time, parse_iso_time
from zkboot.zxids import make_zxid

RELATIVE_TIME_PATTERN = re.compile(r"([0-9]+) ?(s|m|h|d|sec|min|second|minute|hour|day)(?:(?<=[a-z]{3})s)?(?: ago)?")
NUMBER_PATTERN = re.compile(r"(@?)([0-9]{9,})(\.[0-9]+)?")
# A plain number tells by its size what it is. A zxid has its epoch above 32 bits, which Unix seconds reach only in 2106.
ZXID_RANGE = range(make_zxid(1, 0), 1 << 63)
# 2017 to 2049; the zxids of epochs 349 to 582 need their 0x.
UNIX_MILLISECONDS_RANGE = range(1_500_000_000_000, 2_500_000_000_000)
# A date of this century without separators, up to its minutes, its seconds, or a fraction of a second.
COMPACT_DATE_PATTERN = re.compile(r"(20[0-9]{6})([0-9]{4}|[0-9]{6})(?:(?<=[0-9]{14})[0-9]{1,5})?")
# A number that is Unix microseconds or nanoseconds within this many seconds of now is taken for a time.
RECENT_SECONDS = 366 * 86400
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
    now = time.time() if now is None else now
    try:
        if text.startswith("0x"):
            return TimeOrZxid(zxid=int(text, 16))
        if ago := RELATIVE_TIME_PATTERN.fullmatch(text):
            return TimeOrZxid(timestamp=now - int(ago[1]) * SECONDS_PER_UNIT[ago[2][0]])
        if number := NUMBER_PATTERN.fullmatch(text):
            integer = int(number[2])
            value = float(text.removeprefix("@"))
            if integer in UNIX_MILLISECONDS_RANGE:
                return TimeOrZxid(timestamp=value / 1000)
            if integer < ZXID_RANGE.start:
                return TimeOrZxid(timestamp=value)
            if (moment := _read_as_date(number[2], now)) is not None:
                raise UsageError(
                    f"{text!r} looks like a date, but could be a zxid",
                    f"write the time as {format_time(moment)} (which is UTC), or the zxid as {integer:#x}",
                )
            return TimeOrZxid(zxid=integer) if integer in ZXID_RANGE and not number[1] and not number[3] else None
        return TimeOrZxid(timestamp=parse_iso_time(text.upper().removesuffix("UTC").strip()))
    except (ValueError, OverflowError):
        return None


def _read_as_date(digits: str, now: float) -> float | None:
    """Return the seconds since 1970 that these digits may stand for; None if they are no date."""
    # The year may have four digits or two.
    for text in (digits, f"20{digits}") if len(digits) == len("yymmddHHMMSS") else (digits,):
        if date := COMPACT_DATE_PATTERN.fullmatch(text):
            with suppress(ValueError):
                return parse_iso_time(f"{date[1]}T{date[2]}")
    return next((seconds for unit in (10**6, 10**9) if abs((seconds := int(digits) / unit) - now) < RECENT_SECONDS), None)
