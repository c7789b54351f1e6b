"""The Auto Scaling group and EC2, as a node sees them with its least-privilege role."""

from collections.abc import Callable, Iterator
from xml.etree import ElementTree

import pytest

from tests.lab import faults
from tests.lab.aws import (
    IDLE_COMMAND,
    REGION,
    AwsNode,
    cut_connection_mid_body,
    make_aws_node,
    open_aws_node,
    set_page_size,
    truncate_body,
)
from tests.lab.faults import Fault, HttpResponse
from tests.lab.iam import ACCOUNT, ApiCall
from zkboot.aws import session
from zkboot.aws.auto_scaling import AutoScalingGroupClient, create_metadata_client
from zkboot.aws.imds import ImdsClient
from zkboot.errors import UnknownFact
from zkboot.model import Group, Instance


@pytest.fixture(scope="module")
def shared() -> Iterator[AwsNode]:
    with open_aws_node(4, region=REGION) as found:
        yield found


@pytest.fixture
def found(shared: AwsNode) -> Iterator[AwsNode]:
    yield shared
    for fault in shared.region.gateway.faults:
        fault.end()


@pytest.fixture
def impatient(monkeypatch: pytest.MonkeyPatch, found: AwsNode) -> AutoScalingGroupClient:
    """Return the group, with clients that have short timeouts and make only one attempt."""
    monkeypatch.setattr(session, "READ_TIMEOUT_SECONDS", 2.0)
    monkeypatch.setattr(session, "MAX_ATTEMPTS", 1)
    autoscaling = AutoScalingGroupClient(found.settings, found.metadata)
    autoscaling._clients = session.ClientCache(found.settings.aws)
    return autoscaling


# --- the identity of this node


def test_the_metadata_tell_who_this_node_is(found: AwsNode) -> None:
    me = found.metadata.get_instance_identity()
    described = found.region.client("ec2").describe_instances(InstanceIds=[found.machine.instance_id])
    vpc = described["Reservations"][0]["Instances"][0]["VpcId"]
    assert me == (found.machine.instance_id, found.machine.address, found.machine.zone, (ACCOUNT, REGION, vpc, "zk"))


def test_the_group_of_the_settings_wins_over_the_tag(found: AwsNode) -> None:
    other = make_aws_node(found.region, found.group, found.machine, {"region": REGION, "group": "another"})
    assert other.metadata.get_instance_identity().scope.group == "another"


def without_tags(found: AwsNode, machine_id: str, monkeypatch: pytest.MonkeyPatch) -> ImdsClient:
    """Return the metadata of an instance whose tags are not available there."""
    service = found.region._imds[machine_id]
    tree = service.tree
    monkeypatch.setattr(service, "tree", lambda: {path: text for path, text in tree().items() if "/tags/" not in path})
    return create_metadata_client(found.settings)


def test_without_tags_the_group_api_is_asked(found: AwsNode, monkeypatch: pytest.MonkeyPatch) -> None:
    metadata = without_tags(found, found.machine.instance_id, monkeypatch)
    assert metadata.read_tag("aws:autoscaling:groupName") is None
    assert metadata.get_instance_identity() == found.metadata.get_instance_identity()


def test_without_tags_and_group_api_the_group_is_unknown(found: AwsNode, monkeypatch: pytest.MonkeyPatch) -> None:
    without_tags(found, found.machine.instance_id, monkeypatch)
    with pytest.raises(UnknownFact, match=r"allow tags in its metadata, or set aws\.group"):
        ImdsClient(found.settings.aws.metadata_endpoint).get_instance_identity()
    found.fault(faults.deny, "autoscaling:DescribeAutoScalingInstances")
    with pytest.raises(UnknownFact, match="needs the permission autoscaling:DescribeAutoScalingInstances"):
        create_metadata_client(found.settings).get_instance_identity()


# --- describe


def test_the_group_and_its_instances(found: AwsNode) -> None:
    group = found.autoscaling.describe_group(frozenset())
    assert group.desired == 4
    assert group.lists_me
    machines = found.group.living
    assert set(group.instances) == {machine.instance_id for machine in machines}
    for machine in machines:
        instance = group.instances[machine.instance_id]
        assert (instance.id, instance.address, instance.zone) == (machine.instance_id, machine.address, machine.zone)
        assert instance.state == found.region.ec2_state(machine)
        assert instance.lifecycle == found.region.lifecycle(machine)
    assert found.region.lifecycle(found.machine) == "Pending:Wait"
    assert group.date > 1e9, "EC2's clock"


