"""The stack, applied by Terraform's real provider.

Its instances are launched, serve and scale; a second plan changes nothing; `destroy` removes it.
"""

import re
from collections.abc import Callable, Iterator

import pytest
from botocore.exceptions import ClientError

from tests.image.applying import FIRST_BOOT_TIMEOUT_SECONDS, apply_and_wait_serving, apply_in_background, fewest_in_service
from tests.lab.full.apply import ExampleStack
from tests.lab.full.egress_proxy import EgressProxy
from tests.lab.full.machine import FullMachine
from tests.lab.full.region import FullRegion
from tests.lab.group import Group
from tests.lab.region import REGION
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    assert_generation_created,
    assert_no_write_lost,
    read_cluster_record,
    wait_for_log_line,
)
from zkboot.errors import EXIT_DONE

pytestmark = pytest.mark.long  # CI applies the module in the tutorial

LOG = "/var/lib/zookeeper/log"


@pytest.fixture
def proxy(full_region: FullRegion) -> Iterator[EgressProxy]:
    with EgressProxy(full_region, "zkboot-behind-a-proxy") as proxy:
        yield proxy


def test_apply_serve_scale_plan_and_destroy(
    full_region: FullRegion, stack: Callable[[str], ExampleStack], proxy: EgressProxy
) -> None:
    """An HTTP proxy is the instances' only way to AWS. It restarts while a member is lost and others join.

    The lost member cannot complete its termination hook. The others complete theirs.
    """
    applied = stack("orders")
    applied.change(**proxy.arguments())
    with apply_in_background(applied) as zk:
        zk.wait_serving(3, FIRST_BOOT_TIMEOUT_SECONDS)
        assert_generation_created(zk)
        with assert_no_write_lost(zk):
            lost = zk.followers()[0]
            full_region.terminate(lost)
            proxy.restart()
            applied.scale_by_hand(5)
            zk.wait_serving(5, FIRST_BOOT_TIMEOUT_SECONDS)
    ships_its_journal(zk)
    backs_up(zk)
    asks_the_proxy_for_aws_alone(zk, proxy)
    assert not full_region.gateway.refused, "the policy that Terraform attaches is enough"
    assert applied.plan() == {}, "scaled by hand, and a plan does not take that back"
    arn = zk.asg.arn
    applied.change(termination_timeout=600)
    with assert_no_write_lost(zk):
        applied.apply("-var=desired_capacity=3")
        zk.wait_serving(3, FIRST_BOOT_TIMEOUT_SECONDS)
    assert zk.asg.arn == arn and timeouts(zk) == {"zkboot-launch": 3600, "zkboot-terminate": 600}
    assert applied.plan("-var=desired_capacity=3") == {}
    before, told = read_cluster_record(zk), len(full_region.story)
    assert applied.destroyed() == [applied.BUCKET]
    assert not zk.living and read_cluster_record(zk) == before
    s3, bucket = full_region.client("s3"), {"Bucket": zk.plan.bucket}
    assert s3.get_bucket_versioning(**bucket)["Status"] == "Enabled" and "TlsOnly" in s3.get_bucket_policy(**bucket)["Policy"]
    assert all(sentence.startswith(lost.instance_id) for sentence in waited_for(full_region.story[told:]))


def ships_its_journal(zk: Group) -> None:
    logs = zk.region.client("logs")
    for machine in zk.living:
        assert wait_for_log_line(machine, r"serving as \w+, server \d", zk.region)
        own = {"logGroupName": f"/zkboot/{zk.plan.cluster}", "logStreamNamePrefix": f"{machine.instance_id}/"}
        assert zk.wait_until(lambda own=own: logs.describe_log_streams(**own)["logStreams"], "it ships its journal")


def backs_up(zk: Group) -> None:
    machine = zk.followers()[0]
    zk.wait_until(lambda: machine.zkboot("backup").returncode == EXIT_DONE, "a backup is made")
    assert zk.region.objects(f"backups/{zk.plan.cluster}/", zk.plan.bucket)
    zk.wait_until(lambda: zk.region.objects(f"streams/{zk.plan.cluster}/", zk.plan.bucket), "transactions are sent")


