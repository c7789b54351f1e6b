"""A drill starts a server from a backup. It fails if the server's tree differs from the tree in the backup's files."""

import json
import struct
import subprocess
import zlib
from collections.abc import Iterator
from pathlib import Path

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl

from tests.lab.aws import AwsNode
from tests.lab.servers import Machine, open_machines, wait_for
from tests.lab.settings import SMALL_JVM_FLAGS
from tests.lab.stream import MemoryBucket, back_up_data_dir, make_repository, read_log_entries, upload_segments
from tests.servers.backup.ensemble import BackgroundWriter, BackupNode, client, write_identity_znode
from zkboot import steps
from zkboot.backup import age_file, file_selection, tarball
from zkboot.backup import manifest as manifests
from zkboot.backup.manifest import DRILLED_SUFFIX, MANIFEST_SUFFIX, TARBALL_SUFFIX, Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.restore import drill, scratch_server
from zkboot.settings import sizing
from zkboot.upkeep import schedule
from zkboot.zookeeper.file_formats import tree_summary, txnlog

TTL = "-Dzookeeper.extendedTypesEnabled=true"


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Machine]:
    """A server whose tree can hold every kind of znode."""
    with open_machines(tmp_path_factory.mktemp("one"), 1, snap_count=500, jvm_flags=(*SMALL_JVM_FLAGS, TTL)) as (machine,):
        machine.create()
        write_identity_znode(machine)
        yield machine


@pytest.fixture
def place(aws: AwsNode, server: Machine) -> Iterator[BackupNode]:
    found = BackupNode(aws, server)
    found.remove_all()
    yield found
    found.remove_all()
    assert not Path(f"{found.settings.node.state_dir}/drill").exists(), "nothing of a drill is left"
    steps.hook = lambda when, name: None


def drilled(place: BackupNode, manifest: Manifest | None = None) -> Manifest:
    found = manifest or place.newest()
    drill.run_drill(
        BackupRepository.from_settings(place.store, place.settings), place.settings, found, "a test", place.said.append
    )
    return found


def fill(zk: KazooClient) -> None:
    """Write every type of transaction."""
    zk.ensure_path("/a/b/c")
    zk.create("/a/seq-", b"x" * 50, sequence=True)
    zk.create("/a/mine", b"secret", acl=[make_digest_acl("me", "pw", all=True)])
    zk.create("/a/ephemeral", ephemeral=True)
    zk.set_acls("/a/b", zk.get_acls("/a/b")[0])
    zk.set("/a/b/c", "ünïcödé".encode())
    many = zk.transaction()
    for number in range(5):
        many.create(f"/a/m{number}")
    many.delete("/a/m1")
    many.set_data("/a/m2", b"two")
    assert all(not isinstance(answer, Exception) for answer in many.commit())
    failed = zk.transaction()
    failed.create("/a/never")
    failed.delete("/a/not-there")
    assert any(isinstance(answer, Exception) for answer in failed.commit())
    zk.delete("/a/m3")
    zk.delete("/a/b/c")


@pytest.mark.slow
def test_every_kind_of_znode_is_counted_and_its_digest_is_the_ensembles(place: BackupNode, server: Machine) -> None:
    with client(server) as zk:
        fill(zk)
        home = server.settings.node.zookeeper_home
        for line in ("create -c /a/container", "create -t 86400000 /a/ttl", "setquota -n 100 /a/b"):
            main = (
                "-cp",
                f"{home}/lib/*",
                "org.apache.zookeeper.ZooKeeperMain",
                "-server",
                f"{server.address}:2181",
                *line.split(),
            )
            done = subprocess.run(["java", *SMALL_JVM_FLAGS, *main], check=True, capture_output=True, text=True)
            assert "Created" in done.stderr + done.stdout or "setquota" in line, done
        place.typed()  # the backup then holds a session and an ephemeral node
    manifest = drilled(place)
    mark = json.loads(place.get(manifest.name + DRILLED_SUFFIX))
    assert mark["nodes"] > 15 and mark["digest"] and mark["seconds"] >= mark["start"] > 0 and mark["age"] >= 0
    assert place.said[-1].startswith(f"drilled {manifest.name}: a server started from it holds {mark['nodes']} znodes, digest ")
    entry = place.listed().require_backup(manifest.name)
    assert entry.drill_passed_at and entry.verified_at


