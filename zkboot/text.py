"""Sizes, durations and times as readable text, and typed times as numbers."""

import time
from collections.abc import Iterable, Sequence

SECONDS = {"s": 1, "m": 60, "h": 3600, "d": 86400}  # the units of a typed duration, such as 90m


def mib(size: float) -> str:
    """A size in bytes as text, such as "1.5 MiB"."""
    return f"{size / (1 << 20):.1f} MiB" if size >= 1 << 20 else f"{size / 1024:.1f} KiB"


def span(seconds: float) -> str:
    """A duration in seconds as text, such as "3 min"."""
    if seconds < 90:
        return f"{seconds:.1f} s" if seconds < 10 else f"{seconds:.0f} s"
    minutes = round(seconds / 60)
    if minutes < 90:
        return f"{minutes} min"
    hours = round(minutes / 60)
    return f"{hours} h" if hours < 48 else f"{round(hours / 24)} d"


def instant(seconds: float) -> str:
    """Seconds since 1970 as UTC: 2026-11-22T07:16:02Z."""
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def instant_in_ms(seconds: float) -> str:
    """The same with milliseconds: 2026-11-22T07:16:02.090Z."""
    whole, rest = divmod(round(seconds * 1000), 1000)
    return f"{instant(whole)[:-1]}.{rest:03}Z"


def of_instant(text: str) -> float:
    """Seconds since 1970 of a typed time; UTC if it has no time zone. Raises ValueError."""
    from datetime import UTC, datetime

    found = datetime.fromisoformat(text)
    return (found if found.tzinfo else found.replace(tzinfo=UTC)).timestamp()


def readable(text: str, kept: str = "") -> str:
    """Text from a client on one line, without characters that control a terminal. Those in `kept` stay."""
    return "".join(char if char.isprintable() or char in kept else char.encode("unicode_escape").decode() for char in text)


def for_shell(word: str) -> str:
    """A word as bash and zsh must get it, on one line and without characters that control a terminal."""
    import shlex

    if word.isprintable():
        quoted = shlex.quote(word)
        return f"'{word}'" if quoted.endswith((".", ",", ":")) else quoted  # otherwise it would pass for a sentence's end
    escaped = (chr(b) if 32 <= b < 127 and chr(b) not in "'\\" else f"\\x{b:02x}" for b in word.encode(errors="surrogateescape"))
    return f"$'{''.join(escaped)}'"


def table(rows: Iterable[Sequence[str]], indent: str = "") -> list[str]:
    """The lines of a table, with aligned columns."""
    rows = list(rows)
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [(indent + "  ".join(map(str.ljust, row, widths))).rstrip() for row in rows]
