"""The few operations on a bucket that a member needs to upload its log."""

from collections.abc import Iterator
from typing import Protocol

from zkboot.backup.repository import BackupRepository


class SegmentBucket(Protocol):
    """A bucket for segments. Every method may raise UnknownFact."""

    bucket: str

    def put(self, key: str, body: bytes) -> None: ...

    def get(self, key: str) -> bytes | None:
        """Return an object, or None if it does not exist. Raises DamagedData if the object is far too large."""

    def list(self, prefix: str, after: str) -> Iterator[tuple[str, float]]:
        """Yield the keys that begin with `prefix` and sort after `after`, in order, each with the time when it was written."""


class RepositoryBucket:
    """The bucket of a repository, as a `SegmentBucket`."""

    def __init__(self, repository: BackupRepository) -> None:
        self.bucket = repository.location.bucket
        self._store = repository.store

    def put(self, key: str, body: bytes) -> None:
        self._store.put(key, body)

    def get(self, key: str) -> bytes | None:
        return self._store.get(key)

    def list(self, prefix: str, after: str) -> Iterator[tuple[str, float]]:
        return iter(sorted(self._store.list(prefix, after).objects.items()))
