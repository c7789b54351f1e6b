"""A backup is restored without a record.

This happens in another region from the second bucket, or after everything except the backups was lost.
"""

import re
import signal
from typing import Any

import pytest

from tests.lab import ensemble
from tests.lab.backups import backup_key_prefix, newest_backup_name
from tests.lab.gray import falsify_log_entry
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.restores import CONFIRM, write_after_backup, write_and_back_up_znodes
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    assert_generation_created,
    assert_no_write_lost,
    delete_record,
    read_cluster_record,
    wait_for_log_line,
)
from tests.lab.stream_checks import list_stored_segments
from tests.lab.survivors import create_reported_ensemble, list_ledger_znodes
from tests.scenarios.copies import ADOPT_ID_FLAGS, COPY_BUCKET, COPY_REGION, create_ensemble_with_copies, terminate_all
from zkboot.backup.manifest import VERIFIED_SUFFIX
from zkboot.restore import first_record
from zkboot.zookeeper.data.session_reset import EPOCHS_PER_GENERATION

LOST = r"halted: cluster zk has no record, .*`zkboot restore --adopt-cluster-id --of \w+`"


def elsewhere(region: Region, **options: Any) -> Group:
    """Launch the cluster's group in the other region, with the copies' bucket as its own. Its nodes halt."""
    zk = region.group(3, aws_region=COPY_REGION, bucket=COPY_BUCKET, **options)
    zk.wait_until(lambda: len(zk.living) == 3, "three are launched there")
    for machine in zk.living:
        wait_for_log_line(machine, LOST, region, LONG_TIMEOUT_SECONDS)
    assert read_cluster_record(zk) == {}
    return zk


def copied(zk: Group) -> set[str]:
    """Return the names of the complete backups in the second bucket."""
    found = (
        zk.region.client("s3", COPY_REGION).list_objects_v2(Bucket=COPY_BUCKET, Prefix=backup_key_prefix(zk)).get("Contents", [])
    )
    keys = [str(item["Key"]).removeprefix(backup_key_prefix(zk)) for item in found]
    return {key.removesuffix(VERIFIED_SUFFIX) for key in keys if key.endswith(VERIFIED_SUFFIX)}


def begun_from(name: str, typed: str) -> bool:
    """Return whether the cluster goes on from this backup, and the stream after it if there is one."""
    return bool(
        re.search(rf"restored at 0x\S+( of \S+)? from backup {name}( and the stream after it)? \(", typed.splitlines()[-1])
    )


@pytest.mark.long
def test_the_last_backup_of_a_group_that_goes_to_zero_is_copied_too(region: Region) -> None:
    zk = create_ensemble_with_copies(region)
    with assert_no_write_lost(zk):
        pass
    zk.scale(0)
    zk.wait_until(lambda: not zk.living, "all have gone", LONG_TIMEOUT_SECONDS)
    assert newest_backup_name(zk) in copied(zk)
    assert region.gateway.refused == []


