"""How many clients with their library's defaults lose their session when a host dies silently, for each connect string?

`python -m tests.tools.apps.dead_host` prints the figures of docs/measurements.md. It needs root and nft. All connect strings live
through the same deaths, and DNS does not change after a death.
"""

import argparse
import logging
import random
import socket
import subprocess
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple
from unittest.mock import patch

from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from tests.lab import ensemble, interrupts, isolation
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.network import Namespaces
from tests.lab.region import Region
from tests.lab.settings import NO_STREAM, SMALL_JVM_FLAGS
from tests.lab.tls import write_client_pem
from tests.tools.apps.balancer import FASTER
from tests.tools.apps.faults import calm, three
from tests.tools.apps.lab import NAME
from tests.tools.apps.libraries import BRISK, C, GoDefaults, Java, KazooDefaults
from tests.tools.apps.program import Failed, Place, Program, ask, built, repeat_for_java
from tests.tools.apps.silent_balancer import SilentBalancer
from zkboot.policy.dns_names import ALWAYS_PUBLISHED_NUMBERS, server_dns_name

# The best case of a health check every 5 s, that of the module's health check, and a delay that users of AWS report.
BALANCERS = QUICK, USUAL, SLOW = SilentBalancer(10), SilentBalancer(20), SilentBalancer(50)
NUMBERED = tuple(server_dns_name(NAME, number) for number in ALWAYS_PUBLISHED_NUMBERS)
MANY_CLIENTS = {"zookeeper": {"max_client_cnxns": 0, "heap": "512m"}} | NO_STREAM
JVM_DNS_CACHE_SECONDS = 30 // FASTER
LONGEST_PING_SECONDS = 10
PATIENCE = 180.0  # seconds until a client works again


class Way(NamedTuple):
    """A connect string."""

    title: str
    names: tuple[str, ...]

    @property
    def hosts(self) -> str:
        return ",".join(f"{name}:{ensemble.CLIENT_PORT}" for name in self.names)


def repeated(balancer: SilentBalancer, times: int) -> Way:
    return Way(f"{times} times a load balancer that needs {balancer.delay} s", (balancer.name,) * times)


NAMES = Way("3 numbered names", NUMBERED[:3])
# A replacement can give a name to another member while a client stays connected. Here that happens to every name.
MOVED = Way("3 numbered names that have moved", tuple(f"moved-{name}" for name in NAMES.names))
REPEATED_NAMES, REPEATED_MOVED = (Way(f"4 times {way.title}", repeat_for_java(way.names)) for way in (NAMES, MOVED))
WAYS = (NAMES, MOVED, REPEATED_NAMES, REPEATED_MOVED, *(repeated(one, 3) for one in BALANCERS), repeated(SLOW, 12))
TLS_WAYS = (NAMES, REPEATED_NAMES, repeated(SLOW, 3), repeated(SLOW, 12))
OTHER_LIBRARIES = (KazooDefaults, GoDefaults, C)


def publish_names(zk: Group, hosts: Path, moved: bool = False) -> dict[str, list[str]]:
    """Lead all names and load balancers to the three members. Writes the file `hosts`, and returns each name's addresses."""
    members = [machine.address for machine in zk.living]
    records = {name: [members[index % 3]] for index, name in enumerate(NUMBERED)}
    records |= {name: [members[(index + moved) % 3]] for index, name in enumerate(MOVED.names)}
    for balancer in BALANCERS:
        balancer.set_targets(members)
        records[balancer.name] = balancer.addresses
    hosts.write_text("".join(f"{address} {name}\n" for name, addresses in records.items() for address in addresses))
    return records


@contextmanager
def dead(zk: Group, machine: Machine) -> Iterator[None]:
    """Cut the machine's power. Inside this block, each load balancer notices that after its delay."""
    survivors = [other.address for other in zk.living if other is not machine]
    machine.power_cut()
    with ExitStack() as stack:
        for balancer in BALANCERS:
            stack.enter_context(balancer.noticing(survivors))
        yield


class JavaSessions:
    """Many Java clients in one process, in a group for each connect string and session timeout. With `pem` they use TLS."""

    def __init__(self, hosts: Path, pem: str = "") -> None:
        home = built(Java.source)
        flags = [f"-Djdk.net.hosts.file={hosts}", f"-Dsun.net.inetaddr.ttl={JVM_DNS_CACHE_SECONDS}"]
        if pem:
            flags += ["-Dzookeeper.client.secure=true", "-Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty"]
            flags += [f"-Dzookeeper.ssl.{store}.location={pem}" for store in ("keyStore", "trustStore")]
        command = ["java", *SMALL_JVM_FLAGS, *flags, "-cp", f"{home}:{home}/*", "Sessions"]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def __enter__(self) -> "JavaSessions":
        return self

    def __exit__(self, *_: object) -> None:
        with self._process:
            self._process.kill()

    def open(self, way: Way, seconds: int, count: int, busy: bool = False) -> int:
        """Connect clients, and return how many have a session. Busy clients read once a second."""
        return self._ask(f"open {way.hosts}/{seconds} {way.hosts} {seconds * 1000} {count} {1000 if busy else 0}")

    def spread_pings(self) -> None:
        self._ask("spread")

    def count(self, way: Way, seconds: int) -> int:
        """Return how many clients can write in their first session."""
        return self._ask(f"count {way.hosts}/{seconds}")

    def _ask(self, line: str) -> int:
        return int(ask(self._process, line)[0])


