"""Only the node that holds the backup lease works on the backups.

The lease is an object beside the cluster record. It is changed only by compare-and-set, so that two nodes never hold it at the
same time. The holder renews the lease for as long as it runs, so the lease of a dead node expires. All times are from the store's
clock. The work in the copy bucket has a separate lease, so that no backup waits for a slow copy.
"""

import secrets
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TypeVar

from zkboot import versioned_json
from zkboot.errors import StaleState, UnknownFact, ZkbootError
from zkboot.record import store as records
from zkboot.steps import step
from zkboot.world import StateStore, StoredObject

SCHEMA = 1
T = TypeVar("T")

LEASE_TTL_SECONDS = 300.0
RENEW_INTERVAL_SECONDS = 60.0
BACKUP_LEASE = "backup"
COPY_LEASE = "copy"


class LeaseTaken(ZkbootError):
    """Another node holds the lease, and does the work instead of this node."""

    exit_code = UnknownFact.exit_code


def lease_key(cluster: str, name: str = BACKUP_LEASE) -> str:
    return f"control/{cluster}/{name}.json"


def can_acquire_lease(stored: StoredObject | None, candidate: str) -> bool:
    """Whether the candidate may acquire the lease.

    It may if no node holds the lease, if the candidate already holds it (its zkboot was killed), or if the lease has expired.
    """
    owner = "" if stored is None else _parse_holder_and_upload(stored)[0]
    return owner in ("", candidate) or (stored is not None and stored.date - stored.modified > LEASE_TTL_SECONDS)


class Lease:
    """A lease, which this node holds until the context of `hold_lease` ends.

    `last_upload_key` is the key of the last tarball that any holder of the lease began to upload. An unfinished upload of that
    tarball belongs to this cluster, and can be aborted. Other unfinished uploads under the same prefix may still be in progress
    elsewhere.
    """

    def __init__(self, store: StateStore, key: str, holder: str) -> None:
        self._store = store
        self._key = key
        self._holder = holder
        self.last_upload_key = ""
        self._etag = ""
        self._lock = threading.Lock()

    def acquire(self) -> float:
        """Acquire the lease, and return the time of the store's clock. Raises LeaseTaken with the holder's name, UnknownFact."""
        stored = self._store.get(self._key)
        if not can_acquire_lease(stored, self._holder):
            assert stored is not None
            age = stored.date - stored.modified
            raise LeaseTaken(
                f"{_parse_holder_and_upload(stored)[0]} is already working on the backups (confirmed {age:.0f} s ago); "
                "this node did nothing"
            )
        self.last_upload_key = _parse_holder_and_upload(stored)[1] if stored else ""
        try:
            self._compare_and_set(self._holder, stored.etag if stored else "")
        except StaleState as error:
            raise LeaseTaken("another node has just begun to work on the backups; this node did nothing") from error
        written = self._store.get(self._key)
        if written is None or written.etag != self._etag:
            raise LeaseTaken("another node has just begun to work on the backups; this node did nothing")
        return written.date

    def record_upload_start(self, upload_key: str) -> None:
        """Record in the lease that the upload of this tarball begins now. Raises the same errors as `renew`."""
        self.last_upload_key = upload_key
        self.renew()

    def renew(self) -> None:
        """Check that this node still holds the lease, and renew it for its full time.

        Raises StaleState if another node holds the lease now, UnknownFact.
        """
        with self._lock:
            try:
                self._compare_and_set(self._holder, self._etag)
            except StaleState as error:
                raise StaleState(
                    "another node has taken over the backups, because this node did not renew its lease in time; this node stops"
                ) from error

    def release(self) -> None:
        with self._lock:
            self._compare_and_set("", self._etag)

    def _compare_and_set(self, holder: str, etag: str) -> None:
        """Write the lease by compare-and-set. `etag` is "" if the lease's object does not exist yet."""
        fields = {"holder": holder, "upload": self.last_upload_key, "nonce": secrets.token_hex(8)}
        self._etag = records.put_and_confirm(self._store, self._key, versioned_json.dump(fields, SCHEMA).encode(), etag)


@contextmanager
def hold_lease(store: StateStore, cluster: str, holder: str, name: str = BACKUP_LEASE) -> Iterator[tuple[Lease, float]]:
    """Hold the lease until the context ends. Yield the lease, and the time of the store's clock when it was acquired.

    A thread renews the lease until the context ends. Then the lease is released.
    """
    lease = Lease(store, lease_key(cluster, name), holder)
    with step("lease"):
        acquired_at = lease.acquire()
    ended = threading.Event()
    renewal = threading.Thread(target=_renew_until_ended, args=(lease, ended), daemon=True)
    renewal.start()
    try:
        yield lease, acquired_at
    finally:
        ended.set()
        renewal.join()
        with suppress(StaleState, UnknownFact):  # a lease that is not released expires
            lease.release()


def _renew_until_ended(lease: Lease, ended: threading.Event) -> None:
    while not ended.wait(RENEW_INTERVAL_SECONDS):
        try:
            lease.renew()
        except StaleState:
            return  # the holder notices the loss when it renews the lease before its commit
        except UnknownFact:
            continue


def _parse_holder_and_upload(stored: StoredObject) -> tuple[str, str]:
    """Return the lease's holder ("" if there is none), and the key of the tarball whose upload began last."""
    try:
        document = versioned_json.parse(stored.body, "the backup lease", SCHEMA)
        return str(document["holder"]), str(document.get("upload", ""))
    except (ValueError, LookupError, TypeError) as error:
        raise UnknownFact(
            f"the backup lease control/<cluster>/backup.json or copy.json holds {stored.body[:40]!r}:", "delete this object"
        ) from error


def try_or_log(failure_message: str, work: Callable[[], T], log: Callable[[str], None]) -> T | None:
    """Run work whose failure must not stop the backup itself. A failure is logged and gives None, and a later run tries again."""
    try:
        return work()
    except StaleState:
        raise
    except ZkbootError as error:
        log(f"{failure_message}: {error}")
        return None
