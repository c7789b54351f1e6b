"""The lab's Auto Scaling follows AWS's rules, as seen through the API. Its machines boot, and end with their region."""

import os
import signal
import socket
import subprocess
import sys
import textwrap
import threading
from collections import Counter

import pytest

from tests.lab import processes
from tests.lab.group import Group
from tests.lab.isolation import is_isolated
from tests.lab.machines import CHECKOUT, Machine
from tests.lab.network import Loopback, Namespaces, Network
from tests.lab.region import BUCKET, Region

# Prints its arguments. `recover` and `stream` go on running for a while, so that a test can freeze or kill them.
TALKS = ("/bin/sh", "-c", 'echo "$0 in boot $ZKBOOT_LAB_BOOT"; case $0 in recover | stream) exec sleep 60 ;; esac')


def talking(region: Region, size: int, **options: object) -> Group:
    group = region.group(size, command=TALKS, **options)
    region.wait_until(
        lambda: len(group.living) == size and all(m.said("^recover") and m.said("^stream") for m in group.living),
        "all have booted",
    )
    return group


def let_in(region: Region, machine: Machine, result: str = "CONTINUE") -> None:
    region.client("autoscaling").complete_lifecycle_action(
        AutoScalingGroupName="zk", LifecycleHookName="zkboot-launch", InstanceId=machine.instance_id, LifecycleActionResult=result
    )


def let_go(region: Region, machine: Machine) -> None:
    region.client("autoscaling").complete_lifecycle_action(
        AutoScalingGroupName="zk",
        LifecycleHookName="zkboot-terminate",
        InstanceId=machine.instance_id,
        LifecycleActionResult="CONTINUE",
    )


def remaining(region: Region, machine: Machine) -> float:
    return region.autoscaling.remaining(machine.instance_id, "zkboot-launch")


def states(region: Region, group: Group) -> list[str]:
    return sorted(region.lifecycle(machine) for machine in group.machines.values())


def test_first_boot_makes_both_calls_and_then_recovers(region: Region) -> None:
    machine = talking(region, 1).living[0]
    words = [line.split()[0] for line in (machine.root / "cloud-init-output.log").read_text().splitlines()]
    assert words == ["bootstrap", "timers"]

    boot = machine.said("^recover")
    machine.power_cut()
    assert not machine.on and not machine.zkboot_pids()
    machine.power_on()
    region.wait_until(lambda: machine.said("^recover") != boot, "recover runs in the second boot")
    assert len((machine.root / "cloud-init-output.log").read_text().splitlines()) == 2, "cloud-init's calls are the first boot's"


def test_a_failed_wait_names_a_machine_that_is_just_being_switched_on(region: Region, monkeypatch: pytest.MonkeyPatch) -> None:
    power_on, told = Machine.power_on, list[str]()

    def told_before(machine: Machine) -> None:
        told.append(region.log_excerpt())
        power_on(machine)

    monkeypatch.setattr(Machine, "power_on", told_before)
    machine = talking(region, 1).living[0]
    assert f"{machine}, off, no answer" in told[0]


def test_a_termination_waits_until_the_machine_is_switched_on(region: Region, monkeypatch: pytest.MonkeyPatch) -> None:
    """The API lists an instance before its machine is on, so a quick caller can terminate it then."""
    power_on, seen = Machine.power_on, list[tuple[Machine, str]]()

    def terminated_before(machine: Machine) -> None:
        if not seen:
            caller = threading.Thread(target=region.terminate, args=(machine,))
            caller.start()
            caller.join(1)  # It cannot end before this launch does.
            seen.append((machine, region.ec2_state(machine)))
        power_on(machine)

    monkeypatch.setattr(Machine, "power_on", terminated_before)
    group = region.group(1, command=TALKS, hooks=False)
    region.wait_until(lambda: len(group.machines) == 2, "a successor is launched")
    ((first, state_before_power),) = seen
    assert state_before_power == "running"
    region.wait_until(lambda: region.ec2_state(first) == "terminated", "the first instance has ended")
    assert not first.on


def test_launched_instances_wait_for_their_hook_in_three_zones(region: Region) -> None:
    group = talking(region, 4)
    assert states(region, group) == ["Pending:Wait"] * 4
    assert sorted(Counter(machine.zone for machine in group.living).values()) == [1, 1, 2]
    for machine in group.living:
        let_in(region, machine)
    region.wait_until(lambda: group.in_service(4), "let in")
    told = region.client("autoscaling").describe_auto_scaling_instances()["AutoScalingInstances"]
    assert [entry["LifecycleState"] for entry in told] == ["InService"] * 4


