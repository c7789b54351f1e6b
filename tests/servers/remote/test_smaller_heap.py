"""A canary whose heap cannot take the clients' watches stays out of service, as "A smaller heap" in docs/operations.md says."""

import shlex
import struct
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from kazoo.protocol.serialization import write_string

from tests.lab import ensemble, laptop
from tests.lab.former_release import unpack_former_node
from tests.lab.group import ZKBOOT_COMMAND, Group
from tests.lab.machines import CHECKOUT, Machine
from tests.lab.manual import code_lines, read_section
from tests.lab.programs import require_program, run_program
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_no_write_lost, newest_machine, wait_for_log_line
from tests.lab.settings import LONG_TIMEOUTS, deep_merge

WITHOUT_HEAP_FIELD = "093a4556"  # 0.17.0, whose metrics lack the size of the heap
FORMER_RELEASE = "12efa659"  # 0.21.0
WATCHES = 110_000  # an estimated 31.5 MiB
TOO_SMALL, ENOUGH, LARGE = "48m", "64m", "128m"
pytestmark = pytest.mark.timeout(900)


class SetWatches(NamedTuple):
    """The request with which Java's client sets many watches at once. kazoo does not have it."""

    absent_paths: list[str]
    type: int = 101

    def serialize(self) -> bytes:
        paths = b"".join(map(write_string, self.absent_paths))
        return struct.pack(">qii", 0, 0, len(self.absent_paths)) + paths + struct.pack(">i", 0)

    def deserialize(self, answer: bytes, offset: int) -> None:
        """The answer is empty."""


def settings_with(heap: str) -> dict[str, Any]:
    changes = {"aws": {"log_group": laptop.LOG_GROUP}, "zookeeper": {"heap": heap}, "timing": {"recover_interval": 3}}
    return deep_merge(LONG_TIMEOUTS, changes)


@contextmanager
def watched_ensemble(heap: str, command: tuple[str, ...] = ZKBOOT_COMMAND) -> Iterator[Group]:
    """Start an ensemble in which only a follower has the watches. Its later instances run today's zkboot."""
    with laptop.open_stack_region() as region, laptop.ship_metrics_to_log_group(region, shipped=(shipped := [])) as journal:
        zk = region.cluster(
            3, settings=settings_with(heap), command=command, environment=lambda index: {"ZKBOOT_LAB_JOURNAL": journal}
        )
        zk.wait_until(lambda: zk.in_service(3), "it serves", LONG_TIMEOUT_SECONDS)
        zk.plan = zk.plan._replace(command=ZKBOOT_COMMAND)
        with region.signed_in("rescuer"), ensemble.client(zk.followers()[0].address, 30) as client:
            for first in range(0, WATCHES, 10_000):
                answer = client.handler.async_result()
                client._call(SetWatches([f"/absent-{number}" for number in range(first, first + 10_000)]), answer)
                answer.get(timeout=60)
            zk.wait_until(lambda: any(metrics.get("HeapUsed", 0) > 24 for metrics in shipped), "the metrics show the watches")
            yield zk


def launch_canary(zk: Group, heap: str) -> Machine:
    launched = len(zk.machines)
    zk.new_launch_template_version(settings_with(heap))
    zk.refresh()
    zk.wait_until(lambda: len(zk.machines) > launched, "the canary is launched")
    return newest_machine(zk)


def assert_held(zk: Group, canary: Machine) -> None:
    cause = "it has a heap of 48.0 MiB, but the members need 5"  # 52.5 MiB, and a little more for each write
    wait_for_log_line(canary, cause, zk.region)
    waited = laptop.run_zkboot_cli("status", "--wait", "--timeout", "2m")
    print(said := " ".join((waited.out + waited.err).split()))
    assert waited.code == 1 and f"no member is replaced: {cause}" in said and "apply the former image, instance type" in said
    assert zk.region.lifecycle(canary) == "Pending:Wait" and len(zk.living) == 4


def wait_in_service(zk: Group, canary: Machine) -> None:
    zk.wait_until(lambda: zk.region.lifecycle(canary) == "InService", "the canary is in service", LONG_TIMEOUT_SECONDS)


@pytest.mark.slow
def test_a_too_small_heap_replaces_no_member_and_is_rolled_back() -> None:
    with watched_ensemble(LARGE) as zk, assert_no_write_lost(zk):
        old = zk.living
        assert_held(zk, canary := launch_canary(zk, TOO_SMALL))
        with zk.region.deny("logs:FilterLogEvents", canary):
            canary.reboot()
            reads = zk.region.calls(canary)["logs:FilterLogEvents"]
            zk.wait_until(lambda: zk.region.calls(canary)["logs:FilterLogEvents"] > reads + 5, "it is compared again and again")
            assert "but the members need" in canary.zkboot("plan").stdout
        zk.new_launch_template_version(settings_with(LARGE))
        zk.cancel_refresh()
        zk.wait_until(lambda: zk.last_refresh()["Status"] == "Cancelled", "the refresh has ended")
        assert zk.living == old


@pytest.mark.long
def test_members_of_an_older_release_are_protected_and_an_operator_can_go_on(tmp_path: Path) -> None:
    require_program("aws")
    with watched_ensemble(LARGE, unpack_former_node(FORMER_RELEASE, tmp_path)) as zk:
        assert_held(zk, canary := launch_canary(zk, TOO_SMALL))
        (command,) = (
            line for line in code_lines(read_section(CHECKOUT / "docs/operations.md", "a-smaller-heap")) if "CONTINUE" in line
        )
        command = command.replace("zkboot-orders", zk.plan.name).replace("i-0123456789abcdef0", canary.instance_id)
        done = run_program(*shlex.split(command))
        assert done.returncode == 0, done.stdout
        wait_in_service(zk, canary)


@pytest.mark.long
@pytest.mark.parametrize(
    ("former_release", "old_heap", "new_heap"),
    [
        ("", LARGE, ENOUGH),
        ("", TOO_SMALL, TOO_SMALL),
        (WITHOUT_HEAP_FIELD, TOO_SMALL, TOO_SMALL),
        (FORMER_RELEASE, TOO_SMALL, TOO_SMALL),
    ],
    ids=["a smaller heap suffices", "a full cluster is patched", "a full cluster is upgraded", "also from the former release"],
)
def test_a_canary_passes(tmp_path: Path, former_release: str, old_heap: str, new_heap: str) -> None:
    with watched_ensemble(old_heap, unpack_former_node(former_release, tmp_path) if former_release else ZKBOOT_COMMAND) as zk:
        wait_in_service(zk, launch_canary(zk, new_heap))
