"""The node's disk: what zkboot reads from it.

A build, an archive or a start that is killed at any step is finished or begun again.
"""

import errno
import json
import os
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.lab.zk_data import write_epochs, write_log, write_snapshot
from zkboot import files
from zkboot.errors import NewerSchema, UnknownFact, ZkbootError
from zkboot.model import ClusterIdentity, Configuration, Disk, DiskData, DiskState, Report, ReportedState, Role, Server
from zkboot.record import json_format
from zkboot.settings.keys import Aws, Node, Settings
from zkboot.zookeeper.config import dynamic_config, pending_config
from zkboot.zookeeper.data import quarantine
from zkboot.zookeeper.disk import NodeDisk

E1 = 1 << 32
OLD = ClusterIdentity("c0ffee", 1)
NEW = ClusterIdentity("c0ffee", 2)
ME = Server(1, "10.0.0.1")
OTHERS = (Server(2, "10.0.0.2"), Server(3, "10.0.0.3"))
THREE = Configuration(E1 + 3, (ME, *OTHERS))
FOUR = Configuration(E1 + 9, (ME, *OTHERS, Server(4, "10.0.0.4")))
EPOCH = 65_540
ALONE = Configuration((EPOCH + 1) << 32, (ME,))
DIGEST = "super:digest="


class Folders(NamedTuple):
    """A node's folders. If `split`, the transaction logs have their own volume."""

    root: Path
    split: bool = False

    @property
    def settings(self) -> Settings:
        data, log = f"{self.root}/volume/data", f"{self.root}/logs/log"
        node = Node(
            conf_dir=f"{self.root}/conf",
            data_dir=data,
            data_log_dir=log if self.split else data,
            state_dir=f"{self.root}/state",
            run_dir=f"{self.root}/run",
            volume=f"{self.root}/volume",
            log_volume=f"{self.root}/logs" if self.split else "",
        )
        return Settings("test", Aws("bucket"), node)

    @property
    def disk(self) -> NodeDisk:
        """The disk as a new process reads it."""
        return NodeDisk(self.settings)

    @property
    def data(self) -> Path:
        return Path(self.settings.node.data_dir)

    @property
    def log(self) -> Path:
        return Path(self.settings.node.data_log_dir)

    @property
    def conf(self) -> Path:
        return Path(self.settings.node.conf_dir)


@pytest.fixture(params=["together", "split"])
def folders(tmp_path: Path, request: pytest.FixtureRequest) -> Folders:
    return mounted(Folders(tmp_path / "node", request.param == "split"))


def mounted(at: Folders) -> Folders:
    """Make the volumes, blank."""
    for volume in ("volume", "logs") if at.split else ("volume",):
        (at.root / volume).mkdir(parents=True)
        (at.root / volume / ".zkboot-volume").touch()
    return at


@pytest.fixture(autouse=True)
def no_waiting_for_the_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    """Skip syncs. A test cannot see what is lost without a sync, but hundreds of syncs make it slow."""
    monkeypatch.setattr(os, "fsync", lambda _: None)


def fill(at: Folders) -> Folders:
    """Make a member of a generation of three, with a pending configuration of four."""
    at.disk.build_joiner(OLD, 1, THREE)
    write_snapshot(at.data / "version-2", 0)
    write_log(at.log / "version-2", range(E1 + 1, E1 + 10))
    write_epochs(at.data / "version-2", 1, 1)
    dynamic_config.write_committed(str(at.conf), THREE)
    text = dynamic_config.format_with_version(FOUR)
    Path(pending_config.next_file_path(str(at.conf))).write_text(text)
    at.disk.write_server_config(DIGEST, set_pending_aside=False)
    return at


FULL = Disk(DiskState.DATA, identity=OLD, server_id=1, data=DiskData(1, 1, E1 + 9, THREE, FOUR))


# --- what zkboot reads


