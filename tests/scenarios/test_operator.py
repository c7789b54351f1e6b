"""The operator commands. Each asks for the cluster's name, works through the intent in the record, and can be canceled."""

from subprocess import CompletedProcess

import pytest

from tests.lab import ensemble, faults
from tests.lab.faults import Fault
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    assert_generation_created,
    assert_no_write_lost,
    claimed_server_id,
    delete_record,
    expect_log_line,
    force_full_check,
    kill_server_and_wait,
    nobody_serves,
    put_record,
    read_cluster_record,
    remove_zkboot_state,
    wait_for_log_line,
)
from tests.lab.settings import LONG_TIMEOUTS
from tests.scenarios.by_hand import CONFIRM, adopt_machine


def test_without_the_clusters_name_or_over_a_live_ensemble_nothing_is_done(zk: Group) -> None:
    before, follower = read_cluster_record(zk), zk.followers()[0]
    with assert_no_write_lost(zk):
        unnamed = follower.zkboot("reseed", "--replace-live")
        assert unnamed.returncode == 2 and "--confirm zk" in unnamed.stdout
        live = follower.zkboot("reseed", *CONFIRM)
        assert live.returncode == 1 and "--replace-live" in live.stdout
        careless = follower.zkboot("create", *CONFIRM)
        assert careless.returncode == 2 and "--accept-data-loss" in careless.stdout
        none = follower.zkboot("create", "--abort")
        assert none.returncode == 1 and "no command is in progress" in none.stdout
    assert read_cluster_record(zk) == before


@pytest.mark.long
def test_a_member_that_read_the_record_right_before_the_command_is_woken_again(zk: Group) -> None:
    """The member's turn ends after the first wake, with the old record.

    For this member all is well, and its next turns would be quick checks only.
    """
    generation = read_cluster_record(zk)["generation"]
    # The follower with the higher id leads next.
    late, chosen = sorted(zk.followers(), key=lambda machine: claimed_server_id(zk, machine))
    chosen.stop_at_step("before:intend:pause")
    command = chosen.start_zkboot("reseed", "--replace-live", *CONFIRM)
    zk.wait_until(lambda: chosen.stopped_at_step, "the command is typed")
    version = ensemble.read_configuration(late.address)[0]
    force_full_check(late)
    with zk.region.gateway.add(Fault(faults.hang, (late.instance_id,), "autoscaling:DescribeAutoScalingGroups")) as hang:
        zk.wait_until(lambda: hang.met, "a turn has read the record, and waits for the group")
        chosen.thaw_zkboot()
        zk.wait_until(lambda: ensemble.read_configuration(late.address)[0] > version, "those that serve are woken")
    said, _ = command.communicate(timeout=LONG_TIMEOUT_SECONDS)
    assert command.returncode == 0, said
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, generation + 1)


@pytest.mark.long
def test_a_command_that_waits_for_a_silent_member_is_withdrawn_and_nothing_is_lost(zk: Group) -> None:
    generation, (silent, typing, other) = read_cluster_record(zk)["generation"], zk.living
    with assert_no_write_lost(zk):
        silent.power_cut()
        command = typing.start_zkboot("create", "--accept-data-loss", "--replace-live", *CONFIRM)
        # The silent member may have been the leader. During an election, too, no server serves for a moment.
        zk.wait_until(
            lambda: read_cluster_record(zk)["intent"] and nobody_serves(zk), "the intent stands, and every living member stops"
        )
        assert read_cluster_record(zk)["intent"]["command"] == "create"
        aborted = other.zkboot("create", "--abort")
        assert aborted.returncode == 0 and "is canceled" in aborted.stdout
        assert command.wait(LONG_TIMEOUT_SECONDS) != 0
        silent.power_on()
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, generation)


@pytest.mark.long
def test_create_after_all_disks_are_lost_begins_an_empty_generation(region: Region) -> None:
    zk = region.group(3)
    zk.wait_serving(3)
    for machine in zk.living:
        machine.power_cut()
        machine.wipe_disk()
    for machine in zk.living:
        machine.power_on()
    first = zk.living[0]
    wait_for_log_line(first, r"halted: too few voters of cluster zk remain", region)
    plan = region.wait_until(lambda: halted(first.zkboot("plan", "--why")), "its plan is to halt")
    assert "row 22" in plan.stdout and "row 19 does not match" in plan.stdout
    done = first.zkboot("create", "--accept-data-loss", *CONFIRM, timeout=LONG_TIMEOUT_SECONDS)
    assert done.returncode == 0, done.stdout
    with assert_no_write_lost(zk):
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 2)
    assert read_cluster_record(zk)["zk_epoch"] >= 65_536


