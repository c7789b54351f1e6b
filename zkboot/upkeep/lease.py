"""Only the node that holds the backup lease works on the backups.

The lease is an object beside the cluster record. It is changed only by compare-and-set, so that two nodes never hold it at the
same time. The holder renews the lease for as long as it runs, so the lease of a dead node expires. All times are from the store's
clock. The work in the copy bucket has a separate lease, so that no backup waits for a slow copy.
"""

import json
import secrets
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, TypeVar

from zkboot.errors import Stale, UnknownFact, ZkbootError
from zkboot.record import store as records
from zkboot.steps import step
from zkboot.world import Store, Stored

SCHEMA = 1
T = TypeVar("T")

LASTS = 300.0
RENEWED = 60.0
BACKUPS = "backup"
COPIES = "copy"


class LeaseTaken(ZkbootError):
    """Another node holds the lease, and does the work instead of this node."""

    exit_code = UnknownFact.exit_code


def lease_key(cluster: str, name: str = BACKUPS) -> str:
    return f"control/{cluster}/{name}.json"


def free(stored: Stored | None, holder: str) -> bool:
    """Whether the candidate may acquire the lease.

    It may if no node holds the lease, if the candidate already holds it (its zkboot was killed), or if the lease has expired.
    """
    owner = "" if stored is None else _read(stored)[0]
    return owner in ("", holder) or (stored is not None and stored.date - stored.modified > LASTS)


class Lease:
    """A lease, which this node holds until the context of `hold_lease` ends.

    `last_upload_key` is the key of the last tarball that any holder of the lease began to upload. An unfinished upload of that
    tarball belongs to this cluster, and can be aborted. Other unfinished uploads under the same prefix may still be in progress
    elsewhere.
    """

    def __init__(self, store: Store, key: str, holder: str) -> None:
        self._store = store
        self._key = key
        self._holder = holder
        self.upload = ""
        self._etag = ""
        self._lock = threading.Lock()

    def take(self) -> float:
        """Acquire the lease, and return the time of the store's clock. Raises LeaseTaken with the holder's name, UnknownFact."""
        stored = self._store.get(self._key)
        if not free(stored, self._holder):
            assert stored is not None
            ago = stored.date - stored.modified
            raise LeaseTaken(
                f"{_read(stored)[0]} is already working on the backups (confirmed {ago:.0f} s ago); this node did nothing"
            )
        self.upload = _read(stored)[1] if stored else ""
        try:
            self._write(self._holder, stored.etag if stored else "")
        except Stale as error:
            raise LeaseTaken("another node has just begun to work on the backups; this node did nothing") from error
        found = self._store.get(self._key)
        if found is None or found.etag != self._etag:
            raise LeaseTaken("another node has just begun to work on the backups; this node did nothing")
        return found.date

    def begin(self, upload: str) -> None:
        """Record in the lease that the upload of this tarball begins now. Raises the same errors as `renew`."""
        self.upload = upload
        self.confirm()

    def confirm(self) -> None:
        """Check that this node still holds the lease, and renew it for its full time.

        Raises Stale if another node holds the lease now, UnknownFact.
        """
        with self._lock:
            try:
                self._write(self._holder, self._etag)
            except Stale as error:
                raise Stale(
                    "another node has taken over the backups, because this node did not renew its lease in time; this node stops"
                ) from error

    def release(self) -> None:
        with self._lock:
            self._write("", self._etag)

    def _write(self, holder: str, etag: str) -> None:
        """Write the lease by compare-and-set. `etag` is "" if the lease's object does not exist yet."""
        fields = {"schema": SCHEMA, "holder": holder, "upload": self.upload, "nonce": secrets.token_hex(8)}
        self._etag = records.put_own(self._store, self._key, json.dumps(fields).encode(), etag)


@contextmanager
def held(store: Store, cluster: str, holder: str, name: str = BACKUPS) -> Iterator[tuple[Lease, float]]:
    """Hold the lease until the context ends. Yield the lease, and the time of the store's clock when it was acquired.

    A thread renews the lease until the context ends. Then the lease is released.
    """
    lease = Lease(store, lease_key(cluster, name), holder)
    with step("lease"):
        date = lease.take()
    ended = threading.Event()
    renewal = threading.Thread(target=_renew, args=(lease, ended), daemon=True)
    renewal.start()
    try:
        yield lease, date
    finally:
        ended.set()
        renewal.join()
        with suppress(Stale, UnknownFact):  # a lease that is not released expires
            lease.release()


def _renew(lease: Lease, ended: threading.Event) -> None:
    while not ended.wait(RENEWED):
        try:
            lease.confirm()
        except Stale:
            return  # the holder notices the loss when it renews the lease before its commit
        except UnknownFact:
            continue


def _read(stored: Stored) -> tuple[str, str]:
    """Return the lease's holder ("" if there is none), and the key of the tarball whose upload began last."""
    try:
        document: Any = json.loads(stored.body)
        return str(document["holder"]), str(document.get("upload", ""))
    except (ValueError, LookupError, TypeError) as error:
        raise UnknownFact(
            f"the backup lease control/<cluster>/backup.json or copy.json holds {stored.body[:40]!r}:", "delete this object"
        ) from error


def attempt(what: str, work: Callable[[], T], tell: Callable[[str], None]) -> T | None:
    """Run work whose failure must not stop the backup itself. A failure is logged and gives None, and a later run tries again."""
    try:
        return work()
    except Stale:
        raise
    except ZkbootError as error:
        tell(f"{what}: {error}")
        return None
