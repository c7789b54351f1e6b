"""A snapshot holds the children of a parent that its replay deletes and creates again."""

import tracemalloc
from pathlib import Path

import pytest

from tests.lab.zk_data import default_znodes, pack_tree, pack_znode, write_snapshot
from tests.unit import jute
from zkboot.errors import DamagedData
from zkboot.zookeeper.data import orphan_repair
from zkboot.zookeeper.file_formats import data_files, snapshot_editor, txnlog
from zkboot.zookeeper.file_formats.znode_tree import Subtree

RECREATION = (jute.delete("/made"), jute.create("/made"), jute.create("/made/a"), jute.create("/made/a/b"))
CHILDREN = (pack_znode("/made/a", None), pack_znode("/made/a/b", bytes(2 << 20)))


def write_tree(folder: Path, *children: bytes, zxid: int = 0, fuzzy_end: int = 4, version: str = "3.9") -> Path:
    """Write a snapshot whose own znodes have the czxid 1."""
    content = pack_tree(*default_znodes(b""), *children, pack_znode("/other"))
    return write_snapshot(folder / "version-2", zxid, fuzzy_end, version=version, content=content)


def repair(snapshot: Path) -> bytes:
    folder = str(snapshot.parent)
    orphan_repair.remove_future_orphans(data_files.verify_snapshot_file(str(snapshot)), folder, folder, 1 << 20)
    return snapshot.read_bytes()


@pytest.mark.parametrize(("version", "fuzzy_end"), [("3.4", 0), ("3.6", 4), ("3.9", 2)])
def test_the_children_leave_the_snapshot_and_all_else_stays(tmp_path: Path, version: str, fuzzy_end: int) -> None:
    snapshot = write_tree(tmp_path, *CHILDREN, version=version, fuzzy_end=fuzzy_end)
    jute.write_log(snapshot.parent, 1, *RECREATION)
    expected = write_tree(tmp_path / "expected", version=version, fuzzy_end=fuzzy_end).read_bytes()
    assert repair(snapshot) == repair(snapshot) == expected


@pytest.mark.parametrize(
    ("zxid", "logged"), [(1, RECREATION), (0, RECREATION[:2]), (0, RECREATION[1:])], ids=["older", "in no log", "parent stays"]
)
def test_other_children_stay(tmp_path: Path, zxid: int, logged: tuple[jute.Transaction, ...]) -> None:
    snapshot = write_tree(tmp_path, *CHILDREN, zxid=zxid)
    jute.write_log(snapshot.parent, zxid + 1, *logged)
    assert snapshot.read_bytes() == repair(snapshot)


@pytest.fixture
def deletions(monkeypatch: pytest.MonkeyPatch) -> list[jute.Transaction]:
    """Deletions of 30 MB of paths, which is far more than the repair keeps if it does not know when the snapshot ended."""
    monkeypatch.setattr(orphan_repair, "MAX_PATHS_WITHOUT_END", 10)
    return [jute.delete(f"/other/{number:010000}") for number in range(3000)]


def test_a_long_log_after_a_snapshot_without_a_digest_fills_no_memory(tmp_path: Path, deletions: list[jute.Transaction]) -> None:
    snapshot = write_tree(tmp_path, CHILDREN[0], version="3.4")
    jute.write_log(snapshot.parent, 1, *RECREATION[:3], *deletions)
    tracemalloc.start()
    try:
        repaired, peak_bytes = repair(snapshot), tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert repaired == write_tree(tmp_path / "expected", version="3.4").read_bytes()
    assert peak_bytes < 15_000_000


def test_a_child_leaves_the_snapshot_also_after_very_many_deletions(tmp_path: Path, deletions: list[jute.Transaction]) -> None:
    snapshot = write_tree(tmp_path, pack_znode("/made/a", czxid=len(deletions) + 3), version="3.4")
    jute.write_log(snapshot.parent, 1, *deletions, *RECREATION[:3])
    assert repair(snapshot) == write_tree(tmp_path / "expected", version="3.4").read_bytes()


def test_a_damaged_snapshot_gets_no_new_seal(tmp_path: Path) -> None:
    snapshot = write_tree(tmp_path)
    damaged = snapshot.read_bytes().replace(b"/other", b"/otter")
    snapshot.write_bytes(damaged)
    with pytest.raises(DamagedData, match="no longer matches its seal"):
        snapshot_editor.edit_snapshot(str(snapshot), [snapshot_editor.Edit(20, 1)])
    assert snapshot.read_bytes() == damaged


@pytest.mark.parametrize(
    "create", [jute.create("/made/a"), jute.create_container("/made/a", 1), jute.create_with_ttl("/made/a", 1, 5000)]
)
def test_a_replay_without_a_server_counts_such_a_child(tmp_path: Path, create: jute.Transaction) -> None:
    subtree = Subtree("/made")
    with write_tree(tmp_path, CHILDREN[0]).open("rb") as snapshot:
        subtree.load_snapshot(snapshot, "snapshot")
    for record in txnlog.read_log(str(jute.write_log(tmp_path, 1, *RECREATION[:2], create)), 1 << 20):
        subtree.apply_transaction(record, "log")
    stat = subtree.znodes["/made"].stat
    assert (stat.children_ever_created, stat.pzxid) == (1, 3)
