"""Ships the journal to CloudWatch Logs: it sends the new entries, and then saves the position that it has reached.

If zkboot is killed between these two steps, it sends the entries again: each event arrives at least once. The journal is the
buffer, and journald limits its size on the disk. While AWS does not answer, zkboot waits and holds one batch in memory. If
journald deletes entries meanwhile, zkboot reports their number.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple, Protocol

from zkboot import files, versioned_json
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.monitoring.logs.batches import (
    MAX_BATCH_BYTES,
    MAX_BATCH_EVENTS,
    LogEvent,
    build_log_event,
    clamp_future_timestamps,
    split_into_batches,
)
from zkboot.monitoring.logs.journal import JournalEntry, JournalPosition, JournalReader, count_missing_entries
from zkboot.steps import step

BATCH_WINDOW_SECONDS = 2.0  # from the first entry until the batch is sent
STOP_POLL_SECONDS = 0.5  # between two checks whether to stop
INITIAL_BACKOFF_SECONDS = 1.0
MAX_BACKOFF_SECONDS = 60.0

LogCallback = Callable[[str], None]
StopCheck = Callable[[], bool]


class LogSink(Protocol):
    def put_events(self, stream: str, events: Sequence[LogEvent]) -> int:
        """Send the events, and return how many of them were rejected. Raises `UnknownFact`."""


class CollectedEntries(NamedTuple):
    """The collected entries in the journal's order, and the position after them."""

    entries: tuple[JournalEntry, ...]
    end_position: JournalPosition | None


class JournalShipper:
    """The shipper that sends the journal to `sink` until `should_stop` returns True.

    The name of each log stream begins with `stream_prefix`. The position is saved in the file `position_path`. `should_stop` is
    called at least once per second, except during a call to AWS.
    """

    def __init__(self, sink: LogSink, stream_prefix: str, position_path: str, log: LogCallback, should_stop: StopCheck) -> None:
        self._sink = sink
        self._stream_prefix = stream_prefix
        self._position_path = position_path
        self._log = log
        self._should_stop = should_stop
        self._position = load_position(position_path, log)
        self._journal: JournalReader | None = None
        self._awaits_first_entry = True  # True until journalctl has printed an entry
        self._last_save_error = ""  # why the position could not be saved the last time

    def ship_until_stopped(self) -> None:
        """Ship entries until `should_stop` returns True, and then try once to send the remaining entries.

        Raises `ZkbootError` if there is no journal.
        """
        try:
            while not self._should_stop():
                self._send_with_retries(self._collect_entries())
            self._close_journal()
            # On a slow machine, a timeout would not prove that no entry is left. The exit of journalctl does.
            self._open_journal(follow=False)
            while self._journal and not self._journal.has_ended:
                self._send_with_retries(self._collect_entries())
        finally:
            self._close_journal()

    def _collect_entries(self) -> CollectedEntries:
        """Collect entries for `BATCH_WINDOW_SECONDS` after the first entry that must be sent, but at most one batch.

        Once the shipper must stop, this returns as soon as no more entries are waiting.
        """
        entries: list[JournalEntry] = []
        position = self._position
        size = 0
        deadline: float | None = None
        while deadline is None or time.monotonic() < deadline:
            read_count = 0
            for entry in self._read_entries():
                read_count += 1
                position = entry.position
                if entry.stream:
                    entries.append(entry)
                    size += len(entry.message.encode(errors="replace"))
            if entries and deadline is None:
                deadline = time.monotonic() + BATCH_WINDOW_SECONDS
            is_full = size >= MAX_BATCH_BYTES or len(entries) >= MAX_BATCH_EVENTS
            if is_full or (not read_count and self._should_stop()):
                break
        return CollectedEntries(tuple(entries), position)

    def _read_entries(self) -> Iterator[JournalEntry]:
        for entry in (self._journal or self._open_journal()).read_entries(STOP_POLL_SECONDS):
            if self._awaits_first_entry and self._position:
                lost_count = count_missing_entries(self._position, entry.position)
                if lost_count:
                    self._log(f"{lost_count} entries of the journal were deleted before they could be sent, and are lost")
            self._awaits_first_entry = False
            yield entry

    def _open_journal(self, follow: bool = True) -> JournalReader:
        self._journal = JournalReader(self._position, follow)
        self._awaits_first_entry = True
        return self._journal

    def _send_with_retries(self, collected: CollectedEntries) -> None:
        unsent = list(self._batch_by_stream(collected.entries))
        if not unsent:
            return
        interrupted_at = time.monotonic()
        backoff = INITIAL_BACKOFF_SECONDS
        rejected_count = 0
        while unsent:
            stream, batch = unsent[0]
            try:
                rejected_count += self._sink.put_events(stream, clamp_future_timestamps(batch, int(time.time() * 1000)))
                del unsent[0]
            except UnknownFact as error:
                if self._journal is not None:
                    self._close_journal()
                    interrupted_at = time.monotonic()
                    self._log(f"sending is interrupted, and the journal keeps the entries: {error}")
                if not self._sleep_unless_stopped(backoff):
                    return
                backoff = min(backoff * 2, MAX_BACKOFF_SECONDS)
        if self._journal is None:
            self._log(f"sending again, after {time.monotonic() - interrupted_at:.0f} s")
        if rejected_count:
            self._log(
                f"CloudWatch Logs refused {rejected_count} events: usually they are too old, or past the log group's retention"
            )
        self._position = collected.end_position
        with step("keep place"):
            self._save_position_or_warn()

    def _save_position_or_warn(self) -> None:
        """Save the position. If that fails, shipping continues, because it also carries the metrics that report a full disk."""
        try:
            save_position(self._position_path, self._position)
            self._last_save_error = ""
        except ZkbootError as error:
            if str(error) != self._last_save_error:
                self._log(f"{error}; after a restart, the entries from now on are sent again")
            self._last_save_error = str(error)

    def _batch_by_stream(self, entries: Sequence[JournalEntry]) -> Iterator[tuple[str, tuple[LogEvent, ...]]]:
        events_by_stream: dict[str, list[LogEvent]] = {}
        for entry in entries:
            if (log_event := build_log_event(entry.timestamp_ms, entry.message)) is not None:
                events_by_stream.setdefault(self._stream_prefix + entry.stream, []).append(log_event)
        for stream, events in events_by_stream.items():
            for batch in split_into_batches(events):
                yield stream, batch

    def _sleep_unless_stopped(self, seconds: float) -> bool:
        """Sleep before the next attempt. Returns False if the shipper must stop meanwhile."""
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            if self._should_stop():
                return False
            time.sleep(STOP_POLL_SECONDS)
        return True

    def _close_journal(self) -> None:
        if self._journal is not None:
            self._journal.close()
            self._journal = None


def load_position(path: str, log: LogCallback) -> JournalPosition | None:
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
        document = versioned_json.parse_or_empty(text)
        return JournalPosition(str(document["cursor"]), int(document["number"]), str(document["numbers"]))
    except (ValueError, KeyError, TypeError):
        log(f"{path} does not say how far the journal was sent: all of it is sent again")
        return None


def save_position(path: str, position: JournalPosition | None) -> None:
    """Save the position that was reached. Raises `ZkbootError`."""
    if position is None:
        return
    try:
        files.write_atomically(path, versioned_json.dump(position._asdict()))
    except OSError as error:
        raise ZkbootError(f"{path}: how far the journal was sent cannot be written: {error.strerror}") from error
