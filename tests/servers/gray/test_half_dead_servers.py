"""zkboot restarts or replaces the server that is half dead, and no other."""

import subprocess
from contextlib import ExitStack

import pytest

from tests.lab import gray as faults
from tests.lab.alarm_watcher import SETTINGS, AlarmWatcher
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    NODE_STATE_FILE,
    assert_generation_created,
    assert_no_write_lost,
    read_row_name,
    wait_for_log_line,
    wait_voters_and_observers,
    watch_launches,
)
from tests.lab.settings import deep_merge
from tests.lab.survivors import answer_halt
from tests.lab.tls import write_client_pem
from tests.tools.apps.lab import NAME, hosted, records
from tests.tools.bench import half_dead
from zkboot.settings import metrics_properties


@pytest.mark.long  # CI plays a stuck leader in the demo
@pytest.mark.parametrize("name", half_dead.FAULTS)
def test_the_right_server_is_restarted(region: Region, name: str) -> None:
    zk = region.group(3, settings=SETTINGS)
    zk.wait_serving(3)
    with assert_no_write_lost(zk):
        half_dead.heals(zk, name)


@pytest.mark.long
def test_with_required_tls_an_observer_local_sessions_and_prometheus(region: Region, watched: AlarmWatcher) -> None:
    """A pause holds each restart back, so that the test can see what an operator sees meanwhile."""
    local = {"localSessionsEnabled": True, "localSessionsUpgradingEnabled": True}
    # Any port: these machines share 127.0.0.1.
    provider = {
        **metrics_properties.build_properties(1),
        "metricsProvider.httpPort": 0,
    }
    dns = hosted(region)
    settings = {"dns": dns, "zookeeper": {"tls": "required", "extra": local | provider}}
    zk, far = watched.group(3, settings), watched.group(1, settings, "zk.observers")
    zk.wait_until(lambda: zk.in_service(3), "the voters are in service", LONG_TIMEOUT_SECONDS)
    file = write_client_pem(zk)
    zk.client_options = {"use_ssl": True, "ca": file, "certfile": file, "keyfile": file}
    wait_voters_and_observers(zk, far, 3, 1)
    leader, (follower, other), (observer,) = zk.leader(), zk.followers(), far.living
    before, route53 = half_dead.servers(zk), region.client("route53")

    def wait_in_dns(*machines: Machine) -> None:
        wanted = {machine.address for machine in machines}
        zk.wait_until(
            lambda: records(route53, dns["zone_id"]).get(NAME) == wanted, f"DNS leads to {machines}", LONG_TIMEOUT_SECONDS
        )

    wait_in_dns(*zk.living, observer)
    watched.wait_alarm("impaired", fires=False)
    assert other.zkboot("pause").returncode == 0
    with faults.stall_thread(observer.server_pid, faults.COMMIT_THREAD):
        wait_in_dns(*zk.living)
        watched.wait_alarm("impaired")
        watched.wait_alarm("no-tolerance", fires=False)
        with faults.stall_thread(follower.server_pid, faults.FOLLOWER_REQUEST_THREAD):
            wait_in_dns(leader, other)
            watched.wait_alarm("no-tolerance")
            assert other.status()["tolerance"] == 0
            assert other.zkboot("status").stdout.count("it is stuck or overloaded") == 2
            assert other.zkboot("resume").returncode == 0
            wait_in_dns(*zk.living, observer)
    assert (leader.server_pid, other.server_pid) == (before[leader], before[other])
    before = half_dead.servers(far)
    half_dead.heals(zk, "stuck-leader")
    assert half_dead.servers(far) == before


@pytest.mark.long
def test_a_stuck_leader_is_named_and_can_be_terminated(region: Region, watched: AlarmWatcher) -> None:
    zk = watched.group(3, {})
    zk.wait_serving(3)
    leader, (follower, _) = zk.leader(), zk.followers()
    assert follower.zkboot("pause").returncode == 0
    with assert_no_write_lost(zk), faults.stall_thread(leader.server_pid, faults.LEADER_REQUEST_THREAD):
        watched.wait_alarm("no-quorum")
        for machine in (leader, follower):
            status = machine.zkboot("status")
            assert status.returncode == 3 and f"quorum: unknown: the leader at {leader.address}" in status.stdout
        region.take(leader)
        assert follower.zkboot("resume").returncode == 0
        wait_for_log_line(leader, "leaves the configuration", region, LONG_TIMEOUT_SECONDS)
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk)


@pytest.mark.long
def test_a_member_with_a_read_only_root_disk_asks_for_its_replacement(region: Region) -> None:
    zk = region.group(3, settings=deep_merge(SETTINGS, {"ensemble": {"replace_after": 20}}))
    zk.wait_serving(3)
    sick = zk.followers()[0]
    sick.power_cut()
    with ExitStack() as mounted:
        for folder in (sick.root / "vol", (sick.root / NODE_STATE_FILE).parent):
            if subprocess.run(["mount", "--bind", "-o", "ro", folder, folder], check=False).returncode:
                pytest.skip("SKIPPED, NOT PROVED: a read-only disk needs root")
            mounted.callback(subprocess.run, ["umount", "--lazy", folder], check=False)
        sick.power_on()
        wait_for_log_line(sick, "asking Auto Scaling to replace this instance", region, LONG_TIMEOUT_SECONDS)
    zk.wait_until(lambda: sick not in zk.living, "it is terminated", LONG_TIMEOUT_SECONDS)
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)


@pytest.mark.long
def test_two_of_three_hang_and_the_successor_names_the_page(region: Region, watched: AlarmWatcher) -> None:
    zk = watched.group(3, {"timing": {"start_limit": 20}})
    zk.wait_serving(3)
    hanging, new = zk.followers(), watch_launches(zk)
    watched.wait_alarm("new-generation", fires=False)
    for machine in hanging:
        machine.power_cut()
    first, second = hanging
    # The second instance hangs too, but passes EC2's status checks.
    region.autoscaling.fail(first.instance_id)
    zk.wait_until(lambda: region.lifecycle(first) == "Terminating:Wait", "Auto Scaling takes the first")
    region.autoscaling.complete("zk", "zkboot-terminate", first.instance_id, "CONTINUE")  # as its timeout does
    (successor,) = zk.wait_until(new, "one successor is launched")
    wait_for_log_line(successor, f"no report comes from {second.instance_id};.*next step: .*docs/", region, LONG_TIMEOUT_SECONDS)
    assert region.lifecycle(second) == "InService" and read_row_name(successor) == "await_election"
    assert "aws ec2" not in successor.zkboot("plan").stdout
    region.terminate(second)  # the manual's last step, if the instance does not come back
    answer_halt(zk)
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 2)
    watched.wait_alarm("new-generation")


@pytest.mark.long
def test_a_majority_in_one_zone_is_shown_and_rebalancing_spreads_it(region: Region, watched: AlarmWatcher) -> None:
    outage = region.lose_zone("c")
    zk = watched.group(3, {})
    zk.wait_serving(3)
    outage.end()
    region.no_capacity("c")
    region.autoscaling.lost_zones.clear()
    watched.wait_alarm("zone-majority")
    assert "most voters are in eu-west-1a" in zk.followers()[0].zkboot("status").stdout
    region.no_capacity()
    zk.wait_until(
        lambda: zk.in_service(3) and len({machine.zone for machine in zk.living}) == 3, "three zones", LONG_TIMEOUT_SECONDS
    )
    watched.wait_alarm("zone-majority", fires=False)
