"""A client that writes all the time and remembers every acknowledged write. At the end it reads all of them back."""

import json
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from types import TracebackType
from typing import Any, NamedTuple

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NoNodeError
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.retry import KazooRetry
from moto.s3.exceptions import MissingBucket

from tests.lab.ensemble import QUIET_LOGGER
from tests.lab.errors import ConditionTimeout, LabError
from tests.lab.group import TIMEOUT_SECONDS, Group

LEDGER_ZNODE = "/ledger"
WRITE_INTERVAL_SECONDS = 0.03  # seconds between writes
RECONNECT_DELAY_SECONDS = (
    0.1  # seconds between attempts while no server serves: the precision of gaps; shorter costs more than a server
)
WRITE_TIMEOUT_SECONDS = 2.0  # seconds until a write without an answer counts as unknown: neither acknowledged nor lost
SESSION_TIMEOUT_SECONDS = 4.0  # seconds
READ_BACK_TIMEOUT_SECONDS = 180.0  # seconds until every acknowledged write must have been read


class LedgerEvent(NamedTuple):
    """Something that a test did while the ledger wrote. Times are in seconds since the ledger's beginning."""

    name: str
    began: float
    took: float
    longest_gap: float  # the longest time between two acknowledged writes that overlaps the event


class LedgerReport(NamedTuple):
    acknowledged: int
    lost: tuple[int, ...]  # the numbers of acknowledged writes that could not be found
    lost_since: int  # writes of earlier ledgers that were found by the last check, and are missing now
    unknown: int  # writes without an answer, or refused: they may exist or not
    longest_gap: float  # seconds
    events: tuple[LedgerEvent, ...]


