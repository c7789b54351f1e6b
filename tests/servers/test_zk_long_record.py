"""The end of a session with very many ephemeral znodes. ZooKeeper writes one record that is longer than any request may be."""

from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss

from tests.lab.servers import TIMEOUT_SECONDS, open_machines
from zkboot.backup import file_selection
from zkboot.backup.sequence_verifier import max_loadable_record_bytes
from zkboot.model import DiskState, Mode

LIMIT = 20_000  # bytes of a request
NODES = 1000


def connected(address: str) -> KazooClient:
    client = KazooClient(f"{address}:2181", timeout=30)
    client.start(TIMEOUT_SECONDS)
    return client


def test_no_client_ends_an_ensemble_by_its_own_end(tmp_path: Path) -> None:
    with open_machines(tmp_path, 2, jute_maxbuffer=LIMIT, extra={"admin.enableServer": False, "preAllocSize": 64}) as (one, two):
        one.create()
        two.join(one)
        client = connected(one.address)
        made = [
            client.create_async(f"/one-of-very-many-nodes-that-go-with-it-{number}", ephemeral=True) for number in range(NODES)
        ]
        assert all(answer.get(TIMEOUT_SECONDS) for answer in made)
        client.stop()
        for machine in (one, two):  # the leader, and the follower that received the record
            after = connected(machine.address)
            assert after.sync("/") and after.get_children("/") == ["zookeeper"]
            with pytest.raises(ConnectionLoss):
                after.set("/", bytes(LIMIT + 1))
            after.stop()
        for machine in (one, two):
            machine.kill()
        for machine in (one, two):
            disk = machine.disk.inspect()
            assert disk.state is DiskState.DATA, disk.why
            folder = str(machine.data / "version-2")
            with file_selection.open_consistent_files(
                file_selection.DataFolders(folder, folder, max_loadable_record_bytes(machine.settings)),
                disk.data.zxid if disk.data else 0,
            ):
                machine.start()
        assert {machine.wait_for(Mode.LEADER, Mode.FOLLOWER) for machine in (one, two)} == {Mode.LEADER, Mode.FOLLOWER}
