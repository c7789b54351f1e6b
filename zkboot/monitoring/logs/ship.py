"""Ships the journal to CloudWatch Logs: it sends the new entries, and then saves the position that it has reached.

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

GATHER = 2.0  # from the first entry until the batch is sent
LOOK = 0.5  # between two checks whether to stop
FIRST_PATIENCE = 1.0
LAST_PATIENCE = 60.0

Tell = Callable[[str], None]
Stopped = Callable[[], bool]


class Target(Protocol):
    def put(self, stream: str, events: Sequence[Event]) -> int:
        """Send the events, and return how many of them were rejected. Raises `UnknownFact`."""


class Gathered(NamedTuple):
    """The collected entries in the journal's order, and the position after them."""

    entries: tuple[Entry, ...]
    place: Place | None


class Shipper:
    """The shipper that sends the journal to `sink` until `should_stop` returns True.

    The name of each log stream begins with `stream_prefix`. The position is saved in the file `position_path`. `should_stop` is
    called at least once per second, except during a call to AWS.
    """

    def __init__(self, target: Target, prefix: str, path: str, tell: Tell, stopped: Stopped) -> None:
        self._target = target
        self._prefix = prefix
        self._path = path
        self._tell = tell
        self._stopped = stopped
        self._place = read_place(path, tell)
        self._journal: Journal | None = None
        self._begins = True  # True until journalctl has printed an entry
        self._not_kept = ""  # why the position could not be saved the last time

    def run(self) -> None:
        """Ship entries until `should_stop` returns True, and then try once to send the remaining entries.

        Raises `ZkbootError` if there is no journal.
        """
        try:
            while not self._stopped():
                self._ship(self._gather())
            self._close()
            # On a slow machine, a timeout would not prove that no entry is left. The exit of journalctl does.
            self._open(follow=False)
            while self._journal and not self._journal.ended:
                self._ship(self._gather())
        finally:
            self._close()

    def _gather(self) -> Gathered:
        """Collect entries for `BATCH_WINDOW_SECONDS` after the first entry that must be sent, but at most one batch.

        Once the shipper must stop, this returns as soon as no more entries are waiting.
        """
        found: list[Entry] = []
        place = self._place
        size = 0
        end: float | None = None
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
            if self._begins and self._place:
                lost = missing(self._place, entry.place)
                if lost:
                    self._tell(f"{lost} entries of the journal were deleted before they could be sent, and are lost")
            self._begins = False
            yield entry

    def _open(self, follow: bool = True) -> Journal:
        self._journal = Journal(self._place, follow)
        self._begins = True
        return self._journal

    def _ship(self, gathered: Gathered) -> None:
        waiting = list(self._batches(gathered.entries))
        if not waiting:
            return
        began = time.monotonic()
        patience = FIRST_PATIENCE
        refused = 0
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
        """Save the position. If that fails, shipping continues, because it also carries the metrics that report a full disk."""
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
        """Sleep before the next attempt. Returns False if the shipper must stop meanwhile."""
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
    """Return the saved position, or None for the journal's beginning.

    A damaged file gives None too, because it is better to send entries twice than never.
    """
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
    """Save the position that was reached. Raises `ZkbootError`."""
    if place is None:
        return
    try:
        files.write_atomically(path, json.dumps({"schema": 1, **place._asdict()}))
    except OSError as error:
        raise ZkbootError(f"{path}: how far the journal was sent cannot be written: {error.strerror}") from error