def test_a_missing_volume_is_unknown_and_touches_nothing(folders: Folders) -> None:
    (folders.root / "volume/.zkboot-volume").unlink()
    disk = folders.disk.inspect()
    assert disk.state is DiskState.UNKNOWN and "is not mounted" in disk.why
    for act in (
        folders.disk.quarantine_data,
        lambda: folders.disk.build_empty_seed(OLD, 1, ALONE, 0),
        lambda: folders.disk.build_joiner(OLD, 1, THREE),
        lambda: folders.disk.build_seed_from_own_data(NEW, 1, ALONE, EPOCH),
        lambda: folders.disk.write_server_config(DIGEST, False),
    ):
        with pytest.raises(UnknownFact, match="not mounted"):
            act()
    assert os.listdir(folders.root / "volume") == []


@pytest.mark.parametrize(
    "act",
    [
        NodeDisk.quarantine_data,
        lambda disk: disk.move_back_from_quarantine("an entry"),
        lambda disk: disk.build_joiner(NEW, 1, THREE),
        lambda disk: disk.build_seed_from_own_data(NEW, 1, ALONE, EPOCH),
    ],
)
def test_an_interrupted_quarantine_is_not_finished_without_the_logs(tmp_path: Path, act: Callable[[NodeDisk], object]) -> None:
    at = fill(mounted(Folders(tmp_path / "node", split=True)))
    entries = quarantine.Quarantine(str(at.data), str(at.log), str(at.conf))
    entries.begin_quarantining_data(OLD, 1, E1 + 9, 0.0, False)
    (at.root / "logs").rename(at.root / "detached")
    with pytest.raises(UnknownFact, match="not mounted"):
        act(at.disk)
    assert entries.find_unfinished_entry() is not None


def test_a_missing_log_volume_is_unknown_and_a_blank_one_has_lost_the_log(tmp_path: Path) -> None:
    at = fill(mounted(Folders(tmp_path / "node", split=True)))
    (at.root / "logs").rename(at.root / "detached")
    disk = at.disk.inspect()
    assert disk.state is DiskState.UNKNOWN and f"{at.root}/logs is not mounted" in disk.why and "the log volume" in disk.why

    (at.root / "logs").mkdir()
    (at.root / "logs/.zkboot-volume").touch()
    disk = at.disk.inspect()
    assert disk.state is DiskState.DAMAGED and "with it all transactions after the snapshot 0x0" in disk.why
    archived = at.disk.quarantine_data()
    assert archived is not None and archived.damaged and at.disk.inspect().state is DiskState.EMPTY


def test_a_log_volume_that_is_switched_off_over_its_data_is_unknown(tmp_path: Path) -> None:
    """Without its log, the data would be an older state, and a server with it must not vote."""
    at = fill(mounted(Folders(tmp_path / "node", split=True)))
    held = at.disk.inspect()
    assert "but this server's logs are in" in at._replace(split=False).disk.inspect().why
    (at.root / "logs").rename(at.root / "detached")
    disk = at._replace(split=False).disk.inspect()
    assert disk.state is DiskState.UNKNOWN and "which is missing: attach the volume with these logs" in disk.why
    (at.root / "detached").rename(at.root / "logs")
    assert at.disk.inspect() == held


def test_nothing_is_empty_and_a_promise_is_remembered(folders: Folders) -> None:
    assert folders.disk.inspect() == Disk(DiskState.EMPTY)
    folders.disk.record_promise()
    assert folders.disk.inspect() == Disk(DiskState.EMPTY, promised=True)
    folders.disk.clear_promise()
    folders.disk.clear_promise()
    assert folders.disk.inspect() == Disk(DiskState.EMPTY)


def test_a_promise_that_cannot_be_read_holds(folders: Folders, monkeypatch: pytest.MonkeyPatch) -> None:
    def unreadable(path: str) -> bool:
        raise OSError(errno.EIO, os.strerror(errno.EIO))

    monkeypatch.setattr(files, "exists", unreadable)
    assert folders.disk.inspect().promised


def test_the_small_state_is_kept(folders: Folders) -> None:
    assert folders.disk.load_node_state() == {}
    folders.disk.save_node_state({"boot": "b", "since": 1.5})
    assert folders.disk.load_node_state() == {"boot": "b", "since": 1.5}


def test_data_is_told_whole(folders: Folders) -> None:
    assert fill(folders).disk.inspect() == FULL


