"""What one member does with its real files and buckets in memory: backups, copies, leases and old archives."""

import json
import os
import threading
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.lab.stream import STREAMS_PREFIX
from tests.lab.zk_data import write_snapshot
from tests.unit import jute
from tests.unit.backup_member import DAY, E1, LEASE, OWN, Member, make_member
from tests.unit.backups import make_quorum
from tests.unit.stand_ins import ControlStore
from zkboot.backup.manifest import TARBALL_SUFFIX, VERIFIED_SUFFIX
from zkboot.errors import DamagedData, UnknownFact
from zkboot.model import ClusterIdentity, Mode, ProbeResult, QuarantineEntry
from zkboot.model.acls import ServedAcl
from zkboot.stream import segments
from zkboot.stream.segment_reader import DamagedStream
from zkboot.upkeep import backup_copies, first_backup_request, lease, prune, schedule, tasks
from zkboot.upkeep.node_facts import data_belongs_to_cluster
from zkboot.zookeeper.data.quarantine import Quarantine

member = pytest.fixture(make_member, name="member")


def test_the_first_backup_may_be_a_snapshot_alone_and_the_next_needs_a_write(member: Member) -> None:
    assert member.run(tasks.run_manual_backup) == [0]
    assert member.run(tasks.run_manual_backup, schedule.OBJECT_LOCK_RENEWAL_SECONDS) == [0], (
        "only a copy has a lock that must be renewed"
    )
    member.write()
    assert member.run(tasks.run_manual_backup) == [0, 1]
    assert not member.stops