class Ledger:
    """The ledger: `with Ledger(group) as ledger:` writes until the block ends. Then `report` holds the result.

    Each write creates /ledger/NAME/NUMBER, with both as the value. The client follows the group's living machines.
    If the block ends without an error, the ledger reads everything back. It raises LabError if it cannot read (an unread write is
    not a lost write), and AssertionError if writes are lost in a recovery of which zkboot says that nothing was lost.
    `earlier` holds the ledgers that the same ensemble had before. Their writes are checked again, and this ledger is added to the
    list. For an ensemble on slow machines, `slower` multiplies the client's time limits.
    """

    def __init__(
        self,
        group: Group,
        file: Path | None = None,
        earlier: "list[Ledger] | None" = None,
        pause: float = WRITE_INTERVAL_SECONDS,
        slower: float = 1,
    ) -> None:
        self._pause = pause
        self._slower = slower
        self.name = f"{time.time_ns():x}"
        self.report: LedgerReport | None = None
        self.kept: set[int] = set()  # the numbers of the writes that the last check found
        self._first_record: dict[str, Any] = {}
        self._earlier = earlier if earlier is not None else []
        self._group = group
        self._options = group.client_options
        self._file = file or group.region.path / f"ledger-{self.name}"
        self._began = time.monotonic()
        self._acknowledged: list[int] = []
        self._times: list[float] = []  # the time of each acknowledgement, since the beginning
        self._events: list[tuple[str, float, float]] = []  # name, began, ended
        self._unknown = 0
        self._followed = ""
        self._ended = threading.Event()
        self._write_lock = threading.Lock()  # held during a write, and by code that wants no writes
        self._error: BaseException | None = None
        self._thread = threading.Thread(target=self._write, daemon=True)

    def __enter__(self) -> "Ledger":
        self._first_record = self._read_record()
        self._thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        ended = self.seconds
        self._ended.set()
        if kind is not KeyboardInterrupt:  # the writer may wait long for a machine that is off
            self._thread.join()
        if kind is None:
            if self._error is not None:
                raise LabError("the ledger's writer failed") from self._error
            lost, lost_since = self._read_back()
            self.kept = set(self._acknowledged) - set(lost)
            self._earlier.append(self)
            self.report = self._account(lost, lost_since, ended)
            assert not (lost and self._is_recovery_called_lossless()), (
                f"{len(lost)} acknowledged writes are lost, and zkboot says that nothing was lost"
            )

    @property
    def acknowledged(self) -> int:
        return len(self._acknowledged)

    @property
    def numbers(self) -> tuple[int, ...]:
        """The numbers of the acknowledged writes, in order."""
        return tuple(self._acknowledged)

    @property
    def seconds(self) -> float:
        """The seconds since the ledger's beginning."""
        return time.monotonic() - self._began

    def wait_writing(self, deadline: float = TIMEOUT_SECONDS) -> None:
        """Wait until the ensemble acknowledges a write that begins after this call."""
        begun = self.seconds
        self._group.wait_until(lambda: self._since(begun) >= 2, "the ledger's writes are acknowledged", deadline)

    def stop(self) -> None:
        """Close the client now. The end of the block still reads everything back."""
        self._ended.set()

    @contextmanager
    def rest(self) -> Iterator[None]:
        """Write nothing inside this block."""
        with self._write_lock:
            yield

    @contextmanager
    def event(self, name: str) -> Iterator[None]:
        """Name this block in the report."""
        began = self.seconds
        yield
        self._events.append((name, began, self.seconds))

    def gap(self, began: float, ended: float) -> float:
        """Return the longest time between two acknowledged writes that overlaps this window."""
        times = list(self._times)
        if not times:
            return ended - began
        gaps = [(a, b) for a, b in zip(times, [*times[1:], max(ended, times[-1])], strict=True) if b > began and a < ended]
        return max((b - a for a, b in gaps), default=0.0)

    def _since(self, instant: float) -> int:
        return sum(moment >= instant for moment in self._times[-100:])

    # Writing

    def _write(self) -> None:
        try:
            with self._client() as client, open(self._file, "a", encoding="ascii") as file:
                number = 0
                while not self._ended.wait(self._pause if client.connected else WRITE_INTERVAL_SECONDS):
                    self._follow(client)
                    if not client.connected:
                        continue
                    number += 1
                    with self._write_lock:
                        acknowledged = self._write_one(client, number)
                    if acknowledged:
                        self._times.append(self.seconds)
                        self._acknowledged.append(number)
                        file.write(f"{number}\n")
                        file.flush()
                    else:
                        self._unknown += 1
        except BaseException as error:
            self._error = error

    def _write_one(self, client: Any, number: int) -> bool:
        """Write one znode, and return whether the ensemble acknowledged it."""
        try:
            client.create_async(self._path(number), self._value(number)).get(timeout=WRITE_TIMEOUT_SECONDS * self._slower)
        except NoNodeError:
            self._make_root(client)
            return False
        except (KazooException, KazooTimeoutError):
            return False
        return True

    def _make_root(self, client: Any) -> None:
        with suppress(KazooException, KazooTimeoutError):
            client.create_async(f"{LEDGER_ZNODE}/{self.name}", makepath=True).get(timeout=WRITE_TIMEOUT_SECONDS * self._slower)

    def _follow(self, client: Any) -> None:
        """Give the client the addresses of the machines that live now."""
        hosts = ",".join(self._group.hosts)
        if hosts not in ("", self._followed):
            client.set_hosts(hosts)
            self._followed = hosts

    def _path(self, number: int) -> str:
        return f"{LEDGER_ZNODE}/{self.name}/{number:08d}"

    def _value(self, number: int) -> bytes:
        return f"{self.name} {number}".encode()

    @contextmanager
    def _client(self) -> Iterator[Any]:
        again = KazooRetry(max_tries=-1, delay=RECONNECT_DELAY_SECONDS * self._slower, backoff=1, interrupt=self._ended.is_set)
        while not (hosts := self._group.hosts) and not self._ended.wait(WRITE_INTERVAL_SECONDS):
            pass
        client = KazooClient(
            ",".join(hosts) or "127.0.0.1:1",
            timeout=SESSION_TIMEOUT_SECONDS * self._slower,
            connection_retry=again,
            logger=QUIET_LOGGER,
            **self._options,
        )
        client.start_async()
        try:
            yield client
        finally:
            client.stop()
            client.close()

    # Reading back

    def _read_back(self) -> tuple[tuple[int, ...], int]:
        """Return the acknowledged writes that are missing, and how many writes of earlier ledgers are newly missing.

        Answers count only after a write. A leader without its followers still answers a sync, but acknowledges no write.
        """
        deadline = time.monotonic() + READ_BACK_TIMEOUT_SECONDS * self._slower
        why: BaseException | None = None
        while time.monotonic() < deadline:
            client = KazooClient(
                ",".join(self._group.hosts), timeout=SESSION_TIMEOUT_SECONDS * self._slower, logger=QUIET_LOGGER, **self._options
            )
            try:
                client.start(timeout=15 * self._slower)
                client.create_async(f"{LEDGER_ZNODE}/{self.name}-read", makepath=True, sequence=True).get(
                    timeout=10 * self._slower
                )
                client.sync_async(LEDGER_ZNODE).get(timeout=10 * self._slower)
                return tuple(self._missing(client)), sum(ledger._count_newly_lost(client) for ledger in self._earlier)
            except (KazooException, KazooTimeoutError) as error:
                why = error
            finally:
                client.stop()
                client.close()
        raise ConditionTimeout(f"{self.acknowledged} acknowledged writes could not be read back within the time limit: {why!r}")

    def _missing(self, client: Any) -> Iterator[int]:
        answers = [(number, client.get_async(self._path(number))) for number in self._acknowledged]
        for number, answer in answers:
            try:
                value, _ = answer.get(timeout=30 * self._slower)
            except NoNodeError:
                yield number
                continue
            if value != self._value(number):
                yield number

    def _count_newly_lost(self, client: Any) -> int:
        """Return how many of the `kept` writes are missing now, and no longer look for these."""
        try:
            present = {
                int(name) for name in client.get_children_async(f"{LEDGER_ZNODE}/{self.name}").get(timeout=30 * self._slower)
            }
        except NoNodeError:
            present = set()
        gone = self.kept - present
        self.kept -= gone
        return len(gone)

    def _read_record(self) -> dict[str, Any]:
        plan = self._group.plan
        key = f"control/{plan.cluster}/record.json"
        with suppress(MissingBucket, KeyError, ValueError):  # a test may have deleted or spoilt the record
            return dict(json.loads(self._group.region.objects(key, plan.bucket)[key]))
        return {}

    def _is_recovery_called_lossless(self) -> bool:
        """Whether generations have begun since the ledger's beginning, and the record names a loss for none of them."""
        first, last = self._first_record, self._read_record()
        if not first or first["cluster_id"] != last.get("cluster_id") or first["generation"] == last["generation"]:
            return False
        has_loss = any(loss["generation"] > first["generation"] for loss in last.get("losses", ()))
        return bool((last.get("origin") or {}).get("whole")) and not has_loss

    def when(self, number: int) -> float:
        """Return when this write was acknowledged, in seconds since the beginning."""
        return self._times[self._acknowledged.index(number)]

    def _account(self, lost: tuple[int, ...], lost_since: int, ended: float) -> LedgerReport:
        events = tuple(LedgerEvent(name, began, end - began, self.gap(began, end)) for name, began, end in self._events)
        longest = self.gap(self._times[0], ended) if self._times else ended
        return LedgerReport(len(self._acknowledged), lost, lost_since, self._unknown, longest, events)
