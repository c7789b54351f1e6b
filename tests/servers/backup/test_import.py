"""`zkboot import` makes a backup from the files of another ZooKeeper, and changes nothing else."""

import random
import re
import shutil
import struct
import subprocess
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_acl

from tests.lab import ensemble
from tests.lab.aws import AwsNode
from tests.lab.servers import new_address, open_machines, wait_for
from tests.lab.settings import SMALL_JVM_FLAGS, zookeeper_home
from tests.lab.zk_data import default_znodes, pack_tree, pack_znode, write_snapshot
from tests.servers.backup import older
from tests.servers.backup.ensemble import BackupNode, client
from tests.servers.backup.restore_target import EPOCH_FLOOR, NEXT_IDENTITY, RESTORE_NAME, RestoreTarget
from zkboot import steps
from zkboot.backup.manifest import DRILLED_SUFFIX, VERIFIED_SUFFIX, Manifest
from zkboot.errors import DamagedData, EndedBySignal, ZkbootError
from zkboot.migrate.backup_import import import_as_backup
from zkboot.migrate.required_settings import JAAS_CONFIG_PROPERTY, SASL_PROVIDER_CLASS
from zkboot.migrate.snapshot_conversion import ImportRequest
from zkboot.model import Configuration, Mode
from zkboot.zookeeper.data import startup_digest_check
from zkboot.zookeeper.file_formats import txnlog
from zkboot.zookeeper.file_formats.transactions import TTL_OWNER_FLAG
from zkboot.zookeeper.process.jvm import MAIN_CLASS

ZNODES = 60


@pytest.fixture
def place(aws: AwsNode, tmp_path: Path) -> Iterator[BackupNode]:
    """A node of a new cluster, whose server does not run."""
    with open_machines(tmp_path / "node", 1) as (machine,):
        found = BackupNode(aws, machine)
        found.remove_all()
        yield found
        steps.hook = lambda when, name: None
        assert not Path(f"{found.settings.node.state_dir}/drill").exists(), "nothing of the scratch servers is left"
        assert not found.unfinished()
        found.remove_all()


