"""Which files `zkboot import` takes from a data directory or an archive, and what it refuses."""

import gzip
import io
import os
import shutil
import tarfile
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.lab.zk_data import LOG_HEADER, pack_log_entry, write_log, write_snapshot
from zkboot import files
from zkboot.errors import DamagedData, NotEnoughDiskSpace, UsageError, ZkbootError
from zkboot.migrate import import_files, snapshot_conversion
from zkboot.settings.keys import Aws, Node, Settings


@pytest.fixture
def data(tmp_path: Path) -> Path:
    """A dataDir, as its server left it."""
    folder = tmp_path / "data"
    write_snapshot(folder / "version-2", 5, version="3.4")
    write_log(folder / "version-2", range(4, 9))
    (folder / "version-2/currentEpoch").touch()
    (folder / "myid").write_text("1")
    return folder


def find(path: Path, log_dir: Path | None = None) -> tuple[import_files.ImportFolders, list[str]]:
    """Return what is found, and the names of the files that were unpacked."""
    folder = path.parent / "unpacked"
    found = import_files.locate_or_extract_files(str(path), str(log_dir) if log_dir else None, str(folder))
    return found, sorted(file.name for file in folder.iterdir())


def archive(folder: Path, *members: tuple[str, bytes | str], name: str = "old.tar.gz") -> Path:
    """Write a tar with these files. A text is the target of a link."""
    with tarfile.open(folder / name, "w:gz") as tar:
        for path, content in members:
            about = tarfile.TarInfo(path)
            if isinstance(content, str):
                about.type, about.linkname = tarfile.SYMTYPE, content
                tar.addfile(about)
            else:
                about.size = len(content)
                tar.addfile(about, io.BytesIO(content))
    return folder / name


def content(data: Path, name: str) -> bytes:
    return (data / "version-2" / name).read_bytes()


def test_a_data_directory_is_read_where_it_is(data: Path, tmp_path: Path) -> None:
    inside = str(data / "version-2")
    assert find(data) == (import_files.ImportFolders(inside, inside), [])
    assert find(data / "version-2") == (import_files.ImportFolders(inside, inside), [])
    logs = tmp_path / "logs/version-2"
    logs.mkdir(parents=True)
    (data / "version-2/log.4").rename(logs / "log.4")
    assert find(data, tmp_path / "logs") == (import_files.ImportFolders(inside, str(logs)), [])
    with pytest.raises(ZkbootError, match=r"no transaction log, so the newest data would be missing.*add --data-log-dir"):
        find(data)
    assert find(data / "version-2/snapshot.5")[0].is_single_snapshot, "one snapshot alone, if its file is named"


def test_the_swapped_folders_of_3_4_11_are_understood(data: Path, tmp_path: Path) -> None:
    log_dir = tmp_path / "logs/version-2"
    log_dir.mkdir(parents=True)
    (data / "version-2/snapshot.5").rename(log_dir / "snapshot.5")
    assert find(data, log_dir.parent)[0] == import_files.ImportFolders(snapshot_dir=str(log_dir), log_dir=str(data / "version-2"))


@pytest.mark.parametrize("name", ["nightly-backup", "snapshot.0", "snapshot.500000031", "backup.gz"])
def test_a_single_snapshot_gets_its_zxid_from_its_content(tmp_path: Path, name: str) -> None:
    written = write_snapshot(tmp_path / "written", 0x10000006B).read_bytes()
    (tmp_path / name).write_bytes(gzip.compress(written) if name.endswith(".gz") else written)
    given, unpacked = find(tmp_path / name)
    assert (given.is_single_snapshot, unpacked) == (True, ["snapshot.10000006b"])
    assert (tmp_path / "unpacked/snapshot.10000006b").read_bytes() == written


def test_a_path_that_does_not_exist_is_named(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match=r"there is no '.*/nothing'"):
        find(tmp_path / "nothing")


def test_a_pipe_is_refused_at_once(tmp_path: Path) -> None:
    """Nobody writes into it, so that reading it would wait for ever."""
    os.mkfifo(tmp_path / "pipe")
    with pytest.raises(UsageError, match="is a pipe or a device"):
        find(tmp_path / "pipe")


def test_wrong_folders_get_the_right_ones_named(data: Path, tmp_path: Path) -> None:
    (tmp_path / "logs").mkdir()
    for path, log_dir, said in (
        (tmp_path, None, f"holds no snapshot and no transaction log of ZooKeeper: name a server's dataDir, such as {data}$"),
        (tmp_path / "logs", None, "name a server's dataDir, or a tarball of it$"),
        (data, tmp_path / "logs", f"{tmp_path}/logs holds no transaction log, .*: name the server's dataLogDir"),
        (data, data / "myid", "--data-log-dir .*/myid is not a folder"),
    ):
        with pytest.raises((UsageError, ZkbootError), match=said):
            find(path, log_dir)


def test_an_archive_is_unpacked_without_its_folders(data: Path, tmp_path: Path) -> None:
    members = [(f"/var/../{name}", content(data, name)) for name in ("snapshot.5", "log.4", "currentEpoch")]
    found, names = find(archive(tmp_path, *members, ("../../etc/passwd", b"root")))
    assert names == ["currentEpoch", "log.4", "snapshot.5"] and found.snapshot_dir == found.log_dir == str(tmp_path / "unpacked")
    assert (tmp_path / "unpacked/log.4").read_bytes() == content(data, "log.4")