def test_one_call_to_ec2_names_all(found: AwsNode) -> None:
    before = found.calls("ec2:DescribeInstances")
    found.autoscaling.describe_group(frozenset({"i-0123456789abcdef0", found.machine.instance_id}))
    assert found.calls("ec2:DescribeInstances") - before == 1


def test_instances_that_ec2_does_not_know_are_missing(found: AwsNode) -> None:
    group = found.autoscaling.describe_group(frozenset({"i-0123456789abcdef0"}))
    assert "i-0123456789abcdef0" not in group.instances
    assert group.instances.keys() == {machine.instance_id for machine in found.group.living}


def test_an_instance_outside_the_group_is_told_where_asked_for(found: AwsNode) -> None:
    ec2 = found.region.client("ec2")
    own = ec2.describe_instances(InstanceIds=[found.machine.instance_id])["Reservations"][0]["Instances"][0]
    launched = ec2.run_instances(ImageId=own["ImageId"], SubnetId=own["SubnetId"], MinCount=2, MaxCount=2)["Instances"]
    outside = {instance["InstanceId"]: instance for instance in launched}
    assert not outside.keys() & found.autoscaling.describe_group(frozenset()).instances.keys()
    group = found.autoscaling.describe_group(frozenset(outside))  # two instances of the same reservation
    for instance_id, instance in outside.items():
        told = group.instances[instance_id]
        assert (told.address, told.lifecycle, told.state) == (instance["PrivateIpAddress"], "", "running")


def test_a_terminated_instance_is_told_as_long_as_ec2_lists_it(found: AwsNode) -> None:
    machine = found.group.living[-1]
    found.autoscaling.complete_hook("zkboot-launch", machine.instance_id)
    found.region.wait_until(lambda: found.region.lifecycle(machine) == "InService", "the group checks its health")
    found.region.terminate(machine)
    found.region.wait_until(lambda: found.region.lifecycle(machine) == "Terminating:Wait", "its termination hook waits")
    told = found.autoscaling.describe_group(frozenset()).instances[machine.instance_id]
    assert (told.state, told.lifecycle, told.address) == ("terminated", "Terminating:Wait", "")
    found.region.autoscaling.complete("zk", "zkboot-terminate", machine.instance_id, "CONTINUE")
    found.region.wait_until(lambda: found.region.lifecycle(machine) == "", "the group has replaced it")
    assert machine.instance_id not in found.autoscaling.describe_group(frozenset()).instances
    told = found.autoscaling.describe_group(frozenset({machine.instance_id})).instances[machine.instance_id]
    assert (told.state, told.lifecycle) == ("terminated", "")


def test_instances_of_every_page(found: AwsNode, impatient: AutoScalingGroupClient) -> None:
    set_page_size(impatient._clients.get_client("ec2"), "DescribeInstances", "MaxResults", 1)
    before = found.calls("ec2:DescribeInstances")
    group = impatient.describe_group(frozenset())
    assert found.calls("ec2:DescribeInstances") - before >= 4
    assert group._replace(date=0) == found.autoscaling.describe_group(frozenset())._replace(date=0)


def test_what_the_group_has_and_ec2_does_not_know_yet_is_pending(found: AwsNode) -> None:
    other = found.group.living[1]
    group = described_without(found, other.instance_id)
    instance = group.instances[other.instance_id]
    assert instance[:5] == (other.instance_id, "", other.zone, "pending", found.region.lifecycle(other))
    assert instance.template.endswith(":1"), "the group launched it from the first version of its launch template"
    assert group.lists_me


def test_an_answer_without_this_node_says_so(found: AwsNode) -> None:
    group = described_without(found, found.machine.instance_id)
    assert not group.lists_me
    assert group.instances[found.machine.instance_id].state == "pending"


def described_without(found: AwsNode, instance_id: str) -> Group:
    """Return the group while EC2, which is eventually consistent, does not know one instance."""

    def hide(fault: Fault, call: ApiCall, carry_out: Callable[[], HttpResponse]) -> HttpResponse:
        answer = carry_out()
        document = ElementTree.fromstring(answer.body)
        space = document.tag.partition("}")[0] + "}"
        reservations = document.find(f"{space}reservationSet")
        assert reservations is not None
        [hidden] = [r for r in reservations if instance_id in [e.text for e in r.iter(f"{space}instanceId")]]
        reservations.remove(hidden)
        headers = [(name, value) for name, value in answer.headers if name.lower() != "content-length"]
        return HttpResponse(answer.status, headers, ElementTree.tostring(document))

    with found.fault(hide, "ec2:DescribeInstances"):
        return found.autoscaling.describe_group(frozenset())


