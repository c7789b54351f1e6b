"""Turns the text of `--before`, `--at` or `--since` into a `RestorePoint`."""

from zkboot.restore import when
from zkboot.stream.point_in_time import END, Point


def point_of(text: str | None) -> Point:
    """Parse a time (UTC if it has no time zone) or a zxid such as 0x100000a31. None gives `LATEST`. Raises UsageError."""
    return END if text is None else Point(text, *when.read(text))


def up_to(text: str) -> Point:
    """Parse a restore point that includes the given time or transaction itself. Raises UsageError."""
    point = point_of(text)
    if point.zxid is not None:
        return point._replace(zxid=point.zxid + 1)
    assert point.instant is not None
    return point._replace(instant=point.instant + 0.0005)  # the times of transactions are in whole milliseconds
