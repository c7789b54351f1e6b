"""All data is lost, and zkboot restores a backup by itself. If a choice is needed, it halts for the operator."""

import re
from contextlib import nullcontext
from typing import Any

import pytest

from tests.lab import shared_scenarios
from tests.lab.backups import TARBALL_SUFFIX, newest_backup_name
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.restores import CONFIRM, ensure_current_backup, lose_all_disks, write_after_backup, write_and_back_up_znodes
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    assert_generation_created,
    assert_no_write_lost,
    read_cluster_record,
    wait_for_log_line,
)
from tests.lab.settings import ALLOW_LOSS, NO_AUTO_RESTORE
from tests.lab.survivors import answer_halt, create_reported_ensemble, list_ledger_znodes
from tests.tools.apps.lab import applications_stay_correct

SLOW_MIB = 12  # a slow bucket sends an eighth of a MiB a second


def test_all_instances_are_terminated_and_no_write_is_lost(zk: Group) -> None:
    shared_scenarios.all_are_terminated(zk)


@pytest.mark.slow
def test_after_all_disks_are_lost_nothing_serves_until_an_operator_types_one_command(zk: Group) -> None:
    generation = read_cluster_record(zk)["generation"]
    _, held = write_and_back_up_znodes(zk)
    for machine in zk.living:
        zk.region.lose(machine)
    assert answer_halt(zk).startswith("restore")
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, generation + 1)
    assert held <= list_ledger_znodes(zk)


@pytest.mark.parametrize("loss", [pytest.param("disks", marks=pytest.mark.long), "machines"])
def test_all_is_lost_and_a_backup_is_restored_unasked(lossy_zk: Group, loss: str) -> None:
    zk = lossy_zk
    generation, refused = read_cluster_record(zk)["generation"], list(zk.region.gateway.refused)
    with applications_stay_correct(zk) if loss == "disks" else nullcontext():  # the demo judges lost machines
        _, held = write_and_back_up_znodes(zk)
        if loss == "disks":
            lose_all_disks(zk)
        else:
            for machine in zk.living:
                zk.region.lose(machine)
        with assert_no_write_lost(zk):
            zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, generation + 1)
    assert held <= list_ledger_znodes(zk)
    assert zk.region.gateway.refused == refused


@pytest.mark.long
def test_a_restore_that_takes_longer_than_the_group_waits_keeps_it_waiting(region: Region) -> None:
    """The downloading seed and the nodes that wait for it extend the group's waiting time again and again."""
    zk = create_reported_ensemble(region, 3, settings=ALLOW_LOSS)
    _, held = write_and_back_up_znodes(zk, more=SLOW_MIB)
    with region.slow(TARBALL_SUFFIX) as slow:
        for machine in zk.living:
            region.lose(machine)
        zk.wait_until(
            lambda: slow.met and read_cluster_record(zk)["state"] == "restoring",
            "the backup is being downloaded",
            LONG_TIMEOUT_SECONDS,
        )
        launched = zk.living
        before = {machine: kept(region, machine) for machine in launched}
        zk.wait_until(
            lambda: all(kept(region, machine) > before[machine] + 1 for machine in launched),
            "all keep the group waiting",
            LONG_TIMEOUT_SECONDS,
        )
        assert not read_cluster_record(zk)["started"] and slow.met == 1, "the download was over before it was waited for"
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert zk.living == launched
    assert_generation_created(zk, 2)
    assert held <= list_ledger_znodes(zk)


@pytest.mark.long
def test_a_last_backup_that_takes_longer_than_the_group_waits_keeps_it_waiting(region: Region) -> None:
    """The desired capacity is 0, and the last instance is still uploading its data."""
    zk = create_reported_ensemble(region, 1)
    _, held = write_and_back_up_znodes(zk, more=SLOW_MIB)
    more = write_after_backup(zk, held)
    (last,) = zk.living
    with region.slow(TARBALL_SUFFIX) as slow:
        zk.scale(0)
        zk.wait_until(lambda: slow.met, "the last backup is read back", LONG_TIMEOUT_SECONDS)
        before = kept(region, last)
        zk.wait_until(lambda: kept(region, last) > before + 1, "it keeps the group waiting", LONG_TIMEOUT_SECONDS)
    zk.wait_until(lambda: not zk.living, "it is gone", LONG_TIMEOUT_SECONDS)
    assert last.said("the server is stopped, a last backup is made, then termination continues")
    zk.scale(3)
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert held | more <= list_ledger_znodes(zk)


def kept(region: Region, machine: Machine) -> int:
    return region.calls(machine).get("autoscaling:RecordLifecycleActionHeartbeat", 0)


@pytest.mark.long
def test_the_bucket_denies_in_the_middle_of_a_restore(region: Region) -> None:
    """A backup that cannot be read is not a damaged backup.

    The seed waits, names the missing permission, and continues by itself.
    """
    zk = create_reported_ensemble(region, 3, settings=ALLOW_LOSS)
    _, held = write_and_back_up_znodes(zk, more=SLOW_MIB)
    with region.slow(TARBALL_SUFFIX) as slow:
        lose_all_disks(zk)
        zk.wait_until(lambda: slow.met, "the backup is being downloaded", LONG_TIMEOUT_SECONDS)
        seed = region.machine(read_cluster_record(zk)["seed"])
        seed.kill_zkboot()
        with region.deny("s3:GetObject", seed):
            wait_for_log_line(
                seed, r"waiting: .*s3:GetObject.*AccessDenied|AccessDenied.*s3:GetObject", region, LONG_TIMEOUT_SECONDS
            )
            assert read_cluster_record(zk)["source"] and not read_cluster_record(zk)["started"]
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 2)
    assert held <= list_ledger_znodes(zk)


def behind_the_backup(region: Region, **options: Any) -> tuple[Group, Machine, str, set[str]]:
    """Leave only a member that was off while the others wrote and made a backup.

    Returns the group, the member, the backup's name, and the znodes in the backup.
    """
    zk = create_reported_ensemble(region, 3, **options)
    behind, *others = zk.living
    behind.power_cut()
    with assert_no_write_lost(zk):
        pass
    there = list_ledger_znodes(zk)
    ensure_current_backup(zk, others[0])
    region.no_capacity("a", "b", "c")
    for machine in others:
        region.lose(machine)
    behind.power_on()
    return zk, behind, newest_backup_name(zk), there


@pytest.mark.long
def test_a_survivor_older_than_the_backup_asks_a_person_and_says_which_is_newer(region: Region) -> None:
    zk, behind, name, there = behind_the_backup(region, settings=NO_AUTO_RESTORE)
    line = wait_for_log_line(behind, r"halted: too few voters", region, LONG_TIMEOUT_SECONDS)
    assert re.search(rf"`zkboot reseed` on {behind.instance_id} continues from its data", line), line
    # The advice names no backup if the stream has a later transaction, such as the end of a session.
    advice = re.search(rf"`zkboot (restore( {name})?)` goes back to 0x\w+, \d+ s old, newer than the data of every member", line)
    assert advice, line
    region.no_capacity()
    done = behind.zkboot(*advice[1].split(), *CONFIRM, timeout=LONG_TIMEOUT_SECONDS)
    assert done.returncode == 0, done.stdout
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 2)
    assert there <= list_ledger_znodes(zk)
