"""Divides log events into batches that CloudWatch Logs accepts. All limits are from "PutLogEvents" in its API reference."""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

LARGEST_BATCH = 1_048_576  # all messages in UTF-8, plus the overhead of each event
OVERHEAD = 26
MOST_EVENTS = 10_000
LONGEST_SPAN = 24 * 3600 * 1000  # from the first event of a batch to the last
LARGEST_EVENT = 1_000_000  # including the overhead; the API reference says "1 MB"
CUT = " [cut: {} bytes in all]"


class Event(NamedTuple):
    """A log event. `timestamp_ms` is in milliseconds since 1970."""

    time: int
    message: str

    @property
    def size(self) -> int:
        return len(self.message.encode()) + OVERHEAD


def event(time: int, message: str) -> Event | None:
    """Build an event that CloudWatch Logs accepts, or return None if the message is blank."""
    # Bytes that are not UTF-8 were already replaced. Lone surrogates cannot be encoded, so they are replaced here.
    clean = message.encode(errors="replace").decode()
    return Event(time, _cut(clean)) if clean.strip() else None


def not_ahead(batch: Iterable[Event], now: int) -> tuple[Event, ...]:
    """Return the batch with each future timestamp replaced by `now_ms`.

    Such events were logged before the machine's clock was set back. CloudWatch refuses events that are more than two hours in the
    future.
    """
    return tuple(each._replace(time=min(each.time, now)) for each in batch)


def batches(events: Iterable[Event]) -> Iterator[tuple[Event, ...]]:
    """Divide the events into batches within the limits, in chronological order. Events with the same time keep their order."""
    batch: list[Event] = []
    size = 0
    for each in sorted(events, key=lambda e: e.time):
        full = len(batch) == MOST_EVENTS or size + each.size > LARGEST_BATCH
        if batch and (full or each.time - batch[0].time >= LONGEST_SPAN):
            yield tuple(batch)
            batch = []
            size = 0
        batch.append(each)
        size += each.size
    if batch:
        yield tuple(batch)


def _cut(message: str) -> str:
    encoded = message.encode()
    room = LARGEST_EVENT - OVERHEAD
    if len(encoded) <= room:
        return message
    mark = CUT.format(len(encoded))
    return encoded[: room - len(mark)].decode(errors="ignore") + mark