@pytest.mark.slow
def test_a_region_is_lost_and_its_cluster_goes_on_in_another(region: Region) -> None:
    """Only the second bucket is left, with a backup and the stream.

    The new stack uses it as its own bucket. Its nodes say what to type, and one command restores the cluster.
    """
    zk = create_ensemble_with_copies(region)
    name, held = write_and_back_up_znodes(zk)
    held, before = held | write_after_backup(zk, held), read_cluster_record(zk)
    with ensemble.client(zk.leader().address, **zk.client_options) as session:
        last = session.create("/last", include_data=True)[1].czxid
    zk.wait_until(
        lambda: any(s.last_zxid >= last for s in list_stored_segments(zk, COPY_BUCKET)), "the second bucket has all writes"
    )
    terminate_all(zk)
    there = elsewhere(region)
    typing, other, _ = there.living
    refused = typing.zkboot("restore", *CONFIRM)
    assert refused.returncode == 1 and "no cluster zk has existed here" in refused.stdout, refused.stdout
    assert "--adopt-cluster-id" in refused.stdout and read_cluster_record(there) == {}
    refused = typing.zkboot("restore", "--adopt-cluster-id", *CONFIRM, timeout=LONG_TIMEOUT_SECONDS)
    assert refused.returncode == 2 and "Add --rehearsal" in refused.stdout and read_cluster_record(there) == {}, refused.stdout
    done = typing.zkboot("restore", *ADOPT_ID_FLAGS, timeout=LONG_TIMEOUT_SECONDS)
    assert done.returncode == 0 and begun_from(name, done.stdout), done.stdout
    again = other.zkboot("restore", "--of", before["cluster_id"], *ADOPT_ID_FLAGS)
    assert again.returncode == 1 and "if it has been restored already" in again.stdout, again.stdout
    there.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(there, before["generation"] + 1)
    assert (
        read_cluster_record(there)["cluster_id"] != before["cluster_id"]
        and read_cluster_record(there)["scope"]["region"] == COPY_REGION
    )
    assert read_cluster_record(there)["zk_epoch"] > first_record.MAX_UNSEEN_GENERATIONS * EPOCHS_PER_GENERATION
    assert held <= list_ledger_znodes(there)
    goes_on_being_backed_up(there, name)
    assert region.gateway.refused == []


@pytest.mark.long
def test_a_restore_of_another_cluster_whose_digests_do_not_match_goes_on_and_marks_it(region: Region) -> None:
    zk = create_ensemble_with_copies(region)
    with ensemble.client(zk.leader().address, **zk.client_options) as session:
        session.create("/precious", b"the truth")
    (_, held), source = write_and_back_up_znodes(zk), read_cluster_record(zk)["cluster_id"]
    terminate_all(zk)
    there = elsewhere(region)
    seed = there.living[0]
    typed = standing(there, seed, "before:build:pause")
    falsify_log_entry(seed.root / "vol/data", b"the truth")
    seed.stop_at_step()
    seed.thaw_zkboot()
    said = typed.communicate(timeout=LONG_TIMEOUT_SECONDS)[0]
    assert typed.returncode == 0 and "does not match its digests" in said, said
    there.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert held <= list_ledger_znodes(there)
    assert region.client("s3", COPY_REGION).head_object(Bucket=COPY_BUCKET, Key=f"{backup_key_prefix(there)}{source}.moved.json")


def goes_on_being_backed_up(zk: Group, name: str) -> None:
    """Check that the cluster's new backups go to the bucket of the copies."""
    done = zk.living[0].zkboot("backup", timeout=LONG_TIMEOUT_SECONDS)
    assert done.returncode == 0 and newest_backup_name(zk) > name, done.stdout


@pytest.mark.long
def test_all_is_gone_but_the_backups_and_the_parameter(region: Region) -> None:
    """The record is deleted while a member still holds data, so the operator must put the record back.

    Once no member holds data, the backup starts the cluster again.
    """
    zk = create_reported_ensemble(region, 3)
    name, held = write_and_back_up_znodes(zk)
    before = read_cluster_record(zk)
    first, second, third = zk.living
    serving = "an ensemble serves, and its members will write the record again"
    for machine in zk.living:  # otherwise one of them writes the record again at once
        machine.freeze_zkboot()
        machine.kill_zkboot()
    delete_record(zk)
    refused = third.zkboot("restore", *CONFIRM)
    assert refused.returncode == 1 and serving in refused.stdout and "nothing was done" in refused.stdout, refused.stdout
    for machine in (first, second):
        machine.power_cut()
    refused = third.zkboot("restore", *CONFIRM)
    assert refused.returncode == 1 and "this node's disk is not empty (data)" in refused.stdout, refused.stdout
    for machine in (second, third):
        region.lose(machine)
    zk.wait_until(lambda: len(zk.living) == 3, "two are launched in their place", LONG_TIMEOUT_SECONDS)
    new = zk.living[-1]
    wait_for_log_line(new, LOST, region, LONG_TIMEOUT_SECONDS)
    refused = new.zkboot("restore", *CONFIRM)
    assert refused.returncode == 1 and f"{first.instance_id} (data) may have data of the cluster" in refused.stdout, (
        refused.stdout
    )
    assert read_cluster_record(zk) == {}
    region.lose(first)
    zk.wait_until(lambda: len(zk.living) == 3, "the last one is replaced", LONG_TIMEOUT_SECONDS)
    for machine in zk.living:
        wait_for_log_line(machine, LOST, region, LONG_TIMEOUT_SECONDS)
    done = zk.living[0].zkboot("restore", *CONFIRM, timeout=LONG_TIMEOUT_SECONDS)
    assert done.returncode == 0 and begun_from(name, done.stdout), done.stdout
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, before["generation"] + 1)
    assert read_cluster_record(zk)["cluster_id"] == before["cluster_id"] and held <= list_ledger_znodes(zk)