@pytest.mark.parametrize("error", [errno.EIO, errno.EACCES])
def test_an_error_of_the_disk_is_unknown(folders: Folders, error: int, monkeypatch: pytest.MonkeyPatch) -> None:
    fill(folders)
    stat = os.stat

    def fails(path: object, **kinds: object) -> os.stat_result:
        if "version-2" in str(path):
            raise OSError(error, os.strerror(error), str(path))
        return stat(path, **kinds)

    monkeypatch.setattr(os, "stat", fails)
    disk = folders.disk.inspect()
    assert disk.state is DiskState.UNKNOWN and os.strerror(error) in disk.why and "version-2" in disk.why


def test_a_full_disk_is_unknown(folders: Folders, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(*_: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), "/a/file")

    fill(folders)
    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(UnknownFact, match="/a/file: No space left"):
        folders.disk.quarantine_data()
    monkeypatch.undo()
    assert folders.disk.inspect()[:4] == FULL[:4]


def fill_up(folder: Path, monkeypatch: pytest.MonkeyPatch, but: int = 0) -> None:
    """Leave no room for new files in the folder, except for `but` files."""
    create = files.create_private_file

    def full(path: str) -> int:
        if Path(path).is_relative_to(folder) and len(os.listdir(folder)) >= but:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return create(path)

    monkeypatch.setattr(files, "create_private_file", full)


def test_on_a_full_disk_the_small_state_is_kept_in_memory(folders: Folders, monkeypatch: pytest.MonkeyPatch) -> None:
    """The times in the old state may be outdated, so the old state must not be read again."""
    folders.disk.save_node_state({"boot": "old"})
    fill_up(folders.root / "state", monkeypatch)
    folders.disk.save_node_state({"boot": "new"})
    assert folders.disk.load_node_state() == {"boot": "new"}
    monkeypatch.undo()
    folders.disk.save_node_state({"boot": "newer"})
    assert folders.disk.load_node_state() == {"boot": "newer"}


@pytest.mark.parametrize("text", ["", "\0\0", '{"boot": "b', "[]"])
def test_a_damaged_small_state_stops_nothing(folders: Folders, text: str) -> None:
    folders.disk.save_node_state({"boot": "old"})
    (folders.root / "state/state.json").write_text(text)
    assert folders.disk.load_node_state() == {}


def test_a_full_root_disk_keeps_no_server_down_whose_settings_are_as_before(
    folders: Folders, monkeypatch: pytest.MonkeyPatch
) -> None:
    fill(folders).disk.write_server_config(DIGEST, set_pending_aside=True)
    before = (folders.conf / "zoo.cfg").read_text()
    (folders.conf / "zoo.cfg").write_text(before.replace("initLimit=11", "initLimit=12"))  # as if the tree had been larger
    fill_up(folders.conf, monkeypatch)
    folders.disk.write_server_config(DIGEST, set_pending_aside=False)
    with pytest.raises(UnknownFact, match=r"/conf/zoo\.cfg: No space left"):
        folders.disk.write_server_config("super:another=", set_pending_aside=False)


def test_a_newer_schema_is_unknown(folders: Folders) -> None:
    fill(folders)
    path = folders.data / "zkboot.json"
    path.write_text(path.read_text().replace('"schema": 1', '"schema": 2'))
    disk = folders.disk.inspect()
    assert disk.state is DiskState.UNKNOWN and "upgrade" in disk.why
    with pytest.raises(UnknownFact):
        folders.disk.quarantine_data()
    assert issubclass(NewerSchema, UnknownFact)


def test_data_that_zkboot_never_named_has_no_identity(folders: Folders) -> None:
    fill(folders)
    (folders.data / "zkboot.json").unlink()
    assert folders.disk.inspect() == FULL._replace(identity=None, server_id=None, myid=1)
    (folders.data / "myid").unlink()
    assert folders.disk.inspect() == FULL._replace(identity=None, server_id=None)


def test_a_start_writes_a_missing_myid_again(folders: Folders) -> None:
    fill(folders)
    (folders.data / "myid").unlink()
    folders.disk.write_server_config(DIGEST, set_pending_aside=False)
    assert (folders.data / "myid").read_text() == "1\n"


