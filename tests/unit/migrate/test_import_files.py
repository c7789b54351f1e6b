"""Which files `zkboot import` takes from a data directory or an archive, and what it refuses."""

import gzip
import io
import lzma
import os
import random
import re
import shutil
import tarfile
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from tests.lab.zk_data import LOG_HEADER, pack_log_entry, write_log, write_snapshot
from zkboot import files
from zkboot.errors import DamagedData, NotEnoughDiskSpace, UsageError, ZkbootError
from zkboot.migrate import import_files, s3_source, snapshot_conversion
from zkboot.restore.seed_files import DISK_HEADROOM_BYTES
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
    with tarfile.open(folder / name, "w:gz", compresslevel=1) as tar:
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
    with pytest.raises(
        ZkbootError, match=r"no transaction log, so the newest data would be missing.*name it with --data-log-dir"
    ):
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


def test_a_servers_own_logs_continue_exhibitors(data: Path, tmp_path: Path) -> None:
    folder = data / "version-2"
    (folder / "exhibitor-zk1-71234-0").write_bytes(gzip.compress(content(data, "log.4")))
    (folder / "exhibitor-zk1-71234-1").write_bytes(LOG_HEADER + pack_log_entry(9) + bytes(100))
    (folder / "log.4").unlink()
    own_logs = [write_log(folder, [9, 10]), write_log(folder, [11])]
    found, names = find(data)
    assert names == ["log.4", "log.9", "log.b"] and found.unused_logs == (f"{folder}/exhibitor-zk1-71234-1",)
    assert all(Path(found.log_dir, log.name).read_bytes() == log.read_bytes() for log in own_logs)


LATER_LOG = LOG_HEADER + pack_log_entry(9) + bytes(100)


