"""Which client libraries keep their sessions through planned changes: with DNS records, and with the load balancer.

All clients connect once, before the first change, and have their library's defaults. kazoo also runs with the manual's
code. With `-s` it prints how many sessions were lost, which docs/clients.md sums up.
"""

import socket
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from tests.lab import ensemble, isolation
from tests.lab.errors import NotPossibleHere
from tests.lab.group import Group
from tests.lab.region import Region
from tests.lab.restores import CONFIRM
from tests.tools.apps.balancer import ADDRESSES, FASTER, load_balancer, pace
from tests.tools.apps.faults import LINGER, as_in_the_readme, whole
from tests.tools.apps.lab import connect_string, records
from tests.tools.apps.libraries import C, CuratorDefaults, GoDefaults, JavaDefaults, KazooDefaults, KazooWriter
from tests.tools.apps.program import Place, Program, built
from tests.tools.apps.run import Busy, hosts_file, in_service
from zkboot.settings.keys import Zookeeper

DNS, BALANCER, ONE_NAME = "dns", "load_balancer", "load_balancer, connect_string"  # the first two by their own outputs
NAME = "balancer.orders.internal"
STRANDED = 40.0  # seconds without work, beside an ensemble that serves: the longest session is over
PATIENCE = 900.0  # seconds for one change
Clients = Mapping[tuple[str, str], list[Busy]]  # by library, and by the way to the members


COPIES: Mapping[type[Program], int] = {
    KazooDefaults: 12,
    KazooWriter: 3,
    GoDefaults: 4,
    C: 4,
    JavaDefaults: 2,
    CuratorDefaults: 1,
}


@contextmanager
def connected(zk: Group, folder: Path) -> Iterator[Clients]:
    with ExitStack() as stack:
        ways = {
            DNS: stack.enter_context(connect_string(zk)),
            BALANCER: stack.enter_context(load_balancer(folder, lambda: in_service(zk))),
        }
        hosts = stack.enter_context(hosts_file(folder / "hosts", ways[DNS]))
        usual, named = socket.getaddrinfo, f"{NAME}:{ways[BALANCER].rpartition(':')[2]}"
        of_kazoo = ways | {BALANCER: ",".join([named] * 3), ONE_NAME: named}  # it counts entries, and tries each address of each

        def resolve(host: Any, *more: Any, **options: Any) -> Any:
            return [found for one in (ADDRESSES if host == NAME else [host]) for found in usual(one, *more, **options)]

        stack.enter_context(patch.object(socket, "getaddrinfo", resolve))

        def client(library: type[Program], way: str, connect: str, copy: int) -> Busy:
            own = folder / f"{way}-{copy}"
            place = Place(connect, hosts, own, lambda: ensemble.client(zk.leader().address), lambda: in_service(zk))
            return stack.enter_context(closing(Busy(library(place))))

        yield {
            (library.name, way): [client(library, way, connect, copy) for copy in range(copies)]
            for library, copies in COPIES.items()
            for way, connect in (of_kazoo if issubclass(library, KazooWriter) else ways).items()
        }


def sessions(clients: Clients) -> dict[Busy, str]:
    """Return the id of the session in which each client works now; "" if it cannot work."""

    def session(busy: Busy) -> str:
        before, deadline = busy.worked, time.monotonic() + STRANDED
        while busy.worked < before + 2 and time.monotonic() < deadline:
            time.sleep(0.2)
        return busy.program.session if busy.worked > before else ""

    everyone = [busy for copies in clients.values() for busy in copies]
    with ThreadPoolExecutor(len(everyone)) as pool:
        return dict(zip(everyone, pool.map(session, everyone), strict=True))


def scale_in(zk: Group) -> None:
    zk.scale(3)


def refresh(zk: Group) -> None:
    zk.new_launch_template_version()
    zk.refresh()
    zk.wait_until(lambda: zk.last_refresh()["Status"] == "Successful", "the refresh is over", PATIENCE)
    zk.wait_until(lambda: zk.in_service(3) and len({machine.zone for machine in zk.living}) == 3, "three zones", PATIENCE)


def restart(zk: Group) -> None:
    before = {machine: machine.server_pid for machine in zk.living}
    done = zk.leader().zkboot("restart", *CONFIRM)
    assert done.returncode == 0, done.stdout
    zk.wait_until(lambda: all(one.server_pid not in (0, pid) for one, pid in before.items()), "all have restarted", PATIENCE)


CHANGES: tuple[Callable[[Group], None], ...] = (scale_in, refresh, restart, restart)


@pytest.mark.long
@pytest.mark.timeout(3600)
def test_no_library_loses_its_session_behind_the_load_balancer(tmp_path: Path) -> None:
    try:
        for source in ("haproxy", *(library.source for library in COPIES if library.source)):
            built(source)
    except NotPossibleHere as error:
        pytest.skip(f"SKIPPED, NOT PROVED: a library cannot be built here: {error}")
    if isolation.is_isolated():  # programs in C ask for IPv4 addresses only if the machine has one besides 127.0.0.1
        isolation.run_ip_commands("address replace 127.0.0.2/8 dev lo")
    with Region() as region:
        settings = as_in_the_readme(region)
        settings["timing"]["consistency"] = LINGER / FASTER
        settings["zookeeper"] |= {key: getattr(Zookeeper(), key) for key in ("sync_limit", "init_limit")}
        region.autoscaling.refresh_ignores_zones = True
        zk = region.group(5, settings=settings)
        zk.wait_serving(5, PATIENCE)
        route53, dns = region.client("route53"), settings["dns"]
        zk.wait_until(lambda: len(records(route53, dns["zone_id"]).get(dns["name"], ())) == 5, "DNS leads to the members")
        pace(region.autoscaling)
        with connected(zk, tmp_path) as clients:
            zk.wait_until(lambda: all(busy.worked for copies in clients.values() for busy in copies), "all work", PATIENCE)
            before, lost = sessions(clients), dict.fromkeys(clients, 0)
            for change in CHANGES:
                change(zk)
                whole(zk, 1)
                after = sessions(clients)
                for key, copies in clients.items():
                    count = sum(not after[busy] or after[busy] != before[busy] for busy in copies)
                    stranded = sum(not after[busy] for busy in copies)
                    print(f"{change.__name__}: {', '.join(key)}: {count} of {len(copies)} lost, {stranded} stranded", flush=True)
                    lost[key] += count
                before = after
    assert not {key: count for key, count in lost.items() if count and key[1] == BALANCER}
    assert not any(lost[library.name, DNS] for library in (JavaDefaults, CuratorDefaults, C)), "the manual advises DNS for these"
    assert lost[GoDefaults.name, DNS], "a client that never resolves again must be found out"
