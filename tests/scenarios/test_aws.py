"""AWS refuses or throttles each call that a machine makes.

An unknown answer is not an absent fact, and all steps continue when AWS answers again.
CREATION lists the calls that a machine really makes. A story that sees another call fails.
"""

import re
from collections.abc import Callable

import pytest

from tests.lab.faults import Fault
from tests.lab.group import Group
from tests.lab.region import Region
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    assert_generation_created,
    assert_no_write_lost,
    expect_log_line,
    read_cluster_record,
    wait_for_log_line,
    wait_serving_after_restart,
    watch_launches,
)
from tests.lab.settings import CUSTOM_PORTS
from tests.lab.survivors import create_reported_ensemble, list_ledger_znodes

CREATION = (
    "autoscaling:CompleteLifecycleAction",
    "autoscaling:DescribeAutoScalingGroups",
    "ec2:DescribeInstances",
    "s3:GetObject",
    "s3:ListBucket",
    "s3:ListBucketVersions",
    "s3:PutObject",
    "ssm:GetParameter",
    "ssm:PutParameter",
)
# Calls of a node that waits for others: after half a minute, and while a node with data keeps its launch hook waiting.
WAITING = (
    "autoscaling:DescribeLifecycleHooks",
    "autoscaling:DescribeScalingActivities",
    "autoscaling:RecordLifecycleActionHeartbeat",
)
BY_DEFAULT = {("s3:GetObject", "denied")}
CASES = [
    pytest.param(call, how, id=f"{call}-{how}", marks=() if (call, how) in BY_DEFAULT else pytest.mark.long)
    for call, how in zip(CREATION, ("denied", "unavailable", "throttled") * 3, strict=True)  # one fault for each call
]


def fault(region: Region, call: str, how: str) -> Fault:
    faults: dict[str, Callable[[], Fault]] = {
        "denied": lambda: region.deny(call),
        "unavailable": lambda: region.aws_unavailable(calls=call),
        "throttled": lambda: region.throttle(calls=call),
    }
    return faults[how]()


@pytest.mark.slow
@pytest.mark.parametrize(("call", "how"), CASES)
def test_a_call_fails_while_an_ensemble_is_made(region: Region, call: str, how: str) -> None:
    with fault(region, call, how) as broken:
        zk = region.group(2)
        region.wait_until(lambda: broken.met >= 6, f"{call} was {how} again and again")
        assert not any(region.lifecycle(machine) == "InService" for machine in zk.living)
        assert read_cluster_record(zk).get("generation", 1) == 1
    with assert_no_write_lost(zk):
        zk.wait_serving(2)
    assert_generation_created(zk)
    seen = {name for machine in zk.living for name in region.calls(machine)}
    assert seen <= {*CREATION, *WAITING}, "a machine makes a call that no story refuses"


@pytest.mark.long
def test_the_secret_is_denied_while_a_server_starts(zk: Group) -> None:
    """A member does not need the secret for this, because the digest of its present secret is already on its disk."""
    follower = zk.followers()[0]
    killed = follower.server_pid
    kept = r"started with its data; the server keeps its former super digest, because ssm:GetParameter .*the instance role needs"
    with assert_no_write_lost(zk):
        with zk.region.deny("ssm:GetParameter", follower), expect_log_line(zk.region, kept, follower):
            follower.kill_server()
            wait_serving_after_restart(zk, follower, killed)
        zk.wait_serving(3)


@pytest.mark.long
def test_the_secret_is_gone_and_a_person_puts_another(zk: Group) -> None:
    """All members go on serving. A new node can join only after every server was restarted with the new secret."""
    ssm, members = zk.region.client("ssm"), zk.living
    (name,) = [parameter["Name"] for parameter in ssm.describe_parameters()["Parameters"] if "super" in parameter["Name"]]
    with assert_no_write_lost(zk) as ledger:
        ssm.delete_parameter(Name=name)
        more = watch_launches(zk)
        zk.scale(4)
        (new,) = zk.wait_until(more, "a fourth is launched")
        wait_for_log_line(new, rf"the parameter {name} is missing in SSM, .* Create it again", zk.region)
        ledger.wait_writing()
        ssm.put_parameter(Name=name, Value="another", Type="SecureString")
        for machine in members:
            before = machine.server_pid
            machine.kill_server()
            wait_serving_after_restart(zk, machine, before)
            ledger.wait_writing()
        zk.wait_serving(4)


@pytest.mark.slow
def test_a_zone_is_lost_and_a_successor_is_let_in(region: Region) -> None:
    """EC2 then refuses to describe a group with an instance in the zone. It describes only single instances in other zones."""
    zk = create_reported_ensemble(region, 3, settings={"zookeeper": CUSTOM_PORTS})
    with assert_no_write_lost(zk) as ledger:
        new = watch_launches(zk)
        with region.lose_zone("c") as disrupted:
            (successor,) = zk.wait_until(new, "a successor is launched in another zone")
            zk.wait_until(lambda: region.lifecycle(successor) == "InService", "it is let in")
            zk.wait_until(lambda: len(zk.voters()) == 3, "the voter in the lost zone has no vote")
            ledger.wait_writing()
            assert disrupted.met
        assert successor.address in {voter.address for voter in zk.voters()}


@pytest.mark.long
def test_the_last_member_is_backed_up_before_aws_terminates_it(region: Region) -> None:
    """No replacement is launched, and AWS waits for an instance for at most 100 heartbeat timeouts."""
    zk = create_reported_ensemble(region, 1)
    with assert_no_write_lost(zk):
        pass
    held, (last,) = list_ledger_znodes(zk), zk.living
    ends = r"; AWS terminates this instance, and its data with it, at \d{4}-\d\d-\d\d \d\d:\d\d UTC at the latest"
    region.no_capacity("a", "b", "c")
    region.take(last)
    wait_for_log_line(last, f"stays until the ensemble can do without it{ends}", region)
    assert re.search(ends, last.zkboot("plan").stdout)

    region.autoscaling.advance_hook_clock(last.instance_id, 8 * 3600)
    made, made_again = (last.zkboot("backup", "--scheduled", timeout=LONG_TIMEOUT_SECONDS).stdout for _ in range(2))
    assert "verified" in made, made
    assert re.search("no backup is due: the next one in (39|40) min", made_again), made_again

    region.autoscaling.advance_hook_clock(last.instance_id, 3600)
    zk.wait_until(lambda: region.ec2_state(last) == "terminated", "AWS has terminated it")
    region.no_capacity()
    zk.wait_serving(1, LONG_TIMEOUT_SECONDS)
    assert_generation_created(zk, 2)
    assert held <= list_ledger_znodes(zk)