@pytest.fixture(scope="module")
def present(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The dataDir of a server of this version."""
    return older.make_data_dir(zookeeper_home() / "lib", tmp_path_factory.mktemp("present"), fill, snap_count=40)


def fill(zk: KazooClient) -> None:
    for number in range(ZNODES):
        zk.create(f"/n{number}", b"x" * number)
    zk.create("/ephemeral", ephemeral=True)
    both = zk.transaction()
    both.delete("/n1")
    both.set_data("/n2", b"new")
    assert both.commit()[0] is True
    zk.create("/last", b"the last write")


def imported(place: BackupNode, path: Path, **more: str) -> Manifest:
    before = files(path)
    made = import_as_backup(
        place.world, place.buckets.primary, place.settings, ImportRequest(str(path), **more), place.said.append
    )
    assert files(path) == before, "the given files are only read"
    assert place.keys() == {f"{made.name}{end}" for end in (".tar.gz", ".manifest.json", VERIFIED_SUFFIX, DRILLED_SUFFIX)}
    return made


def files(path: Path) -> dict[Path, tuple[bytes, int]]:
    found = [path, *path.rglob("*")]
    return {file: (file.read_bytes(), file.stat().st_mtime_ns) for file in found if file.is_file()}


def expect_restored(place: BackupNode, manifest: Manifest, folder: Path) -> None:
    """Restore the backup on another machine, and read through its server."""
    other = RestoreTarget(place, folder)
    other.unpack(manifest)
    other.disk.move_back_from_quarantine(RESTORE_NAME)
    other.disk.build_seed_from_own_data(
        NEXT_IDENTITY, 1, Configuration((EPOCH_FLOOR + 1) << 32, (other.machine.line(),)), EPOCH_FLOOR
    )
    other.disk.mark_commit_point_passed()
    other.machine.start()
    try:
        other.machine.wait_for(Mode.LEADER)
        assert (other.machine.data / startup_digest_check.TRACE_FILE).read_text().endswith(startup_digest_check.LOADED_TOKEN)
        assert not other.disk.inspect().mismatch, "a right tree is not found wrong"
        with client(other.machine) as zk:
            assert zk.get("/last")[0] == b"the last write" and zk.get("/n2")[0] == b"new" and not zk.exists("/n1")
            assert all(zk.get(f"/n{number}")[0] == b"x" * number for number in range(3, ZNODES))
    finally:
        other.machine.kill()


def test_an_archive_becomes_a_backup_from_which_a_cluster_goes_on(place: BackupNode, present: Path, tmp_path: Path) -> None:
    archive = tmp_path / "zk-20261223.tar.gz"
    shutil.copy(next(present.glob("version-2/log.*")), tmp_path / "log.saved")
    subprocess.run(["tar", "czhf", archive, present / "version-2", "-C", tmp_path, "log.saved"], check=True)
    expect_restored(place, imported(place, archive), tmp_path / "other")
    assert any("WARNING: these transaction logs were not used: 'log.saved'." in said for said in place.said)
    assert any(re.search(r"the last transaction in the logs is 0x\w+ of \d{4}-", said) for said in place.said)


@pytest.mark.slow
def test_the_data_of_another_locale_is_imported(place: BackupNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Java 17 without a locale, as in most containers."""
    with monkeypatch.context() as patch:
        patch.setenv("JAVA_TOOL_OPTIONS", "-Dfile.encoding=US-ASCII")
        data = older.make_data_dir(zookeeper_home() / "lib", tmp_path / "old", lambda zk: zk.create("/müller") and fill(zk), 40)
    expect_restored(place, imported(place, data), tmp_path / "other")


@pytest.mark.slow
def test_an_archive_in_s3_is_imported(place: BackupNode, present: Path) -> None:
    key, name = f"{place.settings.backup.prefix}import/$(old) 'data'.tar.gz", place.store.bucket
    place.store.put(key, subprocess.check_output(["tar", "cz", "-C", present.parent, "data"]))
    for wrong, said in ((f"{name}/", "names no object"), (f"{name}/{key}x", "there is no"), (f"{name}/other", "copy the object")):
        with pytest.raises(ZkbootError, match=said):
            import_as_backup(
                place.world, place.buckets.primary, place.settings, ImportRequest(f"s3://{wrong}"), place.said.append
            )
    assert (
        import_as_backup(
            place.world, place.buckets.primary, place.settings, ImportRequest(f"s3://{name}/{key}"), place.said.append
        ).last
        > ZNODES
    )


def test_after_ctrl_c_nothing_is_left(place: BackupNode, present: Path) -> None:
    def press(when: str, name: str) -> None:
        if (when, name) == ("after", "mark verified"):
            raise EndedBySignal(2)

    steps.hook = press
    with pytest.raises(EndedBySignal):
        imported(place, present)
    assert not place.keys()


def test_a_missing_log_is_noticed(place: BackupNode, present: Path, tmp_path: Path) -> None:
    """A server would load the rest, and say nothing."""
    copy = tmp_path / "copy"
    subprocess.run(["cp", "-r", present, copy], check=True)
    for snapshot in sorted((copy / "version-2").glob("snapshot.*"), key=lambda path: int(path.suffix[1:], 16))[1:]:
        snapshot.unlink()
    (copy / "version-2/log.1").unlink()
    with pytest.raises(DamagedData, match="those between are missing"):
        imported(place, copy)
    assert not place.keys()


@pytest.mark.slow
def test_the_settings_that_the_data_needs_are_named(place: BackupNode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The old server had a larger limit and SASL, and compressed its snapshots with Snappy."""

    def more(zk: KazooClient) -> None:
        zk.create("/large", random.Random(1).randbytes(5000) * 600)
        zk.create("/users", acl=[make_acl("sasl", "broker", all=True)])
        fill(zk)

    with monkeypatch.context() as old:
        options = (
            f"-Djute.maxbuffer=4000000 -Dzookeeper.authProvider.1={SASL_PROVIDER_CLASS} "
            f"-Dzookeeper.snapshot.compression.method=snappy -Dorg.xerial.snappy.tempdir={tmp_path}"
        )
        old.setenv("JAVA_TOOL_OPTIONS", options)
        data = older.make_data_dir(zookeeper_home() / "lib", tmp_path / "old", more, snap_count=20)
    (data / "version-2/snapshot.0.snappy").unlink()
    with pytest.raises(ZkbootError, match=rf"'/large'.*jute_maxbuffer.* 3145728\n.*'/users'.*{JAAS_CONFIG_PROPERTY}"):
        imported(place, data)
    assert not place.keys()
    named = {
        "jute_maxbuffer": 3145728,
        "extra": {"authProvider.sasl": SASL_PROVIDER_CLASS},
        "jvm_flags": (f"-D{JAAS_CONFIG_PROPERTY}=/etc/jaas.conf",),
    }
    place.settings = place.settings._replace(zookeeper=place.settings.zookeeper._replace(**named))
    imported(place, data)


@pytest.mark.long
@pytest.mark.parametrize("version", ["3.4.14", ""], ids=["3.4", "with-digests"])
def test_the_log_of_a_whole_epoch_is_missed(place: BackupNode, tmp_path: Path, version: str) -> None:
    """Each start of an ensemble begins an epoch and a log, so the zxids show no gap."""
    lib, addresses = older.fetch_jars(version) if version else zookeeper_home() / "lib", [new_address(), new_address()]
    members = "".join(f"server.{number}={address}:2888:3888\n" for number, address in enumerate(addresses))
    for write in (fill, lambda zk: zk.create("/second"), lambda zk: zk.create("/third")):
        with ExitStack() as servers:
            for number, address in enumerate(addresses):
                (data := tmp_path / str(number)).mkdir(exist_ok=True)
                (data / "myid").write_text(str(number))
                more = f"initLimit=50\nsyncLimit=50\npreAllocSize=64\n{members}"
                (data / "zoo.cfg").write_text(older.ZOO_CFG.format(data=data, address=address) + more)
                server = servers.enter_context(
                    subprocess.Popen(["java", *SMALL_JVM_FLAGS, "-cp", f"{lib}/*", MAIN_CLASS, data / "zoo.cfg"])
                )
                servers.callback(server.kill)
            wait_for("a quorum", lambda: ensemble.query_srvr(addresses[1]))
            with ensemble.client(addresses[1], 60) as zk:
                write(zk)
    for snapshot in data.glob("version-2/snapshot.*"):
        snapshot.unlink()
    imported(place, data)
    first, second, _ = sorted(data.glob("version-2/log.*"))
    for log, said in ((second, "is missing"), (first, "all earlier data is missing")):
        log.unlink()
        with pytest.raises(DamagedData, match=f"{said}.*the last transaction in the logs is 0x3"):
            imported(place, data)


@pytest.mark.slow
def test_a_log_that_a_full_disk_tore_is_mended_in_the_copy(place: BackupNode, present: Path, tmp_path: Path) -> None:
    """Beginnings of the next record stand before it. A server loads nothing behind them."""
    copy = tmp_path / "copy"
    subprocess.run(["cp", "-r", present, copy], check=True)
    log = max((copy / "version-2").glob("log.*"), key=lambda path: int(path.suffix[1:], 16))
    *_, last = txnlog.read_log(str(log), 2 << 20)
    content = log.read_bytes()
    log.write_bytes(content[: last.offset] + content[last.offset : last.offset + 30] + content[last.offset :])
    assert imported(place, copy).last == last.zxid
    assert any("had torn a log" in said for said in place.said)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("version", "snap_count"),
    [
        pytest.param("3.4.14", 100_000, id="no-snapshot"),
        pytest.param("3.5.10", 40, id="snapshots"),
        *(pytest.param(version, 40, id=f"digests-{version}", marks=pytest.mark.long) for version in ("3.6.4", "3.7.2", "3.8.4")),
    ],
)
def test_the_files_of_older_versions(place: BackupNode, tmp_path: Path, version: str, snap_count: int) -> None:
    data = older.make_data_dir(older.fetch_jars(version), tmp_path / "old", fill, snap_count)
    (data / "version-2/currentEpoch").touch()  # a full disk leaves this file empty, and then no server starts
    expect_restored(place, imported(place, data), tmp_path / "other")


@pytest.mark.slow
def test_a_snapshot_that_breaks_off_is_passed_over(place: BackupNode, present: Path, tmp_path: Path) -> None:
    """Its checksum is right. ZooKeeper's own test data have such a snapshot, and its servers take the one before."""
    copy = tmp_path / "copy"
    subprocess.run(["cp", "-r", present, copy], check=True)
    log = max((copy / "version-2").glob("log.*"), key=lambda path: int(path.suffix[1:], 16))
    *_, last = txnlog.read_log(str(log), 2 << 20)
    write_snapshot(copy / "version-2", last.zxid, content=pack_tree(*default_znodes(b"x"))[:-30])
    expect_restored(place, imported(place, copy), tmp_path / "other")


@pytest.mark.slow
def test_a_snapshot_that_the_admin_server_made_under_writes_is_imported(place: BackupNode, tmp_path: Path) -> None:
    download = tmp_path / "nightly-backup"

    def fill_and_download(zk: KazooClient) -> None:
        fill(zk)
        url = f"http://{zk.hosts[0][0]}:8080/commands/snapshot?streaming=true"
        request = urllib.request.Request(url, headers={"Authorization": "digest operator:secret"})
        with ThreadPoolExecutor(1) as pool:
            answer = pool.submit(urllib.request.build_opener(urllib.request.ProxyHandler({})).open, request, timeout=60)
            while not answer.done():
                writes = [zk.create_async("/busy-", sequence=True) for _ in range(20)]
                assert all(write.get(60) for write in writes)
            with answer.result() as response:
                download.write_bytes(response.read())

    admin = "admin.enableServer=true\nadmin.serverAddress={address}\nforceSync=no\n"
    older.make_data_dir(zookeeper_home() / "lib", tmp_path / "old", fill_and_download, more=admin)
    expect_restored(place, imported(place, download), tmp_path / "other")
    assert any("a snapshot alone lacks all that was written after it" in said for said in place.said)


@pytest.mark.slow
def test_the_ephemeral_znodes_of_server_255_need_no_time_to_live(place: BackupNode, tmp_path: Path) -> None:
    member = "standaloneEnabled=false\ninitLimit=50\nsyncLimit=50\nserver.255={address}:2888:3888\n"
    data = older.make_data_dir(zookeeper_home() / "lib", tmp_path / "old", fill, 40, member, myid=255)
    expect_restored(place, imported(place, data), tmp_path / "other")


@pytest.mark.slow
def test_an_owner_that_ends_a_server_with_extended_types_is_imported_only_without_them(place: BackupNode, tmp_path: Path) -> None:
    """Such are the sessions of ZooKeeper 3.4.5."""
    session, without = 0xFF9B_2C3D_4E5F_0001 - (1 << 64), place.settings
    content = struct.pack(">iqi", 1, session, 4000) + pack_tree(*default_znodes(b"x"), pack_znode("/lock", owner=session))[16:]
    snapshot = write_snapshot(tmp_path / "old", 9, version="3.4", content=content)
    place.settings = without._replace(zookeeper=without.zookeeper._replace(extra={"extendedTypesEnabled": True}))
    with pytest.raises(ZkbootError, match=r"0xff, such as '/lock': remove zookeeper\.extra\.extendedTypesEnabled"):
        imported(place, snapshot)
    place.settings = without
    imported(place, snapshot)


@pytest.mark.slow
def test_a_znode_with_a_time_to_live_is_not_lost_in_the_scratch_server(place: BackupNode, tmp_path: Path) -> None:
    snapshot = write_snapshot(
        tmp_path / "old", 9, content=pack_tree(*default_znodes(b"x"), pack_znode("/lease", owner=TTL_OWNER_FLAG + 10**12))
    )
    with pytest.raises(ZkbootError, match="would delete znodes with a time to live, such as '/lease'"):
        imported(place, snapshot)
