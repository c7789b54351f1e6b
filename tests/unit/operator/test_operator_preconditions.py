"""The operator commands that zkboot refuses. Each sentence names the next step."""

import re
from types import SimpleNamespace
from typing import Any

import pytest

from tests.lab.sample_cycle import CYCLE_RESULT, DATA, IDENTITY, INSTANCES, RECORD, SERVING_OBSERVATION
from zkboot.errors import DamagedData, EndedBySignal, StaleState, UnknownFact
from zkboot.host.clock import SystemClock
from zkboot.loop.fact_gathering import ObservedState
from zkboot.model import (
    BackupSummary,
    ClusterIdentity,
    ClusterRecord,
    Disk,
    DiskState,
    GenerationState,
    Group,
    Intent,
    Observation,
    Report,
    ReportedState,
    ServerProcess,
    Unknown,
)
from zkboot.operator import forced_recovery, member_stop, preconditions
from zkboot.operator.preconditions import CommandRefused
from zkboot.settings.keys import Aws, Settings

# One of three voters is dead, and two are alive.
ALONE = SERVING_OBSERVATION._replace(quorum=None, record=RECORD._replace(intent=None), server=ServerProcess(True, 100.0))
GONE = Group(3, {i: instance._replace(state="terminated") for i, instance in INSTANCES.items()}, True, 1000.0)


def refused(seen: Observation, command: str = "reseed") -> str:
    """Return the refusal. It comes before the command uses the world or the settings."""
    with pytest.raises(CommandRefused) as found:
        forced_recovery.write_intent(None, None, ObservedState(seen, ""), command, False, "")  # type: ignore[arg-type]
    return str(found.value)


@pytest.mark.parametrize(
    ("created", "identity", "says"),
    [
        ((1, 2), ClusterIdentity("c1", 1), "of generation 1 of cluster c1, and generation 2 was created since"),
        ((2,), ClusterIdentity("other", 7), "of generation 7 of cluster other, and the record is of cluster c1"),
        ((), ClusterIdentity("other", 1), "of generation 1 of cluster other, and the record is of cluster c1"),
        ((2,), None, "of no cluster, and the record is of cluster c1"),
    ],
)
def test_data_that_does_not_count_is_not_reseeded_from(
    created: tuple[int, ...], identity: ClusterIdentity | None, says: str
) -> None:
    disk = Disk(DiskState.DATA, identity=identity)
    told = refused(ALONE._replace(record=RECORD._replace(created=created, intent=None), group=GONE, disk=disk))
    assert f"this node's data is {says}: run the command on a member with newer data" in told


@pytest.mark.parametrize(
    ("seen", "says"),
    [
        (SERVING_OBSERVATION._replace(record=ALONE.record), "an ensemble of generation 2 serves, led by server 1"),
        (
            ALONE,
            "2 of 3 voters of generation 2 can still vote (server 1 (i-1, 10.0.0.1), server 3 (i-3, 10.0.0.3)); they may serve",
        ),
        (
            ALONE._replace(quorum=Unknown("no session within 15 s")),
            "it is unknown whether an ensemble of generation 2 serves (no session within 15 s)",
        ),
        (ALONE._replace(group=GONE, server=SERVING_OBSERVATION.server), "this node's own server serves, as leader"),
        (
            ALONE._replace(group=Unknown("ec2: throttled")),
            "it is unknown whether an ensemble of generation 2 serves (ec2: throttled)",
        ),
    ],
)
def test_an_ensemble_that_may_serve_unseen_is_not_replaced_unasked(seen: Observation, says: str) -> None:
    for command in ("reseed", "restore", "create"):
        told = refused(seen, command)
        assert says in told and told.endswith("nothing was done. To replace it anyway, add --replace-live")


def test_what_is_given_up_is_said_in_zxids() -> None:
    reports = {
        f"i-{i}": Report(f"i-{i}", f"10.0.0.{i}", ReportedState.STOPPED, IDENTITY, i, 17, DATA._replace(zxid=DATA.zxid + i), ())
        for i in (1, 3)
    }
    told = {}
    for who, report in reports.items():
        seen = ALONE._replace(reports=reports | {who: report._replace(holds=ReportedState.DATA)})
        turn, intent = CYCLE_RESULT._replace(observation=seen), Intent("reseed", who, "", 0.0)
        told[who] = forced_recovery.describe_data_loss(None, turn, intent)  # type: ignore[arg-type]
    assert told["i-3"] == "continuing from the data of i-3, up to transaction 0x300000042: no living member has newer data"
    assert told["i-1"] == (
        "continuing from the data of i-1, up to transaction 0x300000040: newer data of i-3 (0x300000042) leaves the ensemble; "
        "it stays in their quarantine for at least a week"
    )
    turn = CYCLE_RESULT._replace(observation=ALONE._replace(reports=reports))
    without_view = forced_recovery.describe_data_loss(None, turn, Intent("reseed", "i-1", "", 0.0))  # type: ignore[arg-type]
    assert "i-3 (0x300000042) leaves the ensemble" in without_view, (
        "all members have stopped by then: what is not known ends nothing"
    )


