"""Stores in memory for tests of backups and restores that need no server."""

from itertools import count

from tests.lab.stream import MemoryBucket
from zkboot.backup.store import ObjectListing
from zkboot.errors import StaleState
from zkboot.world import ListingEntry, StoredObject


class TimedBucket(MemoryBucket):
    """A bucket that takes uploads, and whose clock the test sets."""

    def __init__(self, now: float) -> None:
        super().__init__()
        self.now = now

    def list(self, prefix: str, after: str = "") -> ObjectListing:
        return super().list(prefix, after)._replace(listed_at=self.now)

    def put(self, key: str, body: bytes) -> None:
        self.objects[key], self.written[key] = body, self.now

    def upload(self, key: str, size: int) -> "Upload":
        return Upload(self, key)


class Upload:
    def __init__(self, bucket: MemoryBucket, key: str) -> None:
        self.bucket, self.key, self.body = bucket, key, bytearray()

    def send(self, data: bytes) -> None:
        self.body += data

    def complete(self) -> None:
        self.bucket.put(self.key, bytes(self.body))

    def abort(self) -> None:
        self.body.clear()


class ControlStore:
    """The record and the leases, changed by compare-and-set. See `zkboot.world.StateStore`."""

    def __init__(self) -> None:
        self.objects: dict[str, StoredObject] = {}
        self.etags = map(str, count(1))

    def get(self, key: str, listing_entry: object = None) -> StoredObject | None:
        return self.objects.get(key)

    def put(self, key: str, body: bytes, if_match: str | None) -> str:
        if if_match != (self.objects[key].etag if key in self.objects else None):
            raise StaleState(f"{key} has changed")
        self.objects[key] = StoredObject(body, next(self.etags), 0.0, 0.0)
        return self.objects[key].etag

    def list(self, prefix: str) -> tuple[ListingEntry, ...]:
        return tuple(ListingEntry(key, stored.etag, 0.0) for key, stored in self.objects.items() if key.startswith(prefix))

    def get_secret(self, name: str) -> None:
        return None
