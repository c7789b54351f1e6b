"""A heap and a disk that fill."""

from contextlib import suppress

import pytest
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from tests.lab import ensemble
from tests.lab.region import Region
from tests.lab.restores import back_up
from tests.lab.story import LONG, created_once, hear
from tests.lab.watched import Watched, small_volume
from zkboot.stream import local_purge

pytestmark = pytest.mark.long

DATA = bytes(100_000)


def test_the_way_out_of_a_full_heap(region: Region, watched: Watched) -> None:
    """The steps of "The heap is full" in docs/troubleshooting.md."""
    zk = watched.group(3, {"zookeeper": {"heap": "96m", "snap_count": 5000}})
    zk.wait_serving(3)
    one, written = zk.leader(), []
    back_up(zk, one)
    watched.wait_alarm("heap-filling", fires=False)
    with ensemble.client(one.address, 30) as client:

        def leak(times: int) -> None:
            for _ in range(times):
                written.append(client.create_async("/app/leak/", bytes(10_000), sequence=True, makepath=True).get(timeout=30))

        leak(6000)
        watched.wait_alarm("heap-filling")
        assert f"{client.client_id[0]:#x}" in one.zkboot("top").stdout
        with suppress(KazooException, KazooTimeoutError):
            leak(6000)
    zk.wait_until(lambda: any("out of memory" in machine.zkboot("plan").stdout for machine in zk.living), "plan says why", LONG)
    assert "/app/leak" in one.zkboot("top").stdout
    for machine in zk.living:
        file = machine.root / "etc/zkboot.toml"
        file.write_text(file.read_text().replace('"96m"', '"256m"'))
    zk.wait_serving(3, LONG)
    with ensemble.client(one.address, 30) as client:
        assert {f"/app/leak/{name}" for name in client.get_children("/app/leak")} >= set(written)
        client.delete("/app/leak", recursive=True)
    watched.wait_alarm("heap-filling", fires=False)
    created_once(zk)


def test_a_small_disk_takes_several_times_its_size_and_the_stream_has_it_all(region: Region, watched: Watched) -> None:
    zk = watched.group(1, {"zookeeper": {"snap_count": 20}, "timing": {"recover_interval": 2}})
    zk.wait_serving(1)
    (one,) = zk.living
    small_volume(one, "64m")
    one.power_on()
    zk.wait_serving(1)
    back_up(zk, one)
    server, writes = one.server_pid, 1500
    with ensemble.client(one.address, 30) as client:
        client.create("/busy")
        for _ in range(writes):
            zk.wait_until(lambda: local_purge.measure_disk_usage(f"{one.root}/vol") < 0.65, "the disk is purged")
            client.set("/busy", DATA)
        client.set("/busy", b"the last one")
    hear(one, "old snapshots and logs", region)
    assert one.server_pid == server and not one.said("had not sent")
    zk.wait_until(lambda: "the last one" in one.zkboot("show", "/busy").stdout, "the stream leads to the last write")
    one.reboot()
    zk.wait_serving(1)
    with ensemble.client(one.address) as client:
        assert client.exists("/busy").version == writes + 1
    created_once(zk)
