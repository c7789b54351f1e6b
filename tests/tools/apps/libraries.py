"""The client libraries, with the lines of docs/clients.md and with their defaults.

Each but kazoo has a small user in programs/. It caches one znode, and reads it again only if its watch fires or its session has
expired. For each line of input it draws a sequence number below that znode, and prints "ok NUMBER CACHED SESSION" or
"failed WHY".
"""

import subprocess
import time
from abc import abstractmethod
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import NodeExistsError

from docs.client_code import impatient
from tests.tools.apps.application import KEPT
from tests.tools.apps.balancer import load_balancer
from tests.tools.apps.judge import Judge
from tests.tools.apps.program import Failed, Place, Program, ask

BRISK = 0.25  # seconds between two pieces of work


class Kazoo(Program):
    """The judge's applications."""

    name, title, pause = "kazoo", "kazoo 2.11", BRISK

    def start(self) -> None:
        self._judge = Judge(self.place.connect_string, handler=impatient.Impatient)
        self._judge.start()

    def work(self, rounds: int = 0) -> None:
        try:
            self._judge.wait_working(rounds)
        except TimeoutError as error:
            raise Failed(error) from None
        self.session = str(sorted(self._judge.sessions))

    def change(self) -> None:
        self.work(2 * KEPT)

    def faults(self) -> Iterator[str]:
        yield from self._judge.look().faults

    def stop(self) -> None:
        self._judge.close()


class KazooWriter(Program):
    """It only writes, and tells its session."""

    name, title, pause = "kazoo-writer", "kazoo 2.11", BRISK

    @staticmethod
    def client(hosts: str) -> KazooClient:
        client = impatient.create_client(hosts)
        return client

    def start(self) -> None:
        self._client: Any = self.client(self.place.connect_string)
        self._client.start_async()

    def work(self) -> None:
        if not self._client.connected:
            raise Failed("not connected")
        self._client.create_async("/kazoo/n", sequence=True, makepath=True).get(timeout=60)
        self.session = str((self._client.client_id or [self.session])[0])

    change = work

    def faults(self) -> Iterator[str]:
        yield from ()

    def stop(self) -> None:
        self._client.stop()
        self._client.close()


class KazooDefaults(KazooWriter):
    name, title = "kazoo-defaults", "kazoo 2.11, defaults"
    client = KazooClient


class Library(Program):
    pause = BRISK

    def __init__(self, place: Place) -> None:
        super().__init__(place)
        self._path = f"/{self.name}"
        self._numbers: list[str] = []
        with place.operator() as client, suppress(NodeExistsError):
            client.create(self._path, b"first")

    @abstractmethod
    def run(self, hosts: str, path: str) -> "subprocess.Popen[str]":
        """Start the library's user."""

    def start(self) -> None:
        self._process = self.run(self.place.connect_string, self._path)

    def work(self) -> None:
        number, self._cached, self.session = ask(self._process, "work")
        self._numbers.append(number)

    def change(self) -> None:
        with self.place.operator() as client:
            client.set(self._path, str(time.time_ns()).encode())
        self.work()
        self.work()  # the watch has fired before the first answer

    def faults(self) -> Iterator[str]:
        self.work()
        if len(set(self._numbers)) < len(self._numbers):
            yield "a sequence number came twice"
        with self.place.operator() as client:
            if client.get(self._path)[0].decode() != self._cached:
                yield "its cache is stale"


class Java(Library):
    name, title, source, kind = "java", "Java client 3.9", "curator", "plain"

    def run(self, hosts: str, path: str) -> "subprocess.Popen[str]":
        return self.java("Client", hosts, path, self.kind, asked=True)

    def crowd(self, count: int) -> "subprocess.Popen[str]":
        """Start so many clients in one process, in place of `start`. Each of their writes prints "CLIENT SESSION"."""
        return self.java("Crowd", self.place.connect_string, self._path, self.kind, str(count), f"{BRISK * 1000:.0f}", asked=True)


class JavaDefaults(Java):
    name, title, kind = "java-defaults", "Java client 3.9, defaults", "plain-defaults"


class Curator(Java):
    name, title, kind = "curator", "Curator 5.9", "curator"


class CuratorDefaults(Java):
    name, title, kind = "curator-defaults", "Curator 5.9, defaults", "curator-defaults"


class C(Library):
    name, title, source, milliseconds = "c", "C client, session of 30 s", "c", 30_000

    def run(self, hosts: str, path: str) -> "subprocess.Popen[str]":
        return self.native("client", hosts, path, str(self.milliseconds), asked=True)


class ShortC(C):
    name, title, milliseconds = "c-short", "C client, session of 10 s", 10_000


class Go(Library):
    name, title, source, kind = "go", "go-zookeeper 1.0", "go", "lines"

    def run(self, hosts: str, path: str) -> "subprocess.Popen[str]":
        return self.native("client", hosts, path, self.kind, asked=True)


class GoDefaults(Go):
    name, title, kind = "go-defaults", "go-zookeeper 1.0, defaults", "defaults"
    stranded_by = ("change", "majority", "terminated")


class GoBalanced(Go):
    name, title, kind = "go-balanced", "go-zookeeper 1.0, defaults, load balancer", "defaults"
    needs = ("haproxy",)

    def start(self) -> None:
        self._balancer = ExitStack()
        # With AWS the client itself sees that a dead host does not answer. go-zookeeper gives up after a second.
        balancer = load_balancer(self.folder, self.place.in_service, patience=1)
        self._process = self.run(self._balancer.enter_context(balancer), self._path)

    def stop(self) -> None:
        super().stop()
        self._balancer.close()
