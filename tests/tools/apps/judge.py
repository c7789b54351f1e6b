"""Runs applications during a story, and judges their history at its end."""

import logging
import time
from collections.abc import Callable
from contextlib import suppress
from types import TracebackType
from typing import Any, NamedTuple

from kazoo.exceptions import KazooException, NoNodeError
from kazoo.handlers.threading import KazooTimeoutError

from tests.tools.apps.application import LOCKS, PAUSE, Application
from tests.tools.apps.history import Connection, Drew, End, Event, Took, unsafe, unsettled

SESSION = 10.0  # seconds
DEADLINE = 120.0  # seconds until every client must work again
SETTLING = 60.0  # seconds for what heals by itself: longer than any session that its client has given up
QUIET = logging.Logger("applications", logging.CRITICAL)


class Verdict(NamedTuple):
    """`faults` has a sentence for each promise to applications that was broken."""

    faults: tuple[str, ...]
    locks: int  # taken
    numbers: int  # drawn
    expired: int  # sessions whose clients were told so, and began another

    def line(self) -> str:
        well = (
            f"{self.locks} locks, never two holders; {self.numbers} sequence numbers, none twice; {self.expired} sessions expired"
        )
        return "; ".join(self.faults) or well


class Judge:
    """`with Judge(connect_string) as judge:` runs two applications until the block ends. Then `verdict` holds the result.

    The ensemble must serve at both ends of the block. History may go back to any moment inside the block, but not further: nobody
    can know the sequence numbers of a znode that is lost itself. `options` are KazooClient's, for TLS.
    """

    verdict: Verdict

    def __init__(self, connect_string: str, **options: Any) -> None:
        self.root = f"/applications/{time.time_ns():x}"
        self.history: list[Event] = []
        self.settling = SETTLING
        options = {"hosts": connect_string, "timeout": SESSION, "logger": QUIET, **options}
        self._applications = [Application(name, self.root, self.history, self._held, options) for name in ("ann", "bob")]

    def __enter__(self) -> "Judge":
        self.start()
        try:
            self.wait_working()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        try:
            if kind is None:
                self.verdict = self.look()
        finally:
            self.close()

    @property
    def sessions(self) -> set[int]:
        """All sessions that the applications have had."""
        return {event.session for event in list(self.history) if isinstance(event, Connection) and event.session is not None}

    def start(self) -> None:
        for application in self._applications:
            application.start()

    def wait_working(self, rounds: int = 1) -> None:
        """Wait until each application has done so many whole rounds of work from now on. Raises TimeoutError."""
        goals = {application: application.rounds + 1 + rounds for application in self._applications}
        self._each(lambda application: application.rounds >= goals[application])

    def _each(self, done: Callable[[Application], bool]) -> None:
        if away := self._lasting(lambda: [one.name for one in self._applications if not done(one)], DEADLINE):
            raise TimeoutError(f"clients that did not come back: {', '.join(away)}")

    def look(self) -> Verdict:
        """Judge all work so far. The applications rest meanwhile."""
        try:
            self.wait_working()
            self._each(Application.rest)
            lasting = self._lasting(self._unsettled, self.settling)
        except TimeoutError as error:
            lasting = [str(error)]
        history = list(self.history)
        for application in self._applications:
            application.resume()
        locks, numbers = (sum(isinstance(event, kind) for event in history) for kind in (Took, Drew))
        return Verdict((*unsafe(history), *lasting), locks, numbers, len(self.sessions) - len(self._applications))

    def _lasting(self, problems: Callable[[], list[str]], seconds: float) -> list[str]:
        """Wait until there are no problems, and return those that last longer than `seconds`."""
        deadline = time.monotonic() + seconds
        while (found := problems()) and time.monotonic() < deadline:
            time.sleep(PAUSE / 2)
        return found

    def _unsettled(self) -> list[str]:
        try:
            return list(unsettled(list(self.history), self._end()))
        except (KazooException, KazooTimeoutError) as error:
            return [f"the ensemble does not answer: {error!r}"]

    def _end(self) -> End:
        client, numbers = self._applications[0].client, f"{self.root}/numbers"

        def children(path: str) -> list[str]:
            with suppress(NoNodeError):
                return sorted(client.get_children_async(path).get(timeout=SESSION))
            return []

        client.sync_async(self.root).get(timeout=SESSION)
        locks = {f"{lock}/{child}" for lock in LOCKS for child in children(f"{self.root}/{lock}")}
        watched = {"data": client.get_async(numbers).get(timeout=SESSION)[0], "children": children(numbers)}
        return End(locks, watched, {one.name: dict(one.cache) for one in self._applications})

    def _held(self) -> list[str]:
        return [name for application in self._applications for name in list(application.held)]

    def close(self) -> None:
        for application in self._applications:
            application.close()
