"""What `make apps` needs of each program that uses ZooKeeper: how it is built and run, its work, and the check of that work."""

import hashlib
import shutil
import socket
import subprocess
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, suppress
from pathlib import Path
from typing import Any, NamedTuple

from tests.lab import isolation
from tests.lab.cache import CACHE_DIR
from tests.lab.errors import NotPossibleHere
from tests.lab.settings import SMALL_JVM_FLAGS

SOURCES = Path(__file__).with_name("programs")
CLIENT_CODE = Path(__file__).parents[3] / "docs/client_code"
FROM_THE_MANUAL = {"curator": [CLIENT_CODE / "Impatient.java"], "go": [CLIENT_CODE / "impatient.go"]}


class Failed(Exception):
    """A program could not do its work now."""


class Place(NamedTuple):
    """Where programs run."""

    connect_string: str
    hosts: Path  # the DNS records, in the form of /etc/hosts
    folder: Path
    operator: Callable[[], AbstractContextManager[Any]]  # opens a session with kazoo
    in_service: Callable[[], set[str]]  # the addresses of the instances that the group has in service


def built(source: str) -> Path:
    """Return the folder with this program, which is built once. Raises NotPossibleHere."""
    inputs = [SOURCES / "build", SOURCES / "pom.xml", *sorted(SOURCES.glob(f"{source}/*")), *FROM_THE_MANUAL.get(source, ())]
    folder = CACHE_DIR / f"apps-{source}-{hashlib.sha256(b''.join(map(Path.read_bytes, inputs))).hexdigest()[:8]}"
    if not (folder / "built").exists():
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
        done = isolation.download([SOURCES / "build", source], cwd=folder)
        if done.returncode:
            raise NotPossibleHere((done.stdout + done.stderr).strip()[-1000:])
        (folder / "built").touch()
    return folder


def free_ports(count: int) -> list[int]:
    with ExitStack() as held:
        return [held.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(count)]


class Program(ABC):
    """One row of the table. `work`, `change` and `faults` raise Failed while the program cannot serve."""

    name: str
    title: str
    source = ""  # the argument of programs/build
    needs: tuple[str, ...] = ()  # more such arguments
    stranded_by: tuple[str, ...] = ()  # the faults after which it is known to need a restart
    steps = ""  # what `mend` does
    pause = 1.0  # seconds between two pieces of work
    session = ""  # the id of the session in which it has last worked, if it tells that

    def __init__(self, place: Place) -> None:
        self.place = place
        self.home = built(self.source) if self.source else Path()
        self.folder = place.folder / self.name
        self.folder.mkdir(parents=True)
        self._processes: list[subprocess.Popen[str]] = []

    @abstractmethod
    def start(self) -> None:
        """Start its processes, also after `stop`."""

    @abstractmethod
    def work(self) -> None:
        """Do one piece of everyday work, and remember what was acknowledged."""

    @abstractmethod
    def change(self) -> None:
        """Change what the program keeps in ZooKeeper."""

    @abstractmethod
    def faults(self) -> Iterator[str]:
        """Yield what is wrong with all work so far."""

    def has_ended_with_session(self) -> bool:
        """Return whether it needs a restart because it has lost its session. Most programs open a new session."""
        return False

    def mend(self) -> None:  # noqa: B027 - most programs need nothing
        """Take the steps of docs/after-lost-writes.md, between `stop` and `start`."""

    def stop(self) -> None:
        while self._processes:
            with suppress(BrokenPipeError), self._processes.pop() as process:
                process.kill()

    def java(self, *arguments: str, asked: bool = False) -> "subprocess.Popen[str]":
        own = (f"-Djdk.net.hosts.file={self.place.hosts}", "-cp", f"{self.home}:{self.home}/*")
        return self._run(["java", *SMALL_JVM_FLAGS, "-Xmx400m", *own, *arguments], asked)

    def native(self, file: str, *arguments: str, asked: bool = False) -> "subprocess.Popen[str]":
        """Run a program that sees the DNS records as its own /etc/hosts."""
        mount = ["unshare", "--map-root-user", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"']
        return self._run(
            [*mount, str(self.place.hosts), "setpriv", "--bounding-set=-all", str(self.home / file), *arguments], asked
        )

    def _run(self, command: list[str], asked: bool) -> "subprocess.Popen[str]":
        with (self.folder / "log").open("a") as log:
            out = subprocess.PIPE if asked else log
            process = subprocess.Popen(command, cwd=self.folder, stdin=subprocess.PIPE, stdout=out, stderr=log, text=True)
        self._processes.append(process)
        return process


def ask(process: "subprocess.Popen[str]", line: str) -> list[str]:
    """Send a line, and return the words of the answer after "ok". Raises Failed."""
    assert process.stdin and process.stdout
    try:
        print(line, file=process.stdin, flush=True)
        while (answer := process.stdout.readline()) and not answer.startswith(("ok ", "failed ")):
            print(f"not an answer: {answer}", end="")  # such as a JVM's warning; it would shift all later answers
    except (OSError, ValueError):  # it was stopped
        answer = ""
    if not answer.startswith("ok "):
        raise Failed(answer.strip() or "it has ended")
    return answer.split()[1:]
