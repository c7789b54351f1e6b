"""Boots that fail. Each log names the failure and the next step, and says that recovery continues. The tests check that it does.

All machines boot in one region at the same time, each in a group of its own.
"""

import re
from collections.abc import Iterator
from typing import Any, NamedTuple

import pytest

from tests.image.cloudinit.boot_log import ExpectedLine, any_of, assert_boot_log, has_boot_ended, required_line
from tests.image.cloudinit.boot_timeouts import (
    BOOTSTRAP_TIMEOUT_SECONDS,
    GAVE_UP,
    LAUNCH_HINT,
    LONG_BOOTSTRAP_TIMEOUT_SECONDS,
    NO_CAPACITY,
    NOT_SERVING,
    third_instance_missing_lines,
)
from tests.image.cloudinit.members import REPORTS_BEING_WRITTEN
from tests.lab.group import TIMEOUT_SECONDS, Group
from tests.lab.machines import Machine
from tests.lab.region import Region

pytestmark = pytest.mark.slow

# Reports are written only once, so that the last lines do not depend on a report at that moment.
TIMING = {"bootstrap_timeout": BOOTSTRAP_TIMEOUT_SECONDS, "turn_pause": 2, "recover_interval": 4, "report_interval": 600}
CREATING = r"all 1 instances are registered \(i-\w+\) and no older ensemble exists: creating cluster \w+"
SEEDING = r"this node is the seed of generation 1 \(creating\): building its disk, then starting its server"
UNUSABLE = r"no server is started and no timer is enabled: the settings cannot be used; `zkboot config` names each problem"
# A wait names a command once it has lasted for the start limit, which is short in the lab.
STATUS = r"(; next step: `zkboot status` shows all members; see docs/\S+)?"


def in_vain(why: str, result: str = " and created nothing") -> tuple[ExpectedLine, ...]:
    """Return the expected lines if a fact stays unknown. `result` is said only if it is known that there is no cluster."""
    why += STATUS
    return any_of(rf"waiting: {why}"), required_line(rf"{GAVE_UP}{result}: {why}"), required_line(NOT_SERVING)


class Boot(NamedTuple):
    """A group's settings, and the expected log of its machine."""

    settings: dict[str, Any]
    story: tuple[ExpectedLine, ...]
    result: int
    written: bool = False  # whether the bucket holds more than reports


BOOTS = {
    "nobucket": Boot(
        {"aws": {"bucket": "no-such-bucket"}},
        in_vain(
            r"it is unknown what the record says "
            r"\(s3:GetObject on s3://no-such-bucket/control/\S+/record\.json: AccessDenied: .*; "
            r"the instance role needs the permission s3:GetObject, and s3:ListBucket for the bucket: .*\)",
            result="",
        ),
        1,
    ),
    "noregion": Boot(
        {"aws": {"region": "us-west-2"}},
        in_vain(r"it is unknown .* \(there is no Auto Scaling group noregion in us-west-2: correct aws\.group or aws\.region\)"),
        1,
    ),
    "nogroup": Boot(
        {"aws": {"group": "other"}},
        in_vain(r"it is unknown .* \(there is no Auto Scaling group other in eu-west-1: correct aws\.group or aws\.region\)"),
        1,
    ),
    "nosecret": Boot(
        {"aws": {"secret": "/other/secret"}},
        (
            required_line(CREATING),
            required_line(
                r"waiting: ssm:GetParameter on .* /other/secret: AccessDenied.*; "
                r"the instance role needs the permission ssm:GetParameter.*"
            ),
            required_line(rf"{GAVE_UP}: ssm:GetParameter on the parameter /other/secret: .*"),
            required_line(NOT_SERVING),
        ),
        1,
        written=True,
    ),
    "nohook": Boot(
        {"aws": {"launch_hook": "other"}, "timing": {**TIMING, "bootstrap_timeout": LONG_BOOTSTRAP_TIMEOUT_SECONDS}},
        (
            required_line(CREATING),
            required_line(SEEDING),
            any_of(r"waiting.*", r"nobody leads yet: .*"),
            required_line(r"server 1 leads generation 1: a test write proves the quorum"),
            required_line(r"1 of 1 voters serve: generation 1 is created"),
            required_line(
                r"server 1 serves as a member: Auto Scaling may put this instance into service; "
                r"no lifecycle hook other waits for it: "
                r"if the instance stays in Pending:Wait, correct aws\.launch_hook"
            ),
            required_line(rf"{GAVE_UP}: server 1 serves .*; no lifecycle hook other waits for it: .* correct aws\.launch_hook"),
            required_line(r"serving as leader, server 1; the voters are 1; recovery every 4 s"),
        ),
        1,
        written=True,
    ),
    "nojava": Boot(
        {"node": {"java": "jaba"}},
        (
            required_line(r"node\.java: there is no command jaba on this machine: install Java 17 or newer, or name it"),
            required_line(NOT_SERVING),
        ),
        2,
    ),
    "nohome": Boot(
        {"node": {"zookeeper_home": "/nowhere"}},
        (
            required_line(
                r"node\.zookeeper_home: there are no jars in /nowhere/lib: name the folder of ZooKeeper's distribution"
            ),
            required_line(NOT_SERVING),
        ),
        2,
    ),
    "nonumber": Boot(
        {"zookeeper": {"tick_time": "300"}},
        (
            required_line(r'/\S+/zkboot\.toml:\d+: zookeeper\.tick_time: must be a whole number, not "300"'),
            required_line(UNUSABLE),
        ),
        2,
    ),
}


