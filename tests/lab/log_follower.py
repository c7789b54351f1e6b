"""The important events of the region and log lines of its machines, as they appear."""

import re
from collections.abc import Iterator
from typing import NamedTuple

from tests.lab.machines import Machine
from tests.lab.region import Region

FOLLOWED_LOGS = ("cloud-init-output.log", "recover.log", "shutdown.log")
TIMESTAMPED_LINE_PATTERN = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ (.*)")

# These sentences are left out: waiting is normal, and the demo itself looks for health and the timers. After a lost race, zkboot
# tries again at once. A cycle ends when its machine is shut down.
IGNORED_LINE_PATTERN = re.compile(
    r"waiting|healthy|recovery every|serving as|not serving|gave up|no ensemble to join was found|nobody leads yet"
    r"|.*(looking|checking) again$|.*changed meanwhile$|zkboot: ended by|no last report|zkboot \S+ sets up"
)
REGION_EVENT_PATTERN = re.compile(
    r"(?P<who>i-\w+):? (?P<what>launched at .*|is in service|is being terminated.*|is shutting down|is terminated)$"
)


class LogEvent(NamedTuple):
    """One event of the instance `who`. `quoted` is True for a log line of zkboot, and False for an event of the region."""

    who: str
    text: str
    quoted: bool


class LogFollower:
    """A reader of the region's events and the machines' logs. `new_events()` yields what is new since the last call."""

    def __init__(self, region: Region) -> None:
        self._region = region
        self._told = 0
        self._read: dict[tuple[str, str], int] = {}  # (instance, log) -> bytes that were read
        self._said: set[tuple[str, str]] = set()

    def new_events(self) -> Iterator[LogEvent]:
        # Read the logs first, because a machine's sentence is often the reason for the region's next event.
        for machine in list(self._region.machines.values()):
            for name in FOLLOWED_LOGS:
                yield from self._of(machine, name)
        events = self._region.story[self._told :]
        self._told += len(events)
        for _, sentence in events:
            if match := REGION_EVENT_PATTERN.match(sentence):
                yield LogEvent(match["who"], match["what"].partition(": ")[0], quoted=False)

    def forget(self) -> None:
        """Start a new chapter, in which earlier sentences may appear again."""
        self._said.clear()

    def _of(self, machine: Machine, name: str) -> Iterator[LogEvent]:
        path, log_key = machine.root / name, (machine.instance_id, name)
        if not path.exists():
            return
        with open(path, "rb") as file:
            file.seek(self._read.get(log_key, 0))
            complete_lines = file.read().rpartition(b"\n")[0]
        if not complete_lines:
            return
        self._read[log_key] = self._read.get(log_key, 0) + len(complete_lines) + 1
        for line in complete_lines.decode(errors="replace").splitlines():
            match = TIMESTAMPED_LINE_PATTERN.fullmatch(line)
            text = match[1] if match else line
            if not IGNORED_LINE_PATTERN.match(text) and (machine.instance_id, text) not in self._said:
                self._said.add((machine.instance_id, text))
                yield LogEvent(machine.instance_id, text, quoted=True)
