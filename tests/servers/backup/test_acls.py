"""Tenants get new ACLs while a server writes a snapshot. No way from that snapshot to a serving tree may lose one."""

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from kazoo.client import KazooClient
from kazoo.security import ACL, make_acl, make_digest_acl

from tests.lab.aws import AwsNode
from tests.lab.servers import IDENTITY, PASSWORD, Machine, open_machines
from tests.lab.zk_data import without_newest_lists, write_snapshot
from tests.servers.backup.ensemble import BackupNode, client, write_identity_znode
from tests.servers.backup.restore_target import EPOCH_FLOOR, NEXT_IDENTITY, RESTORE_NAME, RestoreTarget
from zkboot.backup.manifest import Manifest
from zkboot.errors import UnknownFact, ZkbootError
from zkboot.migrate.backup_import import import_as_backup
from zkboot.migrate.snapshot_conversion import ImportRequest
from zkboot.model import Configuration, Mode
from zkboot.model.acls import UNREADABLE_ACL
from zkboot.node_protocols import NO_TLS
from zkboot.restore import datadir_export, drill
from zkboot.zookeeper.config.zoo_cfg import compute_super_digest
from zkboot.zookeeper.data import acl_repair
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.protocol.acl_requests import NodeAcls

pytestmark = pytest.mark.slow

TENANTS = range(4)
ACLS = {
    f"/tenant-{tenant}{below}": [make_digest_acl(f"tenant-{tenant}", "word", all=True), make_acl("world", "anyone", read=True)]
    for tenant in TENANTS
    for below in ("", "/config", "/state")
}


class Files(NamedTuple):
    """Two version-2 folders, each with one snapshot and the logs."""

    fuzzy: Path  # the snapshot has the ACL table from before the changes, and the znodes from after them
    ruined: Path  # the snapshot was written by a server that had loaded `fuzzy` as it is
    ruined_paths: tuple[str, ...]


@pytest.fixture(scope="module")
def files(tmp_path_factory: pytest.TempPathFactory) -> Files:
    root = tmp_path_factory.mktemp("acls")
    with open_machines(root, 1, extra={"preAllocSize": 64}) as (machine,):
        folder = machine.data / "version-2"
        machine.create()
        write_identity_znode(machine)
        with client(machine) as zk:
            began = max(zk.create(path, include_data=True)[1].czxid for path in ACLS)
            for path, acl in ACLS.items():
                zk.set_acls(path, acl)
            zk.create("/lock", ephemeral=True)
            machine.kill()
        last = start_unprepared(machine)
        content = without_newest_lists(Path(last.path), len(TENANTS))
        for older in folder.glob("snapshot.*"):
            older.unlink()
        fuzzy = write_snapshot(folder, began, version="3.4", content=content)
        shutil.copytree(folder, root / "fuzzy")
        ruined_paths = data_files.verify_snapshot_file(start_unprepared(machine).path).paths_missing_acls
        assert ruined_paths, "ZooKeeper still has the fault"
        fuzzy.unlink()
        shutil.copytree(folder, root / "ruined")
    return Files(root / "fuzzy", root / "ruined", ruined_paths)


def start_unprepared(machine: Machine) -> data_files.DataFile:
    """Let the server load its files as they are, and return the snapshot that it then writes."""
    machine.server.start()
    machine.wait_for(Mode.LEADER)
    machine.kill()
    return data_files.list_data_files(f"{machine.data}/version-2", data_files.SNAPSHOT_PREFIX)[-1]


@pytest.fixture
def place(aws: AwsNode, tmp_path: Path) -> Iterator[BackupNode]:
    with open_machines(tmp_path / "node", 1) as (machine,):
        machine.disk.build_joiner(IDENTITY, 1, Configuration(0, (machine.line(),)))
        found = BackupNode(aws, machine)
        found.remove_all()
        yield found
        found.remove_all()


def copy_to(machine: Machine, *folders: Path) -> None:
    for folder in folders:
        shutil.copytree(folder, machine.data / "version-2", dirs_exist_ok=True)


@contextmanager
def as_super(machine: Machine) -> Iterator[KazooClient]:
    machine.wait_for(Mode.LEADER)
    with client(machine) as zk:
        zk.add_auth("digest", f"super:{PASSWORD}")
        yield zk


