"""The shutdown and the gap's backup, with the image's own systemd and cloud-init."""

import pytest

from tests.image.full.units import list_systemd_jobs, unit_property
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, read_cluster_record, read_reports
from tests.lab.settings import LONG_TIMEOUTS
from zkboot.settings.keys import Node
from zkboot.stream.upload_progress import get_gap_path


def test_a_typed_shutdown_and_a_restart_of_its_unit_do_nothing(zk):
    machine = zk.followers()[0]
    server = machine.server_pid
    assert "nothing was done" in machine.zkboot("shutdown").stdout
    assert machine.run("systemctl", "restart", "zkboot-shutdown.service").returncode == 0
    assert machine.server_pid == server and not read_reports(zk)[machine.instance_id].get("last")


def test_each_gap_that_the_stream_records_starts_a_backup_check(zk):
    machine = zk.followers()[0]
    path = get_gap_path(Node().run_dir)

    def read_last_start():
        return unit_property(machine, "zkboot-backup.service", "ExecMainStartTimestampMonotonic")

    for zxid in (1, 2):  # the file is created, and then replaced
        zk.wait_until(lambda: "zkboot-backup" not in list_systemd_jobs(machine), "no backup check is under way")
        before = read_last_start()
        assert machine.run("sh", "-c", f"echo {zxid} > {path}.new && mv {path}.new {path}").returncode == 0
        zk.wait_until(lambda before=before: read_last_start() != before, "zkboot-gap.path has started the check")


@pytest.mark.long
def test_a_seed_whose_server_never_ran_reports_that_although_cloud_init_still_runs(full_region):
    settings = LONG_TIMEOUTS | {"zookeeper": {"jvm_flags": ["-XX:+UseConcMarkSweepGC"]}}
    zk = full_region.group(1, name="typo", settings=settings, heartbeat_timeout=3600)
    zk.wait_until(lambda: read_cluster_record(zk).get("started"), "the seed has passed its commit point", LONG_TIMEOUT_SECONDS)
    (seed,) = zk.living
    zk.wait_until(lambda: "Unrecognized VM option" in seed.run("journalctl", "-u", "zookeeper").stdout, "Java refuses the flag")
    assert not seed.first_boot_done
    full_region.terminate(seed)
    zk.wait_until(lambda: read_reports(zk)[seed.instance_id].get("last"), "the seed has written its shutdown report")
    zk.scale(0)
