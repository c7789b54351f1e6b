"""Constants and functions of earlier versions that zkboot itself no longer uses."""

from collections.abc import Iterable

from zkboot.backup.source import source_of
from zkboot.restore.moment import point_of
from zkboot.settings.properties import REFUSED
from zkboot.zookeeper import fourletter

LATER = ("pause", "resume")  # commands that version 0.1.0 did not have yet
RECOVERY, SERVER = "zkboot-recover", "zookeeper"
COMPRESSION = "snapshot.compression.method"
VERIFIED = ("", "gz")
SECRET = ("password", "passwd")
WRITTEN_PREFIXES = ("server.", "group.", "weight.")
UNBEARABLE = {name: refusal.why for name, refusal in REFUSED.items()}


def refused(endpoints: Iterable[fourletter.Endpoint], timeout: float) -> dict[fourletter.Endpoint, int]:
    """How many connections each server has refused because it had too many. Servers that refused none are left out."""
    answers = fourletter.send_word(b"mntr", endpoints, timeout)
    counts = {at: fourletter.number(fourletter.parse_mntr(text or ""), fourletter.REJECTED) for at, text in answers.items()}
    return {endpoint: int(count) for endpoint, count in counts.items() if count}


def split(source: str) -> tuple[str, str]:
    """The prefix and the name of the backup that a restore takes."""
    found = source_of(source)
    return found.prefix, found.name


def instant_of(text: str | None) -> float | None:
    """The typed time in seconds since 1970. Raises UsageError."""
    return point_of(text).instant