def asks_the_proxy_for_aws_alone(zk: Group, proxy: EgressProxy) -> None:
    """Check the proxy's own log: no member and no metadata service is in it. No instance tried another way out."""
    machine = zk.followers()[0]
    assert isinstance(machine, FullMachine)
    # Many images have these variables in /etc/environment, for the commands that an operator types.
    typed = ("env", f"http_proxy={proxy.url}", f"https_proxy={proxy.url}", "zkboot", "status")
    zk.wait_until(lambda: machine.run(*typed).returncode == EXIT_DONE, "`zkboot status` finds nothing to wait for")
    hosts = ("autoscaling", "ec2", "logs", "ssm", f"{zk.plan.bucket}.s3")
    assert proxy.requests() == {f"CONNECT {host}.{REGION}.amazonaws.com:443" for host in hosts}
    for machine in zk.living:
        assert isinstance(machine, FullMachine) and not machine.lost_connections()


def timeouts(zk: Group) -> dict[str, int]:
    hooks = zk.asg.autoscaling_backend.describe_lifecycle_hooks(zk.asg.name)
    return {hook.name: hook.heartbeat_timeout for hook in hooks}


def waited_for(story: list[tuple[float, str]]) -> list[str]:
    """Return how the termination hooks ended, from the region's events."""
    return [sentence for _, sentence in story if re.search(r"zkboot-terminate (completed|timed out|is deleted)", sentence)]


def test_scaled_to_zero_with_a_last_backup_and_up_again(full_region: FullRegion, stack: Callable[[str], ExampleStack]) -> None:
    """The members leave by themselves, and the last one makes a backup.

    The next instances restore it, without an operator if the settings allow this.
    """
    applied = stack("zero")
    applied.change(min_size=0, settings={"ensemble": {"auto_restore": 86400}})
    zk = apply_and_wait_serving(applied)
    with assert_no_write_lost(zk):
        empty(applied)
        applied.apply("-var=desired_capacity=3")
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 2)
    applied.destroyed()


def test_scaled_to_zero_without_a_backup_and_up_again(full_region: FullRegion, stack: Callable[[str], ExampleStack]) -> None:
    applied = stack("empty")
    applied.change(min_size=0, settings={"backup": {"interval": 0}})
    zk = apply_and_wait_serving(applied)
    cluster_id = read_cluster_record(zk)["cluster_id"]
    empty(applied)
    generation = read_cluster_record(zk)["generation"]  # a member that outlives the last voter may have begun a reseed
    assert not full_region.objects("backups/", zk.plan.bucket)
    applied.apply("-var=desired_capacity=1")
    zk.wait_until(lambda: zk.living, "one is launched")
    wait_for_log_line(
        zk.living[0],
        r"halted: too few voters of cluster empty remain .*`zkboot create --accept-data-loss`",
        full_region,
        LONG_TIMEOUT_SECONDS,
    )
    after = read_cluster_record(zk)
    assert (after["cluster_id"], after["generation"]) == (cluster_id, generation)
    told = len(full_region.story)
    assert applied.destroyed() == [applied.BUCKET]
    assert "zkboot-launch is deleted, ABANDON" in str(full_region.story[told:]), "whom the launch hook held is let go too"


def empty(applied: ExampleStack) -> None:
    """Scale to 0 with Terraform. Each member leaves, and completes its hook itself."""
    zk, story = applied.group, applied.region.story
    told, going = len(story), {machine.instance_id for machine in zk.living}
    applied.apply("-var=desired_capacity=0")
    zk.wait_until(lambda: not zk.living and not zk.asg.instance_states, "all are gone", LONG_TIMEOUT_SECONDS)
    left = {sentence.partition(":")[0] for _, sentence in story[told:] if "zkboot-terminate completed" in sentence}
    assert left == going, f"{going - left} did not leave on their own"


