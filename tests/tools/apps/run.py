"""Keeps programs at work through faults, and says for each what it needed."""

import socket
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple, TypeVar

from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.restores import ensure_current_backup
from tests.tools.apps.faults import UNDO, Fault
from tests.tools.apps.lab import connect_string
from tests.tools.apps.mistakes import STEPS, STORIES, Operator
from tests.tools.apps.program import Failed, Place, Program

PAUSE = 1.0  # seconds between two tries
UNNOTICED = 2.0  # seconds: a shorter pause without an error is not told
PATIENCE = 180.0  # seconds until a program must work again, once the ensemble is whole
STRANDED = 60.0  # the same, for a program that is known not to find its way back
T = TypeVar("T")


class Cell(NamedTuple):
    text: str
    well: bool = True


class Busy:
    """A program that works all the time."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self._results: list[tuple[float, bool]] = []  # when each piece of work ended, and whether it succeeded
        self._session = ""  # before the present fault
        self._turn = threading.Lock()  # one request at a time
        self._over = threading.Event()
        program.start()
        threading.Thread(target=self._work, daemon=True).start()

    @property
    def worked(self) -> int:
        """How many pieces of work have succeeded."""
        return sum(well for _, well in list(self._results))

    def close(self) -> None:
        self._over.set()
        self.program.stop()

    def _work(self) -> None:
        while not self._over.wait(self.program.pause):
            with suppress(Failed):
                self._once(self.program.work)

    def _once(self, what: Callable[[], T]) -> T:
        with self._turn:
            try:
                result = what()
            except (Failed, KazooException, KazooTimeoutError) as error:
                self._results.append((time.monotonic(), False))
                raise Failed(str(error) or repr(error)) from None
            self._results.append((time.monotonic(), True))
            return result

    def until(self, what: Callable[[], T], seconds: float = PATIENCE) -> T:
        """Repeat it until it succeeds. Raises Failed."""
        deadline = time.monotonic() + seconds
        while True:
            try:
                return self._once(what)
            except Failed as error:
                if time.monotonic() > deadline or self._over.wait(PAUSE):
                    raise Failed(f"{self.program.name}: {error}") from None

    def before(self) -> None:
        """Do the last work before a fault."""
        self.until(self.program.change)
        self._session = self.program.session

    def after(self, fault: Fault, since: float, went_back: bool) -> Cell:
        """Bring the program back to work, check its work, and say what that took."""
        return self._judge(lambda: self._come_back(fault, since, went_back))

    def undo_mistakes(self, zk: Group) -> Cell:
        """Play the program's stories of mistakes.py, and check its work."""

        def play_stories() -> str:
            for story in STORIES[self.program.name]:
                story(self.program, Operator(zk, self.until))
            return STEPS

        return self._judge(play_stories)

    def _judge(self, come_back: Callable[[], str]) -> Cell:
        try:
            text = come_back()
            for what in (self._check, self.program.change, self._check):
                self.until(what)
        except Failed as error:
            return Cell(f"**FAILED** {error}", well=False)
        return Cell(text)

    def _come_back(self, fault: Fault, since: float, went_back: bool) -> str:
        if went_back and self.program.steps:
            self._restart(mend=True)
            return self.program.steps
        known = fault.name in self.program.stranded_by
        try:
            if self._keeps_session(self.program.work, STRANDED if known else PATIENCE):
                text = experienced(since, self._results, self.program.pause)
                text += ", new session" * (self.program.session != self._session)
                # Everyday work may need no ZooKeeper, and so succeed while the session is ending.
                if self._keeps_session(self.program.change):
                    return text
        except Failed:
            if not known:
                raise
        self._restart(mend=False)
        return "restart"

    def _keeps_session(self, what: Callable[[], object], seconds: float = PATIENCE) -> bool:
        """Like `until`, but return False as soon as a lost session has ended the program."""

        def attempt() -> bool:
            if self.program.has_ended_with_session():
                return False
            what()
            return True

        return self.until(attempt, seconds)

    def _restart(self, mend: bool) -> None:
        with self._turn:
            self.program.stop()
            if mend:
                self.program.mend()
            self.program.start()
        self.until(self.program.work)

    def _check(self) -> None:
        if faults := list(self.program.faults()):
            raise Failed("; ".join(faults))


def experienced(since: float, results: Sequence[tuple[float, bool]], rest: float) -> str:
    """Say how long a program could not work at the longest, without its own `rest` between two pieces of work.

    At least one piece of work has succeeded after `since`.
    """
    later = [(at, well) for at, well in results if at > since]
    pause = max(end - begin for begin, end in pairwise([since, *(at for at, well in later if well)])) - rest
    return "none" if pause < UNNOTICED and all(well for _, well in later) else f"{pause:.0f} s"


@contextmanager
def hosts_file(file: Path, connect: str) -> Iterator[Path]:
    """Keep what this process resolves in a file, for other programs. It is written in place, because it is mounted."""
    over = threading.Event()

    def write() -> None:
        lines = [f"127.0.0.1 localhost {socket.gethostname()}\n"]
        for name, port in (host.split(":") for host in connect.split(",")):
            with suppress(socket.gaierror):
                lines += [f"{found[4][0]} {name}\n" for found in socket.getaddrinfo(name, port, type=socket.SOCK_STREAM)]
        with file.open("r+") as hosts:
            hosts.write("".join(lines).ljust(1024, "#"))

    def follow() -> None:
        while not over.wait(PAUSE):
            write()

    file.touch()
    write()
    follower = threading.Thread(target=follow)
    follower.start()
    try:
        yield file
    finally:
        over.set()
        follower.join()


def in_service(zk: Group) -> set[str]:
    ids = {state.instance.id for state in list(zk.asg.instance_states) if state.lifecycle_state == "InService"}
    return {machine.address for machine in list(zk.machines.values()) if machine.instance_id in ids}


def play(zk: Group, programs: Sequence[type[Program]], faults: Sequence[Fault], folder: Path) -> Iterator[list[Cell]]:
    """Yield for each fault the cell of each program. All programs use the ensemble at once. Raises Failed."""
    with ExitStack() as stack:
        connect = stack.enter_context(connect_string(zk))
        hosts = stack.enter_context(hosts_file(folder / "hosts", connect))
        place = Place(connect, hosts, folder, lambda: ensemble.client(zk.leader().address), lambda: in_service(zk))
        pool = stack.enter_context(ThreadPoolExecutor(len(programs)))
        running = [stack.enter_context(closing(Busy(program(place)))) for program in programs]

        def each(what: Callable[[Busy], T]) -> list[T]:
            return list(pool.map(what, running))

        def through(fault: Fault) -> list[Cell]:
            mark, since = f"/before-{fault.name}", 0.0

            def last_work() -> None:
                nonlocal since
                each(Busy.before)
                with place.operator() as client:
                    client.create(mark)
                since = time.monotonic()

            ensure_current_backup(zk, zk.living[0])
            fault.play(zk, last_work)
            with place.operator() as client:
                went_back = not client.exists(mark)
            stories = STORIES if fault is UNDO else {}
            return each(
                lambda busy: busy.undo_mistakes(zk) if busy.program.name in stories else busy.after(fault, since, went_back)
            )

        each(lambda busy: busy.until(busy.program.work))
        yield from map(through, faults)
