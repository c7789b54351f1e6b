"""Parses a time or a zxid as an operator types it. Every command uses this parser.

A script must not work on most days only. So a format is read for all its values, or refused. Where the values of two formats
overlap, the reading of a zxid or a Unix time wins, and `zkboot.cli.typed_times` prints that reading.
"""

import re
import time
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from zkboot.errors import UsageError
from zkboot.text import SECONDS_PER_UNIT, format_time, parse_iso_time
from zkboot.zxids import make_zxid

RELATIVE_TIME_PATTERN = re.compile(r"([0-9]{1,10}) ?(s|m|h|d|sec|min|second|minute|hour|day)(?:(?<=[a-z]{3})s)?(?: ago)?")
# `datetime.fromisoformat` alone takes the zone of 2026-11-22+01:00 for a time of day, and 10.47 for a fraction after 10:00:00.
ISO_TIME_PATTERN = re.compile(
    r"""
    (?!1[34]|25)  # not a year of the Persian, the Islamic or the Buddhist calendar
    (?P<day>[0-9]{4}-[0-9]{2}-[0-9]{2} | (?:19|20)[0-9]{6} | [0-9]{4}-?W[0-9]{2}(?:-?[0-9])?)
    (?:
        (?!\+[0-9]{2}:?[0-9]{0,2}$) \D  # 2026-11-22-05:00 is the same moment whether its end is a zone or a time of day
        (?![0-9]{2}-[0-9]{2}(?![0-9:]))  # 10-05 could be minutes as well as a zone
        (?!24)  # Python takes 24:00 for the day's end since 3.14, but Java's kk:mm means the day's beginning
        (?P<clock>[0-9]{2} (?::?[0-9]{2} (?::?[0-9]{2} (?:[.,:][0-9]+ | [0-9]{3,})?)?)?)
        (?:\s?(?:UTC|GMT)? (?P<offset>Z | [+-](?:0[0-9]|1[0-4]) (?::?(?:00|30|45)(?::?00)?)?))?
    )?
    (?P<utc>\s*UTC)?
    """,
    re.VERBOSE,
)
COLON_BEFORE_FRACTION_PATTERN = re.compile(r"(?<=:[0-9]{2}:[0-9]{2}):")  # as in 22:47:05:250, which Python refuses since 3.14
NUMBER_PATTERN = re.compile(r"(@?)([0-9]{9,20})(\.[0-9]+)?")
# A plain number tells by its size what it is. A zxid has its epoch above 32 bits, which Unix seconds reach only in 2106.
ZXID_RANGE = range(make_zxid(1, 0), 1 << 63)
# 2017 to 2049; the zxids of epochs 349 to 582 need their 0x.
UNIX_MILLISECONDS_RANGE = range(1_500_000_000_000, 2_500_000_000_000)
FIRST_LIKELY_UNIX_SECOND = UNIX_MILLISECONDS_RANGE.start // 1000
# A date of this century without separators, up to its minutes, its seconds, or a fraction of a second.
COMPACT_DATE_PATTERN = re.compile(r"(20[0-9]{6})([0-9]{4}|[0-9]{6})(?:(?<=[0-9]{14})[0-9]{1,5})?")
# Digits are also taken for a date if one of the following forms gives a time within this many seconds of now.
RECENT_SECONDS = 366 * 86400
COMPACT_DAY_FORMS = ("yyyymmdd", "yymmdd", "ddmmyyyy", "mmddyyyy", "ddmmyy")  # followed by HH, HHMM or HHMMSS
YEAR_1_TIMESTAMP = -62_135_596_800
YEAR_1601_TIMESTAMP = -11_644_473_600
# Unix microseconds and nanoseconds, .NET's ticks and Windows' file times: the steps in a second, and the time of step 0.
FINE_CLOCKS = ((10**6, 0), (10**9, 0), (10**7, YEAR_1_TIMESTAMP), (10**7, YEAR_1601_TIMESTAMP))
# A hexadecimal zxid without its 0x, as in the names of ZooKeeper's files: a generation, a low epoch, and a low counter.
BARE_HEX_ZXID_PATTERN = re.compile(r"0*(?:[1-9]00[0-9]{2}|[0-9]{1,2})00(?!0+$)[0-9]{6}")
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


