"""This module formats sizes, durations, times and tables for people, and parses the times that they type."""

import time
from collections.abc import Iterable, Sequence

SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86400}  # the units of a typed duration, such as 90m


def mib(size: float) -> str:
    """Format a size in bytes, such as "1.5 MiB"."""
    return f"{size / (1 << 20):.1f} MiB" if size >= 1 << 20 else f"{size / 1024:.1f} KiB"


def span(seconds: float) -> str:
    """Format a duration, such as "3 min"."""
    if seconds < 90:
        return f"{seconds:.1f} s" if seconds < 10 else f"{seconds:.0f} s"
    minutes = round(seconds / 60)
    if minutes < 90:
        return f"{minutes} min"
    hours = round(minutes / 60)
    return f"{hours} h" if hours < 48 else f"{round(hours / 24)} d"


def instant(seconds: float) -> str:
    """Format seconds since 1970 as UTC, such as 2026-11-22T07:16:02Z."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def instant_in_ms(seconds: float) -> str:
    """Format seconds since 1970 as UTC with milliseconds, such as 2026-11-22T07:16:02.090Z."""
    whole, rest = divmod(round(seconds * 1000), 1000)
    return f"{instant(whole)[:-1]}.{rest:03}Z"


def of_instant(text: str) -> float:
    """Return the seconds since 1970 of an ISO 8601 time. A time without a zone is UTC. Raises ValueError."""
    from datetime import UTC, datetime

    found = datetime.fromisoformat(text)
    return (found if found.tzinfo else found.replace(tzinfo=UTC)).timestamp()


def readable(text: str, kept: str = "") -> str:
    """Escape a client's text, so that it stays on one line and cannot control a terminal. `allowed_characters` stay unescaped."""
    return "".join(char if char.isprintable() or char in kept else char.encode("unicode_escape").decode() for char in text)


def for_shell(word: str) -> str:
    """Quote a word for bash and zsh, on one line and without characters that control a terminal."""
    import shlex

    if word.isprintable():
        quoted = shlex.quote(word)
        # Without quotes, a reader would take the word's last character for the punctuation of the message around it.
        return f"'{word}'" if quoted.endswith((".", ",", ":")) else quoted
    encoded = word.encode(errors="surrogateescape")
    escaped = (chr(b) if 32 <= b < 127 and chr(b) not in "'\\" else f"\\x{b:02x}" for b in encoded)
    return f"$'{''.join(escaped)}'"


def table(rows: Iterable[Sequence[str]], indent: str = "") -> list[str]:
    """Return the lines of a table with aligned columns."""
    rows = list(rows)
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [(indent + "  ".join(map(str.ljust, row, widths))).rstrip() for row in rows]