def test_a_disrupted_zone_leaves_the_instances_of_the_others_known(found: AwsNode) -> None:
    """EC2's answer leaves some instances out.

    It says nothing about instances in the zone, nor about an instance that EC2 does not know: neither that they run nor that they
    are gone.
    """
    lost = next(machine for machine in found.group.living if machine.zone != found.machine.zone)
    before, gone = found.autoscaling.describe_group(frozenset()), "i-0123456789abcdef0"
    with found.fault(faults.zone_disruption({lost.instance_id}), "ec2:DescribeInstances"):
        group = found.autoscaling.describe_group(frozenset({gone}))
    there = before.instances[lost.instance_id]
    assert 0 < there.started_at <= before.date + 1
    unseen = there._replace(address="", state="unknown", started_at=0.0)
    unknown = {lost.instance_id: unseen, gone: Instance(gone, "", "", "unknown", "")}
    assert group.instances == {**before.instances, **unknown}
    assert (group.desired, group.lists_me) == (before.desired, False), "what an answer does not name is not gone"


def test_in_the_disrupted_zone_itself_the_group_is_unknown(found: AwsNode) -> None:
    found.fault(faults.zone_disruption({found.machine.instance_id}), "ec2:DescribeInstances")
    with pytest.raises(UnknownFact, match=r"ec2:DescribeInstances on .*this is an error of AWS"):
        found.autoscaling.describe_group(frozenset())


def test_a_group_that_does_not_exist_is_unknown(found: AwsNode) -> None:
    other = make_aws_node(found.region, found.group, found.machine, {"region": REGION, "group": "another"})
    with pytest.raises(UnknownFact, match=r"no Auto Scaling group another in eu-west-1: correct aws\.group or aws\.region"):
        other.autoscaling.describe_group(frozenset())


# --- hooks and activities


def test_a_hook_is_kept_waiting_and_completed(found: AwsNode) -> None:
    controller = found.region.autoscaling
    machine = found.group.living[2]
    mine = make_aws_node(found.region, found.group, machine, {"region": REGION})
    mine.autoscaling.send_hook_heartbeat("zkboot-launch")
    assert controller.remaining(machine.instance_id, "zkboot-launch") > 0
    mine.autoscaling.complete_hook("zkboot-launch")
    found.region.wait_until(lambda: found.region.lifecycle(machine) == "InService", "the instance is in service")
    assert found.autoscaling.describe_group(frozenset()).instances[machine.instance_id].lifecycle == "InService"


def test_what_the_group_has_in_service_and_ec2_does_not_know_is_missing(found: AwsNode) -> None:
    """If health checks are suspended, the group keeps a terminated instance for longer than EC2 remembers it."""
    machine = found.group.living[3]
    make_aws_node(found.region, found.group, machine, {"region": REGION}).autoscaling.complete_hook("zkboot-launch")
    found.region.wait_until(lambda: found.region.lifecycle(machine) == "InService", "the instance is in service")
    assert machine.instance_id not in described_without(found, machine.instance_id).instances


def test_how_long_a_hook_keeps_this_instance(found: AwsNode) -> None:
    """AWS's rule: the group's hooks have a timeout of one hour, and 100 such timeouts are more than 48 hours."""
    wait = found.autoscaling.get_hook_wait_period("zkboot-launch")
    assert wait is not None and wait.ends_at - wait.started_at == 172_800
    assert wait.started_at <= found.autoscaling.describe_group(frozenset()).date + 1
    assert found.autoscaling.get_hook_wait_period("zkboot-terminate") is None, "it is not being terminated"
    assert found.autoscaling.get_hook_wait_period("another") is None
    assert [found.autoscaling.get_hook_timeout(hook) for hook in ("zkboot-launch", "another")] == [3600, 0]


def test_no_hook_waiting_is_no_error(found: AwsNode) -> None:
    found.autoscaling.complete_hook("zkboot-terminate")
    found.autoscaling.send_hook_heartbeat("zkboot-terminate")


def test_any_other_refusal_of_a_hook_is_unknown(found: AwsNode) -> None:
    other = make_aws_node(found.region, found.group, found.machine, {"region": REGION, "group": "another"})
    with pytest.raises(UnknownFact, match=r"autoscaling:CompleteLifecycleAction on the hook zkboot-launch of another: "):
        other.autoscaling.complete_hook("zkboot-launch")


