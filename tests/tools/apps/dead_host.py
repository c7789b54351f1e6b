"""How many clients with their library's defaults lose their session when a host dies silently, for each connect string?

`python -m tests.tools.apps.dead_host` prints the figures of docs/measurements.md. It needs root and nft. All connect strings live
through the same deaths, and DNS does not change after a death. Java's clients of the numbered names first live through two
patches.
"""

import argparse
import logging
import random
import socket
import subprocess
import time
from collections import Counter, defaultdict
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
from tests.tools.apps.balancer import FASTER
from tests.tools.apps.faults import LINGER, calm, change, three
from tests.tools.apps.lab import NAME, connect_string, records
from tests.tools.apps.libraries import BRISK, C, GoDefaults, Java, KazooDefaults
from tests.tools.apps.program import Failed, Place, Program, ask, built
from tests.tools.apps.run import hosts_file
from tests.tools.apps.silent_balancer import SilentBalancer
from zkboot.policy.dns_names import server_dns_name

BALANCER = SilentBalancer(50)  # a delay that users of AWS report
MANY_CLIENTS = {"zookeeper": {"max_client_cnxns": 0, "heap": "512m"}} | NO_STREAM
SHORT_PATCHES = {"timing": {"consistency": LINGER / FASTER}}
JAVA_CLIENTS = 100  # for each connect string and session timeout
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


NAMES = Way("the numbered names", tuple(server_dns_name(NAME, number) for number in (1, 2, 3)))
BALANCED, TWELVE_BALANCED = (Way(f"{times} times the load balancer", (BALANCER.name,) * times) for times in (3, 12))
OTHER_LIBRARIES = (KazooDefaults, GoDefaults, C)
SESSION_SECONDS = (30, 18, 10)  # the defaults of Solr, Kafka and Hadoop


def own_addresses(zk: Group) -> Way:
    return Way("the members' addresses", tuple(machine.address for machine in zk.living))


def publish_names(zk: Group, hosts: Path) -> dict[str, list[str]]:
    """Write the file `hosts` with Route 53's numbered names and with the load balancer. Return each name's addresses."""
    route53, zone = zk.region.client("route53"), zk.plan.settings["dns"]["zone_id"]

    def read_names() -> dict[str, list[str]] | None:
        found = records(route53, zone)
        return {name: [*found[name]] for name in NAMES.names} if len(found[NAME]) == 3 else None

    published = zk.wait_until(read_names, "DNS has all members") | {BALANCER.name: BALANCER.addresses}
    BALANCER.set_targets([machine.address for machine in zk.living])
    hosts.write_text("".join(f"{address} {name}\n" for name, addresses in published.items() for address in addresses))
    return published


@contextmanager
def dead(zk: Group, machine: Machine) -> Iterator[None]:
    """Cut the machine's power. Inside this block, the load balancer notices that after its delay."""
    survivors = [other.address for other in zk.living if other is not machine]
    machine.power_cut()
    with BALANCER.noticing(survivors):
        yield


class JavaSessions:
    """Many idle Java clients in one process, in a group for each connect string and session timeout."""

    def __init__(self, hosts: Path) -> None:
        home = built(Java.source)
        flags = [f"-Djdk.net.hosts.file={hosts}", f"-Dsun.net.inetaddr.ttl={JVM_DNS_CACHE_SECONDS}"]
        command = ["java", *SMALL_JVM_FLAGS, *flags, "-cp", f"{home}:{home}/*", "Sessions"]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def __enter__(self) -> "JavaSessions":
        return self

    def __exit__(self, *_: object) -> None:
        with self._process:
            self._process.kill()

    def open(self, way: Way, seconds: int, count: int) -> int:
        """Connect clients, and return how many have a session."""
        return self._ask(f"open {way.hosts}/{seconds} {way.hosts} {seconds * 1000} {count}")

    def spread_pings(self) -> None:
        self._ask("spread")

    def count(self, way: Way, seconds: int) -> int:
        """Return how many clients can write in their first session."""
        return self._ask(f"count {way.hosts}/{seconds}")

    def count_connected(self, way: Way, seconds: int, address: str, name: str = "") -> int:
        """Return how many clients are connected to this address. With a name, only those count that have come through it."""
        return self._ask(f"at {way.hosts}/{seconds} {name}/{address}")

    def _ask(self, line: str) -> int:
        return int(ask(self._process, line)[0])


