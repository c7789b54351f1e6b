"""A backup is restored without a record.

This happens in another region from the second bucket, or after everything except the backups was lost.
"""

import re
import signal
from typing import Any

import pytest

from tests.lab import ensemble
from tests.lab.backups import newest, prefix
from tests.lab.gray import falsify
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.restores import CONFIRM, backed_up, given_up
from tests.lab.story import LONG, created_once, delete_record, every_write_kept, hear, record
from tests.lab.streamed import stored
from tests.lab.survivors import ensemble_of, written
from tests.scenarios.copies import ADOPTED, COPIES, THERE, lost, with_copies
from zkboot.backup.manifest import VERIFIED_SUFFIX
from zkboot.restore import first_record
from zkboot.zookeeper.data.session_reset import EPOCHS_PER_GENERATION

LOST = r"halted: cluster zk has no record, .*`zkboot restore --adopt-cluster-id` on one node: it continues from the newest backup"


def elsewhere(region: Region, **options: Any) -> Group:
    """Launch the cluster's group in the other region, with the copies' bucket as its own. Its nodes halt."""
    zk = region.group(3, aws_region=THERE, bucket=COPIES, **options)
    zk.wait_until(lambda: len(zk.living) == 3, "three are launched there")
    for machine in zk.living:
        hear(machine, LOST, region, LONG)
    assert record(zk) == {}
    return zk


def copied(zk: Group) -> set[str]:
    """Return the names of the complete backups in the second bucket."""
    found = zk.region.client("s3", THERE).list_objects_v2(Bucket=COPIES, Prefix=prefix(zk)).get("Contents", [])
    keys = [str(item["Key"]).removeprefix(prefix(zk)) for item in found]
    return {key.removesuffix(VERIFIED_SUFFIX) for key in keys if key.endswith(VERIFIED_SUFFIX)}


def begun_from(name: str, typed: str) -> bool:
    """Return whether the cluster goes on from this backup, and the stream after it if there is one."""
    return bool(
        re.search(rf"restored at 0x\S+( of \S+)? from backup {name}( and the stream after it)? \(", typed.splitlines()[-1])
    )


@pytest.mark.long
def test_the_last_backup_of_a_group_that_goes_to_zero_is_copied_too(region: Region) -> None:
    zk = with_copies(region)
    with every_write_kept(zk):
        pass
    zk.scale(0)
    zk.wait_until(lambda: not zk.living, "all have gone", LONG)
    assert newest(zk) in copied(zk)
    assert region.gateway.refused == []


@pytest.mark.slow
def test_a_region_is_lost_and_its_cluster_goes_on_in_another(region: Region) -> None:
    """Only the second bucket is left, with a backup and the stream.

    The new stack uses it as its own bucket. Its nodes say what to type, and one command restores the cluster.
    """
    zk = with_copies(region)
    name, held = backed_up(zk)
    held, before = held | given_up(zk, held), record(zk)
    with ensemble.client(zk.leader().address, **zk.client_options) as session:
        last = session.create("/last", include_data=True)[1].czxid
    zk.wait_until(lambda: any(s.last_zxid >= last for s in stored(zk, COPIES)), "the second bucket has all writes")
    lost(zk)
    there = elsewhere(region)
    typing, other, _ = there.living
    refused = typing.zkboot("restore", *CONFIRM)
    assert refused.returncode == 1 and "no cluster zk has existed here" in refused.stdout, refused.stdout
    assert "--adopt-cluster-id" in refused.stdout and record(there) == {}
    done = typing.zkboot("restore", *ADOPTED, timeout=LONG)
    assert done.returncode == 0 and begun_from(name, done.stdout), done.stdout
    again = other.zkboot("restore", "--of", before["cluster_id"], *ADOPTED)
    assert again.returncode == 1 and "To replace it anyway, add --replace-live" in again.stdout, again.stdout
    there.wait_serving(3, LONG)
    created_once(there, before["generation"] + 1)
    assert record(there)["cluster_id"] != before["cluster_id"] and record(there)["scope"]["region"] == THERE
    assert record(there)["zk_epoch"] > first_record.MAX_UNSEEN_GENERATIONS * EPOCHS_PER_GENERATION
    assert held <= written(there)
    goes_on_being_backed_up(there, name)
    assert region.gateway.refused == []


