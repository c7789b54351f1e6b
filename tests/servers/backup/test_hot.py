"""A hot backup of real servers, and the data that is read back from it."""

import contextlib
import os
import re
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.lab import faults, processes
from tests.lab.aws import CLUSTER, AwsNode, make_aws_node, open_aws_node
from tests.lab.servers import IDENTITY, Machine, open_machines, wait_for
from tests.lab.settings import SMALL_JVM_FLAGS, zookeeper_home
from tests.servers.backup.ensemble import PREFIX, BackgroundWriter, BackupNode, client, read_data_dir, write_identity_znode
from zkboot import steps
from zkboot.backup import age_file
from zkboot.backup import manifest as manifests
from zkboot.backup.file_selection import BackupFileSet, DataFolders
from zkboot.backup.manifest import backup_name_at
from zkboot.backup.repository import BackupRepository
from zkboot.cli import parser
from zkboot.errors import DamagedData, StaleState, UnknownFact
from zkboot.model import ClusterIdentity, ClusterRecord, ClusterScope, Configuration, GenerationState, Mode, QuarantineEntry
from zkboot.record import store as records
from zkboot.restore import planning, plans
from zkboot.upkeep import backup_creation, quarantine_cleanup, schedule
from zkboot.upkeep.lease import LeaseTaken
from zkboot.zookeeper.data.quarantine import Quarantine
from zkboot.zookeeper.disk import NodeDisk
from zkboot.zookeeper.server import NodeServer


@pytest.fixture(scope="module")
def aws() -> Iterator[AwsNode]:
    with open_aws_node(2) as found:
        yield found


@pytest.fixture(scope="module")
def ensemble(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[Machine]]:
    """Two voters that take a snapshot after few transactions."""
    with open_machines(tmp_path_factory.mktemp("two"), 2, snap_count=300) as (first, second):
        first.create()
        write_identity_znode(first)
        second.join(first)
        yield [first, second]


@pytest.fixture
def place(aws: AwsNode, ensemble: list[Machine]) -> Iterator[BackupNode]:
    """The follower's node, with an empty bucket."""
    found = BackupNode(aws, ensemble[1])
    found.remove_all()
    yield found
    found.remove_all()


@pytest.fixture
def hook() -> Iterator[None]:
    before = steps.hook
    yield
    steps.hook = before


def write(machine: Machine, count: int = 20) -> None:
    with client(machine) as zk:
        for _ in range(count):
            zk.create("/n-", b"x" * 100, sequence=True)


def unpack(archive: bytes, folder: Path) -> None:
    """Unpack the archive with tar, as an operator would."""
    folder.mkdir(parents=True)
    subprocess.run(["tar", "xzf", "-"], input=archive, cwd=folder, check=True)


@pytest.mark.slow
def test_every_write_acknowledged_before_it_is_in_it(place: BackupNode, ensemble: list[Machine], tmp_path: Path) -> None:
    with BackgroundWriter(ensemble[0]) as writer:
        wait_for("some snapshots", lambda: len(writer.acknowledged) > 1000)
        before = list(writer.acknowledged)
        place.typed()
    manifest = place.newest()
    assert place.said[-1].startswith(f"verified {manifest.name} to its last record, 0x{manifest.last:x}")
    assert manifest.had_quorum and not place.unfinished()
    assert (zookeeper_home() / f"lib/zookeeper-{manifest.zookeeper}.jar").exists()

    unpack(place.get(f"{manifest.name}.tar.gz"), tmp_path / "1/zookeeper/data")
    found = read_data_dir(tmp_path / "1/zookeeper/data")
    assert (found.zxid, found.damage) == (manifest.last, "")
    with open_machines(tmp_path, 1) as [scratch]:
        identity = ClusterIdentity(manifest.cluster_id, manifest.generation)
        scratch.disk.build_seed_from_own_data(identity, 1, Configuration(0, (scratch.line(),)), manifest.epoch + 1)
        scratch.start()
        scratch.wait_for(Mode.LEADER)
        with client(scratch) as zk:
            there = set(zk.get_children("/"))
    assert set(before) - there == set()


