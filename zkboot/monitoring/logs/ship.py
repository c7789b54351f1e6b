"""Sends the journal to CloudWatch Logs: the new entries, then stores the place that it has reached.

If zkboot is killed between these two steps, it sends the entries again: each event arrives at least once. The journal is the
buffer, and journald limits its size on the disk. While AWS does not answer, zkboot waits and holds one batch in memory. If
journald deletes entries meanwhile, zkboot reports their number.
"""

import json
import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple, Protocol

from zkboot import files
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.monitoring.logs.batches import LARGEST_BATCH, MOST_EVENTS, Event, batches, event, not_ahead
from zkboot.monitoring.logs.journal import Entry, Journal, Place, missing
from zkboot.steps import step

GATHER = 2.0  # seconds for which entries are collected, from the first entry until the batch is sent
LOOK = 0.5  # seconds between two checks whether to stop
FIRST_PATIENCE, LAST_PATIENCE = 1.0, 60.0  # seconds between two attempts

Tell = Callable[[str], None]
Stopped = Callable[[], bool]


class Target(Protocol):
    def put(self, stream: str, events: Sequence[Event]) -> int:
        """Send events. Returns how many of them were refused. Raises UnknownFact."""


class Gathered(NamedTuple):
    """Collected entries in the journal's order, and the place after them."""

    entries: tuple[Entry, ...]
    place: Place | None


class Shipper:
    """Ships the journal until `stopped` returns True.

    The name of each stream begins with `prefix`. The place is stored in the file `path`. `stopped` is called at least once per
    second, except during a call to AWS.
    """

    def __init__(self, target: Target, prefix: str, path: str, tell: Tell, stopped: Stopped) -> None:
        self._target = target
        self._prefix = prefix
        self._path = path
        self._tell = tell
        self._stopped = stopped
        self._place = read_place(path, tell)
        self._journal: Journal | None = None
        self._begins = True  # no entry has arrived from journalctl yet
        self._not_kept = ""  # why the place could not be stored the last time

    def run(self) -> None:
        """Ship until it is stopped.

        Then it tries once to send the remaining entries. Raises ZkbootError if there is no journal.
        """
        try:
            while not self._stopped():
                self._ship(self._gather())
            self._close()
            self._open(follow=False)  # only the end of this journalctl shows that no entry is left, however slow the machine is
            while self._journal and not self._journal.ended:
                self._ship(self._gather())
        finally:
            self._close()

    def _gather(self) -> Gathered:
        """Collect entries for GATHER seconds after the first entry that must be sent, but at most one batch.

        When it is stopped, it returns the entries that are there.
        """
        found: list[Entry] = []
        place, size, end = self._place, 0, None
        while end is None or time.monotonic() < end:
            read = 0
            for entry in self._read():
                read += 1
                place = entry.place
                if entry.stream:
                    found.append(entry)
                    size += len(entry.message.encode(errors="replace"))
            if found and end is None:
                end = time.monotonic() + GATHER
            full = size >= LARGEST_BATCH or len(found) >= MOST_EVENTS
            if full or (not read and self._stopped()):
                break
        return Gathered(tuple(found), place)

    def _read(self) -> Iterator[Entry]:
        for entry in (self._journal or self._open()).read(LOOK):
            if self._begins and self._place and (lost := missing(self._place, entry.place)):
                self._tell(f"{lost} entries of the journal were deleted before they could be sent, and are lost")
            self._begins = False
            yield entry

    def _open(self, follow: bool = True) -> Journal:
        self._journal, self._begins = Journal(self._place, follow), True
        return self._journal

    def _ship(self, gathered: Gathered) -> None:
        waiting = list(self._batches(gathered.entries))
        if not waiting:
            return
        began, patience, refused = time.monotonic(), FIRST_PATIENCE, 0
        while waiting:
            stream, batch = waiting[0]
            try:
                refused += self._target.put(stream, not_ahead(batch, int(time.time() * 1000)))
                del waiting[0]
            except UnknownFact as error:
                if self._journal is not None:
                    self._close()
                    began = time.monotonic()
                    self._tell(f"sending is interrupted, and the journal keeps the entries: {error}")
                if not self._wait(patience):
                    return
                patience = min(patience * 2, LAST_PATIENCE)
        if self._journal is None:
            self._tell(f"sending again, after {time.monotonic() - began:.0f} s")
        if refused:
            self._tell(f"CloudWatch Logs refused {refused} events: usually they are too old, or past the log group's retention")
        self._place = gathered.place
        with step("keep place"):
            self._keep_place()

    def _keep_place(self) -> None:
        """Store the place. If that fails, shipping goes on: the metrics that tell of a full disk are sent this way, too."""
        try:
            keep_place(self._path, self._place)
            self._not_kept = ""
        except ZkbootError as error:
            if str(error) != self._not_kept:
                self._tell(f"{error}; after a restart, the entries from now on are sent again")
            self._not_kept = str(error)

    def _batches(self, entries: Sequence[Entry]) -> Iterator[tuple[str, tuple[Event, ...]]]:
        streams: dict[str, list[Event]] = {}
        for entry in entries:
            if (made := event(entry.time, entry.message)) is not None:
                streams.setdefault(self._prefix + entry.stream, []).append(made)
        for stream, events in streams.items():
            for batch in batches(events):
                yield stream, batch

    def _wait(self, seconds: float) -> bool:
        """Wait before the next attempt. Returns False if it was stopped meanwhile."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            if self._stopped():
                return False
            time.sleep(LOOK)
        return True

    def _close(self) -> None:
        if self._journal is not None:
            self._journal.close()
            self._journal = None


def read_place(path: str, tell: Tell) -> Place | None:
    """The place at which shipping continues. None is the journal's beginning: it is better to send entries twice than never."""
    try:
        text = files.read_text(path)
    except OSError as error:
        raise ZkbootError(f"{path}: cannot be read: {error.strerror}") from error
    if text is None:
        return None
    try:
        kept = json.loads(text)
        return Place(str(kept["cursor"]), int(kept["number"]), str(kept["numbers"]))
    except (ValueError, KeyError, TypeError):
        tell(f"{path} does not say how far the journal was sent: all of it is sent again")
        return None


def keep_place(path: str, place: Place | None) -> None:
    """Store the place that was reached. Raises ZkbootError."""
    if place is None:
        return
    try:
        files.write(path, json.dumps({"schema": 1, **place._asdict()}))
    except OSError as error:
        raise ZkbootError(f"{path}: how far the journal was sent cannot be written: {error.strerror}") from error