@pytest.mark.long
def test_a_restore_of_another_cluster_whose_digests_do_not_match_goes_on_and_marks_it(region: Region) -> None:
    zk = with_copies(region)
    with ensemble.client(zk.leader().address, **zk.client_options) as session:
        session.create("/precious", b"the truth")
    (_, held), source = backed_up(zk), record(zk)["cluster_id"]
    lost(zk)
    there = elsewhere(region)
    seed = there.living[0]
    typed = standing(there, seed, "before:build:pause")
    falsify(seed.root / "vol/data", b"the truth")
    seed.stop_at_step()
    seed.thaw_zkboot()
    said = typed.communicate(timeout=LONG)[0]
    assert typed.returncode == 0 and "does not match its digests" in said, said
    there.wait_serving(3, LONG)
    assert held <= written(there)
    assert region.client("s3", THERE).head_object(Bucket=COPIES, Key=f"{prefix(there)}{source}.moved.json")


def goes_on_being_backed_up(zk: Group, name: str) -> None:
    """Check that the cluster's new backups go to the bucket of the copies."""
    done = zk.living[0].zkboot("backup", timeout=LONG)
    assert done.returncode == 0 and newest(zk) > name, done.stdout


@pytest.mark.long
def test_all_is_gone_but_the_backups_and_the_parameter(region: Region) -> None:
    """The record is deleted while a member still holds data, so the operator must put the record back.

    Once no member holds data, the backup starts the cluster again.
    """
    zk = ensemble_of(region, 3)
    name, held = backed_up(zk)
    before = record(zk)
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
    zk.wait_until(lambda: len(zk.living) == 3, "two are launched in their place", LONG)
    new = zk.living[-1]
    hear(new, LOST, region, LONG)
    refused = new.zkboot("restore", *CONFIRM)
    assert refused.returncode == 1 and f"{first.instance_id} (data) may have data of the cluster" in refused.stdout, (
        refused.stdout
    )
    assert record(zk) == {}
    region.lose(first)
    zk.wait_until(lambda: len(zk.living) == 3, "the last one is replaced", LONG)
    for machine in zk.living:
        hear(machine, LOST, region, LONG)
    done = zk.living[0].zkboot("restore", *CONFIRM, timeout=LONG)
    assert done.returncode == 0 and begun_from(name, done.stdout), done.stdout
    zk.wait_serving(3, LONG)
    created_once(zk, before["generation"] + 1)
    assert record(zk)["cluster_id"] == before["cluster_id"] and held <= written(zk)


@pytest.mark.long
def test_of_two_that_begin_at_once_one_wins_and_the_other_says_so(region: Region) -> None:
    zk = with_copies(region)
    name, held = backed_up(zk)
    lost(zk)
    there = elsewhere(region)
    two = there.living[:2]
    typed = [standing(there, machine, "before:report joining:pause") for machine in two]
    for machine in two:
        machine.set_environment(ZKBOOT_LAB_STEP=None)

    def ended() -> bool:
        for machine in two:
            machine.thaw_zkboot()
        return all(process.poll() is not None for process in typed)

    there.wait_until(ended, "both have ended", LONG)
    said = [(process.returncode, process.communicate(timeout=LONG)[0]) for process in typed]
    (_, winner), (_, loser) = sorted(said)
    assert sorted(code for code, _ in said) == [0, 1] and begun_from(name, winner), said
    assert "another node has just written the record: nothing was done" in loser, loser
    there.wait_serving(3, LONG)
    created_once(there, 2)
    assert held <= written(there)


def standing(zk: Group, machine: Machine, order: str) -> Any:
    """Type a restore on this machine, and return its process once it is stopped at the step."""
    machine.stop_at_step(order)
    process = machine.start_zkboot("restore", *ADOPTED)
    zk.wait_until(lambda: machine.stopped_at_step, f"{machine} stands still {order}", LONG)
    return process


BEGINNING = ("report joining", "begin")


@pytest.mark.long
@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize("step", BEGINNING)
def test_a_beginning_is_killed_and_typed_again(region: Region, step: str, when: str) -> None:
    zk = with_copies(region)
    _, held = backed_up(zk)
    lost(zk)
    there = elsewhere(region)
    typing = there.living[0]
    typing.stop_at_step(f"{when}:{step}:kill")
    killed = typing.zkboot("restore", *ADOPTED, timeout=LONG)
    assert killed.returncode == -signal.SIGKILL, killed.stdout
    typing.set_environment(ZKBOOT_LAB_STEP=None)
    again = typing.zkboot("restore", "--of", record(zk)["cluster_id"], *ADOPTED, timeout=LONG)
    # If the command was killed right after it had written the record, the timer finishes the restore, and may have done so
    # already.
    finished = again.returncode == 1 and "an ensemble of generation 2 serves" in again.stdout
    assert again.returncode == 0 or (finished and (when, step) == ("after", "begin")), again.stdout
    there.wait_serving(3, LONG)
    created_once(there, 2)
    assert held <= written(there)
