"""What docs/clients.md says about the connect strings of Java and kazoo, with real clients and a host that dies silently.

terraform/tests/options.tftest.hcl proves what the outputs contain, and that `what_next` gives the same advice.
"""

import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from kazoo.client import KazooClient

from docs.client_code import impatient
from tests.lab import ensemble
from tests.lab.errors import NotPossibleHere
from tests.lab.network import Namespaces
from tests.lab.programs import require_program
from tests.lab.region import Region
from tests.lab.settings import NO_STREAM
from tests.tools.apps.dead_host import (
    BALANCED,
    BALANCER,
    MANY_CLIENTS,
    NAMES,
    SHORT_PATCHES,
    JavaSessions,
    busiest_follower,
    dead,
    patch_twice,
    publish_names,
)
from tests.tools.apps.faults import calm, three
from tests.tools.apps.libraries import Java
from tests.tools.apps.program import built

pytestmark = pytest.mark.long
KAFKA = 18  # its session timeout, in seconds


@pytest.fixture
def separate_hosts() -> Iterator[Region]:
    require_program("nft")
    with ExitStack() as stack:
        try:
            built(Java.source)
            region = stack.enter_context(Region(Namespaces()))
        except NotPossibleHere as error:
            pytest.skip(f"SKIPPED, NOT PROVED: {error}")
        yield region


def test_after_two_patches_no_java_client_has_its_dead_host_under_another_name(separate_hosts: Region, tmp_path: Path) -> None:
    """Each client writes just before the death, because the dead follower takes the last pings of idle clients with it."""
    zk, hosts, count = three(separate_hosts, MANY_CLIENTS | SHORT_PATCHES), tmp_path / "hosts", 200
    with JavaSessions(hosts) as java:
        assert patch_twice(zk, hosts, java, [KAFKA], count) == 0
        published = publish_names(zk, hosts)
        assert sum(java.count_connected(NAMES, KAFKA, *published[name], name) for name in NAMES.names) == count
        calm(zk)
        follower = busiest_follower(zk, java, KAFKA)
        assert java.count_connected(NAMES, KAFKA, follower.address) > 0
        assert java.count(NAMES, KAFKA) == count
        with dead(zk, follower):
            assert java.count(NAMES, KAFKA) == count


def test_behind_the_load_balancer_a_busy_kazoo_client_needs_the_manuals_code(
    separate_hosts: Region, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If the client with its defaults ever notices the death in time, the manual's warning is outdated."""
    zk, usual = three(separate_hosts, NO_STREAM), socket.getaddrinfo

    def resolve(host, *more, **options):
        addresses = BALANCER.addresses if host == BALANCER.name else [host]
        return [found for address in addresses for found in usual(address, *more, **options)]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    follower = zk.followers()[0]
    blind, advised = KazooClient(BALANCED.hosts), impatient.create_client(BALANCED.hosts)
    with ExitStack() as stack:
        witness = stack.enter_context(ensemble.client(zk.leader().address))
        BALANCER.set_targets([follower.address])
        for path, client in (("/blind", blind), ("/advised", advised)):
            client.start(60)
            stack.callback(client.close)
            stack.callback(client.stop)
            client.create(path, ephemeral=True)
        BALANCER.set_targets([machine.address for machine in zk.living])
        states = []
        blind.add_listener(states.append)

        def keep_busy() -> bool:
            for client in (blind, advised):
                client.exists_async("/")
            return True

        with dead(zk, follower):
            zk.wait_until(lambda: keep_busy() and not witness.exists("/blind"), "the leader has ended the session")
            assert blind.connected and not states
            zk.wait_until(lambda: keep_busy() and "LOST" in states, "the load balancer's reset has reached the client")
            assert advised.retry(advised.exists, "/advised").ephemeralOwner == advised.client_id[0]
