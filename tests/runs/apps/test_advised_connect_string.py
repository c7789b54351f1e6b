"""Java clients with their defaults keep their sessions, if they take the connect string that docs/clients.md advises.

terraform/tests/options.tftest.hcl proves what the outputs contain, and that `what_next` gives the same advice.
"""

import re
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.lab.errors import NotPossibleHere
from tests.lab.machines import CHECKOUT
from tests.lab.network import Namespaces
from tests.lab.programs import require_program
from tests.lab.region import Region
from tests.lab.settings import LONG_TIMEOUTS, deep_merge
from tests.tools.apps.balancer import FASTER
from tests.tools.apps.dead_host import MANY_CLIENTS, MOVED, NAMES, SLOW, JavaSessions, Way, dead, publish_names, repeated
from tests.tools.apps.faults import LINGER, calm, change, three
from tests.tools.apps.lab import connect_string
from tests.tools.apps.libraries import Java
from tests.tools.apps.program import built, repeat_for_java
from tests.tools.apps.run import hosts_file

KAFKA, SOLR = 18, 30  # their session timeouts, in seconds
BALANCED = repeated(SLOW, 3)


def advised_for_java(names: Way) -> Way:
    """Return the connect string of the manual's table, with these numbered names."""
    (advice,) = re.findall(r"(?m)^\| Java and Curator[^|]*\|[^|]*\| ([^|]*)", (CHECKOUT / "docs/clients.md").read_text())
    way = {"dns_connect_string": names, "java_connect_string": BALANCED}[advice.split("`")[1]]
    return way._replace(names=repeat_for_java(way.names)) if "twelve entries" in advice else way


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


@pytest.mark.slow
def test_a_dead_host_ends_hardly_any_session_of_busy_java_clients(separate_hosts: Region, tmp_path: Path) -> None:
    """Each name has moved since the clients connected, as some do in a patch.

    A client shuffles its entries, and seldom meets the dead host several times in a row. The limit leaves room for that chance.
    """
    settings = deep_merge(MANY_CLIENTS, {"zookeeper": {"max_session_timeout": KAFKA * 1000}})
    zk, advised, count = separate_hosts.group(3, settings=deep_merge(LONG_TIMEOUTS, settings)), advised_for_java(MOVED), 150
    zk.wait_serving(3)
    publish_names(zk, tmp_path / "hosts")
    with JavaSessions(tmp_path / "hosts") as java:
        for way in {advised, BALANCED}:
            assert java.open(way, KAFKA, count, busy=True) == count
        publish_names(zk, tmp_path / "hosts", moved=True)
        with dead(zk, zk.followers()[0]):
            assert java.count(advised, KAFKA) >= count - 8
            assert java.count(BALANCED, KAFKA) < count, "the load balancer must pass the host's silence on"


@pytest.mark.long
def test_idle_java_clients_outlive_a_patch_and_then_dead_hosts(separate_hosts: Region, tmp_path: Path) -> None:
    """The names resolve to what zkboot has written into Route 53. After the patch they stay, as if DNS were slow.

    The follower that dies has the highest id, because server 4 borrows changing names.
    """
    zk = three(separate_hosts, MANY_CLIENTS | {"timing": {"consistency": LINGER / FASTER}})
    advised, each = advised_for_java(NAMES), 400
    with ExitStack() as stack:
        with connect_string(zk) as names, hosts_file(tmp_path / "hosts", names) as hosts:
            java = stack.enter_context(JavaSessions(hosts))
            opened = sum(java.open(advised, seconds, each) for seconds in (KAFKA, SOLR))
            change(zk, java.spread_pings)
            assert java.count(advised, KAFKA) + java.count(advised, SOLR) == opened == 2 * each
        roles = ("follower", "leader")
        for role in roles:
            calm(zk)
            java.spread_pings()
            ids = {member.address: member.id for member in zk.members()}
            machine = zk.leader() if role == "leader" else max(zk.followers(), key=lambda follower: ids[follower.address])
            machine.power_cut()
            left = java.count(advised, KAFKA) + java.count(advised, SOLR)
            print(f"the {role}'s host has died: {left} of {opened} sessions are left")
            machine.power_on()
            zk.wait_serving(3)
    assert (opened - left) / len(roles) <= opened / 100
