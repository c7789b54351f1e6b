"""These protocols describe an object store for backups. S3 is one such store."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple, NoReturn, Protocol

from zkboot.errors import ZkbootError

MAX_UPLOAD_DELAY_SECONDS = 10.0  # so long may an object need to reach the store


class ObjectListing(NamedTuple):
    """All objects under a prefix: the key of each object, and the time when the object was written.

    `listed_at` is the time of the store's clock when the store answered. All times are in seconds since 1970.
    """

    objects: Mapping[str, float]
    listed_at: float


def original_write_time(modified_at: float, stated_at: float) -> float:
    """Return when an object was first written.

    `modified_at` is the object's time in the store, and `stated_at` the time in its content, or 0. Syncing or restoring a bucket
    gives each object a new time. Only then does the stated time, from a node's clock, count.
    """
    return stated_at if 0 < stated_at < modified_at - MAX_UPLOAD_DELAY_SECONDS else modified_at


class Upload(Protocol):
    """The upload of one object. The object appears in the store atomically, when the upload is completed."""

    def send(self, data: bytes) -> None:
        """Send the next bytes, in order. The call blocks if the bytes cannot be sent at once."""

    def complete(self) -> None: ...

    def abort(self) -> None:
        """Abort the upload, and leave nothing in the store. Raises UnknownFact if that is not certain."""


class ObjectReader(Protocol):
    """The operations that are needed to read backups. Every method may raise `UnknownFact`."""

    def list(self, prefix: str, after: str = "") -> ObjectListing:
        """List all objects under a prefix whose keys sort after `after`, even if the store's answer has several pages."""

    def get(self, key: str) -> bytes | None:
        """Read a small object, or return None if it does not exist. Raises DamagedData if the object is far too large."""

    def read(self, key: str) -> Iterator[bytes]:
        """Read a large object, in pieces. Raises DamagedData if it does not exist."""


class ObjectStore(ObjectReader, Protocol):
    """The bucket of backups. Every method may raise `UnknownFact`."""

    def put(self, key: str, body: bytes) -> None:
        """Write a small object."""

    def delete(self, key: str) -> None:
        """Delete an object. If the bucket keeps versions, no version is deleted. It is no error if the object does not exist."""

    def delete_all(self, keys: Sequence[str]) -> None:
        """Delete many objects, with few calls."""

    def upload(self, key: str, size: int) -> Upload:
        """Begin an upload of at most about `size` bytes."""

    def abort_unfinished(self, key: str) -> int:
        """Abort all unfinished uploads of an object, and return their number."""


class ReadOnlyStore:
    """A store that refuses every change, whatever the credentials allow."""

    def __init__(self, reader: ObjectReader) -> None:
        self.list, self.get, self.read = reader.list, reader.get, reader.read

    def _refuse_write(self, *_: object, **__: object) -> NoReturn:
        raise ZkbootError("zkboot changes nothing in a place that --from or --as-of names")

    put = delete = delete_all = upload = abort_unfinished = _refuse_write