def test_a_disk_is_damaged_until_it_has_what_its_server_served_from_a_deleted_log(folders: Folders) -> None:
    fill(folders)
    assert FULL.data is not None
    folders.disk.rewrite_files(OLD, 1, THREE, FULL.data.zxid + 1)
    (folders.data / "myid").unlink()
    folders.disk.rewrite_files(OLD, 1, THREE, 0)
    disk = folders.disk.inspect()
    assert (disk.state, disk.why) == (DiskState.DAMAGED, "its transaction log was deleted while the server ran")
    write_snapshot(folders.data / "version-2", FULL.data.zxid + 1)
    assert folders.disk.inspect().state is DiskState.DATA


def test_a_pending_configuration_ends_when_it_or_a_later_one_is_committed(folders: Folders) -> None:
    fill(folders)
    Path(pending_config.next_file_path(str(folders.conf))).unlink()  # a start does this
    assert folders.disk.inspect() == FULL
    # A later leader may have committed the configuration, and a power cut may have undone the file.
    write_log(folders.log / "version-2", [(2 << 32) + 1])
    write_epochs(folders.data / "version-2", 2, 2)
    assert folders.disk.inspect().data == DiskData(2, 2, (2 << 32) + 1, THREE, FOUR)
    for committed in (FOUR, THREE._replace(version=(2 << 32) + 1)):
        dynamic_config.write_committed(str(folders.conf), committed)
        assert folders.disk.inspect().data == DiskData(2, 2, (2 << 32) + 1, committed)
    folders.disk.write_server_config(None, set_pending_aside=False)
    assert not Path(pending_config.saved_copy_path(str(folders.conf))).exists()


# --- building


def test_builders_refuse_data_in_the_way(folders: Folders) -> None:
    fill(folders)
    for act in (
        lambda: folders.disk.build_empty_seed(OLD, 1, ALONE, 0),
        lambda: folders.disk.build_joiner(NEW, 1, THREE),
    ):
        with pytest.raises(ZkbootError, match="move that data into quarantine first"):
            act()
    assert folders.disk.inspect() == FULL
    with pytest.raises(ZkbootError, match="below"):
        folders.disk.build_seed_from_own_data(NEW, 1, ALONE, 0)
    assert folders.disk.inspect() == FULL


def test_a_joiner_built_again_keeps_its_data_and_loses_a_marker(folders: Folders) -> None:
    fill(folders)
    (folders.log / "initialize").touch()
    watching = Configuration(0, (ME._replace(role=Role.OBSERVER), *OTHERS))
    folders.disk.build_joiner(OLD, 1, watching)
    disk = folders.disk.inspect()
    assert disk.data is not None and not disk.marked
    assert (disk.data.zxid, disk.data.committed) == (E1 + 9, watching)


def test_a_seed_is_built_from_data_without_a_pending_configuration(folders: Folders) -> None:
    pending_config.set_files_aside(str(fill(folders).conf))
    folders.disk.build_seed_from_own_data(NEW, 1, ALONE, EPOCH)
    assert folders.disk.inspect().data == DiskData(EPOCH, EPOCH, E1 + 9, ALONE)


def test_only_a_seed_is_fenced(folders: Folders) -> None:
    with pytest.raises(ZkbootError):
        folders.disk.mark_commit_point_passed()
    folders.disk.build_empty_seed(OLD, 1, Configuration(0, (ME,)), 0)
    assert folders.disk.inspect() == Disk(DiskState.EMPTY, identity=OLD, server_id=1, seeded=True, marked=True)
    folders.disk.mark_commit_point_passed()
    assert folders.disk.inspect().fenced
    assert (folders.log / "initialize").exists()


def test_a_generation_that_is_over_is_marked_until_the_next_is_built(folders: Folders) -> None:
    def look(at: Folders) -> None:
        assert at.disk.inspect() in (FULL, marked)

    marked = FULL._replace(over=True)
    with pytest.raises(ZkbootError, match="no generation"):
        folders.disk.mark_generation_replaced()
    assert at_every_step(folders, fill, lambda at: at.disk.mark_generation_replaced(), look) > 0
    folders.disk.write_server_config(None, set_pending_aside=False)
    assert folders.disk.inspect() == marked
    for build in (
        lambda: folders.disk.build_seed_from_own_data(NEW, 1, ALONE, EPOCH),
        lambda: (folders.disk.quarantine_data(), folders.disk.build_joiner(NEW, 1, THREE)),
    ):
        folders.disk.mark_generation_replaced()
        assert folders.disk.inspect().over
        build()
        assert folders.disk.inspect().identity == NEW and not folders.disk.inspect().over