def test_exhibitors_logs_get_their_names_back(data: Path, tmp_path: Path) -> None:
    stored = tmp_path / "stored"
    stored.mkdir()
    (stored / "exhibitor-host_a-71234-0").write_bytes(gzip.compress(content(data, "log.4")))
    (stored / "exhibitor-host_a-71234-1").write_bytes(LOG_HEADER + pack_log_entry(9) + bytes(100))
    (stored / "exhibitor-host_a-71234-2").write_bytes(LOG_HEADER + bytes(100))
    (stored / "snapshot.5").write_bytes(content(data, "snapshot.5"))
    assert find(stored) == (import_files.ImportFolders(str(stored), str(tmp_path / "unpacked")), ["log.4", "log.9"])


@pytest.mark.parametrize(
    ("members", "said"),
    [
        ([("a/version-2/log.4", "/etc/passwd")], "is a link or a device"),
        ([("a/version-2/log.4", b"1"), ("b/version-2/log.5", b"2")], "holds data of several servers"),
        ([("a/log.4", b"1"), ("a/log.4", b"2")], "log.4 is there twice"),
        ([("readme", b"hello")], "holds no snapshot and no transaction log"),
    ],
)
def test_archives_that_are_refused(members: list[tuple[str, bytes | str]], said: str, tmp_path: Path) -> None:
    with pytest.raises(ZkbootError, match=said):
        find(archive(tmp_path, *members))


def test_files_that_are_no_archive(tmp_path: Path) -> None:
    whole = archive(tmp_path, ("version-2/log.4", b"x" * 100_000))
    (tmp_path / "cut.tar.gz").write_bytes(whole.read_bytes()[:-20])
    (tmp_path / "text").write_text("hello")
    header = tarfile.TarInfo("x")
    header.type, header.size = tarfile.XHDTYPE, 1 << 33
    (tmp_path / "header.tar").write_bytes(header.tobuf() + bytes(10_240))
    for name in ("cut.tar.gz", "text", "header.tar"):
        with pytest.raises(DamagedData, match=name):
            find(tmp_path / name)


@pytest.mark.parametrize("ending", ["tar.bz2", "tar.xz", "zip"])
def test_an_archive_of_another_kind_is_named(ending: str, data: Path, tmp_path: Path) -> None:
    kind = {"tar.bz2": "bztar", "tar.xz": "xztar", "zip": "zip"}[ending]
    shutil.make_archive(str(tmp_path / "old"), kind, data)
    with pytest.raises(ZkbootError, match=rf"old\.{ending} is packed with .*: unpack it yourself, and name the data folder"):
        find(tmp_path / f"old.{ending}")


def test_damage_in_an_archive_is_named_by_the_archive(data: Path, tmp_path: Path) -> None:
    whole = content(data, "log.4")
    path = archive(tmp_path, ("snapshot.5", content(data, "snapshot.5")[:-20]), ("log.4", whole))
    settings = Settings("test", Aws("bucket"), Node(state_dir=str(tmp_path / "state")))
    with (
        pytest.raises(DamagedData, match=rf"^{path}: snapshot\.5"),
        snapshot_conversion.convert_to_snapshot(settings, snapshot_conversion.ImportRequest(str(path)), lambda *_, **__: None),
    ):
        pass


def test_an_archive_that_is_larger_than_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(files, "free_bytes", lambda folder: import_files.DISK_HEADROOM_BYTES + 100_000)
    packed = gzip.compress(LOG_HEADER + pack_log_entry(1) + bytes(10_000_000))
    (tmp_path / "log.1.gz").write_bytes(packed)
    for path in (archive(tmp_path, ("log.1", bytes(200_000))), tmp_path / "log.1.gz"):
        with pytest.raises(NotEnoughDiskSpace, match=r"needs more room than .*node.state_dir"):
            find(path)
        assert not list((tmp_path / "unpacked").iterdir())


def test_a_compressed_file_that_cannot_be_loaded_here_fills_no_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(files, "free_bytes", lambda folder: import_files.DISK_HEADROOM_BYTES + 20_000_000)
    packed = tmp_path / "snapshot.5.gz"
    packed.write_bytes(gzip.compress(write_snapshot(tmp_path / "plain", 5, data=bytes(10_000_000)).read_bytes(), 1))
    with pytest.raises(NotEnoughDiskSpace):
        import_files.locate_or_extract_files(str(packed), None, str(tmp_path / "given"))
    assert not list((tmp_path / "given").iterdir())


def test_a_disk_that_fills_during_the_extraction_keeps_room_for_the_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = tmp_path / "unpacked/log.1"
    monkeypatch.setattr(files, "free_bytes", lambda folder: import_files.DISK_HEADROOM_BYTES + (0 if log.exists() else 100_000))
    with pytest.raises(NotEnoughDiskSpace):
        find(archive(tmp_path, ("log.1", LOG_HEADER + pack_log_entry(1))))
    assert not log.read_bytes()


def test_an_object_that_is_larger_than_the_disk_is_not_downloaded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    body = io.BytesIO(bytes(200))
    monkeypatch.setattr(files, "free_bytes", lambda folder: import_files.DISK_HEADROOM_BYTES + 100)
    monkeypatch.setattr(import_files, "get_shared_clients", Mock())
    monkeypatch.setattr(import_files, "get_object_or_none", lambda *_: {"ContentLength": 200, "Body": body})
    with pytest.raises(NotEnoughDiskSpace):
        import_files.download_from_s3(
            settings=Settings("test", Aws("bucket")), url="s3://bucket/old.tar", folder=f"{tmp_path}/new"
        )
    assert body.tell() == 0 and not list((tmp_path / "new").iterdir())