@pytest.mark.parametrize(
    ("name", "stored", "is_log"),
    [
        ("version-2/log.9.gz", gzip.compress(LATER_LOG), True),
        ("version-2/log.9.xz", lzma.compress(LATER_LOG), True),
        ("version-2/log.9 (1)", LATER_LOG, True),
        ("version-2.old/log.9", LATER_LOG, True),
        ("log.9", LATER_LOG, True),
        ("stored/exhibitor-zk1-71234-0", gzip.compress(LATER_LOG), True),
        ("stored/exhibitor-zk1-71234-0", b"<Error>AccessDenied</Error>", True),
        ("logs/log.1", b"INFO the server has started", False),
        ("version-2/log.9.bak", LOG_HEADER + bytes(100), False),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_each_log_that_is_not_used_is_named(data: Path, tmp_path: Path, name: str, stored: bytes, is_log: bool) -> None:
    (data / name).parent.mkdir(exist_ok=True)
    (data / name).write_bytes(stored)
    assert find(data)[0].unused_logs == (f"{data}/{name}",) * is_log
    found, names = find(Path(shutil.make_archive(f"{tmp_path}/old", "gztar", tmp_path, "data")))
    assert found.unused_logs == (f"data/{name}",) * is_log and names == ["currentEpoch", "log.4", "snapshot.5"]


def test_the_logs_of_the_folder_that_is_not_read_are_named(data: Path, tmp_path: Path) -> None:
    later_log = write_log(data / "logs/version-2", [9])
    assert find(data)[0].unused_logs == (str(later_log),)
    assert find(data, data / "logs")[0].unused_logs == (f"{data}/version-2/log.4",)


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
    with pytest.raises(ZkbootError, match=rf"old\.{ending} is packed with .*; unpack it yourself, and pack one"):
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
    monkeypatch.setattr(files, "free_bytes", lambda folder: DISK_HEADROOM_BYTES + 100_000)
    packed = gzip.compress(LOG_HEADER + pack_log_entry(1) + b"x" * 10_000_000)
    (tmp_path / "log.1.gz").write_bytes(packed)
    for path in (archive(tmp_path, ("snapshot.1", bytes(200_000))), tmp_path / "log.1.gz"):
        with pytest.raises(NotEnoughDiskSpace, match=r"needs more room than .*node.state_dir"):
            find(path)
        assert not list((tmp_path / "unpacked").iterdir())


def test_a_compressed_file_that_cannot_be_loaded_here_fills_no_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(files, "free_bytes", lambda folder: DISK_HEADROOM_BYTES + 20_000_000)
    packed = tmp_path / "snapshot.5.gz"
    packed.write_bytes(gzip.compress(write_snapshot(tmp_path / "plain", 5, data=bytes(10_000_000)).read_bytes(), 1))
    with pytest.raises(NotEnoughDiskSpace):
        import_files.locate_or_extract_files(str(packed), None, str(tmp_path / "given"))
    assert not list((tmp_path / "given").iterdir())


def test_a_disk_that_fills_during_the_extraction_keeps_room_for_the_server(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    log = tmp_path / "unpacked/log.1"
    monkeypatch.setattr(files, "free_bytes", lambda folder: DISK_HEADROOM_BYTES + (0 if log.exists() else 100_000))
    with pytest.raises(NotEnoughDiskSpace):
        find(archive(tmp_path, ("log.1", LOG_HEADER + pack_log_entry(1))))
    assert not log.read_bytes()


PADDING_BYTES = 1 << 20


@pytest.fixture
def unpurged(tmp_path: Path) -> dict[str, bytes]:
    """The files of a server that never purged. A full disk has cut off its three newest snapshots."""
    found = {}
    for zxid in range(0x10, 0xB0, 0x10):
        snapshot = write_snapshot(tmp_path / "written", zxid).read_bytes()
        found[f"snapshot.{zxid:x}"] = snapshot if zxid < 0x80 else snapshot[:-9]
        found[f"log.{zxid + 2:x}"] = LOG_HEADER + pack_log_entry(zxid + 2) + bytes(PADDING_BYTES)
    return dict(random.Random(1).sample(sorted(found.items()), len(found)))


USED_LOGS = [f"log.{first}2" for first in "456789a"]
USED_FILES = [*USED_LOGS, *(f"snapshot.{first}0" for first in "56789a")]


def assert_only_used_data_is_stored(folder: Path, unpurged: dict[str, bytes], names: list[str]) -> None:
    assert {file.name: file.read_bytes() for file in folder.iterdir()} == {name: unpurged[name] for name in names}
    assert sum(file.stat().st_blocks * 512 for file in folder.iterdir()) < PADDING_BYTES


def test_an_archive_that_was_never_purged_needs_room_only_for_its_newest_data(
    unpurged: dict[str, bytes], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(files, "free_bytes", lambda folder: DISK_HEADROOM_BYTES + 100_000)
    find(archive(tmp_path, *unpurged.items()))
    assert_only_used_data_is_stored(tmp_path / "unpacked", unpurged, USED_FILES)


def test_a_folder_that_was_never_purged_gives_only_its_newest_logs(unpurged: dict[str, bytes], tmp_path: Path) -> None:
    for folder, prefix in (("plain", ""), ("stored", "exhibitor-")):
        (tmp_path / folder).mkdir()
        for name, data in unpurged.items():
            (tmp_path / folder / (prefix + name if name.startswith("log") else name)).write_bytes(data)
    assert import_files.list_used_logs(find(tmp_path / "plain")[0]) == [f"{tmp_path}/plain/{name}" for name in USED_LOGS]
    find(tmp_path / "stored")
    assert_only_used_data_is_stored(tmp_path / "unpacked", unpurged, USED_LOGS)


@pytest.mark.parametrize("unpack", [bytes, gzip.decompress])
def test_an_object_in_s3_is_not_stored(
    unpurged: dict[str, bytes], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, unpack: Any
) -> None:
    stored = unpack(archive(tmp_path, *unpurged.items()).read_bytes())

    def get_object(**request: str) -> dict[str, object]:
        assert request.get("IfMatch") == ("tag" if "Range" in request else None)
        body = io.BytesIO(stored)
        body.seek(int(request.get("Range", "0").strip("bytes=-")))
        return {"Body": body, "ContentLength": len(stored), "ETag": "tag"}

    monkeypatch.setattr(s3_source, "get_shared_clients", lambda _: Mock(**{"get_client.return_value.get_object": get_object}))
    with s3_source.open_object(Settings("test", Aws("bucket")), "s3://bucket/old.tar") as file:
        import_files.extract_files("s3://bucket/old.tar", file, None, f"{tmp_path}/given")
    assert_only_used_data_is_stored(tmp_path / "given", unpurged, USED_FILES)


def test_the_advice_for_an_archive_works_with_cluster(data: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A member gets only archives from an operator's machine, and accepts no flag for them."""
    snapshot, log = (("snapshot.5", content(data, "snapshot.5")), ("log.4", content(data, "log.4")))
    settings = Settings("test", Aws("bucket"), Node(state_dir=str(tmp_path / "state")))
    for members, free_bytes, advice in (
        ([snapshot], 1 << 40, "put that folder into the tarball too"),
        ([snapshot, ("log.9", LOG_HEADER + pack_log_entry(9))], 1 << 40, "put that folder into the tarball too"),
        ([snapshot, log, ("other/log.9", b"")], 1 << 40, "pack one server's data folder"),
        ([snapshot, log], 0, "on an instance, without --cluster"),
        (
            [snapshot, log],
            DISK_HEADROOM_BYTES + max(len(snapshot[1]), len(log[1])),
            "on an instance, without --cluster",
        ),
    ):
        monkeypatch.setattr(files, "free_bytes", Mock(return_value=free_bytes))
        request = snapshot_conversion.ImportRequest(str(archive(tmp_path, *members)))
        with (
            pytest.raises(ZkbootError, match=advice) as refusal,
            snapshot_conversion.convert_to_snapshot(settings, request, print),
        ):
            pass
        assert not re.search(r" --\w", str(refusal.value).partition("on an instance")[0])