def test_a_later_apply_meets_what_destroy_left_and_asks(full_region: FullRegion, stack: Callable[[str], ExampleStack]) -> None:
    applied = stack("later")
    applied.change(settings={"ensemble": {"auto_restore": 0}})
    zk = apply_and_wait_serving(applied)
    applied.destroyed()
    left, before = full_region.objects("", zk.plan.bucket), read_cluster_record(zk)
    applied.apply()
    zk.wait_until(lambda: len(zk.living) == 3, "three instances are launched")
    for machine in zk.living:
        wait_for_log_line(
            machine, r"halted: the record of cluster later belongs to .*/vpc-.*`zkboot adopt`", full_region, LONG_TIMEOUT_SECONDS
        )
    assert read_cluster_record(zk) == before
    assert left.keys() <= full_region.objects("", zk.plan.bucket).keys(), "nothing is emptied"
    done = zk.living[0].zkboot("adopt", "--confirm", "later", timeout=LONG_TIMEOUT_SECONDS)
    assert done.returncode == 0, done.stdout
    for machine in zk.living:
        wait_for_log_line(
            machine,
            r"halted: too few voters of cluster later remain .*`zkboot create --accept-data-loss`",
            full_region,
            LONG_TIMEOUT_SECONDS,
        )
    assert (
        read_cluster_record(zk)["generation"] == before["generation"]
        and left.keys() <= full_region.objects("", zk.plan.bucket).keys()
    )
    applied.change(bucket={"force_destroy": True})
    applied.apply()
    assert applied.destroyed() == []
    with pytest.raises(ClientError, match=r"Not Found|NoSuchBucket"):
        full_region.client("s3").head_bucket(Bucket=zk.plan.bucket)
    pages = full_region.client("ssm").get_paginator("describe_parameters").paginate()
    kept = {parameter["Name"] for page in pages for parameter in page["Parameters"]}
    assert {"/zkboot/later/super", "/zkboot/later/cluster-id"} <= kept


def test_a_new_image_and_new_settings_replace_the_instances_one_by_one(
    full_region: FullRegion, stack: Callable[[str], ExampleStack]
) -> None:
    applied = stack("image")
    applied.change(instance_refresh={"checkpoint_percentages": [34, 100], "checkpoint_delay": 20})
    zk = apply_and_wait_serving(applied)
    assert full_region.image is not None
    newest = full_region.register(full_region.image)
    replaced_one_by_one(applied)
    assert {full_region.image_of(machine) for machine in zk.living} == {newest}
    applied.change(settings={"zookeeper": {"snap_count": 50_000}})
    replaced_one_by_one(applied)
    for machine in zk.living:
        assert "snapCount=50000" in machine.run("cat", "/etc/zookeeper/zoo.cfg").stdout.splitlines()
    assert applied.plan() == {}
    applied.destroyed()


def test_the_log_moves_to_a_volume_of_its_own_under_writes(full_region: FullRegion, stack: Callable[[str], ExampleStack]) -> None:
    if full_region.no_volumes:
        pytest.skip(f"SKIPPED, NOT PROVED: {full_region.no_volumes}")
    applied = stack("logs")
    applied.change(instance_refresh={"checkpoint_percentages": [34, 100], "checkpoint_delay": 20})
    zk = apply_and_wait_serving(applied)
    applied.change(log_volume={"size": 10})
    replaced_one_by_one(applied)
    for machine in zk.living:
        assert isinstance(machine, FullMachine)
        places = machine.run("stat", "--format=%m", f"{LOG}/data/version-2", "/var/lib/zookeeper/data/version-2").stdout
        assert places.split() == [LOG, "/var/lib/zookeeper"]
        assert "log." in machine.run("ls", f"{LOG}/data/version-2").stdout
        assert "log." not in machine.run("ls", "/var/lib/zookeeper/data/version-2").stdout
    with assert_no_write_lost(zk):
        machine = zk.followers()[0]
        machine.shut_down()
        machine.power_on()
        zk.wait_serving(3, FIRST_BOOT_TIMEOUT_SECONDS)
    assert applied.plan() == {}
    applied.destroyed()


def replaced_one_by_one(applied: ExampleStack) -> None:
    """Apply a change while a client writes, and check that the instances are replaced one by one."""
    zk, story = applied.group, applied.region.story
    old, told = set(zk.living), len(story)
    with assert_no_write_lost(zk):
        applied.apply()
        zk.wait_until(lambda: not old & set(zk.living), "every instance is replaced", 2 * FIRST_BOOT_TIMEOUT_SECONDS)
        zk.wait_serving(3, FIRST_BOOT_TIMEOUT_SECONDS)
    assert fewest_in_service(story[told:], 3) == 3, "a successor serves before its predecessor is taken"
