"""Each call and each file write of `zkboot shutdown` fails in turn, and hangs in turn.

The disk is that of a real server, whose last writes are not in the stream. The shutdown runs in this process.
"""

import errno
import gc
import json
import os
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from urllib.parse import parse_qs

import pytest

from tests.lab import ensemble, faults
from tests.lab.aws import long_metadata_timeouts
from tests.lab.region import BUCKET, Region
from tests.lab.restores import ensure_current_backup
from tests.lab.scenario_helpers import delete_record, kill_server_and_wait, put_record, read_reports, wait_for_log_line
from zkboot.aws import credentials
from zkboot.aws.imds import ImdsClient
from zkboot.aws.session import get_shared_clients
from zkboot.cli.command_support import build_world
from zkboot.errors import UnknownFact
from zkboot.host.clock import SystemClock
from zkboot.loop import shutdown
from zkboot.loop.lock import hold_node_lock
from zkboot.settings.loading import load_settings
from zkboot.zookeeper.data.snapshot_verifier import SealOnlyVerifier
from zkboot.zookeeper.disk import NodeDisk

pytestmark = pytest.mark.slow

UNIT_TIMEOUT_SECONDS = 60.0
TAIL, REPORT = "tail", "report"


class StoppedMember:
    """The only member of a cluster, right before its shutdown."""

    def __init__(self, zk):
        self.zk, self.region = zk, zk.region
        (self.machine,) = zk.living
        self.settings = load_settings(self.machine.environment["ZKBOOT_CONFIG"], {})
        self.control = self.region.objects("control/")

    def reset(self):
        """Undo the last shutdown. A real one ends its process, and so the threads that it has given up, and their lock."""
        for thread in threading.enumerate():
            if thread.name.endswith("(run)"):
                thread.join()
        gc.collect()
        s3 = self.region.client("s3")
        for key in self.list_tails():
            s3.delete_object(Bucket=BUCKET, Key=key)
        for key, body in self.control.items():
            s3.put_object(Bucket=BUCKET, Key=key, Body=body)
        Path(self.settings.node.state_dir, "promise").unlink(missing_ok=True)

    def shut_down(self):
        def lock():
            return hold_node_lock(self.settings.node.state_dir, 0.0, print, SystemClock())

        world = build_world(self.settings)._replace(disk=NodeDisk(self.settings, SealOnlyVerifier))
        return shutdown.shut_down_node(world, self.settings, lock)

    def list_tails(self):
        return [key for key in self.region.objects("streams/") if key.endswith(".rest")]

    def in_bucket(self):
        has_report = read_reports(self.zk)[self.machine.instance_id].get("last")
        return {part for part, is_there in ((TAIL, self.list_tails()), (REPORT, has_report)) if is_there}

    def assert_leaves(self, expected, fault, name):
        """Shut down during the fault, which ends only when the bucket has the expected parts."""
        self.reset()
        with ThreadPoolExecutor(1) as pool:
            with fault:
                ended = pool.submit(self.shut_down)
                self.region.wait_until(lambda: self.in_bucket() >= expected, f"{expected} despite {name}", UNIT_TIMEOUT_SECONDS)
            with suppress(UnknownFact):
                ended.result()


@pytest.fixture(scope="module")
def stopped_member():
    with Region() as region, long_metadata_timeouts():
        get_shared_clients.cache_clear()
        credentials.clear_credentials_cache()
        zk = region.group(1)
        zk.wait_serving(1)
        (machine,) = zk.living
        ensure_current_backup(zk, machine)
        region.wait_until(lambda: region.objects("streams/"), "the stream has begun")
        with region.deny("s3:PutObject", machine):
            with ensemble.client(machine.address) as client:
                client.create("/last")
            wait_for_log_line(machine, "the stream to .* is interrupted", region)
            machine.freeze_zkboot()
            machine.kill_zkboot()
            kill_server_and_wait(zk, machine)
        yield StoppedMember(zk)


@pytest.fixture
def member(stopped_member):
    stopped_member.reset()
    return stopped_member


def name_object(environ):
    """Return the key or the prefix that a request names, without the numbers that differ between two shutdowns."""
    path = parse_qs(environ["QUERY_STRING"]).get("prefix", [environ["PATH_INFO"]])[0]
    return re.sub("[0-9a-f]{16}", "ZXID", path)


def list_calls(member):
    calls = set()

    def note(who, call, environ):
        if who == member.machine.instance_id:
            calls.add((call.action, name_object(environ)))
        return False

    with member.region.gateway.add(faults.Fault(faults.deny)) as listener:
        listener.meets = note
        member.shut_down()
    assert member.in_bucket() == {TAIL, REPORT}
    return sorted(calls)