def test_scale_in_takes_the_oldest_of_the_fullest_zone_and_waits_for_it(region: Region) -> None:
    group = talking(region, 4)
    for machine in group.living:
        let_in(region, machine)
    region.wait_until(lambda: group.in_service(4), "let in")
    first = group.living[0]  # in the zone with two machines, and launched before the fourth machine
    region.client("autoscaling").set_desired_capacity(AutoScalingGroupName="zk", DesiredCapacity=3)
    region.wait_until(lambda: region.lifecycle(first) == "Terminating:Wait", "the first is taken")
    assert region.ec2_state(first) == "running" and first.on
    let_go(region, first)
    region.wait_until(lambda: region.ec2_state(first) == "terminated", "it ends once let go")
    region.wait_until(lambda: group.in_service(3), "and is gone from the group")
    assert not first.on and not (first.root / "vol").exists()


def test_an_instance_ended_behind_the_groups_back_is_replaced_at_its_address(region: Region) -> None:
    group = talking(region, 3, hooks=False)
    dead = group.living[1]
    region.autoscaling.reused = dead.address
    region.client("ec2").terminate_instances(InstanceIds=[dead.instance_id])
    region.wait_until(lambda: len(group.machines) == 4 and len(group.living) == 3, "a replacement is launched")
    new = list(group.machines.values())[-1]
    assert (new.address, new.zone) == (dead.address, dead.zone)
    reservations = region.client("ec2").describe_instances(InstanceIds=[dead.instance_id, new.instance_id])["Reservations"]
    told = {instance["InstanceId"]: instance for reservation in reservations for instance in reservation["Instances"]}
    assert told[dead.instance_id]["State"]["Name"] == "terminated" and "PrivateIpAddress" not in told[dead.instance_id]
    assert told[new.instance_id]["PrivateIpAddress"] == new.address
    activities = region.client("autoscaling").describe_scaling_activities(AutoScalingGroupName="zk")["Activities"]
    assert any("EC2 health check" in activity["Cause"] for activity in activities)


@pytest.mark.skipif(not is_isolated(), reason="SKIPPED, NOT PROVED: this user may not make a network namespace")
@pytest.mark.parametrize("network", [Loopback, Namespaces])
def test_a_dead_address_is_silent_and_the_successor_has_another(network: type[Network]) -> None:
    with Region(network()) as region:
        group = talking(region, 1, hooks=False)
        (dead,) = group.living
        dead.power_cut()
        dead.power_on()
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((dead.address, 2181), 60)
        region.lose(dead)
        (successor,) = region.wait_until(lambda: group.living, "a replacement is launched")
        assert successor.address != dead.address
        with pytest.raises(TimeoutError):
            socket.create_connection((dead.address, 2181), 0.2)


def test_an_instance_that_dies_during_its_launch_is_replaced_only_when_its_hook_ends(region: Region) -> None:
    group = talking(region, 1)
    (dead,) = group.living
    region.lose(dead)
    region.wait_until(lambda: region.ec2_state(dead) == "terminated", "it has ended")
    group.scale(2)  # this launch comes with the next look, after the health checks
    region.wait_until(lambda: group.living, "the group grows")
    assert states(region, group) == ["Pending:Wait"] * 2
    let_in(region, dead, "ABANDON")
    region.wait_until(lambda: len(group.living) == 2, "it is replaced")


def abandon_a_launch(region: Region, by_timeout: bool) -> Machine:
    """Return the abandoned machine, once its replacement is launched."""
    group = talking(region, 1)
    (machine,) = group.living
    if by_timeout:
        region.autoscaling.advance_hook_clock(machine.instance_id, 30_000)
    else:
        let_in(region, machine, "ABANDON")
    region.wait_until(lambda: len(group.machines) == 2, "the abandoned one is replaced")
    return machine


@pytest.mark.parametrize("by_timeout", [False, True])
def test_an_abandoned_launch_waits_for_the_termination_hook(region: Region, by_timeout: bool) -> None:
    machine = abandon_a_launch(region, by_timeout)
    assert (region.lifecycle(machine), region.ec2_state(machine)) == ("Terminating:Wait", "running")
    let_go(region, machine)
    region.wait_until(lambda: region.ec2_state(machine) == "terminated", "it ends once let go")


@pytest.mark.parametrize("by_timeout", [False, True])
def test_an_abandoned_launch_skips_the_termination_hook_under_the_other_rule(region: Region, by_timeout: bool) -> None:
    region.autoscaling.termination_hook_after_abandon = False
    machine = abandon_a_launch(region, by_timeout)
    assert region.lifecycle(machine) != "Terminating:Wait"
    region.wait_until(lambda: region.ec2_state(machine) == "terminated", "it ends by itself")


def test_both_hooks_of_a_silent_instance_time_out(region: Region) -> None:
    silent = region.group(1, name="silent", command=TALKS, heartbeat_timeout=1)
    launched = region.wait_until(lambda: list(silent.machines.values()), "one that says nothing is launched")[0]
    region.wait_until(lambda: region.ec2_state(launched) == "terminated", "the silent one times out (ABANDON)")