def second_without_java(index: int) -> dict[str, str]:
    return {"PATH": "/nowhere"} if index == 1 else {}


def settings_of(name: str) -> dict[str, Any]:
    return {"timing": TIMING, **BOOTS[name].settings}


@pytest.fixture(scope="module")
def groups() -> Iterator[dict[str, Group]]:
    """Yield the groups after every machine's boot has ended. The faults go on."""
    with Region() as region:
        found = {"nohook": region.group(1, name="nohook", settings=settings_of("nohook"))}
        region.wait_until(lambda: found["nohook"].serving(1), "the one without a hook serves", LONG_BOOTSTRAP_TIMEOUT_SECONDS)
        region.no_capacity("c")
        found["nothird"] = region.group(3, name="nothird", settings={"timing": TIMING})
        region.wait_until(lambda: len(found["nothird"].machines) == 2, "two of three are launched")
        unknowing = list(found["nothird"].machines.values())[1]
        region.deny("autoscaling:DescribeScalingActivities", unknowing)
        found["onesilent"] = region.group(2, name="onesilent", settings={"timing": TIMING}, environment=second_without_java)
        found |= {name: region.group(1, name=name, settings=settings_of(name)) for name in BOOTS if name not in found}
        for group in found.values():
            region.wait_until(
                lambda g=group: all(has_boot_ended(m) for m in g.living),
                f"{group.plan.name} has told its end",
                TIMEOUT_SECONDS + LONG_BOOTSTRAP_TIMEOUT_SECONDS,
            )
        yield found


def result(machine: Machine) -> int:
    """Return the exit status that cloud-init would report."""
    match = re.search(r"script ended with (\d+)", machine.log())
    return int(match[1]) if match else 0


@pytest.mark.parametrize("name", BOOTS)
def test_the_log_says_what_to_mend(groups: dict[str, Group], name: str) -> None:
    (machine,) = groups[name].living
    boot = BOOTS[name]
    assert_boot_log(machine, *boot.story)
    groups[name].wait_until(lambda: result(machine) == boot.result, f"cloud-init hears {boot.result}")
    assert "Traceback" not in machine.log()
    assert bool(machine.server_pid) == ("serving as" in boot.story[-1].pattern)
    keys = groups[name].region.objects(f"control/{name}/")
    assert (f"control/{name}/record.json" in keys) == boot.written
    assert boot.result != 2 or not keys, "nothing is written with settings that cannot be used"


def test_a_group_that_never_reaches_its_size(groups: dict[str, Group]) -> None:
    zk = groups["nothird"]
    both = ", ".join(rf"{m.instance_id} \({re.escape(m.address)}\)" for m in sorted(zk.living, key=lambda m: m.instance_id))
    knowing, unknowing = zk.living
    reasons = {
        knowing: rf"; the group's activity log says: {NO_CAPACITY}",
        unknowing: r"; the group's activity log could not be read \(autoscaling:DescribeScalingActivities on .*\)",
    }
    for machine, reason in reasons.items():
        assert_boot_log(machine, *third_instance_missing_lines(both, reason))
        zk.wait_until(lambda m=machine: result(m) == 1, "cloud-init hears 1")
        assert not machine.server_pid
    assert f"control/{zk.plan.name}/record.json" not in zk.region.objects("control/")


def test_an_instance_that_never_registers(groups: dict[str, Group]) -> None:
    zk = groups["onesilent"]
    [silent] = [machine for machine in zk.living if machine.said("no command java")]
    [waiting] = [machine for machine in zk.living if machine is not silent]
    here, there = (rf"{m.instance_id} \({re.escape(m.address)}" for m in (waiting, silent))
    one = rf"1 of 2 instances registered: {here}\); missing: {there}, Pending:Wait\)"
    why = r"; see /var/log/cloud-init-output\.log on each of them"
    assert_boot_log(
        waiting,
        any_of(rf"waiting: 1 of 2 instances registered: {here}\); missing: 1 not launched yet", REPORTS_BEING_WRITTEN),
        required_line(f"waiting: {one}{LAUNCH_HINT}"),
        any_of(f"waiting: {one}{LAUNCH_HINT}", f"waiting: {one}{why}{LAUNCH_HINT}"),
        required_line(f"{GAVE_UP} and created nothing: {one}{why}{LAUNCH_HINT}"),
        required_line(NOT_SERVING),
    )


def test_recovery_goes_on_from_there(groups: dict[str, Group]) -> None:
    zk = groups["nothird"]
    zk.region.no_capacity()
    zk.wait_serving(3)
