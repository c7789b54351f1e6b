"""A member that joins a large tree takes snapshots more rarely, and its logs stay within their limits."""

import pytest

from tests.lab import ensemble
from tests.lab.region import Region
from tests.lab.scenario_helpers import newest_machine
from tests.lab.settings import LONG_TIMEOUTS, deep_merge
from zkboot.settings.sizing import MIB
from zkboot.zookeeper.file_formats import data_files

LARGE = bytes(MIB // 2)


@pytest.mark.long
def test_a_new_member_of_a_large_tree(region: Region) -> None:
    zk = region.group(
        1, settings=deep_merge(LONG_TIMEOUTS, {"zookeeper": {"heap": "1g", "sync_limit": 100, "max_session_timeout": 90_000}})
    )
    zk.wait_serving(1)
    with ensemble.client(zk.leader().address, 90) as client:
        for parent in range(120):
            batch = client.transaction()
            for path in (f"/large{parent}", *(f"/large{parent}/{child}" for child in range(5000))):
                batch.create(path)
            batch.commit()
    zk.scale(2)
    zk.wait_serving(2)
    joined = newest_machine(zk)
    assert "snapCount=200000\n" in (joined.root / "etc/zookeeper/zoo.cfg").read_text()
    folder = joined.root / "vol/data/version-2"
    copied = data_files.list_data_files(str(folder), data_files.SNAPSHOT_PREFIX)

    def write(mib: int) -> None:
        with ensemble.client(joined.address, 90) as client:
            for _ in range(2 * mib):
                client.set("/large0", LARGE)

    write(70)
    assert data_files.list_data_files(str(folder), data_files.SNAPSHOT_PREFIX) == copied
    write(192 - 70)
    zk.wait_until(
        lambda: data_files.list_data_files(str(folder), data_files.SNAPSHOT_PREFIX) != copied,
        "large transactions bring a snapshot",
    )
    sizes = [log.stat().st_size for log in folder.glob("log.*")]
    assert max(sizes) < 17 * MIB and len(sizes) < 20, "log files are small, but each has many transactions"
    assert joined.zkboot("backup").returncode == 0
