"""An instance is terminated in its launch hook, and no member is left to end that hook. The instances here run no server."""

import re
import shlex
from collections.abc import Iterator

import pytest

from tests.lab.group import Group
from tests.lab.laptop import CLUSTER, open_stack_region, run_zkboot_cli
from tests.lab.programs import require_program, run_program
from zkboot.remote import cluster_facts, discovery, instance_facts, rollout_wait


@pytest.fixture
def zk(monkeypatch: pytest.MonkeyPatch) -> Iterator[Group]:
    with open_stack_region() as region:
        monkeypatch.setattr(region.autoscaling, "power_on", lambda instance, _: instance.add_tag("zkboot:cluster", CLUSTER))
        monkeypatch.setattr(region.autoscaling, "power_off", lambda _: None)
        zk = region.cluster(2, heartbeat_timeout=3600)
        zk.wait_until(lambda: len(list_launching(zk)) == 2, "both wait in their launch hook")
        yield zk


def list_launching(zk: Group) -> list[str]:
    return [state.instance.id for state in zk.asg.instance_states if state.lifecycle_state == "Pending:Wait"]


def terminate(zk: Group, instance_id: str) -> None:
    ec2 = zk.region.client("ec2")
    ec2.terminate_instances(InstanceIds=[instance_id])

    def read_state() -> str:
        return str(ec2.describe_instances(InstanceIds=[instance_id])["Reservations"][0]["Instances"][0]["State"]["Name"])

    zk.wait_until(lambda: read_state() == "terminated", "the instance has ended")


def read_commands(*options: str) -> dict[str, list[str]]:
    """Return the commands of AWS that `status` prints, by their last word."""
    status = run_zkboot_cli("status", *options)
    assert status.code == 3, status.err
    commands = map(shlex.split, re.findall("`(aws autoscaling [^`]+)`", status.out))
    return {command[-1]: command for command in commands}


def test_only_a_terminated_instance_is_named_and_only_if_no_member_runs(zk: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    first, second = list_launching(zk)
    terminate(zk, first)
    assert read_commands() == {}
    zk.region.client("ec2").stop_instances(InstanceIds=[second])
    assert list(read_commands()) == list(read_commands("--json")) == [first]
    facts = cluster_facts.gather_cluster_facts(discovery.load_cluster_settings(CLUSTER, None, {}))
    assert f"--instance-id {first}`" in rollout_wait.describe_what_remains(facts)
    monkeypatch.setattr(instance_facts, "fetch_ec2_descriptions", lambda *_: {})
    assert read_commands() == {}


def test_an_instance_that_was_in_service_has_no_launch_hook_to_end(zk: Group) -> None:
    served, launching = list_launching(zk)
    zk.region.client("autoscaling").complete_lifecycle_action(
        AutoScalingGroupName=zk.asg.name,
        LifecycleHookName=discovery.load_cluster_settings(CLUSTER, None, {}).aws.launch_hook,
        InstanceId=served,
        LifecycleActionResult="CONTINUE",
    )
    zk.wait_until(lambda: list_launching(zk) == [launching], "one instance is in service")
    terminate(zk, served)
    zk.wait_until(lambda: len(list_launching(zk)) == 2, "its successor is launched")
    (successor,) = set(list_launching(zk)) - {launching}
    zk.region.client("ec2").stop_instances(InstanceIds=[successor])
    terminate(zk, launching)
    assert list(read_commands()) == [launching]
    assert served in [state.instance.id for state in zk.asg.instance_states], "the group still lists it"


@pytest.mark.slow
def test_the_printed_command_brings_a_successor(zk: Group) -> None:
    require_program("aws")
    terminated = list_launching(zk)
    for instance_id in terminated:
        terminate(zk, instance_id)
    with zk.region.signed_in("viewer"):
        shown = run_zkboot_cli("status").out
        commands = read_commands("--region", "eu-west-1")
    assert "with the policy `rescuer`" in shown and "ask a member" not in shown and list(commands) == terminated
    with zk.region.signed_in("rescuer"):
        for command in commands.values():
            done = run_program(*command)
            assert done.returncode == 0, done.stdout
    zk.wait_until(lambda: len(set(list_launching(zk)) - set(terminated)) == 2, "two successors are launched")
    assert read_commands() == {}