@pytest.mark.parametrize("effect", [faults.deny, faults.hang], ids=["fails", "hangs"])
def test_a_call_costs_only_the_part_that_needs_it(member, effect):
    calls = list_calls(member)
    assert {action.partition(":")[0] for action, _ in calls} == {"s3", "autoscaling", "ec2"}
    for action, name in calls:
        expected = {TAIL, REPORT} - ({TAIL} if "streams/" in name else {REPORT} if "control/" in name else set())

        @contextmanager
        def broken_call(action=action, name=name):
            fault = faults.Fault(effect, (member.machine.instance_id,), action, only=lambda environ: name_object(environ) == name)
            with member.region.gateway.add(fault):
                yield
                member.region.wait_until(lambda: fault.met, f"the shutdown calls {action} on {name}")

        member.assert_leaves(expected, broken_call(), f"{action} on {name}")


@contextmanager
def intercept_file_writes(member, on_write):
    """Call `on_write` with the name of each change of one of the machine's files, before the change."""

    def intercept(patch, function):
        original = getattr(os, function)

        def intercepted(path, *arguments, **options):
            is_write = function != "open" or arguments[0] & (os.O_WRONLY | os.O_RDWR)
            if is_write and str(path).startswith(str(member.machine.root)):
                on_write(f"{function} {os.path.basename(path)}")
            return original(path, *arguments, **options)

        patch.setattr(os, function, intercepted)

    with pytest.MonkeyPatch.context() as patch:
        for function in ("open", "rename", "unlink", "mkdir"):
            intercept(patch, function)
        yield


@contextmanager
def broken_file_writes(member, hangs, is_broken=lambda name: True):
    ended = threading.Event()

    def fail(name):
        if is_broken(name):
            ended.wait(None if hangs else 0)
            raise OSError(errno.EROFS, os.strerror(errno.EROFS))

    with intercept_file_writes(member, fail):
        try:
            yield
        finally:
            ended.set()


@pytest.mark.parametrize("hangs", [False, True], ids=["fails", "hangs"])
def test_no_file_write_holds_up_a_terminated_instance(member, monkeypatch, hangs):
    writes = set()
    with intercept_file_writes(member, writes.add):
        member.shut_down()
    assert "rename promise.zkboot-new" in writes
    monkeypatch.setattr(ImdsClient, "_read_target_state", lambda self: "Terminated")
    monkeypatch.setattr(shutdown, "OPTIONAL_CALL_SECONDS", 1.0)
    for name in sorted(writes):
        lacks_lock = hangs and "promise" not in name
        monkeypatch.setattr(shutdown, "STOP_SECONDS", 1.0 if lacks_lock else UNIT_TIMEOUT_SECONDS)
        member.assert_leaves({TAIL} if lacks_lock else {TAIL, REPORT}, broken_file_writes(member, hangs, name.__eq__), name)


@pytest.mark.parametrize("state", ["InService", "Warmed:Stopped", "Terminated"])
def test_only_a_terminated_instance_reports_without_a_promise_on_its_disk(member, monkeypatch, state):
    monkeypatch.setattr(ImdsClient, "_read_target_state", lambda self: state)
    monkeypatch.setattr(shutdown, "RETRY_SECONDS", 0.0)
    with broken_file_writes(member, hangs=False), suppress(UnknownFact):
        member.shut_down()
    assert member.in_bucket() == ({TAIL, REPORT} if state == "Terminated" else {TAIL})


def test_the_shutdown_ends_by_itself_and_says_what_is_missing(member, monkeypatch):
    monkeypatch.setattr(shutdown, "TOTAL_SECONDS", 1.0)
    with member.region.aws_silence(member.machine), pytest.raises(UnknownFact) as failure:
        member.shut_down()
    assert re.search(
        "no last report is written: .* has not ended .* the log may not be sent: .* has not ended", str(failure.value)
    )


def test_the_log_is_sent_while_another_zkboot_holds_the_node_lock(member):
    with hold_node_lock(member.settings.node.state_dir, 0.0, print, SystemClock()), pytest.raises(UnknownFact, match="another"):
        member.shut_down()
    assert member.in_bucket() == {TAIL}


def test_without_the_record_the_log_goes_only_into_an_existing_stream(member):
    delete_record(member.zk)
    member.shut_down()
    assert member.in_bucket() == {TAIL}
    member.reset()
    delete_record(member.zk)
    stream, s3 = member.region.objects("streams/"), member.region.client("s3")
    for key in stream:
        s3.delete_object(Bucket=BUCKET, Key=key)
    message = member.shut_down()
    left = member.region.objects("streams/")
    for key, body in stream.items():
        s3.put_object(Bucket=BUCKET, Key=key, Body=body)
    assert not left and "generation 1 has no stream" in message


def test_the_disk_of_another_cluster_uploads_nothing(member):
    record = json.loads(delete_record(member.zk))
    put_record(member.zk, json.dumps(record | {"cluster_id": "another"}).encode())
    member.shut_down()
    assert not member.in_bucket()
