"""This module formats sizes, durations, times and tables for people, and parses the times that they type."""

import time
from collections.abc import Iterable, Sequence

SECONDS_PER_UNIT = {"s": 1, "m": 60, "h": 3600, "d": 86400}  # the units of a typed duration, such as 90m


def format_size(size_bytes: float) -> str:
    """Format a size in bytes, such as "1.5 MiB"."""
    return f"{size_bytes / (1 << 20):.1f} MiB" if size_bytes >= 1 << 20 else f"{size_bytes / 1024:.1f} KiB"


def format_duration(seconds: float) -> str:
    """Format a duration, such as "3 min"."""
    if seconds < 90:
        return f"{seconds:.1f} s" if seconds < 10 else f"{seconds:.0f} s"
    minutes = round(seconds / 60)
    if minutes < 90:
        return f"{minutes} min"
    hours = round(minutes / 60)
    return f"{hours} h" if hours < 48 else f"{round(hours / 24)} d"


def format_time(seconds: float) -> str:
    """Format seconds since 1970 as UTC, such as 2026-11-22T07:16:02Z."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def format_time_with_ms(seconds: float) -> str:
    """Format seconds since 1970 as UTC with milliseconds, such as 2026-11-22T07:16:02.090Z."""
    whole_seconds, milliseconds = divmod(round(seconds * 1000), 1000)
    return f"{format_time(whole_seconds)[:-1]}.{milliseconds:03}Z"


def parse_iso_time(text: str) -> float:
    """Return the seconds since 1970 of an ISO 8601 time. A time without a zone is UTC. Raises ValueError."""
    from datetime import UTC, datetime

    parsed = datetime.fromisoformat(text)
    return (parsed if parsed.tzinfo else parsed.replace(tzinfo=UTC)).timestamp()


def escape_unprintable(text: str, allowed_characters: str = "") -> str:
    """Escape a client's text, so that it stays on one line and cannot control a terminal. `allowed_characters` stay unescaped."""
    if text.isprintable():
        return text
    return "".join(
        char if char.isprintable() or char in allowed_characters else char.encode("unicode_escape").decode() for char in text
    )


def quote_for_shell(word: str) -> str:
    """Quote a word for bash and zsh, on one line and without characters that control a terminal."""
    import shlex

    if word.isprintable():
        quoted = shlex.quote(word)
        # Without quotes, a reader would take the word's last character for the punctuation of the message around it.
        return f"'{word}'" if quoted.endswith((".", ",", ":")) else quoted
    encoded = word.encode(errors="surrogateescape")
    escaped = (chr(byte) if 32 <= byte < 127 and chr(byte) not in "'\\" else f"\\x{byte:02x}" for byte in encoded)
    return f"$'{''.join(escaped)}'"


def format_table(rows: Iterable[Sequence[str]], indent: str = "") -> list[str]:
    """Return the lines of a table with aligned columns."""
    rows = list(rows)
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [(indent + "  ".join(map(str.ljust, row, widths))).rstrip() for row in rows]
