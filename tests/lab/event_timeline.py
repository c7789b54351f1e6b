"""The events of a region in the order of time: what happened to its instances, and what each node logged."""

import re
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import NamedTuple

from tests.lab.machines import LOG_FILES, Machine
from tests.lab.region import Region

ZKBOOT_LINE_PATTERN = re.compile(r"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ) (.*)")  # a line of zkboot
# Matches an event of the machine, with a time of today.
MACHINE_EVENT_PATTERN = re.compile(r"(\d\d:\d\d:\d\d\.\d+) (?!recover ended with \d)(.*)")
MAX_LINE_CHARACTERS = 300  # longest sentence that is printed, in characters


class TimelineEvent(NamedTuple):
    instant: float  # Unix time; whole seconds in zkboot's lines
    who: str
    text: str


def format_timeline(region: Region, since: float) -> str:
    """Return the events since a Unix time, one on each line. If a node repeats a sentence, only the first is included."""
    events = [TimelineEvent(region.began + seconds, "the region", text) for seconds, text in region.story]
    for machine in list(region.machines.values()):
        events += machine_events(machine)
    lines: list[str] = []
    before: dict[str, str] = {}
    for event in sorted(events):
        if event.instant >= int(since) and before.get(event.who) != event.text:
            lines.append(
                f"  {datetime.fromtimestamp(event.instant, UTC):%H:%M:%S} {event.who:>19}: {event.text[:MAX_LINE_CHARACTERS]}"
            )
        before[event.who] = event.text
    return "\n".join(lines)


def machine_events(machine: Machine) -> Iterator[TimelineEvent]:
    for name in LOG_FILES:
        path = machine.root / name
        for line in path.read_text(errors="replace").splitlines() if path.exists() else ():
            if match := ZKBOOT_LINE_PATTERN.match(line):
                yield TimelineEvent(datetime.fromisoformat(match[1]).timestamp(), machine.instance_id, match[2])
            elif match := MACHINE_EVENT_PATTERN.match(line):
                clock = datetime.strptime(match[1], "%H:%M:%S.%f").time()
                yield TimelineEvent(
                    datetime.combine(datetime.now(UTC), clock, UTC).timestamp(), machine.instance_id, f"({match[2]})"
                )
