"""The names in DNS lead clients to the members, whatever becomes of these."""

import socket
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import pairwise
from pathlib import Path
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.protocol.states import KazooState
from moto.route53.models import Route53Backend

from docs.client_code import impatient
from tests.lab.alarm_watcher import AlarmWatcher, MetricsReceiver
from tests.lab.group import Group
from tests.lab.region import Region
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_no_write_lost, replace_all_machines
from tests.lab.settings import NO_STREAM, zookeeper_home
from tests.tools.apps.lab import NAME, hosted, records

CHANGE = "route53:ChangeResourceRecordSets"


def names(region: Region, zone: str) -> dict[str, set[str]]:
    return records(region.client("route53"), zone)


@pytest.fixture
def zone(region: Region, monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """A hosted zone, which this process asks for the members' names."""
    zone = hosted(region)["zone_id"]
    usual = socket.getaddrinfo

    def resolve(host: Any, port: Any, *more: Any, **options: Any) -> Any:
        if host != NAME:
            return usual(host, port, *more, **options)
        return [found for address in names(region, zone)[NAME] for found in usual(address, port, *more, **options)]

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    yield zone


@pytest.fixture
def watched(region: Region) -> Iterator[AlarmWatcher]:
    with tempfile.TemporaryDirectory() as folder, closing(MetricsReceiver(Path(folder) / "journal")) as lines:
        yield AlarmWatcher(region, lines)


@contextmanager
def java_client(region: Region, zone: str, folder: Path) -> Iterator[subprocess.Popen[str]]:
    """Yield ZooKeeper's shell, connected through the name. A file with the names' addresses stands for the JVM's DNS server."""
    hosts, over = folder / "hosts", threading.Event()

    def follow() -> None:
        while not over.wait(1):
            (folder / "new").write_text("".join(f"{address} {NAME}\n" for address in names(region, zone)[NAME]))
            (folder / "new").rename(hosts)

    follower = threading.Thread(target=follow)
    follower.start()
    region.wait_until(hosts.exists, "the JVM has addresses")
    jars = ":".join(map(str, (zookeeper_home() / "lib").glob("*.jar")))
    options = ["-Xmx64m", f"-Djdk.net.hosts.file={hosts}", "-Dsun.net.inetaddr.ttl=1", "-cp", jars]
    main = ["org.apache.zookeeper.ZooKeeperMain", "-timeout", "40000", "-server", f"{NAME}:2181"]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    with subprocess.Popen(["java", *options, *main], text=True, **pipes) as shell:
        try:
            yield shell
        finally:
            shell.kill()
            over.set()
            follower.join()


def ask(shell: subprocess.Popen[str], command: str, answer: str) -> None:
    """Type a command, and read until a line contains the answer. The test's own time limit ends a wait in vain.

    While the client looks for another server, a command fails at once, and is typed again.
    """
    assert shell.stdin is not None and shell.stdout is not None
    print(command, file=shell.stdin, flush=True)
    for line in shell.stdout:
        if answer in line:
            return
        assert not any(lost in line for lost in ("Session expired", "Not connected", "does not exist")), line
        if "ConnectionLoss" in line:
            print(command, file=shell.stdin, flush=True)
    raise AssertionError(f"no {answer} after {command}")


def lead_to_the_members(found: dict[str, set[str]], zk: Group) -> bool:
    addresses = {server.address for server in zk.members()}
    numbered = [address for number in (1, 2, 3) for address in found.get(f"zk-{number}.orders.internal", ())]
    return found.get(NAME) == addresses and sorted(numbered) == sorted(addresses)


@pytest.mark.slow
def test_the_numbered_names_stay_with_their_members_through_two_patches(
    region: Region, zone: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each change in Route 53 is judged. A name may leave a member only together with the cluster's name."""
    history: list[dict[str, set[str]]] = []
    change = Route53Backend.change_resource_record_sets

    def change_and_look(backend: Route53Backend, zone_id: str, changes: Any) -> None:
        change(backend, zone_id, changes)
        history.append({one.name.rstrip("."): set(one.records) for one in backend.zones[zone].rrsets if one.type == "A"})

    monkeypatch.setattr(Route53Backend, "change_resource_record_sets", change_and_look)
    settings = {"dns": {"zone_id": zone, "name": NAME}, "timing": {"consistency": 1}} | NO_STREAM
    zk = region.group(3, settings=settings)
    zk.wait_serving(3)
    zk.wait_until(lambda: lead_to_the_members(names(region, zone), zk), "the names lead to the members")
    del history[:-1]
    for _ in range(2):
        replace_all_machines(zk, settings)
        zk.wait_until(lambda: lead_to_the_members(names(region, zone), zk), "the names lead to the new members")
    assert len({address for found in history for address in found[NAME]}) == 9
    for before, after in pairwise(history):
        for name in (f"zk-{number}.orders.internal" for number in (1, 2, 3)):
            assert set() < after[name] <= after[NAME], history
            assert after[name] == before[name] or len(before[name]) > 1 or not before[name] <= after[NAME], history


@pytest.mark.slow
def test_a_start_from_zero_knows_its_last_name_by_the_former_member(region: Region, zone: str) -> None:
    zk = region.group(1, settings={"dns": {"zone_id": zone, "name": NAME}})
    zk.wait_serving(1)
    zk.wait_until(lambda: names(region, zone), "the names are written")
    written = names(region, zone).keys()
    zk.scale(0)
    zk.wait_until(lambda: not zk.living, "the group is empty")
    route53 = region.client("route53")
    deletions = [
        {"Action": "DELETE", "ResourceRecordSet": record}
        for record in route53.list_resource_record_sets(HostedZoneId=zone)["ResourceRecordSets"]
        if record["Type"] == "A" and not record["Name"].startswith("zk-6.")
    ]
    route53.change_resource_record_sets(HostedZoneId=zone, ChangeBatch={"Changes": deletions})
    zk.scale(1)
    zk.wait_serving(1)
    wanted = {name: {zk.leader().address} for name in written}
    zk.wait_until(lambda: names(region, zone) == wanted, "all names lead to the new member")


@pytest.mark.long
def test_clients_that_know_one_name_outlive_the_replacement_of_all_members(region: Region, zone: str, tmp_path: Path) -> None:
    settings = {"dns": {"zone_id": zone, "name": NAME}, "zookeeper": {"max_session_timeout": 40_000}}  # as in production
    settings["timing"] = {"consistency": 15}  # so long a member that has left waits for DNS, also on a busy machine
    zk = region.group(3, settings=settings)
    zk.wait_serving(3)
    zk.wait_until(lambda: lead_to_the_members(names(region, zone), zk), "the names lead to the members")
    lost: list[str] = []
    # Plain kazoo first tries the addresses that it has resolved at its start, and waits its whole session for a terminated one.
    client = KazooClient(hosts=f"{NAME}:2181", timeout=40.0, handler=impatient.Impatient())
    client.add_listener(lambda state: lost.append(state) if state == KazooState.LOST else None)
    client.start(timeout=60)
    try:
        session = client.client_id
        client.create("/here", ephemeral=True)
        before = {machine.address for machine in zk.living}
        with java_client(region, zone, tmp_path) as shell:
            ask(shell, "create -e /java", "Created /java")
            with assert_no_write_lost(zk):
                replace_all_machines(zk, settings)
            assert not before & {machine.address for machine in zk.living}
            ask(shell, "stat /java", "ephemeralOwner = 0x")
        zk.wait_until(lambda: lead_to_the_members(names(region, zone), zk), "the names lead to the new members")
        assert client.retry(client.exists, "/here") is not None
        assert (client.client_id, lost) == (session, [])
    finally:
        client.stop()
        client.close()
    leader = zk.leader()
    written = region.calls(leader).get(CHANGE, 0)
    assert leader.zkboot("bootstrap").returncode == 0
    assert region.calls(leader).get(CHANGE, 0) == written, "nothing has changed, so nothing is written"


@pytest.mark.long
def test_a_member_serves_on_and_an_alarm_fires_while_the_records_cannot_be_written(
    region: Region, zone: str, watched: AlarmWatcher
) -> None:
    zk = watched.group(3, {"dns": {"zone_id": zone, "name": NAME}})
    zk.wait_serving(3)
    zk.wait_until(lambda: lead_to_the_members(names(region, zone), zk), "the names lead to the members")
    watched.wait_alarm("dns-failed", fires=False)
    taken = zk.followers()[0]
    with region.deny(CHANGE):
        region.take(taken)
        zk.wait_until(lambda: len(zk.members()) == 4, "its successor is a member", LONG_TIMEOUT_SECONDS)
        watched.wait_alarm("dns-failed")
        assert "WARNING: the DNS records cannot be updated" in zk.leader().zkboot("status").stdout
        assert "stays until the DNS records no longer lead to it" in taken.zkboot("plan").stdout
        assert taken.answer() and taken.address in names(region, zone)[NAME]
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    zk.wait_until(lambda: lead_to_the_members(names(region, zone), zk), "the names lead to the new members")
    watched.wait_alarm("dns-failed", fires=False)
