"""A server or an instance fails in an ensemble of three. The others go on, and the ensemble recovers."""

import subprocess

import pytest

from tests.lab import shared_scenarios
from tests.lab.group import TIMEOUT_SECONDS, Group
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    assert_generation_created,
    assert_no_write_lost,
    count_server_processes,
    expect_log_line,
    force_full_check,
    kill_server_and_wait,
    newest_machine,
    read_cluster_record,
    watch_launches,
)
from tests.lab.sim.members import damage_logs
from tests.lab.survivors import quarantined_zxids


def test_leader_killed(zk: Group) -> None:
    shared_scenarios.leader_killed(zk)


def test_a_healthy_member_asks_aws_nothing(zk: Group) -> None:
    """If each turn were a full one, the stories would notice faults sooner than production does."""
    follower = zk.followers()[0]

    def is_quick() -> bool:
        before = zk.region.calls(follower)["ec2:DescribeInstances"]
        return follower.zkboot("recover").returncode == 0 and zk.region.calls(follower)["ec2:DescribeInstances"] == before

    zk.wait_until(is_quick, "the quick check ends a turn")


@pytest.mark.long
def test_a_server_hangs_while_its_machine_lives(zk: Group) -> None:
    follower = zk.followers()[0]
    hung = follower.server_pid
    with (
        assert_no_write_lost(zk),
        expect_log_line(zk.region, r"has run \d+ s without serving while a quorum does: restarted", follower),
    ):
        follower.freeze_server()
        zk.wait_until(lambda: follower.server_pid not in (0, hung), "zkboot restarts it", LONG_TIMEOUT_SECONDS)
        zk.wait_serving(3)


@pytest.mark.long
def test_a_server_that_misses_an_answer_is_not_restarted(zk: Group) -> None:
    """The server's age does not matter. A short pause of the process, or an election, does not count as a hang."""
    follower = zk.followers()[0]
    pid, limit = follower.server_pid, follower.settings["timing"]["start_limit"]
    zk.wait_until(lambda: lived(pid) > limit + 2, "its server has run for longer than a start may take", LONG_TIMEOUT_SECONDS)
    with assert_no_write_lost(zk):
        with expect_log_line(zk.region, r"waiting: server \d runs but does not serve yet", follower):
            follower.freeze_server()
        follower.thaw_server()
        zk.wait_serving(3)
    assert follower.server_pid == pid


def lived(pid: int) -> int:
    """Return the seconds since this process began."""
    return int(subprocess.check_output(("ps", "-o", "etimes=", "-p", str(pid))))


@pytest.mark.parametrize("reused", [True, pytest.param(False, marks=pytest.mark.long)], ids=["address-reused", "another-address"])
def test_an_instance_is_terminated_and_replaced(zk: Group, reused: bool) -> None:
    shared_scenarios.an_instance_is_terminated_and_replaced(zk, reused)


@pytest.mark.long
def test_a_member_that_promised_a_later_epoch_joins_again(zk: Group) -> None:
    """The member had accepted the epoch of a leader that then failed, as happens if servers cannot write.

    So it refuses to follow the present leader.
    """
    follower = zk.followers()[0]
    promised = follower.root / "vol/data/version-2/acceptedEpoch"
    joins = r"its disk has accepted epoch \d+, and the leader's is \d+: the disk is quarantined, and the server joins again"
    with assert_no_write_lost(zk), expect_log_line(zk.region, joins, follower):
        follower.power_cut()
        promised.write_text(str(int(promised.read_text()) + 2))
        follower.power_on()
        zk.wait_serving(3)


@pytest.mark.long  # in the next story, its logs are deleted
def test_a_member_whose_disk_is_damaged_beneath_its_server_joins_again(zk: Group) -> None:
    """The others have all data, and the damaged server could not be started again with its disk."""
    follower = zk.followers()[0]
    before = quarantined_zxids(follower)
    leaves = (
        r"server \d serves from memory because its disk is damaged \(.*\), and joins again: server \d leaves the configuration"
    )
    with assert_no_write_lost(zk), expect_log_line(zk.region, leaves, follower):
        damage_logs(follower.root / "vol")
        force_full_check(follower)
        zk.wait_until(lambda: quarantined_zxids(follower) != before, "the damaged disk is quarantined")
        zk.wait_serving(3)


@pytest.mark.slow
@pytest.mark.parametrize("files", ["log.*", pytest.param("*", marks=pytest.mark.long)], ids=["its logs", "all its files"])
def test_a_member_whose_files_are_deleted_beneath_its_server_joins_again(zk: Group, files: str) -> None:
    """The server goes on with its open files. After its next start, it would lack writes that it has acknowledged."""
    follower = zk.followers()[0]
    leaves = r"\(its transaction log was deleted while the server ran\), and joins again: server \d leaves the configuration"
    with assert_no_write_lost(zk):
        with expect_log_line(zk.region, leaves, follower):
            for file in (follower.root / "vol/data/version-2").glob(files):
                file.unlink()
        zk.wait_serving(3)


def test_an_instance_that_the_group_takes_leaves_first(zk: Group) -> None:
    taken = zk.leader()
    with (
        assert_no_write_lost(zk),
        expect_log_line(zk.region, r"Auto Scaling is terminating this instance: server \d leaves the configuration", taken),
    ):
        new = watch_launches(zk)
        zk.region.take(taken)
        zk.wait_until(new, "a replacement is launched")
        zk.wait_serving(3)
    assert zk.region.ec2_state(taken) == "terminated"
    zk.wait_until(newest_machine(zk).answer, "the replacement serves")


@pytest.mark.slow
def test_two_zkboots_at_once_on_a_node(zk: Group) -> None:
    follower = zk.followers()[0]
    follower.freeze_zkboot()
    follower.kill_zkboot()  # a zkboot process in the middle of a turn holds the lock, even if it is frozen
    with assert_no_write_lost(zk):
        kill_server_and_wait(zk, follower)
        both = [follower.start_zkboot("recover") for _ in range(2)]
        words = [process.communicate(timeout=TIMEOUT_SECONDS)[0] for process in both]
        zk.wait_until(follower.answer, "it serves again")
    assert count_server_processes(follower) == 1
    assert sum("started with its data" in text for text in words) == 1
    assert {process.returncode for process in both} <= {0, 3}, words
    follower.thaw_zkboot()
    zk.wait_serving(3)


@pytest.mark.slow
@pytest.mark.parametrize("seconds", [600.0, pytest.param(-600.0, marks=pytest.mark.long)], ids=["ahead", "behind"])
def test_clocks_ten_minutes_off(zk: Group, seconds: float) -> None:
    """Two of three members and the new node have wrong clocks.

    AWS's clocks decide which instances are dead, which claims are old and which reports are valid.
    """
    generation = read_cluster_record(zk)["generation"]
    one, other, lost = zk.living
    for machine in (one, other):
        machine.skew_clock(seconds)
    with assert_no_write_lost(zk):
        new = watch_launches(zk)
        zk.region.lose(lost)
        zk.wait_until(new, "a replacement is launched")[0].skew_clock(seconds)
        zk.wait_serving(3)
        one.power_cut()
        other.power_cut()
        one.power_on()
        other.power_on()
        zk.wait_serving(3)
    assert_generation_created(zk, generation)
    for machine in zk.living:
        machine.set_environment(ZKBOOT_LAB_CLOCK_OFFSET=None)
