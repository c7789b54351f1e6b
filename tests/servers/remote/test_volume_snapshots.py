"""All members get their volumes back from snapshots. The cluster then has two pasts, and an operator chooses one."""

import re
import shlex
from collections.abc import Iterator

import pytest

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.laptop import SsmAgents, StackRegion, open_stack_region, run_zkboot_cli
from tests.lab.on_call import run_and_confirm
from tests.lab.restores import ensure_current_backup
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, wait_for_log_line
from tests.lab.settings import ALLOW_LOSS, LONG_TIMEOUTS, deep_merge
from tests.lab.stream_checks import list_stored_segments
from tests.lab.volume_snapshots import count_writes, fork, list_uploads, wait_until_streamed
from zkboot.zxids import epoch_of

pytestmark = pytest.mark.slow


@pytest.fixture
def stack(monkeypatch: pytest.MonkeyPatch) -> Iterator[StackRegion]:
    with open_stack_region() as region:
        SsmAgents(region, monkeypatch)
        yield region


def launch(region: StackRegion, size: int) -> Group:
    """Launch a cluster that would recover by itself even from a loss."""
    zk = region.cluster(size, settings=deep_merge(LONG_TIMEOUTS, ALLOW_LOSS))
    zk.wait_serving(size, LONG_TIMEOUT_SECONDS)
    ensure_current_backup(zk, zk.leader())
    return zk


def type_offered_command(zk: Group, name: str) -> str:
    """Wait until `status` fails and offers this command, and type it."""

    def find_offer() -> re.Match[str] | None:
        status = run_zkboot_cli("status", "--live")
        return re.search(rf"`zkboot ({name}\b[^`]*)`", status.out + status.err) if status.code else None

    offer = zk.region.wait_until(find_offer, f"status offers {name}", LONG_TIMEOUT_SECONDS)
    done = run_and_confirm(shlex.split(offer[1]))
    assert done.code == 0, done.err
    return done.err + done.out


def assert_fork_has_ended(zk: Group, size: int) -> None:
    zk.wait_serving(size, LONG_TIMEOUT_SECONDS)
    wait_until_streamed(zk)
    zk.region.wait_until(lambda: run_zkboot_cli("status", "--live").code == 0, "status succeeds", LONG_TIMEOUT_SECONDS)
    assert "may be missing" in run_zkboot_cli("status", "--live").out


def terminate_all(zk: Group) -> None:
    machines = zk.living
    for machine in machines:
        zk.region.terminate(machine)
    zk.region.wait_until(
        lambda: zk.living and not set(machines) & set(zk.living), "the group has successors", LONG_TIMEOUT_SECONDS
    )


def test_the_operator_keeps_the_members_past(stack: StackRegion) -> None:
    zk = launch(stack, 3)
    uploads = fork(zk, elections=1)
    for machine in zk.living:
        wait_for_log_line(machine, "gone back to older data", stack, LONG_TIMEOUT_SECONDS)
    for words in (["backup"], ["restore", "--path", "/orders", "--before", "0s ago"]):
        refused = run_and_confirm([*words, "--cluster", "orders"])
        assert refused.code and "choose one past" in refused.err, refused
    assert list_uploads(zk) == uploads

    type_offered_command(zk, "reseed")
    assert_fork_has_ended(zk, 3)
    assert count_writes(zk) == {"members": 60}
    terminate_all(zk)
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    assert count_writes(zk) == {"members": 60}


@pytest.mark.parametrize("is_terminated", [False, True], ids=["while it serves", "after the loss of all instances"])
def test_the_operator_brings_back_the_buckets_past(stack: StackRegion, is_terminated: bool) -> None:
    zk = launch(stack, 1)
    uploads = fork(zk, elections=int(is_terminated))
    if is_terminated:
        terminate_all(zk)
        wait_for_log_line(zk.living[0], "halted: .* two pasts", stack, LONG_TIMEOUT_SECONDS)
        assert list_uploads(zk) == uploads
    assert "No write is lost" not in type_offered_command(zk, "restore")
    assert_fork_has_ended(zk, 1)
    assert count_writes(zk) == {"bucket": 20}


@pytest.mark.parametrize("size", [1, pytest.param(3, marks=pytest.mark.long)])
def test_snapshots_from_before_the_streams_beginning_are_a_fork_whose_loss_begins_with_them(
    stack: StackRegion, size: int
) -> None:
    zk = launch(stack, size)
    with ensemble.client(zk.leader().address) as client:
        common = client.create("/common", include_data=True)[1]

    def expire_all_but_the_last_segment() -> None:
        *expired, _ = sorted((s for s in list_stored_segments(zk) if s.after_zxid < s.last_zxid), key=lambda s: s.last_zxid)
        for segment in expired:
            stack.client("s3").delete_object(Bucket=zk.plan.bucket, Key=segment.key)

    fork(zk, elections=2, while_off=expire_all_but_the_last_segment)
    wait_for_log_line(zk.leader(), "gone back to older data", stack, LONG_TIMEOUT_SECONDS)
    assert any(b"was listed" in marker for marker in stack.objects("streams/").values())
    question = type_offered_command(zk, "reseed")
    assert_fork_has_ended(zk, size)
    status = run_zkboot_cli("status").out
    kept_zxid, since = re.findall(r"writes after transaction (\w+) may be missing.* lost period is from (\S+) until", status)[0]
    assert common.czxid <= int(kept_zxid, 16) and epoch_of(int(kept_zxid, 16)) == epoch_of(common.czxid)
    assert f"Writes from {since} until now may be lost, and all sessions end" in question