@pytest.mark.long
def test_while_it_is_written_to(place: BackupNode, server: Machine) -> None:
    """The snapshots already contain some of the transactions in the logs."""
    with BackgroundWriter(server) as writer, client(server) as zk:
        for number in range(3):
            sofar = len(writer.acknowledged)
            wait_for("some more writes", lambda sofar=sofar: len(writer.acknowledged) > sofar + 600)
            zk.delete("/" + writer.acknowledged[number])
            place.typed()
            drilled(place)
    assert sum(sentence.startswith("drilled ") for sentence in place.said) == 3


@pytest.mark.long
def test_a_backup_of_another_locale(aws: AwsNode, tmp_path: Path) -> None:
    with open_machines(tmp_path, 1, jvm_flags=(*SMALL_JVM_FLAGS, "-Dfile.encoding=US-ASCII")) as (old,):
        old.create()
        write_identity_znode(old)
        place = BackupNode(aws, old)
        with client(old) as zk:
            zk.create("/müller")
        place.typed()
        drilled(place)
        place.remove_all()


def rebuilt(place: BackupNode, folder: Path, largest: int) -> Manifest:
    """Make a backup of the files in this folder. Its manifest and all checksums are right."""
    old = place.newest()
    name = manifests.backup_name_at(manifests.start_time_from_name(old.name) + 1)
    sent: list[bytes] = []
    with file_selection.open_consistent_files(file_selection.DataFolders(str(folder), str(folder), largest), 0) as found:
        written = tarball.write_tarball(found, 1.7e9, largest, sent.append)
    made = old._replace(name=name, **written._asdict())
    place.put(name + TARBALL_SUFFIX, b"".join(sent))
    place.put(name + MANIFEST_SUFFIX, manifests.serialize_manifest(made))
    return made


def unpacked(place: BackupNode, folder: Path) -> Path:
    folder.mkdir()
    subprocess.run(["tar", "xzf", "-"], input=place.get(place.newest().name + TARBALL_SUFFIX), cwd=folder, check=True)
    return folder / "version-2"


def told_in_a_log(zk: KazooClient, place: BackupNode, folder: Path) -> Path | None:
    """Return the newest log of a new backup, if it holds the change.

    If the server took a snapshot at that moment, the change is in the snapshot, and the result is None.
    """
    zk.set("/told", b"the truth")
    place.typed()
    log = max(unpacked(place, folder / place.newest().name).glob("log.*"), key=lambda path: int(path.name[4:], 16))
    return log if b"the truth" in log.read_bytes() else None


def change(log: Path, found: bytes, other: bytes) -> None:
    """Change the content of one record and correct its checksum. All checksums are then right, but the content is wrong."""
    body = bytearray(log.read_bytes())
    (record,) = [r for r in txnlog.read_log(str(log), 2 << 20) if found in r.payload]
    payload = record.payload.replace(found, other)
    body[record.offset : record.offset + 12] = struct.pack(">qi", zlib.adler32(payload), len(payload))
    body[record.offset + 12 : record.end_offset - 1] = payload
    log.write_bytes(body)


