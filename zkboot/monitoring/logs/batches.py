"""Divides log events into batches that CloudWatch Logs accepts. All limits are from "PutLogEvents" in its API reference."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

MAX_BATCH_BYTES = 1_048_576  # all messages in UTF-8, plus the overhead of each event
EVENT_OVERHEAD_BYTES = 26
MAX_BATCH_EVENTS = 10_000
MAX_BATCH_SPAN_MS = 24 * 3600 * 1000  # from the first event of a batch to the last
MAX_EVENT_BYTES = 1_000_000  # including the overhead; the API reference says "1 MB"
TRUNCATION_SUFFIX = " [cut: {} bytes in all]"


class LogEvent(NamedTuple):
    """A log event. `timestamp_ms` is in milliseconds since 1970."""

    timestamp_ms: int
    message: str

    @property
    def size_bytes(self) -> int:
        return len(self.message.encode()) + EVENT_OVERHEAD_BYTES


def build_log_event(timestamp_ms: int, message: str) -> LogEvent | None:
    """Build an event that CloudWatch Logs accepts, or return None if the message is blank."""
    # Bytes that are not UTF-8 were already replaced. Lone surrogates cannot be encoded, so they are replaced here.
    sanitized = message.encode(errors="replace").decode()
    return LogEvent(timestamp_ms, _truncate_message(sanitized)) if sanitized.strip() else None


def clamp_future_timestamps(batch: Iterable[LogEvent], now_ms: int) -> tuple[LogEvent, ...]:
    """Return the batch with each future timestamp replaced by `now_ms`.

    Such events were logged before the machine's clock was set back. CloudWatch refuses events that are more than two hours in the
    future.
    """
    return tuple(log_event._replace(timestamp_ms=min(log_event.timestamp_ms, now_ms)) for log_event in batch)


def split_into_batches(events: Iterable[LogEvent]) -> Iterator[tuple[LogEvent, ...]]:
    """Divide the events into batches within the limits, in chronological order. Events with the same time keep their order."""
    batch: list[LogEvent] = []
    batch_bytes = 0
    for log_event in sorted(events, key=lambda e: e.timestamp_ms):
        is_full = len(batch) == MAX_BATCH_EVENTS or batch_bytes + log_event.size_bytes > MAX_BATCH_BYTES
        if batch and (is_full or log_event.timestamp_ms - batch[0].timestamp_ms >= MAX_BATCH_SPAN_MS):
            yield tuple(batch)
            batch = []
            batch_bytes = 0
        batch.append(log_event)
        batch_bytes += log_event.size_bytes
    if batch:
        yield tuple(batch)


def _truncate_message(message: str) -> str:
    encoded = message.encode()
    max_bytes = MAX_EVENT_BYTES - EVENT_OVERHEAD_BYTES
    if len(encoded) <= max_bytes:
        return message
    suffix = TRUNCATION_SUFFIX.format(len(encoded))
    return encoded[: max_bytes - len(suffix)].decode(errors="ignore") + suffix
