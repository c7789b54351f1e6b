"""Emergency procedures of the manual, typed on an operator's machine with the policy `rescuer` alone."""

import re
import shlex
from collections.abc import Iterator
from contextlib import suppress

import pytest
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.security import make_digest_acl

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.laptop import CLUSTER, LOG_GROUP, SsmAgents, open_stack_region, run_zkboot_cli, ship_metrics_to_log_group
from tests.lab.on_call import type_block
from tests.lab.region import BUCKET
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.stage import Stage
from tests.lab.tls import CONFIRM, run_zkboot_ok
from zkboot.cli import request_sender

WAIT = ("status", "--wait", "--timeout", "5m")
SETTINGS = {
    "aws": {"log_group": LOG_GROUP},
    "timing": {"recover_interval": 3, "ask_timeout": 5},
    "zookeeper": {"heap": "48m", "sync_limit": 20},
}


@pytest.fixture
def zk(stage: Stage, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest) -> Iterator[Group]:
    stage.close()  # one process can emulate only one region at a time
    with open_stack_region() as region, ship_metrics_to_log_group(region) as journal:
        SsmAgents(region, monkeypatch)
        size = getattr(request, "param", 1)
        zk = region.cluster(size, settings=SETTINGS, environment=lambda index: {"ZKBOOT_LAB_JOURNAL": journal})
        with region.signed_in("rescuer"):
            run_zkboot_ok(*WAIT)
            run_zkboot_ok("backup")
            yield zk


def fill_heap(zk: Group, acknowledged: list[str]) -> bool:
    """Write like a runaway client until a write fails. Return whether the operator sees an ensemble that is out of memory."""
    written_before = len(acknowledged)
    with suppress(KazooException, KazooTimeoutError), ensemble.client(zk.living[0].address, 3) as client:
        for _ in range(1000):
            acknowledged.append(client.create_async("/jobs/", bytes(100_000), sequence=True).get(timeout=10))
    shown = run_zkboot_cli("status").out
    return len(acknowledged) == written_before and "down: " in shown and "ran out of memory" in shown


def raise_heap(zk: Group) -> None:
    """Type step 2. Each server that still has its small heap may crash once more, and the page then says to repeat commands."""
    for crashes in range(len(zk.living) + 1):
        try:
            type_block("full-heap.md", "zkboot heap")
            return
        except AssertionError as refusal:
            if "nothing was done: no quorum serves" not in str(refusal) or crashes == len(zk.living):
                raise


@pytest.mark.parametrize("zk", [pytest.param(1, marks=pytest.mark.slow), pytest.param(3, marks=pytest.mark.long)], indirect=True)
def test_a_full_heap_has_stopped_all_servers(zk: Group) -> None:
    acknowledged: list[str] = []
    with ensemble.client(zk.living[0].address, 30) as client:
        client.create("/jobs")
        client.create("/jobs-kept", b"data")
    zk.wait_until(lambda: fill_heap(zk, acknowledged), "all servers are out of memory", LONG_TIMEOUT_SECONDS)

    assert "/jobs" in type_block("full-heap.md", "zkboot top")
    assert run_zkboot_cli("heap", "9000g").code == 2
    raise_heap(zk)
    assert "has raised the heap" in run_zkboot_cli("status").out
    assert not any("-Xmx48m" in (member.root / "run/zkboot/java.arguments").read_text() for member in zk.living)
    with ensemble.client(zk.leader().address, 30) as client:
        assert {*acknowledged} <= {f"/jobs/{name}" for name in client.get_children("/jobs")}
        for _ in range(25):  # the tree alone now needs over 80 % of the configured heap
            client.create("/jobs/", bytes(1_000_000), sequence=True)

    (undo,) = re.findall("`zkboot (restore .*)`", type_block("full-heap.md", "zkboot delete"))
    zk.wait_until(lambda: "deleted" in run_zkboot_cli("history", "/jobs").out, "the stream has the deletion")
    assert "will need the raised heap" in run_zkboot_ok(*shlex.split(undo), "--dry-run")
    type_block("full-heap.md", "start-instance-refresh")
    assert all("-Xmx48m" in (member.root / "run/zkboot/java.arguments").read_text() for member in zk.living)
    with ensemble.client(zk.leader().address, 30) as client:
        assert client.get("/jobs-kept")[0] == b"data" and not client.exists("/jobs")


@pytest.mark.slow
def test_a_subtree_is_deleted_only_as_confirmed_and_comes_back(zk: Group, monkeypatch: pytest.MonkeyPatch) -> None:
    with ensemble.client(zk.leader().address, 30) as client:
        client.create("/a b")
        with monkeypatch.context() as patch:
            patch.setattr(request_sender, "confirm_with_cluster_name", lambda *_: client.delete("/a b") and client.create("/a b"))
            assert run_zkboot_cli("delete", "/a b").code == 1
        client.create("/a b/é/deep", makepath=True)
        client.set_acls("/a b/é", [make_digest_acl("ann", "word", all=True)])
        client.create("/a b/lock", ephemeral=True)
        unconfirmed = run_zkboot_cli("delete", "/a b")
        assert unconfirmed.code == 2 and client.exists("/a b")
        assert "(4 in all). Ephemeral znodes among them: 1." in unconfirmed.err and "WARNING" not in unconfirmed.out

        (undo,) = re.findall("`zkboot (restore .*)`", run_zkboot_ok("delete", "/a b", *CONFIRM))
        assert not client.exists("/a b")
        zk.wait_until(lambda: "deleted" in run_zkboot_cli("history", "/a b/é").out, "the stream has the deletion")
        assert "restart their clients" in run_zkboot_ok(*shlex.split(undo), *CONFIRM)
        assert client.exists("/a b/é/deep") and not client.get_children("/zkboot")
        assert "later epoch" in run_zkboot_cli("restore", "--path", "/a b", "--before", hex(client.client_id[0])).err


@pytest.mark.long
def test_an_instance_is_terminated_and_a_lost_record_is_put_back(zk: Group) -> None:
    with ensemble.client(zk.leader().address, 30) as client:
        client.create("/kept")
    type_block("revoking-access.md", "terminate-instances", {"i-0d4": zk.leader().instance_id})

    member = zk.leader()
    member.power_cut()
    zk.region.client("s3").delete_object(Bucket=BUCKET, Key=f"control/{CLUSTER}/record.json")
    zk.region.lose(member)
    assert run_zkboot_cli(*WAIT).code == 4
    names = {"BUCKET": BUCKET, "CLUSTER": CLUSTER}
    newest = type_block("halted.md", "list-object-versions", names).splitlines()[0].split("\t")[1]
    type_block("halted.md", "copy-object", names | {"=ID": f"={newest}"})
    zk.wait_until(lambda: "require_lossless forbids" in run_zkboot_cli("status").out, "the next halt", LONG_TIMEOUT_SECONDS)
    run_zkboot_ok("restore", *CONFIRM)
    zk.wait_serving(1, LONG_TIMEOUT_SECONDS)
    with ensemble.client(zk.leader().address, 30) as client:
        assert client.exists("/kept")
