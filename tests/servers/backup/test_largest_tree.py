"""The default instance holds the largest tree that the sizing page allows: its server, a backup and a drill.

A cgroup has the memory of an `m7i.large`, and zkboot is told the cgroup's figures in place of /proc/meminfo. The tests need 8 GiB
of free memory. `tests/unit/restore/test_scratch_server.py` has the drill's decision without a server.
"""

import multiprocessing
from pathlib import Path

import pytest

from tests.lab import servers
from tests.lab.servers import Machine, open_machines
from tests.lab.stream import BACKUPS_PREFIX, MemoryBucket, back_up_data_dir
from tests.lab.zk_data import default_znodes, pack_tree, pack_znode, write_snapshot
from tests.servers.backup.ensemble import client
from tests.servers.backup.memory_cgroup import limit_memory
from zkboot.backup.repository import BackupRepository
from zkboot.model import Mode
from zkboot.restore import drill, scratch_server
from zkboot.settings import sizing
from zkboot.settings.keys import Backup
from zkboot.settings.sizing import MIB
from zkboot.zookeeper.process import procfs

pytestmark = [pytest.mark.long, pytest.mark.timeout(3600)]

INSTANCE_BYTES = 7780 * MIB  # about what Linux leaves of 8 GiB
OTHER_BYTES = 500 * MIB  # outside the cgroup: the kernel, the other services, and Python with zkboot's modules
HEAP = sizing.compute_heap_size(INSTANCE_BYTES)
PATH_BYTES = 20
SNAPSHOT_BYTES_PER_CHILD = 55  # for each child of the widest parent, besides its path
PATIENCE_SECONDS = 1500


def write_tree(folder: Path, znode_count: int, data_bytes: int) -> None:
    """Write a snapshot whose znodes need much heap: every second one is a parent, and all parents have the same parent."""
    data = bytes(data_bytes)
    parents = (f"/made/{number:013}" for number in range(znode_count // 2))
    pairs = (pack_znode(path, data, acls=1) + pack_znode(f"{path}/a", data, acls=1) for path in parents)
    write_snapshot(folder, 0x100000005, version="3.4", content=pack_tree(*default_znodes(b""), *pairs))


def create_cluster_with_tree(root: Path, znode_count: int, data_bytes: int) -> str:
    """Leave the files of a stopped member with such a tree in `root`, and return the member's address."""
    with open_machines(root, 1, tick_time=2000) as (machine,):
        machine.create()
    folder = machine.data / "version-2"
    for file in (*folder.glob("snapshot.*"), *folder.glob("log.*")):
        file.unlink()
    # This process would keep the memory, and the drill could use it without the cgroup's knowledge.
    writer = multiprocessing.get_context("fork").Process(target=write_tree, args=(folder, znode_count, data_bytes))
    writer.start()
    writer.join()
    return machine.address


def read_server_pid(machine: Machine) -> int:
    return int((machine.root / "run/zookeeper.pid").read_text().split()[0])


@pytest.mark.parametrize("data_bytes", [0, 10_000], ids=["most-znodes", "largest-snapshot"])
def test_a_backup_and_a_drill_pass_beside_a_server_that_has_used_its_heap(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, data_bytes: int
) -> None:
    pair_bytes = sizing.estimate_used_heap_bytes(2 * (PATH_BYTES + data_bytes), 2, 0) + SNAPSHOT_BYTES_PER_CHILD + PATH_BYTES
    znode_count = 2 * int(0.6 * sizing.parse_jvm_size(HEAP) / pair_bytes)
    address = create_cluster_with_tree(tmp_path, znode_count, data_bytes)
    used_heap = (f"-Xms{HEAP}", "-XX:+AlwaysPreTouch")
    monkeypatch.setattr(servers, "TIMEOUT_SECONDS", PATIENCE_SECONDS)
    with (
        limit_memory(INSTANCE_BYTES - OTHER_BYTES) as cgroup,
        open_machines(tmp_path, 1, heap=HEAP, jvm_flags=used_heap, shared_archive="") as (machine,),
    ):
        monkeypatch.setattr(sizing, "read_total_memory_bytes", lambda: INSTANCE_BYTES)
        monkeypatch.setattr(sizing, "read_available_memory_bytes", cgroup.read_available_bytes)
        machine.address = address
        machine.server.start()
        machine.wait_for(Mode.LEADER)
        server_pid = read_server_pid(machine)
        with client(machine, 40) as zk:
            zk.create("/before-the-backup")
        server_bytes = procfs.read_resident_bytes(server_pid)
        assert 1 < server_bytes / sizing.parse_jvm_size(HEAP) < sizing.SERVER_BYTES_PER_HEAP_BYTE

        settings = machine.settings._replace(
            backup=Backup(prefix=BACKUPS_PREFIX, bucket="bucket"),
            timing=machine.settings.timing._replace(start_limit=PATIENCE_SECONDS),
        )
        print(f"{znode_count} znodes; the server has {server_bytes // MIB} MiB", flush=True)
        print(f"the spare heap is {scratch_server.read_spare_heap_bytes(settings) // MIB} MiB", flush=True)
        bucket = MemoryBucket()
        manifest = back_up_data_dir(bucket, machine.data)
        repository = BackupRepository.from_settings(bucket, settings)
        drill.run_drill(repository, settings, manifest, "a test", print)

        assert repository.list_backups().require_backup(manifest.name).drill_passed_at
        assert (cgroup.count_oom_kills(), read_server_pid(machine)) == (0, server_pid)
        with client(machine, 40) as zk:
            assert zk.exists("/made").numChildren == znode_count // 2
            zk.create("/after-the-drill")