@pytest.mark.long
def test_of_two_that_begin_at_once_one_wins_and_the_other_says_so(region: Region) -> None:
    zk = create_ensemble_with_copies(region)
    name, held = write_and_back_up_znodes(zk)
    terminate_all(zk)
    there = elsewhere(region)
    two = there.living[:2]
    typed = [standing(there, machine, "before:report joining:pause") for machine in two]
    for machine in two:
        machine.set_environment(ZKBOOT_LAB_STEP=None)

    def ended() -> bool:
        for machine in two:
            machine.thaw_zkboot()
        return all(process.poll() is not None for process in typed)

    there.wait_until(ended, "both have ended", LONG_TIMEOUT_SECONDS)
    said = [(process.returncode, process.communicate(timeout=LONG_TIMEOUT_SECONDS)[0]) for process in typed]
    (_, winner), (_, loser) = sorted(said)
    assert sorted(code for code, _ in said) == [0, 1] and begun_from(name, winner), said
    assert "another node has just written the record: nothing was done" in loser, loser
    there.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(there, 2)
    assert held <= list_ledger_znodes(there)


def standing(zk: Group, machine: Machine, order: str) -> Any:
    """Type a restore on this machine, and return its process once it is stopped at the step."""
    machine.stop_at_step(order)
    process = machine.start_zkboot("restore", *ADOPT_ID_FLAGS)
    zk.wait_until(lambda: machine.stopped_at_step, f"{machine} stands still {order}", LONG_TIMEOUT_SECONDS)
    return process


BEGINNING = ("report joining", "begin")


@pytest.mark.long
@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize("step", BEGINNING)
def test_a_beginning_is_killed_and_typed_again(region: Region, step: str, when: str) -> None:
    zk = create_ensemble_with_copies(region)
    _, held = write_and_back_up_znodes(zk)
    terminate_all(zk)
    there = elsewhere(region)
    typing = there.living[0]
    typing.stop_at_step(f"{when}:{step}:kill")
    killed = typing.zkboot("restore", *ADOPT_ID_FLAGS, timeout=LONG_TIMEOUT_SECONDS)
    assert killed.returncode == -signal.SIGKILL, killed.stdout
    typing.set_environment(ZKBOOT_LAB_STEP=None)
    again = typing.zkboot("restore", "--of", read_cluster_record(zk)["cluster_id"], *ADOPT_ID_FLAGS, timeout=LONG_TIMEOUT_SECONDS)
    # If the command was killed right after it had written the record, the timer finishes the restore, and may have done so
    # already.
    finished = again.returncode == 1 and "an ensemble of generation 2 serves" in again.stdout
    assert again.returncode == 0 or (finished and (when, step) == ("after", "begin")), again.stdout
    there.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(there, 2)
    assert held <= list_ledger_znodes(there)
