"""The node that becomes the seed after a lost majority.

Only the node with the newest data may do so, in the order of an election (epoch, zxid).
"""

import pytest

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import read_cluster_record, wait_for_log_line
from tests.lab.settings import ALLOW_LOSS
from tests.lab.survivors import (
    assert_earlier_writes_kept,
    count_reseeds,
    create_reported_ensemble,
    quarantined_zxids,
    terminate_without_replacement,
    wait_for_replacements,
    wait_for_reseed_summary,
)
from zkboot.zxids import epoch_of

NOBODY_ELSES = "/on-one-disk-alone"


@pytest.mark.long
def test_the_higher_epoch_is_chosen_over_the_higher_zxid(region: Region) -> None:
    """One survivor was the leader and logged a write that no other member has.

    The other survivor took part in the next election.
    """
    zk = create_reported_ensemble(region, 5, settings=ALLOW_LOSS)
    leader, followers = zk.leader(), zk.followers()
    with assert_earlier_writes_kept(zk):
        write_on_one_alone(zk, leader, followers)
        newer, gone = elect_again(zk, followers, epoch(leader))
        terminate_without_replacement(region, gone)
        for machine in (leader, newer):
            machine.set_environment(ZKBOOT_LAB_STEP=None)
            machine.power_on()
        told = wait_for_reseed_summary(newer, region)
        assert told.reported(leader) > told.zxid, "the other one's last transaction is the later one"
        assert told.epoch > epoch_of(told.zxid) == epoch_of(told.reported(leader))
        assert all("is terminated, last reported 0x" in told.others[machine.instance_id] for machine in gone)
        wait_for_replacements(zk, 5, 2)
    assert not count_reseeds(leader) and read_cluster_record(zk)["seed"] == newer.instance_id
    assert told.reported(leader) in quarantined_zxids(leader).values(), "what nobody was told of is kept aside"
    with ensemble.client(newer.address) as session:
        assert not session.exists(NOBODY_ELSES)


def write_on_one_alone(zk: Group, leader: Machine, followers: list[Machine]) -> None:
    """Freeze the followers while the leader logs a write.

    Then cut the power of all machines before the followers have read the write.
    """
    with ensemble.client(leader.address) as session:
        for machine in followers:
            machine.freeze_server()
        session.create_async(NOBODY_ELSES)
        logs = leader.root / "vol/data/version-2"
        zk.wait_until(lambda: any(NOBODY_ELSES.encode() in log.read_bytes() for log in logs.glob("log.*")), "it is logged")
        for machine in (leader, *followers):
            machine.power_cut()


def elect_again(zk: Group, machines: list[Machine], before: int) -> tuple[Machine, list[Machine]]:
    """Let the machines elect a new leader, and cut their power before a write in the new epoch.

    Returns a machine that is in this epoch, and the others. Each zkboot process pauses after the start of its server. Otherwise
    it would open a session, which is a transaction.
    """
    for machine in machines:
        machine.stop_at_step("after:start:pause")
        machine.power_on()
    zk.wait_until(lambda: any(epoch(machine) > before for machine in machines), "one is in the new epoch")
    for machine in machines:
        machine.power_cut()
    newer = next(machine for machine in machines if epoch(machine) > before)
    return newer, [machine for machine in machines if machine is not newer]


def epoch(machine: Machine) -> int:
    return int((machine.root / "vol/data/version-2/currentEpoch").read_text())


@pytest.mark.long
def test_of_two_equal_survivors_one_seeds(region: Region) -> None:
    zk = create_reported_ensemble(region, 5, settings=ALLOW_LOSS)
    gone, survivors = zk.living[:3], zk.living[3:]
    seed, left = sorted(survivors, key=lambda machine: machine.instance_id)  # of equal data, the lowest id seeds
    with assert_earlier_writes_kept(zk):
        for machine in zk.living:
            machine.freeze_zkboot()  # zkboot would open a session, which is a transaction
        for machine in zk.living:
            machine.power_cut()
        terminate_without_replacement(region, gone)
        # A report counts only for a node that had found the majority lost before, and the seed withdraws its report as it begins.
        left.power_on()
        wait_for_log_line(left, rf"reports are missing from .*{seed.instance_id}", region)
        seed.stop_at_step("before:report joining:pause")
        seed.power_on()
        region.wait_until(lambda: seed.stopped_at_step, "the seed is about to withdraw its report")
        choice = wait_for_log_line(left, rf"waiting: .*{seed.instance_id} has the newest data, .* on its disk, and", region)
        seed.thaw_zkboot()
        told = wait_for_reseed_summary(seed, region)
        assert told.reported(left) == told.zxid, "they hold the same"
        assert f"has the newest data, {told.zxid:#x} of epoch {told.epoch} on its disk" in choice
        wait_for_replacements(zk, 5, 2)
    assert count_reseeds(seed) == 1 and not count_reseeds(left)
    # The survivor's server may follow the seed before the next cycle stops it, and then has the seed's first transaction too.
    (quarantined_zxid,) = quarantined_zxids(left).values()
    assert quarantined_zxid == told.zxid or epoch_of(quarantined_zxid) > told.epoch