@pytest.mark.slow
def test_the_server_purges_in_the_middle(place: BackupNode, ensemble: list[Machine], hook: None) -> None:
    """ZooKeeper purges the files that the backup has just found."""
    follower = ensemble[1]
    write(ensemble[0], 1500)
    purged: set[str] = set()

    def snapshots() -> set[str]:
        return {path.name for path in (follower.data / "version-2").glob("snapshot.*")}

    def purge(when: str, name: str) -> None:
        if (when, name) == ("before", "begin upload"):
            folder = follower.data / "version-2"
            before, found = {path.name for path in folder.iterdir()}, snapshots()
            # A busy server skips a snapshot.
            wait_for("three newer snapshots", lambda: write(ensemble[0], 300) or len(snapshots() - found) >= 3)
            home = follower.settings.node.zookeeper_home
            main = ("-cp", f"{home}/lib/*", "org.apache.zookeeper.server.PurgeTxnLog", str(follower.data), str(follower.data))
            subprocess.run(["java", *SMALL_JVM_FLAGS, *main, "-n", "3"], check=True, capture_output=True)
            purged.update(before - {path.name for path in folder.iterdir()})

    steps.hook = purge
    place.typed()
    manifest = place.newest()
    assert purged & {Path(file.path).name for file in manifest.files}, purged
    assert place.said[-1].startswith(f"verified {manifest.name} ")


@pytest.mark.slow
def test_the_server_truncates_in_the_middle(aws: AwsNode, tmp_path: Path, hook: None) -> None:
    """A leader that is alone logs a transaction that the others never see.

    The others go on without it. Their leader truncates this log while the backup copies it.
    """
    # No session may end meanwhile. With such a write in their own epoch, the others would send a snapshot instead.
    with open_machines(tmp_path, 3, max_session_timeout=900_000) as three:
        one, *others = three
        one.create()
        write_identity_znode(one)
        for other in others:
            other.join(one)
        write(one)
        with client(one, 900) as zk:
            wait_for("the others to have it all", lambda: len({read_data_dir(machine.data).zxid for machine in three}) == 1)
            common = read_data_dir(one.data).zxid
            processes.freeze([int((other.root / "run/zookeeper.pid").read_text().split()[0]) for other in others])
            zk.create_async("/never-seen", b"x" * 1000)
            wait_for("the leader to have logged it", lambda: read_data_dir(one.data).zxid > common)
            for machine in three:
                machine.kill()

        def go_on() -> None:
            for other in others:
                other.start()
            wait_for("the others to go on", lambda: any(other.mode() is Mode.LEADER for other in others))
            one.start()
            one.wait_for(Mode.FOLLOWER)
            write(others[0], 1)
            wait_for("it to have that too", lambda: read_data_dir(one.data).zxid >> 32 > common >> 32)

        once = iter([go_on])

        def meanwhile(when: str, name: str) -> None:
            if (when, name) == ("before", "begin upload"):
                next(once, lambda: None)()

        place = BackupNode(aws, one)
        place.remove_all()
        steps.hook = meanwhile
        place.typed()
        manifest = place.newest()
        assert f"Truncating log to get in sync with the leader 0x{common:x}" in one.log()
        again = [said for said in place.said if said.startswith("copying again, because files changed during the copy")]
        assert len(again) == 1 and "cut short" in again[0] and manifest.last >> 32 > common >> 32, place.said
        unpack(place.get(f"{manifest.name}.tar.gz"), tmp_path / "unpacked")
        assert b"/never-seen" not in b"".join(path.read_bytes() for path in (tmp_path / "unpacked").rglob("log.*"))
        place.remove_all()


def test_split_folders(aws: AwsNode, tmp_path: Path) -> None:
    with open_machines(tmp_path, 1) as [alone]:
        node_settings = alone.settings.node._replace(data_log_dir=f"{tmp_path}/1/log/txn")
        alone.settings = alone.settings._replace(node=node_settings)
        alone.disk, alone.server = NodeDisk(alone.settings), NodeServer(alone.settings)
        alone.create()
        write_identity_znode(alone)
        write(alone)
        place = BackupNode(aws, alone)
        place.remove_all()
        place.typed()
        alone.kill()
        manifest = place.newest()
        assert {Path(file.path).name.partition(".")[0] for file in manifest.files} == {"snapshot", "log"}
        unpack(place.get(f"{manifest.name}.tar.gz"), tmp_path / "unpacked")
        at_its_end = read_data_dir(alone.data, Path(node_settings.data_log_dir))
        assert read_data_dir(tmp_path / "unpacked").zxid == manifest.last == at_its_end.zxid
        place.remove_all()


