"""`status` warns if a group's image is gone, or if a member runs outside the groups. The instances here run no server."""

import json
import time
from collections.abc import Iterator
from typing import Any

import pytest
from botocore.exceptions import ClientError
from moto.ec2.models import ec2_backends

from tests.lab.group import IMAGE_ID, NEXT_IMAGE_ID, Group
from tests.lab.laptop import CLUSTER, open_stack_region, run_zkboot_cli
from tests.lab.region import ACCOUNT, REGION
from tests.lab.sample_cycle import RECORD
from zkboot.aws.session import get_shared_clients
from zkboot.model import Claim
from zkboot.record import store
from zkboot.remote import cluster_facts, cluster_health, discovery

ADOPTING = ["AZRebalance", "HealthCheck", "ReplaceUnhealthy", "Terminate"]  # the processes that the module then suspends


@pytest.fixture
def zk(monkeypatch: pytest.MonkeyPatch) -> Iterator[Group]:
    with open_stack_region() as region:
        monkeypatch.setattr(region.autoscaling, "power_on", lambda instance, _: instance.add_tag("zkboot:cluster", CLUSTER))
        monkeypatch.setattr(region.autoscaling, "power_off", lambda _: None)
        zk = region.cluster(2, hooks=False)
        zk.wait_until(lambda: [state.lifecycle_state for state in zk.asg.instance_states] == ["InService"] * 2, "both run")
        put_into_record(monkeypatch, *list_instances(zk))
        yield zk


def list_instances(zk: Group) -> list[str]:
    return [state.instance.id for state in zk.asg.instance_states]


def put_into_record(monkeypatch: pytest.MonkeyPatch, *instances: str, claimed: float = 0.0, group: str = CLUSTER) -> None:
    claims = {server_id: Claim(instance, "", "a", claimed) for server_id, instance in enumerate(instances, 1)}
    record = RECORD._replace(members=claims, scope=RECORD.scope._replace(group=group))
    monkeypatch.setattr(store, "read_record", lambda *_: (record, ""))


def launch_by_hand(zk: Group, image: str = IMAGE_ID) -> str:
    subnet = zk.asg.vpc_zone_identifier.split(",")[0]
    (instance,) = zk.region.client("ec2").run_instances(ImageId=image, MinCount=1, MaxCount=1, SubnetId=subnet)["Instances"]
    return str(instance["InstanceId"])


def get_ec2_of_status() -> Any:
    return get_shared_clients(discovery.load_cluster_settings(CLUSTER, None, {}).aws).get_client("ec2")


def refuse(**_: Any) -> None:
    raise ClientError({"Error": {"Code": "UnauthorizedOperation"}}, "")


def read_warnings(subject: str) -> list[str]:
    status = run_zkboot_cli("status")
    assert status.out.startswith(f"cluster {CLUSTER}: "), status.err
    return [line for line in status.out.splitlines() if line.startswith("WARNING: ") and subject in line]


def read_verdicts() -> tuple[int, list[str], list[str]]:
    """Return the exit code of `status`, and all that decides how `status --wait` ends."""
    facts = cluster_facts.gather_cluster_facts(discovery.load_cluster_settings(CLUSTER, None, {}))
    blockers = list(map(str, cluster_health.find_rollout_blockers(facts)))
    return run_zkboot_cli("status").code, cluster_health.list_unmet_wait_conditions(facts), blockers


@pytest.mark.parametrize("removal", ["deregister_image", "disable_image"])
def test_a_viewer_is_warned_if_the_groups_image_is_gone(zk: Group, removal: str) -> None:
    verdicts = read_verdicts()
    getattr(zk.region.client("ec2"), removal)(ImageId=IMAGE_ID)
    with zk.region.signed_in("viewer"):
        (warning,) = read_warnings("image")
        assert f"the image {IMAGE_ID} of the group {CLUSTER} is deleted" in warning and "no member can be replaced" in warning
        assert IMAGE_ID in str(json.loads(run_zkboot_cli("status", "--json").out)["problems"])
        assert read_verdicts() == verdicts
    get_ec2_of_status().meta.events.register("before-parameter-build.ec2.DescribeImages", refuse)
    assert read_warnings("image") == [] and read_verdicts() == verdicts


