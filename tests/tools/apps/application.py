"""One application: a kazoo client that uses kazoo's own recipes, and is never restarted."""

import itertools
import threading
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from posixpath import basename
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException, NoNodeError
from kazoo.handlers.threading import SequentialThreadingHandler
from kazoo.protocol.states import KazooState

from tests.tools.apps.history import ELECTION, Connection, Drew, Event, Released, Took

LOCKS = tuple(f"lock-{number:02}" for number in range(32))
KEPT = 6  # locks that an application holds at a time
PAUSE = 0.25  # seconds between rounds
CONNECT = 2.0  # seconds for one address. kazoo would wait until its session is over, and an expired session hides most faults.
FOR_EVER = {"max_tries": -1, "delay": PAUSE, "backoff": 1}


class Connecting(SequentialThreadingHandler):
    def create_connection(self, *given: Any, **more: Any) -> Any:
        return super().create_connection(*given, **more | {"timeout": CONNECT})


class Application:
    """Works below `root` and appends to `history`. `contested` names the locks that other applications hold.

    `options` are KazooClient's, but `handler` is a class.
    """

    def __init__(
        self, name: str, root: str, history: list[Event], contested: Callable[[], Iterable[str]], options: Mapping[str, Any]
    ) -> None:
        self.name = name
        self.rounds = 0  # that ended without an error
        self.held: dict[str, tuple[Any, Took]] = {}  # by the lock's name, the oldest first
        self.cache: dict[str, object] = {}
        self._root, self._history, self._contested = root, history, contested
        self._next = itertools.cycle(LOCKS)
        self._session: int | None = None  # the newest
        self._resting, self._closed = threading.Event(), threading.Event()
        self._in_round = threading.Lock()
        self._worker = threading.Thread(target=self._work, daemon=True)
        self._candidate = threading.Thread(target=self._run_for_leader, daemon=True)
        options = {**options, "handler": options.get("handler", Connecting)()}
        self.client: Any = KazooClient(connection_retry=dict(FOR_EVER), command_retry=dict(FOR_EVER), **options)
        self.client.add_listener(self._told)

    def start(self) -> None:
        self.client.start_async()
        self._worker.start()
        self._candidate.start()

    def rest(self) -> bool:
        """Begin no more rounds, but keep locks and watches. Returns whether the last round has ended."""
        self._resting.set()
        return not self._in_round.locked()

    def resume(self) -> None:
        self._resting.clear()

    def close(self) -> None:
        self._closed.set()
        self.client.stop()
        self.client.close()

    def _told(self, state: object) -> None:
        if state == KazooState.CONNECTED:
            self._session = self.client.client_id[0]
        self._history.append(Connection(self.name, self._session if state == KazooState.CONNECTED else None))

    def _work(self) -> None:
        while not self._closed.wait(PAUSE):
            with self._in_round, suppress(KazooException):
                if self.client.connected and not self._resting.is_set():
                    self._round()
                    self.rounds += 1

    def _round(self) -> None:
        client, numbers = self.client, f"{self._root}/numbers"
        drawn = client.create(f"{numbers}/", sequence=True, makepath=True)
        self._history.append(Drew(int(basename(drawn))))
        client.set(numbers, drawn.encode())
        for old in sorted(client.get_children(numbers))[:-KEPT]:
            with suppress(NoNodeError):
                client.delete(f"{numbers}/{old}")
        if not self.rounds:
            client.DataWatch(numbers, lambda data, stat: self.cache.update(data=data))
            client.ChildrenWatch(numbers, lambda children: self.cache.update(children=sorted(children)))
        for name in (*self._contested(), next(self._next)):
            if name not in self.held:
                self._take_if_free(name)
        while len(self.held) > KEPT:
            lock, took = self.held.pop(next(iter(self.held)))
            self._history.append(Released(took.znode))
            self._withdraw(lock)

    def _take_if_free(self, name: str) -> None:
        lock = self.client.Lock(f"{self._root}/{name}")
        if (stat := self.client.exists(lock.path)) and stat.numChildren:
            return
        try:
            if lock.acquire(blocking=False):
                self.held[name] = lock, self._took(lock)
        finally:
            if name not in self.held:
                self._withdraw(lock)

    def _run_for_leader(self) -> None:
        while not self._closed.wait(PAUSE):
            if self.client.connected:
                election = self.client.Election(f"{self._root}/{ELECTION}")
                with suppress(KazooException):
                    election.run(self._lead, election.lock)
                self._withdraw(election.lock)

    def _lead(self, lock: Any) -> None:
        if not lock.is_acquired:  # kazoo also calls this if it has given up after lost connections
            return
        took = self._took(lock)
        while self._session == took.session and not self._closed.wait(PAUSE):
            pass
        self._history.append(Released(took.znode))

    def _took(self, lock: Any) -> Took:
        _, stat = self.client.get(f"{lock.path}/{lock.node}")
        took = Took(self.name, f"{basename(lock.path)}/{lock.node}", stat.ephemeralOwner)
        self._history.append(took)
        return took

    def _withdraw(self, lock: Any) -> None:
        """Delete this attempt's znode for certain. kazoo itself can leave it behind after a lost connection."""
        while not self._closed.is_set():
            try:
                self.client.sync(lock.path)
                for child in self.client.get_children(lock.path):
                    if child.startswith(lock.prefix):
                        self.client.delete(f"{lock.path}/{child}")
                return
            except NoNodeError:
                return
            except KazooException:
                self._closed.wait(PAUSE)