def test_the_newest_reason_for_a_missing_instance(found: AwsNode) -> None:
    assert found.autoscaling.get_launch_failure_reason() == ""
    found.region.no_capacity("a", "b", "c")
    found.group.scale(5)
    try:
        said = found.region.wait_until(found.autoscaling.get_launch_failure_reason, "a launch has failed")
        assert "do not have sufficient" in said
    finally:
        found.group.scale(4)
        found.region.autoscaling.full_zones = set()


# --- unknown facts

CALLS = {
    "autoscaling:DescribeAutoScalingGroups": lambda group: group.describe_group(frozenset()),
    "ec2:DescribeInstances": lambda group: group.describe_group(frozenset()),
    "autoscaling:DescribeScalingActivities": lambda group: group.get_launch_failure_reason(),
    "autoscaling:DescribeLifecycleHooks": lambda group: group.get_hook_wait_period("zkboot-launch"),
    "autoscaling:CompleteLifecycleAction": lambda group: group.complete_hook("zkboot-terminate"),
    "autoscaling:RecordLifecycleActionHeartbeat": lambda group: group.send_hook_heartbeat("zkboot-terminate"),
}
READING = ("autoscaling:DescribeAutoScalingGroups", "ec2:DescribeInstances", "autoscaling:DescribeScalingActivities")


@pytest.mark.parametrize("action", CALLS)
@pytest.mark.parametrize(
    ("effect", "says"),
    [
        (faults.deny, "the instance role needs the permission {action}"),
        (faults.throttle, "AWS limits the rate of calls"),
        (faults.unavailable, "this is an error of AWS"),
        (faults.hang, "check name resolution, routes"),
        (faults.drop_connection, "check name resolution, routes"),
    ],
    ids=["denied", "throttled", "503", "silent", "refused"],
)
def test_what_is_not_answered_is_unknown(
    found: AwsNode, impatient: AutoScalingGroupClient, action: str, effect: faults.FaultEffect, says: str
) -> None:
    found.fault(effect, action)
    with pytest.raises(UnknownFact, match=f"{action} on .*{says.format(action=action)}"):
        CALLS[action](impatient)


@pytest.mark.parametrize("action", READING)
@pytest.mark.parametrize("effect", [cut_connection_mid_body, truncate_body])
def test_half_an_answer_is_unknown(
    found: AwsNode, impatient: AutoScalingGroupClient, action: str, effect: faults.FaultEffect
) -> None:
    found.fault(effect, action)
    with pytest.raises(UnknownFact, match=action):
        CALLS[action](impatient)


def test_no_request_names_more_instances_than_ec2_takes(found: AwsNode) -> None:
    """Each request also names this node's own instance, which shows whether the answer can be used."""
    asked: list[list[str]] = []

    def note(params: dict[str, list[dict[str, list[str]]]], **_: object) -> None:
        asked.append(params["Filters"][0]["Values"])

    events = found.client("ec2").meta.events
    events.register("provide-client-params.ec2.DescribeInstances", note)
    strangers = {f"i-{number:017x}" for number in range(450)}
    group = found.autoscaling.describe_group(frozenset(strangers))
    events.unregister("provide-client-params.ec2.DescribeInstances", note)
    me = found.machine.instance_id
    assert all(len(names) <= 200 and me in names for names in asked) and len(asked) == 3
    assert strangers <= {name for names in asked for name in names}
    assert group.lists_me and not strangers & group.instances.keys()


def test_the_group_knows_how_many_zones_its_subnets_span(found: AwsNode) -> None:
    assert found.autoscaling.describe_group(frozenset()).zone_count == 3


def test_an_observer_ends_the_launch_of_a_voter(found: AwsNode) -> None:
    """It may be the only instance that lives."""
    region = found.region
    far = region.group(1, name="zk.observers", cluster=found.settings.cluster, command=IDLE_COMMAND)
    (machine,) = region.wait_until(lambda: far.living, "the observer is launched")
    observer = make_aws_node(region, far, machine, {"region": REGION, "group": "zk"}).autoscaling
    voter = next(one for one in found.group.living if region.lifecycle(one) == "Pending:Wait")
    assert observer.describe_group(frozenset()).observers == {machine.instance_id}
    assert observer.abandon_hook("zkboot-launch", voter.instance_id) and observer.complete_hook("zkboot-launch")