def test_a_mark_stands_while_a_build_is_unfinished(folders: Folders) -> None:
    marked = FULL._replace(over=True)

    def prepare(at: Folders) -> None:
        fill(at).disk.mark_generation_replaced()

    def look(at: Folders) -> None:
        assert at.disk.inspect() == marked or (at.disk.inspect().identity == NEW and not at.disk.inspect().over)

    assert at_every_step(folders, prepare, lambda at: at.disk.build_seed_from_own_data(NEW, 1, ALONE, EPOCH), look) > 6


def test_versions_read_each_others_generation_files(folders: Folders) -> None:
    """Both versions have the same schema.

    A field that the other version did not write is false, and additional fields are ignored.
    """
    fill(folders)
    path = folders.data / "zkboot.json"
    fields = json.loads(path.read_text())
    path.write_text(json.dumps({key: value for key, value in fields.items() if key not in ("fenced", "over")}))
    assert folders.disk.inspect() == FULL
    path.write_text(json.dumps(fields | {"unheard_of": True}))
    assert folders.disk.inspect() == FULL


def test_a_start_without_any_digest_is_not_made(folders: Folders) -> None:
    folders.disk.build_empty_seed(OLD, 1, Configuration(0, (ME,)), 0)
    with pytest.raises(UnknownFact, match="super digest"):
        folders.disk.write_server_config(None, set_pending_aside=False)
    folders.disk.write_server_config(DIGEST, set_pending_aside=False)
    folders.disk.write_server_config(None, set_pending_aside=False)
    assert f"superDigest={DIGEST}\n" in (folders.conf / "zoo.cfg").read_text()


def test_a_joiner_may_take_as_long_for_its_first_copy_as_a_tree_that_fills_its_heap_needs(folders: Folders) -> None:
    settings = folders.settings
    NodeDisk(settings._replace(zookeeper=settings.zookeeper._replace(heap="2g"))).build_joiner(OLD, 1, THREE)
    for heap, limit in (("2g", 113), ("512m", 36)):
        NodeDisk(settings._replace(zookeeper=settings.zookeeper._replace(heap=heap))).write_server_config(
            DIGEST, set_pending_aside=False
        )
        assert f"initLimit={limit}\n" in (folders.conf / "zoo.cfg").read_text()
    fill(folders)
    assert "initLimit=11\n" in (folders.conf / "zoo.cfg").read_text(), "its own snapshot tells"


@pytest.mark.parametrize("name", ["snapshot.100000000", "snapshot.100000000.tmp"])
@pytest.mark.parametrize(("epoch", "cut", "kept"), [(-1, 1, False), (-1, 0, True), (1, 1, True)], ids=["cut", "whole", "held"])
def test_an_unfinished_first_copy_goes_and_all_else_is_kept(
    folders: Folders, name: str, epoch: int, cut: int, kept: bool
) -> None:
    """A complete copy may be loaded.

    If the current epoch shows that the disk held data, an operator may be able to use the copy.
    """
    folders.disk.build_joiner(OLD, 1, THREE)
    version_2 = folders.data / "version-2"
    path = write_snapshot(version_2, E1)
    copy = path.read_bytes()[: -cut or None]
    path.rename(version_2 / name).write_bytes(copy)
    write_epochs(version_2, epoch, 1)
    (version_2 / "unknown").touch()
    folders.disk.quarantine_data()
    assert folders.disk.inspect().state is DiskState.EMPTY
    found = {path.name: path.read_bytes() for path in (folders.root / "volume/archive").rglob("*") if path.is_file()}
    assert "unknown" in found and found.get(name) == (copy if kept else None)