@pytest.mark.parametrize("error", [UnknownFact("InvalidObjectState"), DamagedData("the tarball does not exist")], ids=str)
def test_a_backup_that_cannot_be_read_does_not_stay_current(
    member: Member, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    assert member.run(tasks.run_manual_backup) == [0]
    read, archived = member.bucket.read, {key for key in member.bucket.objects if key.endswith(TARBALL_SUFFIX)}

    def read_unless_archived(key: str) -> Iterator[bytes]:
        if key in archived:
            raise error
        return read(key)

    monkeypatch.setattr(member.bucket, "read", read_unless_archived)
    assert member.run(tasks.run_manual_backup) == [0, 0] and any(str(error) in line for line in member.said)
    assert member.run(tasks.run_manual_backup) == [0, 0], "the new backup stays current"


def test_a_cold_backup_starts_the_server_again_also_if_it_fails(member: Member) -> None:
    member.configure(mode="cold")
    assert (member.run(tasks.run_manual_backup), member.stops, member.running) == ([0], 1, True)
    member.write()

    def refuse(key: str, size: int) -> None:
        raise UnknownFact("SlowDown")

    member.bucket.upload = refuse
    with pytest.raises(UnknownFact, match="SlowDown"):
        member.run(tasks.run_manual_backup)
    assert (member.stops, member.running) == (2, True)


def test_a_member_without_a_quorum_does_not_back_up_data_that_is_older_than_a_backup(member: Member) -> None:
    """That backup was never read back, so it must be verified first."""
    member.write()
    member.run(tasks.run_manual_backup)
    member.delete_marks(VERIFIED_SUFFIX)
    (member.folder / f"log.{E1 + 1:x}").unlink()
    member.quorum = None
    assert member.run(tasks.run_manual_backup) == [1]


def test_the_timer_verifies_a_backup_whose_maker_died_before_it_read_it_back(member: Member) -> None:
    member.run(tasks.run_manual_backup)
    member.delete_marks(VERIFIED_SUFFIX)
    assert member.run(tasks.run_scheduled_backup, schedule.TIMER_PERIOD_SECONDS + 1) == [0]


@pytest.mark.parametrize("task", [tasks.run_scheduled_backup, tasks.run_manual_backup])
def test_only_a_new_backup_ends_a_gap_in_the_stream(member: Member, task: Any) -> None:
    member.run(task)
    # With a quorum, the backup would become current.
    member.quorum = member.quorum if task is tasks.run_scheduled_backup else None
    assert member.run(task, DAY) == [0] and member.known_gap
    member.write()
    assert member.run(task, DAY) == [0, 1] and member.known_gap == ""


def test_a_damaged_segment_makes_a_backup_due_although_only_sessions_followed_the_last_one(member: Member) -> None:
    member.run(tasks.run_manual_backup)
    jute.write_log(member.folder, E1 + 1, jute.open_session(9))
    member.bucket.put(key := segments.build_segment_key(STREAMS_PREFIX, OWN, E1, E1 + 1, 1), b"damaged")
    assert member.run(tasks.run_manual_backup) == [0]
    DamagedStream("", [key]).mark_segments_damaged(member.buckets.primary)
    assert member.run(tasks.run_scheduled_backup, schedule.URGENT_BACKUP_INTERVAL_SECONDS) == [0, 1]


def test_a_backup_that_is_due_by_time_is_not_one_for_a_long_stream(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    """Retention keeps the backups for a long stream for a shorter time."""
    monkeypatch.setattr(tasks.due_checks, "seconds_overdue_by_stream_size", lambda *_: 1.0)
    for seconds_later in (1, 1, DAY):
        member.write()
        member.run(tasks.run_scheduled_backup, seconds_later)
        first = member.buckets.primary
        assert first.read_manifest(first.list_backups().entries[-1].name).by_volume == (member.writes == 2)


def test_the_timer_deletes_an_archive_once_a_newer_backup_is_verified(member: Member, tmp_path: Path) -> None:
    node = member.settings.node
    archives = Quarantine(node.data_dir, node.log_dir, node.conf_dir)
    write_snapshot(Path(archives.create_empty_entry_folders("1-old")[0]), E1)
    archives.mark_entry_complete(QuarantineEntry("1-old", OWN, 1, E1))
    os.utime(tmp_path / "archive/1-old/archive.json", (jute.START_TIME, jute.START_TIME))
    member.run(tasks.run_scheduled_backup)
    assert os.listdir(tmp_path / "archive") == ["1-old"], "there was no backup when that run began"
    member.run(tasks.run_scheduled_backup)
    assert os.listdir(tmp_path / "archive") == []


def test_a_backup_that_turns_out_damaged_is_marked_and_holds_up_no_later_copy(member: Member) -> None:
    member.run(tasks.run_manual_backup)
    member.write()
    member.run(tasks.run_manual_backup)
    member.configure(copy_bucket="copies")
    first, second = member.buckets
    older, newer = (entry.name for entry in first.list_backups().entries)
    member.bucket.objects[first.object_key(newer, TARBALL_SUFFIX)] += b"?"
    with pytest.raises(DamagedData):
        backup_copies.copy_missing_backups(first, second, "i-1", lambda: None, member.said.append)
    backup_copies.copy_missing_backups(first, second, "i-1", lambda: None, member.said.append)
    assert [entry.name for entry in second.list_backups().entries if entry.is_restorable] == [older]


def test_the_first_drill_is_due_in_the_second_of_the_first_backup(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    member.configure(drill_interval=DAY)
    member.run(tasks.run_manual_backup)
    member.quorum = None
    with pytest.raises(UnknownFact, match="makes no drill: no quorum"):
        tasks.run_scheduled_drill(member.world, member.buckets.primary, member.settings, member.said.append)


def test_the_first_backup_of_a_generation_waits_for_the_lease_but_not_forever(member: Member) -> None:
    member.control.put(LEASE, json.dumps({"holder": "i-2"}).encode(), None)
    with pytest.raises(lease.LeaseTaken, match="i-2"):
        member.run(tasks.run_first_backup_of_generation)
    member.world.clock.sleep = lambda seconds: member.control.objects.clear()
    assert member.run(tasks.run_first_backup_of_generation) == [0]


@pytest.mark.parametrize("mode", ["hot", "cold"])
def test_a_leader_that_is_the_seed_makes_the_first_backup_out_of_turn_and_no_other(member: Member, mode: str) -> None:
    member.configure(mode=mode, stream="off")
    member.quorum = make_quorum(leader=1)
    assert member.run(tasks.run_scheduled_backup) == []
    first_backup_request.write_unless_taken(member.settings.node.state_dir, OWN)
    assert member.run(tasks.run_scheduled_backup) == [0]
    member.write()
    assert member.run(tasks.run_scheduled_backup, DAY) == [0]
    assert not member.stops


def test_the_seed_makes_no_first_backup_without_a_quorum(member: Member) -> None:
    member.quorum = None
    os.makedirs(member.settings.node.state_dir)
    first_backup_request.write_unless_taken(member.settings.node.state_dir, OWN)
    with pytest.raises(UnknownFact, match="no quorum was found"):
        member.run(tasks.run_scheduled_backup)
    assert not member.bucket.objects


def test_the_seed_makes_no_second_backup_if_another_member_was_faster(member: Member) -> None:
    assert member.run(tasks.run_scheduled_backup) == [0]
    member.write()
    first_backup_request.write_unless_taken(member.settings.node.state_dir, OWN)
    assert member.run(tasks.run_scheduled_backup) == [0]
    assert not first_backup_request.write_unless_taken(member.settings.node.state_dir, OWN)


def test_a_lease_that_another_node_has_overwritten_at_once_is_not_held() -> None:
    class Overtaken(ControlStore):
        def put(self, key: str, body: bytes, if_match: str | None) -> str:
            etag = super().put(key, body, if_match)
            super().put(key, b'{"holder": "i-2"}', etag)
            return etag

    with pytest.raises(lease.LeaseTaken):
        lease.Lease(Overtaken(), LEASE, "i-1").acquire()


def test_a_lease_is_renewed_again_after_a_renewal_has_failed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lease, "RENEW_INTERVAL_SECONDS", 0.001)
    calls, renewed = iter(["take", "fail"]), threading.Event()

    class Flaky(ControlStore):
        def put(self, key: str, body: bytes, if_match: str | None) -> str:
            if (call := next(calls, "renew")) == "fail":
                raise UnknownFact("timeout")
            if call == "renew":
                renewed.set()
            return super().put(key, body, if_match)

    with lease.hold_lease(Flaky(), "test", "i-1"):
        assert renewed.wait(30)


def test_a_member_whose_tree_differs_from_the_leaders_leaves_the_backup_to_another(member: Member) -> None:
    member.pulses["10.0.0.1"] = pulse = ProbeResult(0.01, Mode.FOLLOWER, E1, differs=True)
    with pytest.raises(UnknownFact):
        member.run(tasks.run_manual_backup)
    assert not member.bucket.objects
    member.pulses["10.0.0.1"] = pulse._replace(differs=False)
    assert member.run(tasks.run_manual_backup) == [0]


def test_a_member_that_has_lost_an_acl_leaves_the_backup_to_another(member: Member) -> None:
    elsewhere = {"/made": ServedAcl(((31, "sasl", "ann"),), 1, 0)}
    member.world.acls = SimpleNamespace(find_lost_paths=lambda: ("/made",), read_acls=lambda address, paths: elsewhere)
    for task in (tasks.run_manual_backup, tasks.run_scheduled_backup):
        with pytest.raises(UnknownFact, match="has lost the ACL of /made") as refusal:
            member.run(task)
        assert "the leader makes a backup in any case" in refusal.value.next_step
    assert not member.bucket.objects
    member.quorum = make_quorum(leader=1)
    assert member.run(tasks.run_manual_backup) == [0], "each member may lack another ACL"


def test_pruning_tells_whether_there_was_anything_to_delete(member: Member) -> None:
    for _ in range(2):
        member.write()
        member.run(tasks.run_manual_backup)
    member.configure(keep_count=1, keep_days=0)
    held: Any = SimpleNamespace(renew=lambda: None)
    deleted = [prune.prune_and_merge(member.world, member.buckets.primary, member.settings, held, print) for _ in range(2)]
    assert deleted == [True, False] and len(member.buckets.primary.list_backups().entries) == 1


def test_data_of_an_earlier_generation_is_backed_up_only_if_there_is_no_quorum() -> None:
    record: Any = SimpleNamespace(cluster_id="c", generation=2)
    disks = ClusterIdentity("c", 1), ClusterIdentity("c", 2), ClusterIdentity("c", 3), ClusterIdentity("other", 2)
    assert [data_belongs_to_cluster(identity, record, None) for identity in disks] == [True, True, False, False]
    assert [data_belongs_to_cluster(identity, record, make_quorum(leader=3)) for identity in disks] == [False, True, False, False]