def test_heartbeats_keep_a_hook_waiting_and_need_one(region: Region) -> None:
    group = talking(region, 1)
    machine, beats = group.living[0], region.client("autoscaling")
    beat = {"AutoScalingGroupName": "zk", "LifecycleHookName": "zkboot-launch", "InstanceId": machine.instance_id}
    for _ in range(3):
        left = region.wait_until(lambda: left if (left := remaining(region, machine)) < 299 else 0, "time passes")
        beats.record_lifecycle_action_heartbeat(**beat)
        assert remaining(region, machine) > left, "its time begins anew"
    assert region.lifecycle(machine) == "Pending:Wait"
    let_in(region, machine)
    with pytest.raises(beats.exceptions.ClientError, match="No active Lifecycle Action"):
        beats.record_lifecycle_action_heartbeat(**beat)


def test_no_heartbeat_keeps_a_hook_waiting_beyond_awss_limit(region: Region) -> None:
    machine, api = talking(region, 1).living[0], region.client("autoscaling")
    (hook,) = api.describe_lifecycle_hooks(AutoScalingGroupName="zk", LifecycleHookNames=["zkboot-launch"])["LifecycleHooks"]
    assert (hook["HeartbeatTimeout"], hook["GlobalTimeout"]) == (300, 30_000)
    region.autoscaling.advance_hook_clock(machine.instance_id, 29_900)
    api.record_lifecycle_action_heartbeat(
        AutoScalingGroupName="zk", LifecycleHookName="zkboot-launch", InstanceId=machine.instance_id
    )
    assert remaining(region, machine) <= 100
    region.autoscaling.advance_hook_clock(machine.instance_id, 100)
    region.wait_until(lambda: region.lifecycle(machine) == "Terminating:Wait", "its time is over (ABANDON)")


def test_a_full_zone_is_said_in_the_activities(region: Region) -> None:
    region.no_capacity("a")
    region.group(1, command=TALKS)
    api = region.client("autoscaling")

    def reason() -> str:
        activities = api.describe_scaling_activities(AutoScalingGroupName="zk")["Activities"]
        return activities[0].get("StatusMessage", "") if activities else ""

    assert "do not have sufficient" in region.wait_until(reason, "the failure is told")
    region.no_capacity()
    region.wait_until(lambda: region.machines, "a launch once there is room")


def test_frozen_and_killed_zkboot(region: Region) -> None:
    machine = talking(region, 1).living[0]
    machine.freeze_zkboot()
    assert {processes.state_and_parent(pid)[0] for pid in machine.zkboot_pids()} == {"T"}, "a frozen process is stopped"
    machine.thaw_zkboot()
    assert machine.kill_zkboot() == 2
    region.wait_until(lambda: "recover ended with -9" in machine.log(), "init notices")
    region.wait_until(lambda: machine.log().count("recover in boot") == 2, "the next tick runs it again")


def test_everything_ends_with_a_region_that_is_killed() -> None:
    story = textwrap.dedent(f"""
        from tests.lab.region import Region
        with Region() as region:
            group = region.group(2, command={TALKS!r})
            region.wait_until(lambda: len(group.living) == 2 and all(m.said("^recover") for m in group.living), "booted")
            print(*(m.root for m in group.living), flush=True)
            input()
    """)
    teller = subprocess.Popen(
        [sys.executable, "-c", story],
        cwd=CHECKOUT,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    assert teller.stdout is not None
    roots = teller.stdout.readline().split()
    assert len(roots) == 2 and all(of_root(root) for root in roots)
    os.kill(teller.pid, signal.SIGKILL)
    teller.wait()
    with Region() as region:  # a new region first removes the remains of killed regions
        region.wait_until(lambda: not any(of_root(root) for root in roots), "the machines are gone")


def of_root(root: str) -> set[int]:
    return {
        pid
        for pid in processes.all_pids()
        if processes.environment_variable(pid, processes.MACHINE_VARIABLE) == root and processes.is_alive(pid)
    }


def test_a_group_of_the_same_name_in_another_aws_region_shares_the_bucket_alone(region: Region) -> None:
    here = talking(region, 1)
    there = talking(region, 1, aws_region="us-west-2")
    (one,), (two,) = here.living, there.living
    assert (one.zone, two.zone) == ("eu-west-1a", "us-west-2a") and one.address != two.address
    assert two.settings["aws"]["region"] == "us-west-2"
    region.client("s3", "us-west-2").put_object(Bucket=BUCKET, Key="control/zk/x", Body=b"from there")
    assert region.objects("control/") == {"control/zk/x": b"from there"}
    told = region.client("autoscaling", "us-west-2").describe_auto_scaling_instances()["AutoScalingInstances"]
    assert [entry["InstanceId"] for entry in told] == [two.instance_id]