def read_acls(zk: KazooClient, paths: list[str]) -> dict[str, list[ACL] | None]:
    answers = {path: zk.get_acls_async(path) for path in paths}
    return {path: answer.get()[0] if answer.wait(60) and answer.successful() else None for path, answer in answers.items()}


def expect_right_acls(machine: Machine) -> None:
    """Every znode has its ACL, and keeps it when another znode with the same ACL is deleted."""
    with as_super(machine) as zk:
        assert read_acls(zk, list(ACLS)) == ACLS
        for tenant in TENANTS:
            zk.delete(f"/tenant-{tenant}/state")
        left = {path: acl for path, acl in ACLS.items() if not path.endswith("/state")}
        assert read_acls(zk, list(left)) == left


def run_drill(place: BackupNode, manifest: Manifest) -> None:
    drill.run_drill(place.buckets.primary, place.settings, manifest, "a test", place.said.append)


@pytest.mark.parametrize("ruined_since", [False, True], ids=["an only snapshot", "a later one is ruined"])
def test_a_start_keeps_every_acl(place: BackupNode, files: Files, ruined_since: bool) -> None:
    copy_to(place.machine, files.fuzzy, *[files.ruined] * ruined_since)
    place.machine.start()
    expect_right_acls(place.machine)


def test_a_backup_of_an_only_snapshot_is_drilled_exported_and_restored(place: BackupNode, files: Files, tmp_path: Path) -> None:
    copy_to(place.machine, files.fuzzy)
    place.typed()
    manifest = place.newest()
    run_drill(place, manifest)
    assert f"holds {len(ACLS) + 5} znodes" in place.said[-1], "the ephemeral znode has gone with its session"

    datadir_export.export_datadir(
        place.buckets.primary, manifest.cluster_id, manifest.name, None, f"{tmp_path}/export", place.said.append
    )
    (exported,) = data_files.list_data_files(f"{tmp_path}/export/version-2", data_files.SNAPSHOT_PREFIX)
    assert not data_files.verify_snapshot_file(exported.path).paths_missing_acls and datadir_export.is_unmodified_export(
        f"{tmp_path}/export/version-2"
    )

    seed = RestoreTarget(place, tmp_path / "seed")
    seed.unpack(manifest)
    seed.disk.move_back_from_quarantine(RESTORE_NAME)
    seed.disk.build_seed_from_own_data(
        NEXT_IDENTITY, 1, Configuration((EPOCH_FLOOR + 1) << 32, (seed.machine.line(),)), EPOCH_FLOOR
    )
    assert "ended 1 session" in seed.disk.expire_sessions_and_skip_sequences(EPOCH_FLOOR)
    seed.disk.mark_commit_point_passed()
    seed.machine.start()
    try:
        expect_right_acls(seed.machine)
    finally:
        seed.machine.kill()


def test_a_drill_fails_if_a_restore_would(place: BackupNode, files: Files, monkeypatch: pytest.MonkeyPatch) -> None:
    """Without the added lists, the server exits at the log that skips sequence numbers. Without that log, it has wrong ACLs."""
    copy_to(place.machine, files.fuzzy)
    place.typed()
    monkeypatch.setattr(acl_repair, "add_missing_acl_lists", lambda *_: None)
    with pytest.raises(ZkbootError, match=r"the scratch server ended .* Failed to fetch acls"):
        run_drill(place, place.newest())
    place.settings = place.settings._replace(ensemble=place.settings.ensemble._replace(skip_sequence_numbers=False))
    with pytest.raises(ZkbootError, match=f"has other ACLs than its files, for {len(files.ruined_paths)} znodes"):
        run_drill(place, place.newest())