def patch_twice(zk: Group, hosts: Path, java: JavaSessions, timeouts: Sequence[int], count: int) -> int:
    """Connect clients to the numbered names, which follow Route 53 through two patches. Return how many sessions were lost."""
    with connect_string(zk) as names, hosts_file(hosts, names):
        opened = sum(java.open(NAMES, seconds, count) for seconds in timeouts)
        for _ in range(2):
            change(zk, java.spread_pings)
        return opened - sum(java.count(NAMES, seconds) for seconds in timeouts)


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
    with patch.object(socket, "getaddrinfo", resolve), TemporaryDirectory() as folder, ExitStack() as stack:
        for number, way in enumerate([NAMES, BALANCED] * count):
            place = Place(way.hosts, hosts, Path(folder, str(number)), lambda: ensemble.client(leader), set)
            for library in OTHER_LIBRARIES:
                program = library(place)
                program.start()
                stack.callback(program.stop)
                programs[program] = way
        yield programs


class Outcome(NamedTuple):
    """What a death has cost one kind of client with one connect string."""

    client: str
    way: Way
    lost: int
    clients: int
    of_dead_host: int = 0  # only Java's clients tell their server, and only without the load balancer


def measure_death(zk: Group, role: str, hosts: Path, patched: JavaSessions) -> Iterator[Outcome]:
    """Connect new clients beside those that have lived through the patches, and let a host die."""
    with (
        other_libraries(zk, hosts, 20) as programs,
        JavaSessions(hosts) as java,
        ThreadPoolExecutor(len(programs) + 2) as pool,
    ):
        groups = [(java, way, seconds) for seconds in SESSION_SECONDS for way in (own_addresses(zk), BALANCED, TWELVE_BALANCED)]
        for _, way, seconds in groups:
            java.open(way, seconds, JAVA_CLIENTS)
        groups += [(patched, NAMES, seconds) for seconds in SESSION_SECONDS]
        calm(zk)
        opened = [clients.count(way, seconds) for clients, way, seconds in groups]
        machine = zk.leader() if role == "leader" else busiest_follower(zk, patched, SESSION_SECONDS[0])
        hosted = [clients.count_connected(way, seconds, machine.address) for clients, way, seconds in groups]
        spreading = [pool.submit(clients.spread_pings) for clients in (java, patched)]
        before = list(pool.map(read_session, programs, [random.uniform(0, LONGEST_PING_SECONDS) for _ in programs]))
        for future in spreading:
            future.result()
        with dead(zk, machine):
            after = pool.map(read_session, programs)
            time.sleep(max(SESSION_SECONDS))  # the clients stay idle until they have noticed the death by themselves
            for (clients, way, seconds), sessions, of_dead_host in zip(groups, opened, hosted, strict=True):
                lost = sessions - clients.count(way, seconds)
                yield Outcome(f"Java, session of {seconds} s", way, lost, sessions, of_dead_host)
            for (program, way), first, second in zip(programs.items(), before, after, strict=True):
                yield Outcome(program.title, way, int(first != second), 1)
    machine.power_on()
    zk.wait_serving(3)


def busiest_follower(zk: Group, java: JavaSessions, seconds: int) -> Machine:
    """The newest member, and one that has just come back, have hardly any clients."""
    return max(zk.followers(), key=lambda follower: java.count_connected(NAMES, seconds, follower.address))


def measure(roles: Sequence[str]) -> None:
    """Print what the patches have cost, and after each death the sums of all deaths."""
    sums = defaultdict[tuple[str, str], Counter[str]](Counter)
    with Region(Namespaces()) as region, TemporaryDirectory() as folder, JavaSessions(hosts := Path(folder, "hosts")) as java:
        zk = three(region, MANY_CLIENTS | SHORT_PATCHES)
        lost = patch_twice(zk, hosts, java, SESSION_SECONDS, JAVA_CLIENTS)
        print(f"two patches have cost {lost} of {JAVA_CLIENTS * len(SESSION_SECONDS)} sessions", flush=True)
        for number, role in enumerate(roles, 1):
            for one in measure_death(zk, role, hosts, java):
                sums[one.client, one.way.title].update(lost=one.lost, clients=one.clients, of_dead_host=one.of_dead_host)
            print(f"death {number} of {len(roles)}, the {role}'s; the sessions that were lost so far:")
            for (client, way), total in sorted(sums.items()):
                hosted = f"; {total['of_dead_host']} were connected to a dead host" if total["of_dead_host"] else ""
                print(f"  {client}; {way}: {total['lost']} of {total['clients']}{hosted}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.tools.apps.dead_host", description=__doc__)
    parser.add_argument("--rounds", type=int, default=1, help="in each round, two followers and a leader die in turn (1)")
    options = parser.parse_args()
    isolation.isolate()
    isolation.clear_aws_environment()
    interrupts.catch()
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    for library in (Java, GoDefaults, C):
        built(library.source)
    measure(["follower", "leader", "follower"] * options.rounds)


if __name__ == "__main__":
    main()
