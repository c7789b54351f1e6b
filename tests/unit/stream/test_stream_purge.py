"""What is deleted when a server's disk fills."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.lab import zk_data
from zkboot.backup import file_selection
from zkboot.settings.keys import Aws, Node, Settings
from zkboot.stream import local_purge, upload_progress
from zkboot.stream.committed_log import CommittedLogReader
from zkboot.zookeeper.data import folder_contents
from zkboot.zookeeper.file_formats import data_files

E1 = 1 << 32


class Disk:
    """A server's files, on a disk that they fill by 1 % each."""

    def __init__(self, root: Path) -> None:
        self.folder, self.last, self.others = root / "version-2", E1, 0.0
        self.settings = Settings("test", Aws("b"), Node(data_dir=str(root), data_log_dir=str(root), run_dir=f"{root}/run"))

    def write(self, snapshots: int) -> None:
        for _ in range(snapshots):
            zk_data.write_log(self.folder, range(self.last + 1, self.last + 11))
            zk_data.write_snapshot(self.folder, self.last + 8)
            self.last += 10

    def used(self, folder: str = "") -> float:
        return self.others + len(list(self.folder.iterdir())) / 100

    def purge(self, shipped: int) -> str:
        upload_progress.write_progress(self.settings.node.run_dir, shipped)
        said, node = local_purge.purge_if_disk_is_filling(self.settings), self.settings.node
        found = folder_contents.DataFolderReader(node.data_dir, node.log_dir, 1000).read_contents()
        assert (found.zxid, found.damage) == (self.last, "")
        return said

    def has(self, kind: str) -> list[int]:
        return [zxid - E1 for zxid, _ in data_files.list_data_files(str(self.folder), kind)]


@pytest.fixture
def disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Disk:
    made = Disk(tmp_path)
    monkeypatch.setattr(local_purge, "measure_disk_usage", made.used)
    return made


def test_unsent_logs_stay_while_there_is_room(disk: Disk) -> None:
    disk.write(8)
    assert not disk.purge(disk.last)
    disk.others = 0.5
    assert "not sent" not in disk.purge(E1 + 25)
    assert disk.has("snapshot") == [58, 68, 78] and disk.has("log")[0] == 21
    disk.others = 0.635
    assert "had not sent 1 of them" in disk.purge(E1 + 25)
    disk.others = 0.9
    disk.purge(E1 + 25)
    assert disk.has("snapshot") == [58, 68, 78] and disk.has("log") == [51, 61, 71]


def test_a_snapshot_that_was_set_aside_stays_only_while_there_is_room(disk: Disk) -> None:
    disk.write(3)
    set_aside = disk.folder / f"not-loaded.snapshot.{disk.last:x}"
    set_aside.write_bytes(b"a tree")
    assert not disk.purge(disk.last) and set_aside.exists()
    disk.others = 0.6
    assert "deleted 1 old" in disk.purge(disk.last) and not set_aside.exists()


def test_what_a_backup_reads_stays(disk: Disk) -> None:
    disk.others = 0.8
    disk.write(2)
    with file_selection.open_consistent_files(file_selection.DataFolders(str(disk.folder), str(disk.folder), 1000), 0):
        disk.write(5)
        disk.purge(disk.last)
        assert disk.has("snapshot") == [18, 48, 58, 68] and disk.has("log")[0] == 11
    disk.purge(disk.last)
    assert disk.has("snapshot") == [48, 58, 68]


def test_proposals_that_were_never_committed_are_not_sent_after_a_purge(disk: Disk) -> None:
    disk.others = 0.55
    disk.write(1)
    disk.last = 2 * E1
    zk_data.write_snapshot(disk.folder, disk.last)  # from the next leader
    disk.write(5)
    assert disk.purge(E1 + 5)
    batch = CommittedLogReader(str(disk.folder), str(disk.folder), E1 + 5, 1000).read_batch(disk.last)
    assert batch and (batch.after_zxid, batch.last_zxid) == (2 * E1, disk.last)


@pytest.mark.parametrize("reached", [0, E1 + 12], ids=["a sender that starts again", "a sender that runs on"])
def test_a_purged_log_is_a_gap_and_not_the_end_of_its_epoch(disk: Disk, reached: int) -> None:
    disk.others = 0.9
    disk.write(2)
    disk.last = 2 * E1
    disk.write(3)
    assert "had not sent" in disk.purge(E1 + 12) and disk.has("log")[0] == E1 + 1
    tail = CommittedLogReader(str(disk.folder), str(disk.folder), reached, 1000)
    tail.reached_zxid = reached or tail.find_zxid_before_oldest_log()
    batch = tail.read_batch(disk.last)
    assert batch and batch.after_zxid == 2 * E1


def test_unfinished_snapshots_do_not_displace_the_complete_ones(disk: Disk) -> None:
    disk.others = 0.9
    disk.write(5)
    for path in sorted(disk.folder.glob("snapshot.*"))[-3:]:
        path.write_bytes(path.read_bytes()[:-20])
    disk.purge(disk.last)
    assert disk.has("snapshot")[:2] == [8, 18]


def test_nothing_is_deleted_if_the_operator_has_switched_the_purge_off(disk: Disk) -> None:
    disk.settings = disk.settings._replace(zookeeper=disk.settings.zookeeper._replace(autopurge_interval=0))
    disk.others = 0.9
    disk.write(5)
    disk.purge(disk.last)
    assert len(disk.has("snapshot")) == len(disk.has("log")) == 5


def test_the_blocks_that_are_reserved_for_root_count_neither_as_used_nor_as_free(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.statvfs", lambda _: SimpleNamespace(f_blocks=100, f_bfree=40, f_bavail=20))
    assert local_purge.measure_disk_usage(str(tmp_path)) == 0.75
