"""The progress of a command on a member. Run Command returns the output only at the end, so this reads the log group."""

import time
from collections.abc import Callable
from math import inf

from zkboot.aws.logs import LogGroup, StoredEvent
from zkboot.errors import UnknownFact
from zkboot.remote.request import Request
from zkboot.settings.keys import Settings
from zkboot.text import readable

UNIT = "zkboot-request"  # each command that comes through Run Command has its own unit, with a random end
AGAIN = 5.0  # seconds before the first look, and between two looks
EARLY = 3.0  # seconds by which this machine's idea of AWS's time may be ahead


class Progress:
    """Shows the lines that a member logs for one request. `now` is AWS's time before it is sent. `shown` has those lines."""

    def __init__(self, settings: Settings, instance: str, request: Request, now: float, show: Callable[[str], None]) -> None:
        self.shown: list[str] = []
        self._group = LogGroup(settings.aws, settings.aws.log_group)
        self._streams, self._heading = f"{instance}/{UNIT}", request.heading
        self._since, self._show = round((now - EARLY) * 1000), show
        self._stream, self._seen = "", set[str]()
        self._due = time.monotonic() + AGAIN if settings.aws.log_group else inf

    def look(self) -> None:
        """Show what is new. The command does not depend on CloudWatch, so the first failure ends the looks."""
        if time.monotonic() < self._due:
            return
        try:
            for event in self._group.read(self._since, None, self._stream or self._streams):
                self._take(event)
            self._due = time.monotonic() + AGAIN
        except UnknownFact:
            self._due = inf

    def _take(self, event: StoredEvent) -> None:
        if not self._stream and event.message.startswith(self._heading):
            self._stream = event.stream
        elif event.stream == self._stream and event.id not in self._seen:
            self.shown.append(event.message)
            self._show(readable(event.message))
        self._seen.add(event.id)
        if event.stream == self._stream:
            self._since = event.time
