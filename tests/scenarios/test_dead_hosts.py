"""A majority of the hosts loses its power and fails EC2's status checks, while EC2 still calls the instances running."""

from collections.abc import Sequence

import pytest

from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    assert_generation_created,
    assert_no_write_lost,
    read_cluster_record,
    wait_for_log_line,
)

HOOK = "zkboot-terminate"


def start_group(region: Region, size: int, require_lossless: bool = False) -> Group:
    zk = region.group(size, settings={"timing": {"start_limit": 10}, "ensemble": {"require_lossless": require_lossless}})
    zk.wait_serving(size, LONG_TIMEOUT_SECONDS)
    zk.wait_until(lambda: zk.in_service(size), "all are in service")
    return zk


def fail_majority(zk: Group) -> list[Machine]:
    """Let followers fail, so that the leader survives with every write. Return them in the order of their termination."""
    dead = zk.followers()[: len(zk.living) // 2 + 1]
    for machine in dead:
        machine.power_cut()
    for machine in dead:
        zk.region.autoscaling.fail(machine.instance_id)
    return dead


def wait_until_taken(region: Region, *machines: Machine) -> None:
    region.wait_until(
        lambda: {region.lifecycle(machine) for machine in machines} == {"Terminating:Wait"},
        f"Auto Scaling takes {machines}",
        2 * LONG_TIMEOUT_SECONDS,
    )


def let_hooks_time_out(region: Region, machines: Sequence[Machine]) -> None:
    wait_until_taken(region, *machines)
    for machine in machines:
        region.autoscaling.complete("zk", HOOK, machine.instance_id, "CONTINUE")


def wait_until_kept(region: Region, machine: Machine) -> None:
    wait_until_taken(region, machine)
    region.wait_until(
        lambda: any(other.said("zkboot delays the termination") for other in list(region.machines.values())),
        "the hosts are kept",
        LONG_TIMEOUT_SECONDS,
    )
    seconds_left = [region.autoscaling.remaining(machine.instance_id, HOOK)]

    def was_extended() -> bool:
        seconds_left.append(region.autoscaling.remaining(machine.instance_id, HOOK))
        return seconds_left[-1] > seconds_left[-2]

    region.wait_until(was_extended, "another node extends the hook")


@pytest.mark.parametrize(
    ("size", "rolling"),
    [
        pytest.param(3, False, marks=pytest.mark.slow),
        pytest.param(5, False, marks=pytest.mark.long),
        pytest.param(3, True, marks=pytest.mark.long),
    ],
)
def test_a_dead_majority_heals_by_itself(region: Region, size: int, rolling: bool) -> None:
    region.autoscaling.marks_late = not rolling  # the other tests have both hosts marked at once
    zk = start_group(region, size)
    with assert_no_write_lost(zk):
        dead = fail_majority(zk)
        if rolling:
            zk.new_launch_template_version()
            zk.refresh()
        let_hooks_time_out(region, dead)
        if rolling:
            zk.wait_until(lambda: zk.last_refresh()["Status"] == "Successful", "the refresh is over", 2 * LONG_TIMEOUT_SECONDS)
        zk.wait_serving(size, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 2)


@pytest.mark.long
@pytest.mark.parametrize("is_lossless", [True, False])
def test_the_account_setting_launch_before_terminate_does_not_stop_a_recovery(region: Region, is_lossless: bool) -> None:
    region.autoscaling.launch_before_terminate = True
    zk = start_group(region, 3, require_lossless=is_lossless)
    with assert_no_write_lost(zk):
        if is_lossless:  # the survivor and the shutdown report are the proof
            host, ended = zk.followers()
            region.terminate(ended)
            zk.wait_until(lambda: not ended.server_pid, "the server has stopped")
            host.power_cut()
            region.autoscaling.fail(host.instance_id)
        let_hooks_time_out(region, [host] if is_lossless else fail_majority(zk))
        zk.wait_until(lambda: zk.serving(3), "three members serve", LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 2)


@pytest.mark.long
@pytest.mark.parametrize("meanwhile", ["a pause", "a lost zone", "a stopped member"])
def test_a_host_that_returns_loses_nothing(region: Region, meanwhile: str) -> None:
    zk = start_group(region, 3)
    leader = zk.leader()
    with assert_no_write_lost(zk):
        first, second = fail_majority(zk)
        successor = zk.wait_until(lambda: zk.living[3:], "a successor is launched")[0]
        if meanwhile == "a pause":
            wait_until_taken(region, second)
            assert leader.zkboot("pause").returncode == 0
            wait_until_kept(region, second)
            assert leader.zkboot("resume").returncode == 0
        elif meanwhile == "a lost zone":
            outage = region.lose_zone(second.zone[-1])
            wait_for_log_line(successor, "in EC2 is unknown", region, LONG_TIMEOUT_SECONDS)
            outage.end()
        else:
            region.stop(leader)
            wait_for_log_line(successor, "in EC2 is stopped|zkboot delays the termination", region, LONG_TIMEOUT_SECONDS)
            first.power_on()
        second.power_on()
        let_hooks_time_out(region, [leader if meanwhile == "a stopped member" else first])
        zk.wait_until(lambda: second not in zk.living, "the unhealthy instance has left", 2 * LONG_TIMEOUT_SECONDS)
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 1)


@pytest.mark.slow
def test_require_lossless_keeps_the_hosts_and_recovers_only_with_a_proof(region: Region) -> None:
    zk = start_group(region, 3, require_lossless=True)
    survivor = zk.leader()
    with assert_no_write_lost(zk):
        first, second = fail_majority(zk)
        wait_until_kept(region, first)
        assert region.lifecycle(second) == "InService"
        region.terminate(first)
        region.terminate(second)
        wait_for_log_line(survivor, "halted: .*ensemble.require_lossless forbids", region, LONG_TIMEOUT_SECONDS)
        reseed = survivor.zkboot("reseed", "--confirm", zk.plan.cluster, timeout=LONG_TIMEOUT_SECONDS)
        assert reseed.returncode == 0, reseed
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
        assert zk.leader().zkboot("backup").returncode == 0
        for machine in zk.living:
            region.terminate(machine)
        zk.wait_until(lambda: read_cluster_record(zk)["generation"] == 3, "an automatic restore", LONG_TIMEOUT_SECONDS)
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert read_cluster_record(zk)["origin"]["whole"]