def test_a_first_copy_that_filled_the_disk_tells_what_to_do(folders: Folders, monkeypatch: pytest.MonkeyPatch) -> None:
    folders.disk.build_joiner(OLD, 1, THREE)
    version_2 = folders.data / "version-2"
    version_2.mkdir()
    write_epochs(version_2, -1, 1)
    (version_2 / "snapshot.100000000").write_bytes(b"x" * (3 << 20))
    for free, says in (
        (quarantine.DISK_FULL_THRESHOLD_BYTES, ""),
        (0, "the leader's data does not fit into the 3 MiB that are free here: enlarge the volume, or"),
    ):
        monkeypatch.setattr(files, "free_bytes", lambda folder, free=free: free)
        disk = folders.disk.inspect()
        assert disk.state is DiskState.EMPTY and disk.why.startswith(says) and bool(disk.why) == bool(says)


# --- killed at any step


class Cut(BaseException):
    """The node loses its power at this point."""


def cut_at(monkeypatch: pytest.MonkeyPatch, step: int) -> None:
    """Cut the power before change number `step` to the disk."""
    done = 0

    def counting(change: Callable[..., None]) -> Callable[..., None]:
        def counted(*arguments: object) -> None:
            nonlocal done
            done += 1
            if done > step:
                raise Cut
            change(*arguments)

        return counted

    for name in ("write_atomically", "rename_durably", "remove_if_exists"):
        monkeypatch.setattr(files, name, counting(getattr(files, name)))
    monkeypatch.setattr(shutil, "rmtree", counting(shutil.rmtree))


def at_every_step(
    folders: Folders,
    prepare: Callable[[Folders], object],
    act: Callable[[Folders], object],
    look: Callable[[Folders], None],
) -> int:
    """Cut the power before the first change, the second change, and so on.

    Each round prepares the folders, acts until the power cut, looks at the disk, and acts again. The end must always be the same.
    """
    prepare(folders)
    kept = folders.root.with_name("kept")
    shutil.copytree(folders.root, kept)
    act(folders)
    end = folders.disk.inspect()
    for step in range(1000):
        shutil.rmtree(folders.root)
        shutil.copytree(kept, folders.root)
        with pytest.MonkeyPatch.context() as patch:
            cut_at(patch, step)
            try:
                act(folders)
            except Cut:
                pass
            else:
                return step
        look(folders)
        act(folders)
        assert unnamed(folders.disk.inspect()) == unnamed(end), f"after a cut before step {step}"
    raise AssertionError("never ends")


def unnamed(disk: Disk) -> Disk:
    """Remove the times from the archives' names."""
    return disk._replace(archives=tuple(a._replace(name="") for a in disk.archives))


def whole_logs(folders: Folders) -> int:
    """Return the number of logs and snapshots in all folders."""
    return sum(p.stat().st_size > 0 for p in folders.root.rglob("*") if p.name.startswith(("log.", "snapshot.")))


def test_an_archive_is_made_or_not_begun(folders: Folders) -> None:
    def look(at: Folders) -> None:
        disk = at.disk.inspect()
        assert disk == FULL or (disk.state is DiskState.EMPTY and [a.zxid for a in disk.archives] == [E1 + 9])
        assert whole_logs(at) == 2

    assert at_every_step(folders, fill, lambda at: at.disk.quarantine_data(), look) > 5
    disk = folders.disk.inspect()
    assert disk.archives[0].identity == OLD and disk.archives[0].current_epoch == 1
    assert DIGEST in (folders.conf / "zoo.cfg").read_text()
    assert not any(DIGEST in p.read_text() for p in (folders.root / "volume/archive").rglob("zoo.cfg"))
    assert dynamic_config.list_dynamic_file_names(str(folders.conf)) == []
    assert folders.disk.quarantine_data() is None


def test_an_archive_has_its_generation_in_its_name_and_takes_the_configuration_along(folders: Folders) -> None:
    fill(folders)
    members = {name: (folders.conf / name).read_text() for name in dynamic_config.list_dynamic_file_names(str(folders.conf))}
    made = folders.disk.quarantine_data()
    assert made is not None and made.name.startswith(f"{OLD.generation}-")
    kept = folders.root / "volume/archive" / made.name / "conf"
    assert members and {name: (kept / name).read_text() for name in members} == members
    assert "dynamicConfigFile" in (kept / "zoo.cfg").read_text()
    assert dynamic_config.read_committed_config_path(str(folders.conf)) is None