def read_session(program: Program, delay: float = 0) -> str:
    """Return the session in which the program works, as soon as it works after the delay. Raises Failed."""
    time.sleep(delay)
    deadline = time.monotonic() + PATIENCE
    while time.monotonic() < deadline:
        with suppress(Failed, KazooException, KazooTimeoutError):
            program.work()
            return program.session
        time.sleep(BRISK)
    raise Failed(f"{program.title} does not work with {program.place.connect_string}")


@contextmanager
def other_libraries(zk: Group, hosts: Path, count: int) -> Iterator[dict[Program, Way]]:
    """Run so many clients of each library but Java with each of the module's connect strings."""
    records, usual, leader = publish_names(zk, hosts), socket.getaddrinfo, zk.leader().address

    def resolve(host: Any, *more: Any, **options: Any) -> Any:
        return [found for address in records.get(host, [host]) for found in usual(address, *more, **options)]

    programs: dict[Program, Way] = {}
    with patch.object(socket, "getaddrinfo", resolve), ExitStack() as stack:
        for number, way in enumerate([NAMES, repeated(SLOW, 3)] * count):
            place = Place(way.hosts, hosts, hosts.with_name(str(number)), lambda: ensemble.client(leader), set)
            for library in OTHER_LIBRARIES:
                program = library(place)
                program.start()
                stack.callback(program.stop)
                programs[program] = way
        yield programs


def measure_death(zk: Group, role: str, hosts: Path, tls: bool) -> Iterator[tuple[str, Way, int, int]]:
    """Connect new clients, and let a host die. Yields a kind of client, its way, and its sessions before and after."""
    ways, count, others = (TLS_WAYS, 20, 0) if tls else (WAYS, 100, 20)
    with (
        other_libraries(zk, hosts, others) as programs,
        JavaSessions(hosts, write_client_pem(zk) if tls else "") as java,
        ThreadPoolExecutor(len(programs) + 1) as pool,
    ):
        opened = {(way, seconds): java.open(way, seconds, count) for seconds in (30, 18, 6) for way in ways}
        publish_names(zk, hosts, moved=True)
        calm(zk)
        machine = zk.leader() if role == "leader" else random.choice(zk.followers())
        spreading = pool.submit(java.spread_pings)
        before = list(pool.map(read_session, programs, [random.uniform(0, LONGEST_PING_SECONDS) for _ in programs]))
        spreading.result()
        with dead(zk, machine):
            after = pool.map(read_session, programs)
            for (way, seconds), sessions in opened.items():
                yield f"Java, session of {seconds} s", way, sessions, java.count(way, seconds)
            for (program, way), first, second in zip(programs.items(), before, after, strict=True):
                yield program.title, way, 1, int(first == second)
    machine.power_on()
    zk.wait_serving(3)


def measure(roles: Sequence[str], tls: bool) -> None:
    """After each death, print the sums of all deaths of that role."""
    total, lost = Counter[tuple[str, str, Way]](), Counter[tuple[str, str, Way]]()
    with Region(Namespaces()) as region:
        zk = three(region, MANY_CLIENTS | {"zookeeper": MANY_CLIENTS["zookeeper"] | {"tls_names": [SLOW.name]}})
        for number, role in enumerate(roles, 1):
            with TemporaryDirectory() as folder:
                for client, way, before, after in measure_death(zk, role, Path(folder, "hosts"), tls):
                    total[role, client, way] += before
                    lost[role, client, way] += before - after
            print(f"death {number} of {len(roles)}; the sessions that were lost with a {role}'s host so far:")
            for (died, client, way), sessions in total.items():
                if died == role:
                    print(f"  {client}; {way.title}: {lost[role, client, way]} of {sessions}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.tools.apps.dead_host", description=__doc__)
    parser.add_argument("--rounds", type=int, default=1, help="in each round, two followers and a leader die in turn (1)")
    parser.add_argument("--tls", action="store_true", help="measure fewer clients, all in Java and with TLS")
    options = parser.parse_args()
    isolation.isolate()
    isolation.clear_aws_environment()
    interrupts.catch()
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    for library in (Java, GoDefaults, C):
        built(library.source)
    measure(["follower", "leader", "follower"] * options.rounds, options.tls)


if __name__ == "__main__":
    main()