@pytest.mark.long
def test_an_ensemble_that_others_built_is_adopted_one_member_after_the_other(region: Region) -> None:
    """The timers run meanwhile.

    They keep each member's data until an operator adopts it. At first, EC2 does not list the last instance.
    """
    kept = r"waiting: this disk holds the data that server \d had before zkboot\. .*`zkboot adopt --through \S+` here"
    zk = region.group(3, settings=LONG_TIMEOUTS)
    zk.wait_serving(3)
    remove_zkboot_state(zk)
    first, _, last = zk.living
    with assert_no_write_lost(zk):
        kill_server_and_wait(zk, first)
        with region.unlisted(last, first):
            adopt_machine(zk, first)
        assert last.instance_id not in [claim["instance_id"] for claim in read_cluster_record(zk)["members"].values()]
        for machine in zk.living[1:]:
            wait_for_log_line(machine, kept, region)
            assert machine.answer(), "it serves on"
            with expect_log_line(region, kept, machine):
                kill_server_and_wait(zk, machine)
            adopt_machine(zk, machine)
        zk.wait_serving(3)
    assert_generation_created(zk, 1)
    assert not [machine for machine in zk.living if list(machine.root.glob("vol/archive/*"))]
    follower = zk.followers()[0]
    with assert_no_write_lost(zk):
        follower.reboot()
        zk.wait_serving(3)


def test_a_record_does_not_follow_to_another_group_while_the_members_of_its_own_live(zk: Group) -> None:
    before = read_cluster_record(zk)
    other = zk.region.group(1, name="zk-again", cluster="zk", environment=zk.plan.environment, settings=zk.plan.settings)
    (stranger,) = zk.region.wait_until(lambda: other.living, "the second group launches one")
    wait_for_log_line(stranger, "halted: the record of cluster zk belongs to ", zk.region)
    with assert_no_write_lost(zk):
        refused = stranger.zkboot("adopt", *CONFIRM)
        assert refused.returncode == 1, refused.stdout
        assert "of group zk still run" in refused.stdout and "First set that group's desired capacity to 0" in refused.stdout
        assert all(machine.instance_id in refused.stdout for machine in zk.living)
    assert read_cluster_record(zk) == before
    stranger.power_cut()  # otherwise it would take turns during all later stories


@pytest.mark.long
def test_an_ensemble_whose_own_record_is_missing_is_not_adopted(zk: Group) -> None:
    """The ensemble belongs to a cluster of zkboot.

    A new record would name another cluster, so zkboot checks this before it writes anything.
    """
    machine, other, _ = zk.living
    before = read_cluster_record(zk)
    with assert_no_write_lost(zk):
        for one in zk.living:
            one.freeze_zkboot()
            one.kill_zkboot()  # a zkboot process in the middle of a turn holds the lock, even if it is frozen
        kill_server_and_wait(zk, machine)
        lost = delete_record(zk)
        there, held = kept_of(zk), told_of_the_ensemble(machine)
        refused = machine.zkboot("adopt", "--through", other.address, *CONFIRM)
        assert refused.returncode == 1, refused.stdout
        assert f"belongs to cluster {before['cluster_id']}, whose record is missing: restore it first" in refused.stdout
        assert kept_of(zk) == there and told_of_the_ensemble(machine) == held and not machine.server_pid
        put_record(zk, lost)
        for one in zk.living:
            one.thaw_zkboot()
        zk.wait_serving(3)
    assert (
        read_cluster_record(zk)["cluster_id"] == before["cluster_id"]
        and read_cluster_record(zk)["generation"] == before["generation"]
    )


def kept_of(zk: Group) -> dict[str, bytes]:
    """Return the objects in the bucket, without the reports of other groups' machines, which change all the time."""
    own = tuple(f"control/zk/reports/{machine.instance_id}.json" for machine in zk.living)
    return {key: body for key, body in zk.region.objects().items() if not key.startswith("control/zk/reports/") or key in own}


def told_of_the_ensemble(machine: Machine) -> dict[str, bytes]:
    """Return the files from which this machine knows an ensemble."""
    found = [machine.root / "vol/data/zkboot.json", *(machine.root / "etc/zookeeper").iterdir()]
    return {path.name: path.read_bytes() for path in found}


def halted(planned: "CompletedProcess[str]") -> "CompletedProcess[str] | None":
    """Return the plan if it is to halt, else None. While a member writes its report, the plan is to wait."""
    return planned if planned.returncode == 4 else None