def is_relative(text: str) -> bool:
    """Whether the text is a time such as '10m ago', which means another moment whenever it is parsed."""
    return RELATIVE_TIME_PATTERN.fullmatch(text.strip().lower()) is not None


def lacks_zone(text: str) -> bool:
    """Whether the text is a date, or a date with a time of day, that does not name its zone."""
    match = ISO_TIME_PATTERN.fullmatch(text.strip().upper())
    return match is not None and not match["offset"] and not match["utc"]


def _try_parse(text: str, now: float | None) -> TimeOrZxid | None:
    text = text.strip().lower()
    now = time.time() if now is None else now
    with suppress(ValueError):
        if text.startswith("0x") and int(text, 16) < 1 << 64:
            return TimeOrZxid(zxid=int(text, 16))
        if ago := RELATIVE_TIME_PATTERN.fullmatch(text):
            timestamp = now - int(ago[1]) * SECONDS_PER_UNIT[ago[2][0]]
            return TimeOrZxid(timestamp=timestamp) if timestamp >= YEAR_1_TIMESTAMP else None
        if number := NUMBER_PATTERN.fullmatch(text):
            return _parse_number(number, now)
        if iso := ISO_TIME_PATTERN.fullmatch(text.upper()):
            clock = COLON_BEFORE_FRACTION_PATTERN.sub(".", iso["clock"] or "00")
            return TimeOrZxid(timestamp=parse_iso_time(f"{iso['day']}T{clock}{iso['offset'] or ''}"))
    return None


def _parse_number(number: re.Match[str], now: float) -> TimeOrZxid | None:
    """Return what a number is by its size. Raises UsageError if its digits may well be something else."""
    at_sign, digits, fraction = number.groups()
    value = float(number[0].removeprefix("@"))
    if int(digits) in UNIX_MILLISECONDS_RANGE:
        parsed = TimeOrZxid(timestamp=value / 1000)
    elif int(digits) < ZXID_RANGE.start:
        parsed = TimeOrZxid(timestamp=value)
    elif int(digits) in ZXID_RANGE and not at_sign and not fraction:
        parsed = TimeOrZxid(zxid=int(digits))
    else:
        return None
    if at_sign or FIRST_LIKELY_UNIX_SECOND <= (parsed.timestamp or 0) < now + RECENT_SECONDS:
        return parsed
    kind, spelling = ("Unix time", f"@{number[0]}") if parsed.zxid is None else ("zxid", f"{parsed.zxid:#x}")
    if dates := set(_read_as_dates(digits, now)):
        date = f"{format_time(dates.pop())} (which is UTC)" if len(dates) == 1 else "YYYY-MM-DDTHH:MM:SSZ"
        raise UsageError(
            f"{number[0]!r} looks like a date, but could be a {kind}", f"write the time as {date}, or the {kind} as {spelling}"
        )
    # Only a later generation's zxid is long enough to be told from a decimal zxid.
    if BARE_HEX_ZXID_PATTERN.fullmatch(number[0]) and (parsed.zxid is None or int(digits) >= 10**12):
        raise UsageError(
            f"{digits!r} looks like a zxid without its 0x, but could be a decimal number",
            f"write the hexadecimal zxid as {int(digits, 16):#x}, or the decimal {kind} as {spelling}",
        )
    return parsed


def _read_as_dates(digits: str, now: float) -> Iterator[float]:
    """Yield each time, in seconds since 1970, that these digits may stand for."""
    # The year may have four digits or two.
    for text in (digits, f"20{digits}") if len(digits) == len("yymmddHHMMSS") else (digits,):
        if date := COMPACT_DATE_PATTERN.fullmatch(text):
            with suppress(ValueError):
                yield parse_iso_time(f"{date[1]}T{date[2]}")
    times = [origin + int(digits) / steps for steps, origin in FINE_CLOCKS if int(digits) >= UNIX_MILLISECONDS_RANGE.stop]
    for form in COMPACT_DAY_FORMS:
        if len(clock := digits[len(form) :]) in (2, 4, 6):
            year, month, day = (digits[form.index(letter) : form.rindex(letter) + 1] for letter in "ymd")
            with suppress(ValueError):
                times.append(parse_iso_time(f"{('20' + year)[-4:]}{month}{day}T{clock}"))
    yield from (seconds for seconds in times if abs(seconds - now) < RECENT_SECONDS)
