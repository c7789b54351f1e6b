"""A majority is lost for good, and the survivor with the newest data continues.

The data of every survivor is kept, and nothing is created over it. If a story must lose no write, it first cuts the power of the
machines with less data, one by one, while writes are acknowledged.
"""

import pytest

from tests.lab import ensemble, shared_scenarios
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    assert_generation_created,
    assert_no_write_lost,
    expect_log_line,
    hide_disk,
    nobody_serves,
    read_cluster_record,
    read_reports,
    return_disk,
    wait_for_full_check,
    wait_for_log_line,
)
from tests.lab.settings import ALLOW_LOSS
from tests.lab.survivors import (
    RESEED_LOG_PATTERN,
    create_reported_ensemble,
    cut_power_one_by_one,
    have_all_reported,
    quarantined_zxids,
    terminate_without_replacement,
    wait_for_replacements,
    wait_for_reseed_summary,
)
from tests.tools.crash.damage import damage


def test_a_majority_is_terminated(zk: Group) -> None:
    shared_scenarios.a_majority_is_terminated(zk)


@pytest.mark.slow
def test_the_survivor_reseeds_by_itself_if_a_loss_is_allowed(lossy_zk: Group) -> None:
    zk = lossy_zk
    survivor, *gone = zk.living
    generation = read_cluster_record(zk)["generation"]
    zk.wait_until(lambda: have_all_reported(zk, zk.living), "each has reported its data")
    with assert_no_write_lost(zk) as ledger, ledger.event("majority terminated"):
        cut_power_one_by_one(ledger, zk.region, gone)
        with expect_log_line(zk.region, RESEED_LOG_PATTERN, survivor):
            terminate_without_replacement(zk.region, gone)
        ledger.wait_writing(LONG_TIMEOUT_SECONDS)
        wait_for_replacements(zk, 3, generation + 1)
    reseed = wait_for_reseed_summary(survivor, zk.region)
    assert reseed.others.keys() == {machine.instance_id for machine in gone}, "the sentence names who is lost"
    assert all(how.startswith("is terminated, last reported 0x") for how in reseed.others.values()), reseed


@pytest.mark.long
def test_a_survivors_disk_is_damaged_beneath_its_running_server(region: Region) -> None:
    """The damaged server can no longer lead or vote, but goes on running. The others do not wait for it.

    It reads its files up to the damage, again and again. With a few megabytes before the damage, that looks like progress.
    """
    zk = create_reported_ensemble(region, 3, settings=ALLOW_LOSS)
    lost, rotten, whole = zk.living
    with ensemble.client(rotten.address) as session:
        for _ in range(3):
            session.create("/large-", bytes(900_000), sequence=True)
    rotten.power_cut()  # its next start begins a new log
    rotten.power_on()
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    generation = read_cluster_record(zk)["generation"]
    with assert_no_write_lost(zk) as ledger:
        lost.power_cut()
        ledger.wait_writing()
        damage(rotten)
        terminate_without_replacement(region, [lost])
        with expect_log_line(
            region, r"stopped this node's server: its disk is damaged \(\S+/log\.", rotten, deadline=LONG_TIMEOUT_SECONDS
        ):
            whole.power_cut()
            whole.power_on()
        wait_for_replacements(zk, 3, generation + 1)


@pytest.mark.long
def test_a_majority_is_stopped_not_terminated(lossy_zk: Group) -> None:
    """The stopped members may come back, so nothing is changed."""
    zk = lossy_zk
    staying, *off = zk.living
    before, aside = read_cluster_record(zk), quarantined_zxids(staying)
    with assert_no_write_lost(zk):
        with expect_log_line(zk.region, r"waiting for an election: no report comes from .*needs 2 of 3 voters", staying):
            for machine in off:
                machine.power_cut()
        wait_for_full_check(zk.region, staying)
        assert read_cluster_record(zk) == before and quarantined_zxids(staying) == aside
        for machine in off:
            machine.power_on()
        zk.wait_serving(3)
    assert read_cluster_record(zk)["generation"] == before["generation"]


@pytest.mark.slow
def test_all_disks_are_wiped_at_once_without_a_backup(region: Region) -> None:
    zk = create_reported_ensemble(region, 3, settings=ALLOW_LOSS)
    machines, before = zk.living, read_cluster_record(zk)
    for machine in machines:
        machine.power_cut()
        machine.wipe_disk()
    for machine in machines:
        machine.power_on()
    for machine in machines:
        said = wait_for_log_line(
            machine, r"halted: too few voters of cluster zk remain .*`zkboot create --accept-data-loss`", region
        )
        assert all(f"{m.instance_id} reports an empty disk" in said for m in machines), "it says who holds what"
    assert nobody_serves(zk) and read_cluster_record(zk) == before


@pytest.mark.long
def test_a_leftover_proposal_names_dead_members(lossy_zk: Group) -> None:
    zk = lossy_zk
    survivor, *gone = zk.living
    generation = read_cluster_record(zk)["generation"]
    with assert_no_write_lost(zk) as ledger:
        cut_power_one_by_one(ledger, zk.region, gone)
        survivor.power_cut()
        terminate_without_replacement(zk.region, gone)
        leave_proposal(survivor, gone)
        survivor.power_on()
        ledger.wait_writing(LONG_TIMEOUT_SECONDS)
        wait_for_replacements(zk, 3, generation + 1)


def leave_proposal(machine: Machine, others: list[Machine]) -> None:
    """Leave an uncommitted configuration of this member and the others on the disk, as a server leaves it."""
    addresses = [machine.address, *(other.address for other in others)]
    lines = [f"server.{100 + i}={a}:2888:3888:participant;{a}:2181" for i, a in enumerate(addresses)]
    folder = machine.root / "etc/zookeeper"
    (folder / "zoo.cfg.dynamic.next").write_text("\n".join([*lines, "version=7fff00000000"]) + "\n")


@pytest.mark.long  # a clause of the simulation has the promise too
def test_a_disk_promised_empty_comes_back_while_aws_is_out(zk: Group) -> None:
    """The promise on the root disk keeps the server stopped until the record's revision was raised."""
    third, *off = zk.living
    machine = off[0]
    generation = read_cluster_record(zk)["generation"]
    with assert_no_write_lost(zk):
        for one in zk.living:
            one.power_cut()
        hide_disk(machine)
        machine.power_on()
        zk.wait_until(
            lambda: read_reports(zk)[machine.instance_id]["holds"] == "empty", "it promises to stay stopped", LONG_TIMEOUT_SECONDS
        )
        machine.power_cut()
        return_disk(machine)
        with zk.region.aws_outage(machine):
            with expect_log_line(zk.region, r"waiting: ", machine):
                machine.power_on()
            assert not machine.server_pid
            with expect_log_line(zk.region, r"waiting: ", machine):
                pass
            assert not machine.server_pid
        third.power_on()
        off[1].power_on()
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, generation)
