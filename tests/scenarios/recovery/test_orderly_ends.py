"""After an orderly end, the bucket has each acknowledged write, also if the stream was behind."""

import re

import pytest

from tests.lab import ensemble, faults
from tests.lab.backups import newest_backup_name
from tests.lab.restores import CONFIRM, ensure_current_backup
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, delete_record, read_cluster_record, wait_for_log_line
from tests.lab.settings import LONG_TIMEOUTS

pytestmark = pytest.mark.slow


def create_backed_up_group(region, size, **options):
    zk = region.group(size, **options)
    zk.wait_serving(size, LONG_TIMEOUT_SECONDS)
    ensure_current_backup(zk, zk.leader())
    return zk


def refuse_uploads(machine, region, is_refused):
    fault = faults.Fault(
        faults.deny, (machine.instance_id,), "s3:PutObject", only=lambda environ: is_refused(environ["PATH_INFO"])
    )
    return region.gateway.add(fault)


def write(zk, prefix):
    with ensemble.client(zk.leader().address) as client:
        return {client.create(f"/{prefix}-", sequence=True) for _ in range(20)}


def wait_for_successors(zk, gone, size):
    def serve():
        assert not (halt := next((line for machine in zk.living if (line := machine.said("halted: "))), "")), halt
        return not set(gone) & set(zk.living) and zk.serving(size) and read_cluster_record(zk)["state"] == "created"

    zk.wait_until(serve, "the successors serve", LONG_TIMEOUT_SECONDS)


def list_znodes(zk):
    with ensemble.client(zk.leader().address) as client:
        client.sync("/")
        return {f"/{name}" for name in client.get_children("/")}


def hand_over(zk, is_refused):
    """Replace the only member, whose last writes the bucket refuses. Return these writes."""
    (old,) = zk.living
    refuse_uploads(old, zk.region, is_refused)
    written = write(zk, "before")
    zk.region.take(old)
    wait_for_successors(zk, [old], 1)
    return written


def terminate_all_and_require(zk, written):
    gone = zk.living
    for machine in gone:
        zk.region.terminate(machine)
    wait_for_successors(zk, gone, len(gone))
    assert written <= list_znodes(zk)
    assert "nothing was lost" in zk.leader().zkboot("status").stdout


def test_a_member_that_leaves_uploads_what_its_successor_has_only_in_a_snapshot(region):
    zk = create_backed_up_group(region, 1)
    zk.living[0].stop_at_step("after:let go:power")  # so that its power-off cannot make up for the leaving
    backup = newest_backup_name(zk)
    written = hand_over(zk, lambda path: path.endswith(".gz")) | write(zk, "after")
    assert newest_backup_name(zk) == backup
    terminate_all_and_require(zk, written)


def test_a_failed_upload_keeps_no_member_and_a_backup_closes_the_gap(region):
    zk = create_backed_up_group(region, 1, backups=(3600.0, 3600.0))
    (old,) = zk.living
    backup = newest_backup_name(zk)
    written = hand_over(zk, lambda path: "/streams/" in path)
    assert old.said("the end of its log may not be in the bucket")
    wait_for_log_line(zk.leader(), "the stream lacks the transaction .*: a new backup goes on from there", region)
    zk.wait_until(lambda: newest_backup_name(zk) != backup, "a new backup")
    terminate_all_and_require(zk, written | write(zk, "after"))


@pytest.mark.parametrize("is_record_lost", [False, True], ids=["the report is refused", "the record is lost"])
def test_the_command_of_a_halt_uses_a_log_tail_that_has_no_report(region, is_record_lost):
    zk = create_backed_up_group(region, 1)
    (old,) = zk.living
    zk.wait_until(lambda: region.objects("streams/"), "the stream has begun")
    refuse_uploads(old, region, lambda path: not path.endswith(".rest"))
    written = write(zk, "last")
    if is_record_lost:
        delete_record(zk)
    region.terminate(old)
    successor = zk.wait_until(lambda: next((machine for machine in zk.living if machine is not old), None), "a successor")
    halt = wait_for_log_line(successor, "halted: .*`zkboot restore", region, LONG_TIMEOUT_SECONDS)
    restored = successor.zkboot(*re.findall("`zkboot (restore[^`]*)`", halt)[0].split(), *CONFIRM)
    assert restored.returncode == 0, restored
    zk.wait_serving(1)
    assert written <= list_znodes(zk)
    assert "nothing was lost" not in successor.zkboot("status").stdout


def test_reports_that_the_stream_contradicts_prove_nothing(region):
    zk = create_backed_up_group(region, 1)
    (old,) = zk.living
    write(zk, "early")
    zxid = old.answer().zxid
    zk.wait_until(lambda: any(int(key.split("-")[-2], 16) >= zxid for key in region.objects("streams/")), "the stream has them")
    old.freeze_zkboot()
    for log in (old.root / "vol/data/version-2").glob("log.*"):
        log.unlink()
    write(zk, "late")
    old.kill_zkboot()
    region.terminate(old)
    wait_for_log_line(old, "its last report is written", region)
    successor = zk.wait_until(lambda: next((machine for machine in zk.living if machine is not old), None), "a successor")
    wait_for_log_line(successor, "halted: .*forbids a recovery that may lose writes", region, LONG_TIMEOUT_SECONDS)


def test_a_cluster_whose_first_server_never_ran_is_created_by_the_next_instances(region):
    zk = region.group(1, settings={"zookeeper": {"jvm_flags": ["-XX:+UseConcMarkSweepGC"]}}, heartbeat_timeout=15)
    zk.wait_until(lambda: read_cluster_record(zk).get("started"), "the seed has passed its commit point")
    (seed,) = zk.living
    log = seed.root / "var/zkboot/zookeeper.log"
    zk.wait_until(lambda: log.exists() and "Unrecognized VM option" in log.read_text(), "Java refuses the flag")
    zk.new_launch_template_version(LONG_TIMEOUTS)
    region.terminate(seed)
    wait_for_successors(zk, [seed], 1)
    assert "missing" not in zk.leader().zkboot("status").stdout
