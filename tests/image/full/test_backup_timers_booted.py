"""The timers of booted instances make, verify and drill a backup, with the permissions of their units."""

import json
from collections.abc import Iterator

import pytest

from tests.image.full.units import list_systemd_jobs, unit_property
from tests.lab.backups import MANIFEST_SUFFIX, backup_key_prefix, list_backup_names
from tests.lab.full.machine import FullMachine
from tests.lab.full.region import FullRegion
from tests.lab.group import Group
from tests.lab.region import BUCKET
from tests.lab.scenario_helpers import assert_no_write_lost
from tests.lab.settings import LONG_TIMEOUTS

LONG = 300.0  # seconds
BACKUP, DRILL = "zkboot-backup", "zkboot-drill"
SOON = "[Timer]\nOnBootSec=\nOnUnitActiveSec=\nOnActiveSec=1\nOnUnitActiveSec=5\nRandomizedDelaySec=0\nAccuracySec=1s\n"
SETTINGS = "/etc/zkboot/zkboot.toml"


def machines(zk: Group) -> list[FullMachine]:
    return [machine for machine in zk.living if isinstance(machine, FullMachine)]


@pytest.fixture
def soon(zk: Group) -> Iterator[None]:
    """Stop the timers, and delete all backups. `look` starts a timer again, which then fires every few seconds.

    At the end, restore the timers' times.
    """
    stop_timers(zk)  # a backup or a drill that is under way, such as the first boot's, would write after the deletion
    for key in zk.region.objects(backup_key_prefix(zk)):
        zk.region.client("s3").delete_object(Bucket=BUCKET, Key=key)
    folders = [f"/run/systemd/system/{unit}.timer.d" for unit in (BACKUP, DRILL)]
    for machine in machines(zk):
        for folder in folders:
            machine.run("sh", "-c", f"mkdir -p {folder} && printf '%s' '{SOON}' >{folder}/soon.conf")
        machine.run("systemctl", "daemon-reload")
    yield
    for machine in machines(zk):
        machine.run("rm", "-r", *folders)
        machine.run("systemctl", "daemon-reload")
        machine.run("systemctl", "restart", f"{BACKUP}.timer", f"{DRILL}.timer")


def look(zk: Group, unit: str) -> None:
    for machine in machines(zk):
        machine.run("systemctl", "restart", f"{unit}.timer")


def told(zk: Group, unit: str) -> str:
    for machine in machines(zk):
        machine.run("journalctl", "--sync")
    return "".join(
        machine.run("journalctl", "--boot", "--output=cat", f"--unit={unit}.service").stdout for machine in machines(zk)
    )


def stop_timers(zk: Group) -> None:
    """Stop both timers on all machines, and wait until the looks that they have started have ended."""
    for machine in machines(zk):
        machine.run("systemctl", "stop", f"{BACKUP}.timer", f"{DRILL}.timer")
    zk.wait_until(
        lambda: not any(unit in list_systemd_jobs(machine) for machine in machines(zk) for unit in (BACKUP, DRILL)),
        "no backup and no drill is under way",
        LONG,
    )


def expect_well(zk: Group) -> None:
    """Check that both timers still run, that their looks end, and that systemd does not count "not my turn" as a failure."""
    places = [(machine, unit) for machine in machines(zk) for unit in (BACKUP, DRILL)]
    assert {unit_property(machine, f"{unit}.timer", "ActiveState") for machine, unit in places} == {"ActiveState=active"}
    stop_timers(zk)
    assert {unit_property(machine, f"{unit}.service", "Result") for machine, unit in places} == {"Result=success"}
    assert not zk.region.gateway.refused


def test_the_first_boot_makes_the_first_backup(zk: Group) -> None:
    zk.wait_until(lambda: list_backup_names(zk, ".verified.json"), "there is a backup before the timer has fired")


def test_the_recovery_unit_starts_the_first_backup_of_a_cluster_whose_boot_has_halted(full_region: FullRegion) -> None:
    marker = "/zkboot/late/cluster-id"
    full_region.client("ssm").put_parameter(Name=marker, Value="f" * 32, Type="String")
    zk = full_region.group(1, name="late", settings=LONG_TIMEOUTS, heartbeat_timeout=3600)
    zk.wait_until(lambda: any(machine.said("finished at") for machine in zk.living), "cloud-init has ended", LONG)
    (machine,) = machines(zk)
    assert machine.said("halted: ")
    stop_timers(zk)
    full_region.client("ssm").delete_parameter(Name=marker)
    zk.wait_serving(1, LONG)
    zk.wait_until(lambda: list_backup_names(zk, ".verified.json"), "there is a backup without the timer", LONG)
    stop_timers(zk)
    assert unit_property(machine, f"{BACKUP}.service", "Result") == "Result=success"
    assert machine.run("sh", "-c", "echo /var/lib/zkboot/first-backup.*").stdout == "/var/lib/zkboot/first-backup.taken\n"
    zk.scale(0)
    zk.wait_until(lambda: not zk.living, "the instance has ended", LONG)


def test_a_backup_is_made_read_back_and_drilled(zk: Group, soon: None) -> None:
    with assert_no_write_lost(zk):
        look(zk, BACKUP)
        zk.wait_until(lambda: list_backup_names(zk, ".verified.json"), "a backup is made, and read back", LONG)
        look(zk, DRILL)
        zk.wait_until(lambda: list_backup_names(zk, ".drilled.json"), "a server is started from it", LONG)
    expect_well(zk)
    (name,) = list_backup_names(zk)
    assert list_backup_names(zk, ".verified.json") == list_backup_names(zk, ".drilled.json") == {name}
    assert f"verified {name} to its last record" in told(zk, BACKUP)
    assert f"drilled {name}: a server started from it" in told(zk, DRILL)
    assert not [m for m in machines(zk) if m.run("ls", "/var/lib/zkboot/drill").returncode == 0], "nothing of the drill is left"
    listed = machines(zk)[0].run("zkboot", "backups", "--json").stdout
    (entry,) = [json.loads(line) for line in listed.splitlines()]
    assert entry["verified"] and entry["drilled"] and entry["mode"] == "hot" and entry["had_quorum"]


@pytest.mark.long
def test_a_cold_one_stops_and_starts_one_server(zk: Group, soon: None) -> None:
    before = {machine: machine.server_pid for machine in machines(zk)}
    for machine in machines(zk):
        machine.run("sh", "-c", f"cp --preserve {SETTINGS} {SETTINGS}.hot && printf '\n[backup]\nmode = \"cold\"\n' >>{SETTINGS}")
    with assert_no_write_lost(zk):
        look(zk, BACKUP)
        zk.wait_until(lambda: list_backup_names(zk, ".verified.json"), "a backup is made, and read back", LONG)
        zk.wait_serving(3, LONG)
    for machine in machines(zk):
        machine.run("mv", f"{SETTINGS}.hot", SETTINGS)
    look(zk, DRILL)
    expect_well(zk)
    (name,) = list_backup_names(zk)
    manifest = json.loads(
        zk.region.client("s3").get_object(Bucket=BUCKET, Key=f"{backup_key_prefix(zk)}{name}{MANIFEST_SUFFIX}")["Body"].read()
    )
    assert manifest["mode"] == "cold" and "the server is started again" in told(zk, BACKUP)
    assert len([machine for machine, pid in before.items() if machine.server_pid != pid]) == 1
