"""Servers go on from any moment of a lost ensemble, and from what was written after such a restore."""

import random
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from kazoo.exceptions import ConnectionLoss

from tests.lab.servers import IDENTITY, PASSWORD, Machine, open_machines, wait_for
from tests.lab.settings import SMALL_JVM_FLAGS
from tests.lab.stream import BACKUPS_PREFIX, MemoryBucket, back_up_data_dir, make_node_backups, read_log_entries, upload_segments
from tests.servers.backup.ensemble import client, read_data_dir, write_identity_znode
from tests.servers.stream.shipping import ship_in_background
from tests.servers.stream.write_history import ROOT, WriteHistory, read_znodes
from zkboot.backup.repository import BackupRepository
from zkboot.backup.restore_source import RestoreSource
from zkboot.history import restore_point_parser
from zkboot.model import ClusterIdentity, Configuration, Mode
from zkboot.restore import drill
from zkboot.settings.keys import Backup
from zkboot.stream import search
from zkboot.zxids import MAX_COUNTER, counter_of, epoch_of, make_zxid

FLOOR = 65_536
SESSION_SECONDS = 120  # the session outlives an election, also on a busy machine


@contextmanager
def restored(root: Path, bucket: MemoryBucket, source: str, identity: ClusterIdentity) -> Iterator[Machine]:
    """A machine that leads a new generation from this source."""
    with open_machines(root, 1) as (machine,):
        settings = machine.settings._replace(backup=Backup(prefix=BACKUPS_PREFIX, bucket="bucket"))
        backups = make_node_backups(bucket, settings)
        said: list[str] = []
        backups.download_to_quarantine(source, "restore", identity, 1, said.append, lambda: None)
        machine.disk.move_back_from_quarantine("restore")
        epoch = backups.describe_backup(source).epoch + FLOOR
        machine.disk.build_seed_from_own_data(identity, 1, Configuration(epoch << 32, (machine.line(),)), epoch)
        machine.disk.mark_commit_point_passed()
        machine.start()
        machine.wait_for(Mode.LEADER)
        machine.server.write_identity_znode(machine.address, PASSWORD, identity, backups.describe_backup(source).identity)
        yield machine


@pytest.mark.slow
def test_lost_twice(tmp_path: Path) -> None:
    """The second loss comes before the new generation has a backup of its own."""
    bucket, life, second = MemoryBucket(), WriteHistory(), ClusterIdentity(IDENTITY.cluster_id, 2)
    with open_machines(tmp_path / "first", 1) as (machine,):
        machine.create()
        write_identity_znode(machine)
        with client(machine) as zk:
            zk.create(ROOT)
            life.live(zk, 100)
            base = back_up_data_dir(bucket, machine.data)
            life.live(zk, 1000)
        upload_segments(bucket, read_log_entries(machine.data, base.first), base.first)
        settings = machine.settings._replace(backup=Backup(prefix=BACKUPS_PREFIX, bucket="bucket"))
    said: list[str] = []
    drill.run_drill(BackupRepository.from_settings(bucket, settings), settings, base, "a test", said.append)
    assert re.search(
        r"from it and from \d{4} transactions of the stream holds \d+ znodes, digest \w+ as the ensemble's was", said[-1]
    )
    zxid = random.choice(life.writes[200:]).zxid
    found = search.find_restore_chain(
        BackupRepository.from_settings(bucket, settings), restore_point_parser.parse_restore_point(hex(zxid)), IDENTITY.cluster_id
    )
    source = str(RestoreSource(BACKUPS_PREFIX, base.name, found.last_zxid))
    with restored(tmp_path / "second", bucket, source, second) as machine:
        life = life.before(zxid)
        with client(machine) as zk:
            assert read_znodes(zk) == life.at(zxid)
            life.live(zk, 1000)
        upload_segments(bucket, read_log_entries(machine.data, found.last_zxid), found.last_zxid, identity=second)
    newest = make_node_backups(bucket, settings).find_newest_restorable(IDENTITY.cluster_id)
    assert newest and newest.identity == second and newest.age is not None and newest.age < 600
    with (
        restored(
            tmp_path / "third", bucket, BACKUPS_PREFIX + newest.source_name, ClusterIdentity(IDENTITY.cluster_id, 3)
        ) as machine,
        client(machine) as zk,
    ):
        assert read_znodes(zk) == life.at(newest.zxid) and newest.zxid > life.writes[-1].zxid