def test_a_deprecated_image_of_another_account_is_not_gone(zk: Group) -> None:
    """The emulator lists a deprecated image to everybody. EC2 does that only if it is asked to."""

    def hide_deprecated(params: dict[str, Any], **_: Any) -> None:
        if not params.get("IncludeDeprecated"):
            params["Owners"] = ["self"]

    assert ec2_backends[ACCOUNT][REGION].amis[IMAGE_ID].owner_id != ACCOUNT
    get_ec2_of_status().meta.events.register("before-parameter-build.ec2.DescribeImages", hide_deprecated)
    assert read_warnings("image") == []


def test_the_image_of_an_adopted_or_outdated_member_is_not_the_groups(zk: Group) -> None:
    ec2, adopted = zk.region.client("ec2"), launch_by_hand(zk, NEXT_IMAGE_ID)
    ec2.create_tags(Resources=[adopted], Tags=[{"Key": "zkboot:cluster", "Value": CLUSTER}])
    zk.region.client("autoscaling").attach_instances(AutoScalingGroupName=CLUSTER, InstanceIds=[adopted])
    ec2.deregister_image(ImageId=NEXT_IMAGE_ID)
    assert read_warnings("image") == []
    ec2.deregister_image(ImageId=IMAGE_ID)
    assert read_warnings(IMAGE_ID) and read_warnings(NEXT_IMAGE_ID) == []
    zk.new_launch_template_version()
    with zk.region.signed_in("viewer"):
        assert read_warnings("image") == [], "no member shows which image the new version has"


def test_a_viewer_is_warned_of_a_member_outside_the_groups_until_it_is_attached(
    zk: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    verdicts, stray, bystander = read_verdicts(), launch_by_hand(zk), launch_by_hand(zk)
    put_into_record(monkeypatch, *list_instances(zk), stray)
    with zk.region.signed_in("viewer"):
        (warning,) = read_warnings("Auto Scaling group")
        assert f"the member {stray} runs, but is in no Auto Scaling group" in warning and bystander not in warning
        assert read_verdicts() == verdicts
    zk.region.client("autoscaling").attach_instances(AutoScalingGroupName=CLUSTER, InstanceIds=[stray])
    assert read_warnings(stray) == []


def test_a_refused_search_for_a_member_changes_nothing(zk: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse_search(params: dict[str, Any], **_: Any) -> None:
        if stray in str(params):
            refuse()

    stray = launch_by_hand(zk)
    put_into_record(monkeypatch, *list_instances(zk), stray)
    verdicts = read_verdicts()
    assert read_warnings(stray)
    get_ec2_of_status().meta.events.register("before-parameter-build.ec2.DescribeInstances", refuse_search)
    assert read_warnings(stray) == [] and read_verdicts() == verdicts


def test_a_member_outside_the_groups_is_named_with_its_state_unless_it_comes_goes_or_is_adopted(
    zk: Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    member = launch_by_hand(zk)
    put_into_record(monkeypatch, member, claimed=time.time() + 60)
    assert read_warnings(member) == [], "it has joined after the group was read"
    put_into_record(monkeypatch, member, group="former")
    assert read_warnings(member) == [], "the cluster still belongs to another group"
    put_into_record(monkeypatch, member)
    assert read_warnings(member)
    autoscaling = zk.region.client("autoscaling")
    autoscaling.suspend_processes(AutoScalingGroupName=CLUSTER, ScalingProcesses=ADOPTING)
    assert read_warnings(member) == [], "an adoption is being undone"
    autoscaling.resume_processes(AutoScalingGroupName=CLUSTER, ScalingProcesses=ADOPTING)
    for state in ("stopping", "stopped", "pending"):
        ec2_backends[ACCOUNT][REGION].get_instance(member)._state.name = state
        assert read_warnings(f"the member {member} is {state}, and is in no Auto Scaling group")
    for state in ("shutting-down", "terminated"):
        ec2_backends[ACCOUNT][REGION].get_instance(member)._state.name = state
        assert read_warnings(member) == [], state