def test_a_restore_whose_backup_is_gone_by_the_time_all_have_stopped_is_withdrawn(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise all members would stay stopped for a command that can never continue."""

    def gone(source: str) -> BackupSummary:
        raise DamagedData(f"{source}.manifest.json was listed, and is gone")

    record = RECORD._replace(intent=Intent("restore", "i-1", "b/20261122T104700Z", 0.0))
    stopped, written = ALONE._replace(record=record, reports={}), list[ClusterRecord]()
    monkeypatch.setattr(forced_recovery, "wait_for_members_to_stop", lambda *_: CYCLE_RESULT._replace(observation=stopped))
    monkeypatch.setattr(forced_recovery, "observe_cluster", lambda *_: ObservedState(stopped, "etag"))
    monkeypatch.setattr("zkboot.record.store.replace_record", lambda store, cluster, new, etag: written.append(new))
    disk, backups = SimpleNamespace(load_node_state=dict), SimpleNamespace(describe_backup=gone)
    world, settings = SimpleNamespace(clock=SystemClock(), store=None, disk=disk, backups=backups), Settings("demo", Aws("b"))
    with pytest.raises(
        CommandRefused, match=r"is gone: `restore` from i-1 is canceled; the members start again with their own data"
    ):
        forced_recovery.stop_members_and_become_seed(world, settings, lambda turn: None, record, stopped)  # type: ignore[arg-type]
    assert written == [record._replace(intent=None)]


def test_another_command_that_stands_is_named_with_what_withdraws_it() -> None:
    told = refused(SERVING_OBSERVATION._replace(record=RECORD._replace(intent=Intent("restore", "i-9", "backup-1", 0.0))))
    assert "`restore` of backup-1 from i-9 is already in progress" in told
    assert "`zkboot restore --abort` on any node" in told


STOPPED = "stay stopped: run it again, or cancel it with `zkboot reseed --abort` on any node"


@pytest.mark.parametrize(
    ("at", "left"),
    [
        ("observe_cluster", "nothing was done"),
        ("stop_members_and_become_seed", STOPPED),
        ("bootstrap_node", "the next cycle goes on from here"),
    ],
)
def test_a_signal_says_what_it_leaves_behind_at_that_moment(at: str, left: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def end(*_: object) -> None:
        raise EndedBySignal(2)

    steps = {
        "require_not_paused": None,
        "observe_cluster": ObservedState(ALONE, ""),
        "write_intent": ALONE.record,
        "stop_members_and_become_seed": None,
        "bootstrap_node": 0,
    }
    for name, result in steps.items():
        monkeypatch.setattr(forced_recovery, name, end if name == at else lambda *_, result=result: result)
    world: Any = SimpleNamespace(disk=SimpleNamespace(load_node_state=dict), clock=SystemClock())
    with pytest.raises(EndedBySignal) as ended:
        forced_recovery.start_new_generation(world, Settings("demo", Aws("b")), lambda turn: None, "reseed", False)
    assert ended.value.remaining_work.endswith(left)


def test_a_command_whose_first_write_got_no_answer_may_have_stopped_members(monkeypatch: pytest.MonkeyPatch) -> None:
    def no_answer(*_: object) -> None:
        raise UnknownFact("s3:PutObject: timed out")

    monkeypatch.setattr("zkboot.record.store.replace_record", no_answer)
    world: Any = SimpleNamespace(store=None)
    seen = ObservedState(ALONE._replace(group=GONE, server=ServerProcess(False)), "")
    with pytest.raises(UnknownFact, match="timed out; members that have read the command " + re.escape(STOPPED)):
        forced_recovery.write_intent(world, Settings("demo", Aws("b")), seen, "reseed", True, "")


def test_members_that_do_not_stop_are_named_while_they_serve() -> None:
    record = RECORD._replace(intent=Intent("reseed", "i-1", "", 0.0))
    serving = CYCLE_RESULT._replace(observation=SERVING_OBSERVATION._replace(record=record))
    assert member_stop.find_members_not_yet_stopped(serving, record) == ["i-1", "i-3", "i-4"]
    unknown = CYCLE_RESULT._replace(observation=ALONE._replace(record=record, group=Unknown("ec2: throttled")))
    assert member_stop.find_members_not_yet_stopped(unknown, record) == Unknown("ec2: throttled")


def test_a_leader_whose_probes_time_out_has_not_stopped() -> None:
    record = RECORD._replace(intent=Intent("reseed", "i-1", "", 0.0))
    quorum = SERVING_OBSERVATION.quorum._replace(leader=3, serving=frozenset())
    cycle = CYCLE_RESULT._replace(observation=SERVING_OBSERVATION._replace(record=record, quorum=quorum))
    assert member_stop.find_members_not_yet_stopped(cycle, record) == ["i-3"]


def test_what_has_begun_meanwhile_is_not_canceled(monkeypatch: pytest.MonkeyPatch) -> None:
    """The seed writes the record right before the operator cancels the command."""
    record = RECORD._replace(intent=Intent("restore", "i-1", "backup-1", 0.0))
    begun = RECORD._replace(intent=None, state=GenerationState.RESTORING, seed="i-1", generation=3)
    looks = iter([record, begun])

    def late(*_: object) -> None:
        raise StaleState("another node wrote the record first")

    monkeypatch.setattr(forced_recovery, "observe_cluster", lambda *_: ObservedState(ALONE._replace(record=next(looks)), ""))
    monkeypatch.setattr("zkboot.record.store.replace_record", late)
    world: Any = SimpleNamespace(disk=SimpleNamespace(load_node_state=dict), clock=SystemClock(), store=None)
    with pytest.raises(CommandRefused, match="i-1 has already begun generation 3: nothing was canceled"):
        forced_recovery.abort_intent(world, Settings("demo", Aws("b")))


def test_without_a_record_the_next_step_is_named() -> None:
    assert "`zkboot plan` says" in refused(SERVING_OBSERVATION._replace(record=None))


def test_a_record_that_cannot_be_read_is_unknown_and_may_be_tried_again() -> None:
    seen = SERVING_OBSERVATION._replace(record=Unknown("s3:GetObject: throttled"))
    with pytest.raises(
        UnknownFact, match="nothing was done, because the cluster's record could not be read: s3:GetObject: throttled"
    ):
        preconditions.require_record(ObservedState(seen, ""))
