"""Turns the text of `--before`, `--at` or `--since` into a `RestorePoint`."""

from zkboot.history import time_parser
from zkboot.stream.point_in_time import LATEST, RestorePoint


def parse_restore_point(text: str | None) -> RestorePoint:
    """Parse a time (UTC if it has no time zone) or a zxid such as 0x100000a31. None gives `LATEST`. Raises UsageError."""
    return LATEST if text is None else RestorePoint(text, *time_parser.parse_time_or_zxid(text))


def parse_inclusive_restore_point(text: str) -> RestorePoint:
    """Parse a restore point that includes the given time or transaction itself. Raises UsageError."""
    restore_point = parse_restore_point(text)
    if restore_point.zxid is not None:
        return restore_point._replace(zxid=restore_point.zxid + 1)
    assert restore_point.timestamp is not None
    # The times of transactions are in whole milliseconds.
    return restore_point._replace(timestamp=restore_point.timestamp + 0.0005)
