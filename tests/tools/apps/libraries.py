"""The client libraries.

Each but kazoo has a small user in programs/. It caches one znode, and reads it again only if its watch fires or its session has
expired. For each line of input it draws a sequence number below that znode, and prints "ok NUMBER CACHED SESSION" or
"failed WHY".
"""

import subprocess
import time
from abc import abstractmethod
from collections.abc import Iterator
from contextlib import ExitStack, suppress

from kazoo.exceptions import NodeExistsError

from tests.tools.apps.application import KEPT
from tests.tools.apps.balancer import load_balancer
from tests.tools.apps.judge import Judge
from tests.tools.apps.program import Failed, Place, Program, ask


class Kazoo(Program):
    name, title = "kazoo", "kazoo"

    def start(self) -> None:
        self._judge = Judge(self.place.connect_string)
        self._judge.start()

    def work(self, rounds: int = 0) -> None:
        try:
            self._judge.wait_working(rounds)
        except TimeoutError as error:
            raise Failed(error) from None

    def change(self) -> None:
        self.work(2 * KEPT)

    def faults(self) -> Iterator[str]:
        yield from self._judge.look().faults

    def stop(self) -> None:
        self._judge.close()


class Library(Program):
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


class Curator(Java):
    name, title, kind = "curator", "Curator 5.9, defaults", "curator"


class C(Library):
    name, title, source = "c", "C client", "c"

    def run(self, hosts: str, path: str) -> "subprocess.Popen[str]":
        return self.native("client", hosts, path, asked=True)


class Go(Library):
    name, title, source, kind = "go", "go-zookeeper 1.0, own `HostProvider`", "go", "byname"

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
