"""The record is lost, or data of different clusters meets.

Nothing is created over existing data, and the sentence names both sides.
"""

from contextlib import suppress

import pytest
from botocore.exceptions import ClientError

from tests.lab.break_in import delete_bucket
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import BUCKET, REGION, Region
from tests.lab.restores import ensure_current_backup
from tests.lab.scenario_helpers import (
    assert_generation_created,
    assert_no_write_lost,
    delete_record,
    expect_log_line,
    expect_log_line_on_any,
    force_full_check,
    nobody_serves,
    put_record,
    read_cluster_record,
    wait_for_full_check,
    wait_for_log_line,
)
from tests.lab.survivors import create_reported_ensemble


@pytest.mark.slow
def test_the_record_deleted_under_a_live_ensemble_is_written_again(zk: Group) -> None:
    before = read_cluster_record(zk)
    with assert_no_write_lost(zk):
        adopted = rf"the record is missing while cluster {before['cluster_id']} serves: written again"
        with expect_log_line_on_any(zk.region, adopted, *zk.living):
            delete_record(zk)
            zk.followers()[0].kill_server()
        zk.wait_serving(3)
    after = read_cluster_record(zk)
    for fact in ("cluster_id", "generation", "state"):
        assert after[fact] == before[fact], fact
    assert_generation_created(zk, before["generation"])


@pytest.mark.slow
def test_the_ensemble_outlives_its_bucket_and_fills_a_new_one(region: Region) -> None:
    """The steps of "The bucket is lost" in docs/backup-and-recovery.md."""
    zk = create_reported_ensemble(region, 1)
    (voter,) = zk.living
    before, server = read_cluster_record(zk), voter.server_pid

    def bucket_is_deleted() -> bool:
        with suppress(ClientError):  # the stream has just written another object
            delete_bucket(region, BUCKET)
            return True
        return False

    with assert_no_write_lost(zk):
        zk.wait_until(bucket_is_deleted, "the bucket is deleted")
        force_full_check(voter)
        assert "NoSuchBucket" in voter.zkboot("backup").stdout
        region.client("s3").create_bucket(Bucket=BUCKET, CreateBucketConfiguration={"LocationConstraint": REGION})
        with expect_log_line(region, "the record is missing while .* serves: written again", voter):
            force_full_check(voter)
    ensure_current_backup(zk, voter)
    assert voter.zkboot("verify").returncode == 0 and voter.server_pid == server
    assert all(read_cluster_record(zk)[fact] == before[fact] for fact in ("cluster_id", "generation"))


def test_the_record_deleted_under_a_stopped_ensemble_halts(zk: Group) -> None:
    generation = read_cluster_record(zk)["generation"]
    with assert_no_write_lost(zk):
        for machine in zk.living:
            machine.power_cut()
        lost = delete_record(zk)
        with expect_log_line(
            zk.region, r"halted: cluster zk has no record, but there is data on this disk of cluster \w+", *zk.living
        ):
            for machine in zk.living:
                machine.power_on()
        assert nobody_serves(zk) and read_cluster_record(zk) == {}
        put_record(zk, lost)
        zk.wait_serving(3)
    assert_generation_created(zk, generation)


def test_after_a_destroyed_stack_a_new_cluster_begins_when_its_parameter_is_deleted(region: Region) -> None:
    """`terraform destroy` leaves the parameters in SSM, also if it deletes the bucket."""
    left, ssm = "/zkboot/zk/cluster-id", region.client("ssm")
    ssm.put_parameter(Name=left, Value="deleted", Type="SecureString")
    zk = region.group(1)
    machine = region.wait_until(lambda: zk.living, "the instance is there")[0]
    advice = "If .* `zkboot restore --from .* If .* on purpose, delete the parameter too"
    wait_for_log_line(machine, rf"halted: .* the parameter {left} \(cluster deleted\)\. {advice}", region)
    assert read_cluster_record(zk) == {}
    ssm.delete_parameter(Name=left)
    with assert_no_write_lost(zk):
        zk.wait_serving(1)
    assert_generation_created(zk)
    assert not region.gateway.refused, "the policy that Terraform attaches is enough"


@pytest.mark.slow
def test_two_clusters_in_one_bucket_and_a_disk_of_the_other(region: Region) -> None:
    a, b = region.group(1, name="a"), region.group(1, name="b")
    with assert_no_write_lost(a), assert_no_write_lost(b):
        a.wait_serving(1)
        b.wait_serving(1)
        ids = read_cluster_record(a)["cluster_id"], read_cluster_record(b)["cluster_id"]
        assert ids[0] != ids[1]

        swap_volumes(a.living[0], b.living[0])
        wait_for_log_line(a.living[0], f"halted: this disk holds cluster {ids[1]}, the record is of cluster {ids[0]}", region)
        wait_for_log_line(b.living[0], f"halted: this disk holds cluster {ids[0]}, the record is of cluster {ids[1]}", region)
        assert nobody_serves(a) and nobody_serves(b)

        swap_volumes(a.living[0], b.living[0])
        a.wait_serving(1)
        b.wait_serving(1)
    assert (read_cluster_record(a)["cluster_id"], read_cluster_record(b)["cluster_id"]) == ids


def swap_volumes(one: Machine, other: Machine) -> None:
    """Boot each of the two machines with the other's data volume."""
    one.power_cut()
    other.power_cut()
    between = one.root / "vol.between"
    (one.root / "vol").rename(between)
    (other.root / "vol").rename(one.root / "vol")
    between.rename(other.root / "vol")
    one.power_on()
    other.power_on()


@pytest.mark.long
def test_a_group_of_the_same_name_in_another_region_halts(region: Region) -> None:
    zk = region.group(1)
    with assert_no_write_lost(zk):
        zk.wait_serving(1)
        before = read_cluster_record(zk)
        stranger = region.group(1, aws_region="us-east-1")
        region.wait_until(lambda: stranger.living, "the other group's instance is there")
        both = r"halted: the record of cluster zk belongs to \d+/eu-west-1/\S+, this node to \d+/us-east-1/"
        wait_for_log_line(stranger.living[0], both, region)
        wait_for_full_check(region, stranger.living[0])
        assert not stranger.living[0].server_pid
        refused = stranger.living[0].zkboot("adopt", "--confirm", "zk")
        assert refused.returncode == 1 and "That ensemble may still serve" in refused.stdout
    assert read_cluster_record(zk) == before