def test_ruined_znodes_are_found_and_repaired_as_the_manual_says(place: BackupNode, files: Files) -> None:
    copy_to(place.machine, files.ruined)
    place.typed()
    with pytest.raises(ZkbootError, match=f"can be restored, but {len(files.ruined_paths)} znodes have lost their ACLs"):
        run_drill(place, place.newest())
    listed = [line.removeprefix("lost ACL: ") for line in place.said if line.startswith("lost ACL: ")]
    entry = place.listed().latest
    assert sorted(listed) == sorted(files.ruined_paths) and entry and not entry.drill_differed_at and not entry.damaged_at

    place.machine.start()
    with as_super(place.machine) as zk, client(place.machine) as stranger:
        stranger.add_auth("digest", "stranger:word")
        stranger.create("/new", acl=[make_digest_acl("stranger", "word", all=True)])
        assert not any(read_acls(stranger, listed).values()), "no new ACL takes the place of a lost one"
        for path in listed:
            zk.set_acls(path, ACLS[path])
    expect_right_acls(place.machine)
    place.typed()
    run_drill(place, place.newest())


def test_lost_acls_are_found_before_and_after_a_restart(place: BackupNode, files: Files) -> None:
    machine, lost = place.machine, tuple(sorted(files.ruined_paths))
    acls = NodeAcls(machine.settings, NO_TLS, lambda: "a newer password", lambda: PASSWORD)
    machine.disk.write_server_config(compute_super_digest(PASSWORD), False)
    copy_to(machine, files.ruined)
    machine.server.start()
    machine.wait_for(Mode.LEADER)
    assert acls.read_acls(machine.address, [*lost, "/deleted"]) == dict.fromkeys(lost, UNREADABLE_ACL)
    assert acls.find_lost_paths() == lost

    machine.kill()
    machine.start()
    machine.wait_for(Mode.LEADER)
    served = acls.read_acls(machine.address, lost)
    assert acls.find_lost_paths() == lost and not any(acl.entries for acl in served.values())
    right = {path: acl._replace(entries=tuple((one.perms, *one.id) for one in ACLS[path])) for path, acl in served.items()}
    assert acls.rewrite_acls(machine.address, right) == list(lost)
    assert acls.find_lost_paths() == ()
    expect_right_acls(machine)

    # Everybody may read these ACLs, but sees "x" in place of each digest.
    with pytest.raises(UnknownFact, match="does not accept the super password"):
        NodeAcls(machine.settings, NO_TLS, lambda: "wrong", lambda: None).read_acls(machine.address, ["/tenant-0"])


def test_a_repair_keeps_every_newer_write(place: BackupNode, files: Files, monkeypatch: pytest.MonkeyPatch) -> None:
    machine, newer = place.machine, ACLS["/tenant-1"]
    acls = NodeAcls(machine.settings, NO_TLS, lambda: PASSWORD, lambda: None)
    copy_to(machine, files.fuzzy)
    machine.start()
    paths = ["/set-early", "/replaced-early", "/set-late", "/replaced-late"]
    send = KazooClient.set_acls_async
    with as_super(machine) as zk:

        def write_as_client(path: str) -> None:
            if path.startswith("/set"):
                send(zk, path, newer).get()
            else:
                zk.delete(path)
                zk.create(path, acl=newer)

        def send_after_the_client(session: KazooClient, path: str, *arguments: Any) -> Any:
            if path in late:
                late.remove(path)
                write_as_client(path)
            return send(session, path, *arguments)

        served = acls.read_acls(machine.address, [zk.create(path, acl=ACLS["/tenant-0"]) for path in paths])
        for path in paths[:2]:
            write_as_client(path)
        late = paths[2:]
        monkeypatch.setattr(KazooClient, "set_acls_async", send_after_the_client)
        assert acls.rewrite_acls(machine.address, served) == [] == late
        assert read_acls(zk, paths) == dict.fromkeys(paths, newer)
        assert zk.exists("/replaced-early").aversion == 0


@pytest.mark.parametrize("ruined", [False, True], ids=["the logs have the ACLs", "ruined before"])
def test_an_import_loses_no_acl_and_names_those_that_were_lost(place: BackupNode, files: Files, ruined: bool) -> None:
    asked = ImportRequest(str(files.ruined if ruined else files.fuzzy))
    manifest = import_as_backup(place.world, place.buckets.primary, place.settings, asked, place.said.append)
    assert place.listed().require_backup(manifest.name).verified_at
    assert any(line.startswith("WARNING") and "have lost their ACLs" in line for line in place.said) == ruined
