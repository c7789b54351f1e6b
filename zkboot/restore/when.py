"""Parses a time or a zxid as an operator types it. Every command uses this parser."""

import re
import time
from typing import NamedTuple

from zkboot.errors import UsageError
from zkboot.text import SECONDS, of_instant

AGO = re.compile(r"([0-9]+) ?(s|m|h|d|sec|min|second|minute|hour|day)(?:(?<=[a-z]{3})s)?(?: ago)?")
NUMBER = re.compile(r"(@?)([0-9]{9,})(\.[0-9]+)?")
# A plain number tells by its size what it is. A zxid has its epoch above 32 bits, which Unix seconds reach only in 2106.
ZXIDS = range(1 << 32, 1 << 63)
MILLISECONDS = range(1_500_000_000_000, 2_500_000_000_000)  # 2017 to 2049; the zxids of epochs 349 to 582 need their 0x
TIMES = "a time such as 2026-11-22T10:47:00Z, '10m ago', or Unix seconds or milliseconds"


class When(NamedTuple):
    """A parsed zxid or a parsed time. Exactly one of the two fields is set."""

    zxid: int | None = None
    instant: float | None = None  # seconds since 1970


def read(text: str, now: float | None = None) -> When:
    """Parse a time (UTC if it has no time zone) or a zxid, such as 0x100000a31 or 4294969905. Raises UsageError."""
    if moment := _read(text, now):
        return moment
    raise UsageError(f"{text!r} is no time and no transaction", f"write {TIMES}, or a zxid such as 0x100000a31")


def read_time(text: str, now: float | None = None) -> float:
    """Parse a time into seconds since 1970, for a command that takes no zxid. Raises UsageError."""
    moment = _read(text, now)
    if moment is None or moment.instant is None:
        raise UsageError(f"{text!r} is {'a transaction, not a' if moment else 'no'} time", f"write {TIMES}")
    return moment.instant


def _read(text: str, now: float | None) -> When | None:
    text = text.strip().lower()
    try:
        if text.startswith("0x"):
            return When(zxid=int(text, 16))
        if ago := AGO.fullmatch(text):
            return When(instant=(time.time() if now is None else now) - int(ago[1]) * SECONDS[ago[2][0]])
        if number := NUMBER.fullmatch(text):
            whole = int(number[2])
            value = float(text.removeprefix("@"))
            if whole in MILLISECONDS:
                return When(instant=value / 1000)
            if whole < ZXIDS.start:
                return When(instant=value)
            return When(zxid=whole) if whole in ZXIDS and not number[1] and not number[3] else None
        return When(instant=of_instant(text.upper().removesuffix("UTC").strip()))
    except (ValueError, OverflowError):
        return None
