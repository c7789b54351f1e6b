"""A majority is lost for good, and the survivor with the newest data continues.

The data of every survivor is kept, and nothing is created over it. If a story must lose no write, it first cuts the power of the
machines with less data, one by one, while writes are acknowledged.
"""

import pytest

from tests.lab import stories
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.story import (
    LONG,
    created_once,
    every_write_kept,
    hear,
    hide_disk,
    looked_again,
    nobody_serves,
    record,
    reports,
    return_disk,
    says,
)
from tests.lab.survivors import archived, end, ensemble_of, only_on, replaced
from tests.tools.crash.damage import damage


def test_a_majority_is_terminated(zk: Group) -> None:
    stories.a_majority_is_terminated(zk)


@pytest.mark.long
def test_a_survivors_disk_is_damaged_beneath_its_running_server(zk: Group) -> None:
    """The damaged server can no longer lead or vote, but goes on running. The others do not wait for it."""
    lost, rotten, whole = zk.living
    generation = record(zk)["generation"]
    with every_write_kept(zk) as ledger:
        lost.power_cut()
        ledger.wait_writing()
        damage(rotten)
        end(zk.region, [lost])
        with says(zk.region, r"stopped this node's server: its disk is damaged \(\S+/log\.", rotten, deadline=LONG):
            whole.power_cut()
            whole.power_on()
        replaced(zk, 3, generation + 1)


@pytest.mark.long
def test_a_majority_is_stopped_not_terminated(zk: Group) -> None:
    """The stopped members may come back, so nothing is changed."""
    staying, *off = zk.living
    before, aside = record(zk), archived(staying)
    with every_write_kept(zk):
        with says(zk.region, r"waiting for an election: 3 of 3 voters can still vote", staying):
            for machine in off:
                machine.power_cut()
        looked_again(zk.region, staying)
        assert record(zk) == before and archived(staying) == aside
        for machine in off:
            machine.power_on()
        zk.wait_serving(3)
    assert record(zk)["generation"] == before["generation"]


@pytest.mark.slow
def test_all_disks_are_wiped_at_once_without_a_backup(region: Region) -> None:
    zk = ensemble_of(region, 3)
    machines, before = zk.living, record(zk)
    for machine in machines:
        machine.power_cut()
        machine.wipe_disk()
    for machine in machines:
        machine.power_on()
    for machine in machines:
        said = hear(machine, r"halted: too few voters of cluster zk remain .*`zkboot create --accept-data-loss`", region)
        assert all(f"{m.instance_id} reports an empty disk" in said for m in machines), "it says who holds what"
    assert nobody_serves(zk) and record(zk) == before


@pytest.mark.long
def test_a_leftover_proposal_names_dead_members(zk: Group) -> None:
    survivor, *gone = zk.living
    generation = record(zk)["generation"]
    with every_write_kept(zk) as ledger:
        only_on(ledger, zk.region, gone)
        survivor.power_cut()
        end(zk.region, gone)
        leave_proposal(survivor, gone)
        survivor.power_on()
        ledger.wait_writing(LONG)
        replaced(zk, 3, generation + 1)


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
    generation = record(zk)["generation"]
    with every_write_kept(zk):
        for one in zk.living:
            one.power_cut()
        hide_disk(machine)
        machine.power_on()
        zk.wait_until(lambda: reports(zk)[machine.instance_id]["holds"] == "empty", "it promises to stay stopped", LONG)
        machine.power_cut()
        return_disk(machine)
        with zk.region.aws_outage(machine):
            with says(zk.region, r"waiting: ", machine):
                machine.power_on()
            assert not machine.server_pid
            with says(zk.region, r"waiting: ", machine):
                pass
            assert not machine.server_pid
        third.power_on()
        off[1].power_on()
        zk.wait_serving(3, LONG)
    created_once(zk, generation)