def test_a_joiner_is_built_over_an_interrupted_archive(folders: Folders) -> None:
    def prepare(at: Folders) -> None:
        fill(at)
        with pytest.MonkeyPatch.context() as patch, pytest.raises(Cut):
            cut_at(patch, 4)
            at.disk.quarantine_data()
        assert at.disk.inspect().state is DiskState.EMPTY

    def look(at: Folders) -> None:
        disk = at.disk.inspect()
        assert disk.state is DiskState.EMPTY and disk.identity in (None, NEW) and len(disk.archives) == 1

    at_every_step(folders, prepare, lambda at: at.disk.build_joiner(NEW, 1, THREE), look)
    assert folders.disk.inspect().identity == NEW and whole_logs(folders) == 2


def test_an_archive_comes_back_whole(folders: Folders) -> None:
    def prepare(at: Folders) -> None:
        fill(at)
        at.disk.quarantine_data()
        at.disk.build_joiner(NEW, 1, THREE)

    def act(at: Folders) -> None:
        for archive in at.disk.inspect().archives:
            at.disk.move_back_from_quarantine(archive.name)
        at.disk.quarantine_data() if not at.disk.inspect().archives and at.disk.inspect().state is DiskState.EMPTY else None

    def look(at: Folders) -> None:
        disk = at.disk.inspect()
        back = disk.state is DiskState.DATA and not disk.archives
        assert back or (disk.state is DiskState.EMPTY and len(disk.archives) == 1)
        assert whole_logs(at) == 2

    at_every_step(folders, prepare, act, look)
    disk = folders.disk.inspect()
    assert disk.data is not None and (disk.identity, disk.data.zxid, disk.archives) == (OLD, E1 + 9, ())


def test_an_archive_that_is_given_up_is_there_whole_or_gone(folders: Folders) -> None:
    def prepare(at: Folders) -> None:
        fill(at)
        at.disk.quarantine_data()

    def act(at: Folders) -> None:
        node = at.settings.node
        kept = quarantine.Quarantine(node.data_dir, node.data_log_dir, node.conf_dir)
        for archive in kept.list_complete_entries():
            kept.mark_for_deletion(archive)
        kept.delete_marked_entries()

    def look(at: Folders) -> None:
        assert not at.disk.inspect().archives or whole_logs(at) == 2

    assert at_every_step(folders, prepare, act, look) > 3
    assert whole_logs(folders) == 0 and not [*folders.root.glob("*/archive/*")]


def test_an_empty_seed_is_built_or_is_no_ones(folders: Folders) -> None:
    def prepare(at: Folders) -> None:
        at.disk.build_joiner(OLD, 2, Configuration(0, OTHERS))
        (at.data / "version-2").mkdir()
        write_epochs(at.data / "version-2", -1, -1)

    def look(at: Folders) -> None:
        disk = at.disk.inspect()
        assert disk.state is DiskState.EMPTY and disk.identity in (None, OLD, NEW)
        assert disk.identity != NEW or disk == seed

    seed = Disk(DiskState.EMPTY, identity=NEW, server_id=1, seeded=True, marked=True)
    at_every_step(folders, prepare, lambda at: at.disk.build_empty_seed(NEW, 1, ALONE, EPOCH), look)
    assert folders.disk.inspect() == seed
    assert (folders.data / "version-2/acceptedEpoch").read_text() == f"{EPOCH}\n"


def test_an_empty_seed_that_is_built_again_shows_at_each_step_that_no_server_has_run(folders: Folders) -> None:
    """Each start builds the disk again, so the shutdown of a seed whose server keeps failing often interrupts a build."""

    def build(at: Folders) -> None:
        at.disk.build_empty_seed(NEW, 1, ALONE, EPOCH)

    def look(at: Folders) -> None:
        assert at.disk.inspect() == Disk(DiskState.EMPTY, identity=NEW, server_id=1, seeded=True, marked=True)

    at_every_step(folders, build, build, look)