def test_a_digest_mismatch_in_a_whole_backup_raises_the_alarm_and_leaves_the_backup_valid(
    place: BackupNode, server: Machine, tmp_path: Path
) -> None:
    with client(server) as zk:
        zk.create("/told")
        log = wait_for("a log that holds what was told", lambda: told_in_a_log(zk, place, tmp_path))
    change(log, b"the truth", b"a falsity")
    made = rebuilt(place, log.parent, 2 << 20)
    place.verify(made)
    with pytest.raises(drill.DigestMismatch, match=r"can be restored, but from transaction 0x\w+ on, its tree does not match"):
        drilled(place, made)
    assert "no digest confirmed" in place.said[-1]
    found = place.listed().require_backup(made.name)
    assert found.verified_at and found.drill_passed_at and not found.drill_differed_at and not found.damaged_at
    assert "does not match the digests" in drill.read_last_failure(place.settings, found.drill_passed_at)


def test_a_znode_fewer_is_found(place: BackupNode, server: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    """The server loses one znode while it loads the files."""
    with client(server) as zk:
        zk.create("/one-more-")
    place.typed()
    of_snapshot = tree_summary.summarize_snapshot
    monkeypatch.setattr(
        tree_summary, "summarize_snapshot", lambda path: (t := of_snapshot(path))._replace(znode_count=(t.znode_count or 0) - 1)
    )
    with pytest.raises(ZkbootError, match=r"has \d+ znodes, its files have \d+ \(at 0x\w+\)\. The backup's files are intact"):
        drilled(place)
    found = place.listed().latest
    assert found and found.verified_at and found.drill_differed_at and not found.damaged_at and not found.drill_passed_at
    assert schedule.seconds_drill_overdue(place.listed(), 3600) < 0, "no older one is drilled in its place"


def test_memory_and_disk_that_are_short_refuse_it(place: BackupNode, server: Machine, monkeypatch: pytest.MonkeyPatch) -> None:
    with client(server) as zk:
        zk.create("/room-", sequence=True)
    place.typed()
    monkeypatch.setattr(sizing, "read_available_memory_bytes", lambda: 64 * sizing.MIB)
    with pytest.raises(UnknownFact, match=r"no drill here: the scratch server needs 224.0 MiB of memory, 64.0 MiB are available"):
        drilled(place)
    monkeypatch.undo()
    monkeypatch.setattr(scratch_server, "DISK_HEADROOM_BYTES", 1 << 60)
    with pytest.raises(UnknownFact, match=r"no drill here: it needs .* MiB of disk, .* has .* free"):
        drilled(place)
    entry = place.listed().latest
    assert entry and not entry.damaged_at and not entry.drill_passed_at


def test_a_server_that_does_not_start_is_told_and_marks_nothing(place: BackupNode, server: Machine) -> None:
    with client(server) as zk:
        zk.create("/start-", sequence=True)
    place.typed()
    place.settings = place.settings._replace(node=place.settings.node._replace(java="false"))
    with pytest.raises(ZkbootError, match="the scratch server ended while it started from the backup: it said nothing"):
        drilled(place)
    place.scheduled()
    known = age_file.read_newest_backup(place.settings.node.state_dir)
    assert known and known.drill and "it said nothing" in drill.read_last_failure(place.settings, 0.0)
    entry = place.listed().latest
    assert entry and not entry.damaged_at and not entry.drill_passed_at


def test_a_drill_passes_after_a_burst_of_large_writes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The tree stays small, but the scratch server keeps the last writes that it replays. They exceed the smallest heap."""
    monkeypatch.setattr(sizing, "MIN_HEAP_BYTES", 48 * sizing.MIB)  # so that a shorter burst is enough
    bucket = MemoryBucket()
    with open_machines(tmp_path, 1, heap="512m") as (machine,):
        machine.create()
        write_identity_znode(machine)
        with client(machine) as zk:
            zk.create("/state")
            backup = back_up_data_dir(bucket, machine.data)
            for _ in range(60):
                zk.set("/state", b"x" * 900_000)
        upload_segments(bucket, read_log_entries(machine.data, backup.last), backup.last, most=4)
    said: list[str] = []
    drill.run_drill(make_repository(bucket), machine.settings, backup, "a test", said.append)
    assert "transactions of the stream holds" in said[-1]