@pytest.mark.slow
def test_a_restore_to_each_side_of_the_rollover_of_the_zxid(tmp_path: Path) -> None:
    """After the last zxid of an epoch, the leader resigns. A busy ensemble gets there every few weeks."""
    bucket, spanning_bucket, life = MemoryBucket(), MemoryBucket(), WriteHistory()
    last_of_epoch = make_zxid(1, MAX_COUNTER - 1)
    patient = {"max_session_timeout": SESSION_SECONDS * 1000, "sync_limit": 150}  # a busy machine causes no further election
    near_the_end = (*SMALL_JVM_FLAGS, f"-Dzookeeper.testingonly.initialZxid={MAX_COUNTER - 200}")
    with open_machines(tmp_path / "first", 3, **patient) as members:
        # Only this server skips zxids when it leads. Among equal logs the highest id wins, so it does not lead again.
        members[0] = leader = Machine(tmp_path / "first", 1, jvm_flags=near_the_end, **patient)
        follower = members[1]
        leader.create()
        write_identity_znode(leader)
        for machine in members[1:]:
            machine.join(leader)
        with ship_in_background(bucket, members), client(follower, SESSION_SECONDS) as zk:
            zk.create(ROOT)
            base = back_up_data_dir(bucket, follower.data)
            life.live(zk, last_of_epoch - zk.exists(ROOT).mzxid)
            assert life.writes[-1].zxid == last_of_epoch
            wait_for("all logs are equal", lambda: all(read_log_entries(m.data)[-1].zxid == last_of_epoch for m in members))
            with pytest.raises(ConnectionLoss):
                zk.create("/refused")
            for machine in members:
                machine.wait(f"server {machine.number} to have the next epoch", lambda m=machine: serves_after(m, last_of_epoch))
            wait_for("the client is connected again", lambda: zk.connected)
            life.live(zk, 100)
            assert read_znodes(zk) == life.at(life.writes[-1].zxid)
        follower = next(machine for machine in members[1:] if machine.mode() is Mode.FOLLOWER)  # a new leader takes a snapshot
        spanning = back_up_data_dir(spanning_bucket, follower.data)
    assert spanning.first < last_of_epoch < spanning.last

    settings = follower.settings._replace(backup=Backup(prefix=BACKUPS_PREFIX, bucket="bucket"))
    said: list[str] = []
    drill.run_drill(BackupRepository.from_settings(spanning_bucket, settings), settings, spanning, "a test", said.append)
    assert "as the ensemble's was" in said[-1]

    repository = BackupRepository.from_settings(bucket, settings)
    first_of_next, later = life.writes[-100].zxid, life.writes[-50].zxid
    assert epoch_of(first_of_next) > 1 and counter_of(first_of_next) == 1
    for before, last_zxid in ((first_of_next, last_of_epoch), (later, later - 1)):
        chain = search.find_restore_chain(repository, restore_point_parser.parse_restore_point(hex(before)), IDENTITY.cluster_id)
        assert (chain.last_zxid, chain.gap_reason) == (last_zxid, "")
        source = str(RestoreSource(BACKUPS_PREFIX, base.name, chain.last_zxid))
        with restored(tmp_path / hex(before), bucket, source, IDENTITY._replace(generation=2)) as machine, client(machine) as zk:
            assert read_znodes(zk) == life.at(last_zxid)
            life.before(before).live(zk, 10)


def serves_after(machine: Machine, zxid: int) -> bool:
    return machine.mode() in (Mode.LEADER, Mode.FOLLOWER) and read_data_dir(machine.data).current_epoch > epoch_of(zxid)
