"""A server without extendedTypesEnabled is kept from a tree with znodes that have a time to live, and only from such a tree."""

import gzip
from pathlib import Path

import pytest

from tests.lab.zk_data import VALID_ZNODES, large_tree, pack_string, pack_tree, pack_znode, write_snapshot
from tests.unit.jute import Transaction, create, create_with_ttl, delete, error_transaction, multi, write_log
from zkboot.errors import IncompatibleSettings
from zkboot.settings.keys import Aws, Node, Settings, Zookeeper
from zkboot.zookeeper.disk import NodeDisk
from zkboot.zookeeper.file_formats.snapshot_parser import LONG
from zkboot.zookeeper.file_formats.transactions import CONTAINER_OWNER, TTL_OWNER_FLAG

ZXID = (1 << 32) + 1
A_DAY = TTL_OWNER_FLAG | 86_400_000
LEASE = pack_znode("/lease", owner=A_DAY)
PLAIN, WITH_LEASE = pack_tree(*VALID_ZNODES), pack_tree(*VALID_ZNODES, LEASE)
NEW_LEASE = create_with_ttl("/lease", 1, 86_400_000)
# The tree's only session becomes one of server 255, whose id looks like a time to live.
OF_SERVER_255 = WITH_LEASE.replace(LONG.pack(7), LONG.pack(A_DAY), 1)

Data = tuple[bytes, list[Transaction]]
WITH_TTL: dict[str, Data] = {
    "in the snapshot": (WITH_LEASE, []),
    "across two chunks": (pack_tree(*VALID_ZNODES, pack_znode("/lease", bytes(1_048_400), owner=A_DAY)), []),
    "in the log": (PLAIN, [create("/other"), NEW_LEASE]),
    "in a multi": (PLAIN, [multi(create("/other"), NEW_LEASE)]),
    "another is deleted": (pack_tree(*VALID_ZNODES, LEASE, pack_znode("/a", owner=A_DAY)), [delete("/a")]),
    "created again": (WITH_LEASE, [delete("/lease"), NEW_LEASE]),
}
WITHOUT_TTL: dict[str, Data] = {
    "never had one": (PLAIN, [create("/other")]),
    "deleted since the snapshot": (WITH_LEASE, [delete("/lease")]),
    "created and deleted": (PLAIN, [NEW_LEASE, delete("/lease")]),
    "in a refused multi": (PLAIN, [multi(NEW_LEASE, error_transaction())]),
    "a container": (pack_tree(*VALID_ZNODES, pack_znode("/locks", owner=CONTAINER_OWNER)), []),
    "a session of server 255": (OF_SERVER_255, []),
    "such a session began during the snapshot": (WITH_LEASE, [create("/lease", ephemeral=True)._replace(session=A_DAY)]),
    "data that looks like a creation": (PLAIN, [create("/other", b"\0\0\0\x15" + pack_string("/lease"))]),
}


def make_disk(folder: Path, zookeeper: Zookeeper | None = None) -> NodeDisk:
    node = Node(conf_dir=f"{folder}/conf", data_dir=str(folder), data_log_dir=str(folder), run_dir=f"{folder}/run", volume="")
    node = node._replace(service="process")
    return NodeDisk(Settings("test", Aws("bucket"), node)._replace(zookeeper=zookeeper or Zookeeper()))


def write_data(folder: Path, data: Data) -> Path:
    write_log(folder / "version-2", ZXID + 1, *data[1])
    return write_snapshot(folder / "version-2", ZXID, content=data[0])


def prepare_start(disk: NodeDisk) -> None:
    disk.write_server_config("super:digest=", set_pending_aside=False)


@pytest.mark.parametrize("data", WITH_TTL.values(), ids=list(WITH_TTL))
def test_no_server_without_the_property_is_configured_for_such_znodes(tmp_path: Path, data: Data) -> None:
    write_data(tmp_path, data)
    prepare_start(make_disk(tmp_path, Zookeeper(extra={"extendedTypesEnabled": True})))
    with pytest.raises(IncompatibleSettings, match=r"'/lease' \(1 in all\)\. Set zookeeper\.extra\.extendedTypesEnabled = true"):
        prepare_start(make_disk(tmp_path))
    assert "extendedTypesEnabled=true" in (tmp_path / "conf/zoo.cfg").read_text()


@pytest.mark.parametrize("data", WITHOUT_TTL.values(), ids=list(WITHOUT_TTL))
def test_a_tree_without_such_znodes_needs_no_property(tmp_path: Path, data: Data) -> None:
    write_data(tmp_path, data)
    prepare_start(make_disk(tmp_path))
    assert (tmp_path / "conf/zoo.cfg").exists()


def test_a_compressed_snapshot_is_read_too(tmp_path: Path) -> None:
    plain = write_data(tmp_path, (WITH_LEASE, []))
    plain.with_name(f"{plain.name}.gz").write_bytes(gzip.compress(plain.read_bytes()))
    plain.unlink()
    with pytest.raises(IncompatibleSettings):
        make_disk(tmp_path).prepare_snapshots_for_start()


def test_the_cached_result_of_a_large_snapshot_remembers_such_znodes(tmp_path: Path) -> None:
    end = pack_string("/")
    write_data(tmp_path, (large_tree().removesuffix(end) + LEASE + end, []))
    make_disk(tmp_path).inspect()
    assert (tmp_path / "run/snapshots.json").exists()
    with pytest.raises(IncompatibleSettings):
        make_disk(tmp_path).prepare_snapshots_for_start()