def test_what_is_wrong_in_the_bucket_is_named(place: BackupNode, ensemble: list[Machine]) -> None:
    write(ensemble[0])
    place.typed()
    manifest = place.newest()
    name = f"{manifest.name}.tar.gz"
    good = place.get(name)
    assert place.listed().newest_undamaged == place.listed().latest
    for at in range(0, len(good), len(good) // 3):
        place.put(name, good[:at] + bytes([good[at] ^ 1]) + good[at + 1 :])
        with pytest.raises(
            DamagedData, match=rf"^{manifest.name}\.tar\.gz, offset {at >> 20 << 20}: the \d+ bytes from here fail"
        ):
            place.verify(manifest)
    place.put(name, good[:-100])
    with pytest.raises(DamagedData, match=rf"offset {len(good) - 100}: the tarball is shorter"):
        place.verify(manifest)
    place.remove(name)
    with pytest.raises(DamagedData, match=r"\.tar\.gz does not exist, although its manifest does"):
        place.verify(manifest)

    # The next backup finds that the newest one is damaged and was never verified, so it makes a new one.
    assert place.listed().latest is not None and place.listed().newest_undamaged is None
    place.put(name, good)
    # If two marks have the same second, the worse mark counts.
    wait_for("it to be whole again", lambda: place.verify(manifest) or place.listed().newest_undamaged)
    place.remove(f"{manifest.name}.verified.json", f"{manifest.name}.damaged.json")
    place.put(name, good[:-100])
    place.said.clear()
    place.typed()
    assert place.said[0].startswith(f"backup {manifest.name} is damaged and is ignored: ")
    assert place.newest().name > manifest.name


@pytest.mark.parametrize("call", ["s3:ListBucket", "s3:PutObject", "s3:GetObject"])
def test_a_bucket_that_denies(aws: AwsNode, place: BackupNode, ensemble: list[Machine], call: str) -> None:
    write(ensemble[0])
    with aws.fault(faults.deny, call), pytest.raises(UnknownFact, match=f"the instance role needs the permission {call}"):
        place.typed()
    assert not place.keys() and not place.unfinished()


def test_an_upload_that_fails_and_cannot_be_aborted_is_aborted_by_the_next(
    aws: AwsNode, place: BackupNode, ensemble: list[Machine], hook: None
) -> None:
    """An upload of another cluster under the same prefix is not aborted."""
    write(ensemble[0])
    denied, theirs = contextlib.ExitStack(), f"{PREFIX}20260101T000000Z.tar.gz"
    sending = place.store.upload(theirs, 1)

    def deny(when: str, name: str) -> None:
        if (when, name) == ("before", "complete upload"):
            for call in ("s3:PutObject", "s3:AbortMultipartUpload"):
                denied.enter_context(aws.fault(faults.deny, call))

    steps.hook = deny
    with denied, pytest.raises(UnknownFact, match="s3:PutObject"):
        place.typed()
    assert len(place.unfinished()) == 2 and not place.keys()
    steps.hook = lambda when, name: None
    place.typed()
    assert place.unfinished() == [theirs] and place.newest().last
    sending.abort()
    assert "aborted the unfinished upload of an interrupted backup" in place.said


def test_a_signal_in_the_middle_leaves_nothing(place: BackupNode, ensemble: list[Machine], hook: None) -> None:
    write(ensemble[0])

    def end(when: str, name: str) -> None:
        if (when, name) == ("before", "complete upload"):
            raise parser.EndedBySignal(signal.SIGTERM)

    steps.hook = end
    with pytest.raises(parser.EndedBySignal):
        place.typed()
    assert not place.unfinished() and not place.keys()
    steps.hook = lambda when, name: None
    place.typed()  # this works because the lease was given back
    assert place.newest().last


def test_two_nodes_at_once(aws: AwsNode, place: BackupNode, ensemble: list[Machine], hook: None) -> None:
    write(ensemble[0])
    other = BackupNode(make_aws_node(aws.region, aws.group, aws.group.living[1], {}), ensemble[0])
    refused: list[str] = []

    def meanwhile(when: str, name: str) -> None:
        if (when, name) == ("before", "upload part") and not refused:
            with pytest.raises(LeaseTaken) as raised:
                other.typed()
            refused.append(str(raised.value))

    steps.hook = meanwhile
    place.typed()
    assert refused and refused[0].startswith(f"{aws.group.living[0].instance_id} is already working on the backups")
    assert len(place.listed().entries) == 1


def test_a_holder_that_was_silent_too_long_commits_nothing(
    aws: AwsNode, place: BackupNode, ensemble: list[Machine], hook: None
) -> None:
    write(ensemble[0])
    other = BackupNode(make_aws_node(aws.region, aws.group, aws.group.living[1], {}), ensemble[0])
    taken: list[bool] = []

    def take_over(when: str, name: str) -> None:
        if (when, name) == ("after", "begin upload") and not taken:
            taken.append(True)
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr("zkboot.upkeep.lease.LEASE_TTL_SECONDS", -1.0)
                other.typed()

    steps.hook = take_over
    with pytest.raises(StaleState, match=r"was aborted by another node|has taken over the backups"):
        place.typed()
    assert len(place.listed().entries) == 1 and not place.unfinished()
    assert "aborted the unfinished upload of an interrupted backup" in other.said


def test_nothing_written_since(place: BackupNode, ensemble: list[Machine]) -> None:
    write(ensemble[0])
    place.typed()
    name = place.newest().name
    for _ in range(2):
        with client(ensemble[0]) as zk:
            zk.get_children("/")
        place.typed()
        assert place.said[-1] == f"nothing was written since backup {name}: it is still current"
    assert place.listed().newest_undamaged == place.listed().entries[0]._replace(name=name)
    with client(ensemble[0]) as zk:
        zk.create("/ephemeral", ephemeral=True)
    place.typed()
    assert len(place.listed().entries) == 2


def test_what_was_written_while_a_backup_was_read_back_does_not_count_as_held(place: BackupNode, ensemble: list[Machine]) -> None:
    write(ensemble[0])
    place.typed()
    name = place.newest().name
    place.remove(f"{name}.verified.json")
    place.typed()
    assert place.said[-1] == f"no new backup is made: {name} holds all data that this node had before that backup was verified"
    (entry,) = place.listed().entries
    assert entry.verified_at and not entry.confirmed_current_at


def test_others_make_the_first_backup_where_the_first_in_order_cannot(
    place: BackupNode, ensemble: list[Machine], aws: AwsNode
) -> None:
    write(ensemble[0])
    leaders = BackupNode(make_aws_node(aws.region, aws.group, aws.group.living[1], {}), ensemble[0])
    leaders.scheduled()
    assert leaders.said[-1].startswith("this node makes no backup now: it is server 2's turn")
    known = age_file.read_newest_backup(leaders.settings.node.state_dir)
    assert known and known.name is None
    age_file.delete_age_file(leaders.settings.node.state_dir)
    age_file.write_newest_backup(
        leaders.settings.node.state_dir, known._replace(as_of=known.as_of - 4 * schedule.TIMER_PERIOD_SECONDS)
    )
    leaders.scheduled()
    assert leaders.said[-1].startswith("verified ")


def test_the_timer_makes_one_when_it_is_due_and_this_node_is_to(place: BackupNode, ensemble: list[Machine], aws: AwsNode) -> None:
    write(ensemble[0])
    leaders = BackupNode(make_aws_node(aws.region, aws.group, aws.group.living[1], {}), ensemble[0])
    leaders.scheduled()
    assert leaders.said[-1].startswith("this node makes no backup now: it is server 2's turn; this node takes over in")
    place.scheduled()
    assert place.said[-1].startswith("verified ")
    place.scheduled()
    assert place.said[-1] == "no backup is due: the next one in 24 h"

    # The backup is from another day, so a new one is due. The leader may make it too, because the follower has not made it in
    # time.
    newest = place.listed().newest_undamaged
    assert newest is not None
    long_ago = backup_name_at(newest.started_at - 86_400 - 3 * schedule.TIMER_PERIOD_SECONDS)
    for ending in (".tar.gz", ".manifest.json", ".verified.json"):
        place.put(long_ago + ending, place.get(newest.name + ending).replace(newest.name.encode(), long_ago.encode()))
        place.remove(newest.name + ending)
    write(ensemble[0])
    leaders.scheduled()
    assert leaders.said[-1].startswith("verified ") and len(place.listed().entries) == 2

    # The node that made the newest backup was killed before the backup was verified.
    newest = place.listed().newest_undamaged
    assert newest is not None
    long_ago = backup_name_at(newest.started_at - 2 * schedule.TIMER_PERIOD_SECONDS)
    for ending in (".tar.gz", ".manifest.json"):
        place.put(long_ago + ending, place.get(newest.name + ending).replace(newest.name.encode(), long_ago.encode()))
    place.remove(*(newest.name + ending for ending in (".tar.gz", ".manifest.json", ".verified.json")))
    place.scheduled()
    assert place.said[-1].startswith(f"verified {long_ago} to its last record")
    newest = place.listed().newest_undamaged
    assert newest is not None and newest.name == long_ago and newest.verified_at
    off = BackupNode(aws, ensemble[1], interval=0)
    off.scheduled()
    assert off.said[0] == "no backup: backup.interval is 0, which switches scheduled backups off"
    assert off.said[1].startswith("WARNING: the stream grows")


def test_what_was_set_aside_goes_once_a_newer_backup_is_verified(
    place: BackupNode, ensemble: list[Machine], monkeypatch: pytest.MonkeyPatch
) -> None:
    node, name = place.settings.node, "1-20261122T104700Z"
    archives = Quarantine(node.data_dir, node.data_log_dir, node.conf_dir)
    os.makedirs(archives.create_empty_entry_folders(name)[0])
    archives.mark_entry_complete(QuarantineEntry(name, IDENTITY, 1, 0x100000001))
    os.utime(ensemble[1].data.parent / "archive" / name / "archive.json", (0, 0))
    write(ensemble[0])
    place.scheduled()
    assert [archive.name for archive in archives.list_complete_entries()] == [name], "there was none yet"
    with monkeypatch.context() as cut_off:
        cut_off.setattr(quarantine_cleanup, "read_node_facts", lambda *_: SimpleNamespace(quorum=None))
        place.scheduled()
    assert archives.list_complete_entries() and "quarantined data is not deleted: no quorum was found" in place.said
    place.scheduled()
    told = f"deleted the quarantined data {name}, up to 0x100000001: backup {place.newest().name} is newer, and verified"
    assert told in place.said and not [*(ensemble[1].data.parent / "archive").iterdir()]


def test_the_first_backup_of_a_generation_is_due_at_once(place: BackupNode, ensemble: list[Machine]) -> None:
    write(ensemble[0])
    place.scheduled()
    older = place.newest()
    place.put(older.name + ".manifest.json", manifests.serialize_manifest(older._replace(generation=older.generation - 1)))
    write(ensemble[0])
    place.scheduled()
    assert place.said[-1].startswith("verified ") and place.newest().generation == older.generation
    place.scheduled()
    assert place.said[-1] == "no backup is due: the next one in 24 h"


def test_what_another_cluster_keeps_under_the_prefix_is_no_backup_of_this_one(place: BackupNode, ensemble: list[Machine]) -> None:
    """The cluster's name may have been used before, or two clusters may share a prefix.

    Each cluster still needs its own backups.
    """
    write(ensemble[0])
    place.scheduled()
    own = place.newest()

    as_another(place, backup_name_at(manifests.start_time_from_name(own.name) + 1), cluster_id="another")
    place.said.clear()
    place.scheduled()
    assert place.said == ["no backup is due: the next one in 24 h"]
    known = age_file.read_newest_backup(place.settings.node.state_dir)
    assert known and known.name == own.name
    place.remove(*(own.name + ending for ending in (".tar.gz", ".manifest.json", ".verified.json")))
    place.scheduled()
    assert place.said[-1].startswith("verified ") and place.newest().cluster_id == own.cluster_id
    known = age_file.read_newest_backup(place.settings.node.state_dir)
    assert known and known.name == place.newest().name


def test_the_time_that_it_took_begins_with_its_name(
    place: BackupNode, ensemble: list[Machine], monkeypatch: pytest.MonkeyPatch
) -> None:
    """A write from the time of the survey may be in the backup, so the backup was not complete before the survey."""
    passed = [0.0]
    survey = backup_creation.open_consistent_files

    def slow(source: DataFolders, wanted: int, skip_suspect_snapshots: bool) -> contextlib.AbstractContextManager[BackupFileSet]:
        passed[0] += 1000
        return survey(source, wanted, skip_suspect_snapshots)

    monkeypatch.setattr(backup_creation, "time", SimpleNamespace(monotonic=lambda: passed[0]))
    monkeypatch.setattr(backup_creation, "open_consistent_files", slow)
    write(ensemble[0])
    place.typed()
    assert place.newest().seconds >= 1000


def test_an_epoch_that_comes_meanwhile_does_not_rank_the_copy_higher(aws: AwsNode, hook: None, tmp_path: Path) -> None:
    """The backup holds no write of the new epoch.

    The backup's epoch is used to find the newest data, so it must not be the new one.
    """
    with open_machines(tmp_path, 1) as [alone]:
        alone.create()
        write_identity_znode(alone)
        alone.kill()
        place, epoch = BackupNode(aws, alone), alone.data / "version-2/currentEpoch"
        before = int(epoch.read_text())

        def elect(when: str, name: str) -> None:
            if (when, name) == ("before", "begin upload"):
                epoch.write_text(f"{before + 1}")

        steps.hook = elect
        place.remove_all()
        place.typed()
        assert place.newest().epoch == before and int(epoch.read_text()) == before + 1
        place.remove_all()


def of_copy(aws: AwsNode, machine: Machine, folder: Path) -> BackupNode:
    """Copy the machine's present data, and return a place that uses the copy. The copy does not change later."""
    for place, name in ((machine.data, "data"), (machine.conf, "conf")):
        shutil.copytree(place, folder / name)
    zoo_cfg = folder / "conf/zoo.cfg"
    zoo_cfg.write_text(zoo_cfg.read_text().replace(str(machine.data), f"{folder}/data"))
    found = BackupNode(aws, machine)
    folders = {"data_dir": f"{folder}/data", "data_log_dir": "", "conf_dir": f"{folder}/conf", "state_dir": f"{folder}/state"}
    node_settings = machine.settings.node._replace(**folders)
    found.settings = found.settings._replace(node=node_settings)
    return found


@pytest.mark.slow
def test_without_a_quorum_a_person_still_gets_one(aws: AwsNode, tmp_path: Path) -> None:
    """A backup without a quorum may lack newer writes of other nodes, so it never counts as a backup with a quorum.

    It is not made if another backup is newer, because it would be listed before the newer one. If a group goes to zero, two nodes
    may each believe that they are the last.
    """
    # The servers rarely take a snapshot here. A snapshot at the start of an epoch would hide that nothing was written.
    with open_machines(tmp_path, 2) as (leader, follower):
        leader.create()
        write_identity_znode(leader)
        follower.join(leader)
        place = BackupNode(aws, follower)
        place.remove_all()
        write(leader)
        behind = of_copy(aws, follower, tmp_path / "copy")
        write(leader)
        place.scheduled()
        of_a_quorum = aged(place, 86_400 + 3 * schedule.TIMER_PERIOD_SECONDS)
        write(leader)
        leader.kill()
        follower.wait_for(Mode.NONE)
        place.said.clear()
        place.typed()
        assert (
            place.said[0] == "no quorum was found: this backup holds only this node's data, and other nodes may have newer data"
        )
        name = place.newest().name
        assert not place.newest().had_quorum and place.said[-1].startswith("verified ")

        chosen = planning.plan_restore(
            place.world,
            BackupRepository.from_settings(place.store, place.settings),
            place.settings,
            plans.RestoreRequest(None, None, allow_other_cluster=True),
            place.said.append,
        )
        assert chosen.source_description.endswith(", made without a quorum: other nodes may have had newer data)")

        # No backup is newer, and it is unknown whether this one holds all data.
        for _ in range(2):
            expect_as_of(place, of_a_quorum, name)
            with pytest.raises(UnknownFact, match="no quorum was found"):
                place.scheduled()
            place.typed()
            unknown = "other nodes may have newer data"
            assert place.said[-1] == f"no new backup is made: {name} holds all of this node's data; {unknown}"
        assert not place.keys() & {f"{name}.current.json"}

        behind.typed()
        one = r"0x\w+ of generation 1"
        newer = rf"\({one}\) is newer than this node's data \({one}\)"
        assert re.fullmatch(rf"no new backup is made: {name} {newer}", behind.said[-1])
        # The same is true if the newest backup is damaged or belongs to another cluster.
        as_another(place, backup_name_at(manifests.start_time_from_name(name) + 1), cluster_id="another")
        archive = place.get(f"{name}.tar.gz")
        place.put(f"{name}.tar.gz", archive[:-100])
        place.remove(f"{name}.verified.json")
        for _ in range(2):
            behind.typed()
            assert re.fullmatch(rf"no new backup is made: {of_a_quorum} {newer}", behind.said[-1])
            newest = place.world.backups.find_newest_restorable("c0ffee")
            assert newest and newest.name == of_a_quorum
        assert any(said.startswith(f"backup {name} is damaged and is ignored: ") for said in behind.said)
        assert len(place.listed().entries) == 3

        # There is a quorum again, and it shows that nothing was written since the backup.
        place.put(f"{name}.tar.gz", archive)
        place.remove(f"{name}.damaged.json")
        leader.start()
        for machine in (leader, follower):
            machine.wait_for(Mode.LEADER, Mode.FOLLOWER)
        current = f"nothing was written since backup {name}: it is still current"
        wait_for("it to be seen", lambda: place.typed() or place.said[-1] == current)
        place.scheduled()
        assert place.said[-1].startswith("no backup is due")
        known, newest = (
            age_file.read_newest_backup(place.settings.node.state_dir),
            place.world.backups.find_newest_restorable("c0ffee"),
        )
        assert known and newest and known.name == newest.name == name and newest.age < 3600


def aged(place: BackupNode, seconds: float) -> str:
    """Make the newest backup older by `seconds`, and return its new name."""
    newest = place.newest().name
    name = backup_name_at(manifests.start_time_from_name(newest) - seconds)
    for ending in (".tar.gz", ".manifest.json", ".verified.json"):
        place.put(name + ending, place.get(newest + ending).replace(newest.encode(), name.encode()))
        place.remove(newest + ending)
    return name


def as_another(place: BackupNode, name: str, **changed: Any) -> None:
    """Copy the newest backup under another name, with changes in its manifest."""
    own = place.newest()
    for ending in (".tar.gz", ".verified.json"):
        place.put(name + ending, place.get(own.name + ending))
    place.put(name + ".manifest.json", manifests.serialize_manifest(own._replace(name=name, **changed)))


def expect_as_of(place: BackupNode, of_a_quorum: str, name: str) -> None:
    """Check that the age of the restored backup, and the figure, come from the last backup with a quorum."""
    newest, known = (
        place.world.backups.find_newest_restorable("c0ffee"),
        age_file.read_newest_backup(place.settings.node.state_dir),
    )
    assert newest and newest.name == name and newest.age > 86_400
    assert known and known.name == of_a_quorum and known.seen - known.as_of > 86_400


@pytest.mark.slow
def test_the_last_of_a_group_is_a_quorum_by_itself(aws: AwsNode, tmp_path: Path) -> None:
    """The last member's server is already stopped. If the member had others beside it, these may have newer data."""
    with open_machines(tmp_path, 2) as (last, other):
        last.create()
        write_identity_znode(last)
        write(last)
        place = BackupNode(aws, last)
        place.remove_all()
        with recorded(place):
            last.kill()
            place.typed()
            assert place.newest().had_quorum and place.said[0].startswith("copying "), place.said
            place.typed()
            assert "it is still current" in place.said[-1]
            newest = place.world.backups.find_newest_restorable("c0ffee")
            assert newest and newest.age < 3600

            place.remove_all()
            last.start()
            last.wait_for(Mode.LEADER)
            other.join(last)
            last.kill()
            other.kill()
            place.typed()
            assert not place.newest().had_quorum
            newest = place.world.backups.find_newest_restorable("c0ffee")
            assert newest and newest.age is None, "nothing is known of when it held all"
        place.remove_all()


@contextlib.contextmanager
def recorded(place: BackupNode) -> Iterator[None]:
    """Keep the cluster's record during the block."""
    record = ClusterRecord(
        1, "0" * 16, "c0ffee", ClusterScope("1", "r", "v", "g"), 1, GenerationState.CREATED, "i-1", True, (1,), 0, {}
    )
    records.create_record(place.world.store, CLUSTER, record)
    yield
    place.remove_record()
