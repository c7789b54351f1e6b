"""The virtual clock, and S3 in memory: a bucket for backups and the stream, and a store for the record and the leases."""

from collections.abc import Iterator
from itertools import count
from types import SimpleNamespace
from typing import Any

from tests.lab.stream import MemoryBucket, require_no_fork_marker
from zkboot.backup.store import ObjectListing
from zkboot.errors import DamagedData, UnknownFact
from zkboot.world import ListingEntry, StoredObject

MINUTE = 60
HOUR = 3600
DAY = 86_400
BIRTH = 1_800_000_000.0


class Clock:
    """The true time, which S3 has too. `error` is that of the machine on which zkboot is running at the moment."""

    def __init__(self) -> None:
        self.time = BIRTH
        self.error = 0.0

    def now(self) -> float:
        return self.time + self.error

    def monotonic(self) -> float:
        return self.time

    def sleep(self, seconds: float) -> None:
        self.time = round(self.time + seconds, 3)


class Bucket(MemoryBucket):
    """A bucket that can be unreachable, and that remembers which objects are damaged. Its times have whole seconds."""

    def __init__(self, name: str, clock: Clock) -> None:
        super().__init__()
        self.name = name
        self.clock = clock
        self.unreachable_until = 0.0
        self.originals: dict[str, bytes] = {}  # the content of each damaged object before the damage
        self.damage_read: set[str] = set()

    @property
    def is_reachable(self) -> bool:
        return self.clock.time >= self.unreachable_until

    def _require_reachable(self) -> None:
        if self.clock.time < self.unreachable_until:
            raise UnknownFact(f"{self.name} does not answer")

    def list(self, prefix: str, after: str = "") -> ObjectListing:
        self._require_reachable()
        objects = sorted([item for item in self.written.items() if item[0].startswith(prefix) and item[0] > after])
        return ObjectListing(dict(objects), self.clock.time // 1)

    def get(self, key: str) -> bytes | None:
        self._require_reachable()
        if key in self.originals:
            self.damage_read.add(key)
        return self.objects.get(key)

    def read(self, key: str) -> Iterator[bytes]:
        content = self.get(key)
        if content is None:
            raise DamagedData(f"{key} does not exist")
        yield content

    def put(self, key: str, body: bytes) -> None:
        require_no_fork_marker(key, body)
        self.delete(key)
        self.objects[key] = body
        self.written[key] = self.clock.time // 1

    def delete(self, key: str) -> None:
        self._require_reachable()
        self.originals.pop(key, None)
        super().delete(key)

    def upload(self, key: str, size: int) -> Any:
        body = bytearray()
        return SimpleNamespace(send=body.extend, complete=lambda: self.put(key, bytes(body)), abort=body.clear)

    def damage(self, key: str) -> None:
        self.originals.setdefault(key, self.objects[key])
        self.objects[key] = self.objects[key][:-9]

    def as_segment_bucket(self) -> Any:
        def list_objects(prefix: str, after: str) -> Iterator[tuple[str, float]]:
            return iter(self.list(prefix, after).objects.items())

        return SimpleNamespace(bucket=self.name, put=self.put, get=self.objects.get, list=list_objects)


class ControlStore:
    """A store for the record and the leases. Only one member works at a time, so no write conflicts with another."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._objects: dict[str, tuple[bytes, str, float]] = {}
        self._etags = map(str, count())

    def get(self, key: str, listing_entry: ListingEntry | None = None) -> StoredObject | None:
        return StoredObject(*self._objects[key], self._clock.time) if key in self._objects else None

    def put(self, key: str, body: bytes, if_match: str | None) -> str:
        etag = next(self._etags)
        self._objects[key] = body, etag, self._clock.time
        return etag

    def list(self, prefix: str) -> tuple[ListingEntry, ...]:
        return tuple(ListingEntry(key, *stored[1:]) for key, stored in self._objects.items() if key.startswith(prefix))

    def get_secret(self, name: str) -> None:
        return None