def test_a_build_from_the_own_data_is_what_was_until_it_is_whole(folders: Folders) -> None:
    alone = ALONE._replace(servers=(ME._replace(id=5),))  # the seed's id may differ from its former one
    seed = Disk(DiskState.DATA, identity=NEW, server_id=5, seeded=True, data=DiskData(EPOCH, EPOCH, E1 + 9, alone))

    def look(at: Folders) -> None:
        disk = at.disk.inspect()
        assert disk in (FULL, seed)
        if disk == FULL:  # a start now must use the unchanged old data
            beside = Folders(at.root.with_name("beside") / "node", at.split)
            shutil.copytree(at.root, beside.root)
            relocated = str(beside.root)
            for path in beside.conf.glob("zoo.cfg*"):
                path.write_text(path.read_text().replace(str(at.root), relocated))
            beside.disk.write_server_config(None, set_pending_aside=False)
            assert beside.disk.inspect() == FULL
            assert Path(pending_config.next_file_path(str(beside.conf))).exists()
            assert not (beside.data / "zkboot-build.json").exists()
            assert (beside.data / "version-2/currentEpoch").read_text() == "1\n"
            assert (beside.data / "myid").read_text() == "1\n"
            shutil.rmtree(beside.root.parent)

    assert at_every_step(folders, fill, lambda at: at.disk.build_seed_from_own_data(NEW, 5, alone, EPOCH), look) > 6
    assert folders.disk.inspect() == seed and not (folders.data / "zkboot-build.json").exists()
    assert not Path(pending_config.next_file_path(str(folders.conf))).exists()


@pytest.mark.parametrize("aside", [False, True])
def test_a_start_prepared_at_any_step_keeps_the_pending_configuration(folders: Folders, aside: bool) -> None:
    def prepare(at: Folders) -> None:
        fill(at)
        Path(pending_config.next_file_path(str(at.conf))).unlink()  # a start does this

    def look(at: Folders) -> None:
        data = at.disk.inspect().data
        assert data is not None and data.committed == THREE
        assert data.pending == FOUR or (aside and data.pending is None)

    at_every_step(folders, prepare, lambda at: at.disk.write_server_config(None, set_pending_aside=aside), look)
    assert Path(pending_config.next_file_path(str(folders.conf))).exists() is not aside
    if aside:
        assert "server.4" in Path(pending_config.saved_copy_path(str(folders.conf)) + ".aside").read_text()


def test_a_damaged_disk_without_one_whole_transaction_is_archived_and_told(folders: Folders) -> None:
    write_log(folders.log / "version-2", [E1 + 1]).write_bytes(b"no log at all" * 9)
    damaged = folders.disk.inspect()
    assert damaged.state is DiskState.DAMAGED and damaged.data is not None
    # For an operator command.
    stopped = Report("i-1", "10.0.0.1", ReportedState.STOPPED, None, None, 0, damaged.data.trimmed_for_report, ())
    assert json_format.report_from_json(json_format.report_to_json(stopped), "a report") == stopped
    made = folders.disk.quarantine_data()
    assert made is not None and made.damaged and made.name.startswith("0-")
    assert (made.current_epoch, made.zxid) == (0, 0), "it must not rank above any data"
    after = folders.disk.inspect()
    assert after.state is DiskState.EMPTY and after.archives == (made,)
    report = Report("i-1", "10.0.0.1", ReportedState.STOPPED, None, None, 0, None, after.archives)
    assert json_format.report_from_json(json_format.report_to_json(report), "a report").archives == (made,)


def test_a_joiner_with_a_blank_volume_keeps_no_configuration_of_its_former_life(folders: Folders) -> None:
    fill(folders)
    for folder in {folders.data, folders.log}:
        shutil.rmtree(folder)
    folders.disk.build_joiner(NEW, 1, THREE)
    assert not os.path.exists(pending_config.next_file_path(str(folders.conf)))


def test_an_adopted_member_gets_the_ensembles_present_configuration(folders: Folders) -> None:
    fill(folders).disk.adopt_data(OLD, 1, FOUR)
    assert dynamic_config.read_committed(str(folders.conf)).servers == FOUR.servers
