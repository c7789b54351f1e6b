"""Stories in which backups are made, verified, copied, deleted and restored."""

import os
import time
from contextlib import closing

from tests.lab.backups import (
    VERIFIED_SUFFIX,
    backup_key_prefix,
    corrupt_backup,
    count_unfinished_uploads,
    delete_backup,
    list_backup_names,
    newest_backup_name,
)
from tests.lab.iam import ADMIN_KEY, ADMIN_SECRET
from tests.lab.journal import Journald
from tests.lab.machines import Machine
from tests.lab.region import BUCKET, REGION
from tests.lab.scenario_helpers import delete_record, read_cluster_record
from tests.tools.crash.scene import KILLED, Scene
from zkboot.errors import EXIT_FAILED
from zkboot.model import ClusterIdentity, QuarantineEntry
from zkboot.zookeeper.data.quarantine import Quarantine

COPIES = "zkboot-lab-copies"
COLD = ("--set", "backup.mode=cold")
KEEP_ONE = [f"backup.keep_{rule}" for rule in ("count=1", "days=0", "daily=0", "weekly=0", "monthly=0")]


def backup(scene: Scene, machine: Machine, *options: str) -> str:
    """Make a backup, and try again as often as needed. A machine that was off must serve again before the next try."""
    return scene.typed(machine, "backup", *options, ready=machine.answer)


def copy_of_all(scene: Scene) -> str:
    """Return the name of a backup with all data.

    The leader makes it, because it has every acknowledged write. No client may write meanwhile.
    """
    backup(scene, scene.zk.leader())
    return newest_backup_name(scene.zk)


# --- making


def a_backup_is_made(scene: Scene) -> None:
    machine = scene.zk.followers()[0]
    scene.arm(machine)
    backup(scene, machine)
    only_whole_backups(scene)


def only_whole_backups(scene: Scene) -> None:
    """Check that no remains of unfinished backups are left, and that the newest finished one is verified."""
    assert count_unfinished_uploads(scene.zk) == 0 and newest_backup_name(scene.zk) in list_backup_names(
        scene.zk, VERIFIED_SUFFIX
    )


def an_unfinished_backup_is_aborted(scene: Scene) -> None:
    machine = scene.zk.followers()[0]
    machine.stop_at_step("after:begin upload:kill")
    assert machine.zkboot("backup").returncode == KILLED and count_unfinished_uploads(scene.zk) == 1
    scene.arm(machine)
    backup(scene, machine)
    only_whole_backups(scene)


def a_backup_is_still_current(scene: Scene) -> None:
    machine = scene.zk.followers()[0]
    with scene.ledger.rest():
        backup(scene, machine)
        before = list_backup_names(scene.zk)
        scene.arm(machine)
        said = backup(scene, machine)
        # A member that was off has joined again meanwhile, and this is a write.
        assert "nothing was written since backup" in said or any(order.how == "power" for order in scene.orders), said
    assert before <= list_backup_names(scene.zk)
    only_whole_backups(scene)


def a_cold_backup_is_made(scene: Scene) -> None:
    machine = scene.zk.followers()[0]
    scene.arm(machine)
    scene.until(lambda: backup(scene, machine, *COLD) and not scene.missed, "its server was stopped for it, and started again")
    only_whole_backups(scene)


# --- after it was made


def a_damaged_backup_is_read_back(scene: Scene) -> None:
    zk, machine = scene.zk, scene.zk.followers()[0]
    backup(scene, machine)
    name = newest_backup_name(zk)
    zk.region.client("s3").put_object(Bucket=BUCKET, Key=f"{backup_key_prefix(zk)}{name}.tar.gz", Body=b"gone")
    scene.arm(machine)
    assert "the tarball is shorter" in scene.typed(machine, "verify", name, ends_with=EXIT_FAILED)
    assert "DAMAGED" in machine.zkboot("backups").stdout
    delete_backup(zk, name)


def a_backup_is_drilled(scene: Scene) -> None:
    machine = scene.zk.followers()[0]
    backup(scene, machine)
    scene.arm(machine)
    assert "drilled" in scene.typed(machine, "verify", "--drill")
    assert newest_backup_name(scene.zk) in list_backup_names(scene.zk, ".drilled.json")


def a_backup_is_copied(scene: Scene) -> None:
    """Copy a backup to a second bucket, with the credentials of a profile."""
    zk, machine, s3 = scene.zk, scene.zk.followers()[0], scene.region.client("s3")
    if COPIES not in [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]:
        s3.create_bucket(Bucket=COPIES, CreateBucketConfiguration={"LocationConstraint": REGION})
    profile = machine.root / "credentials"
    profile.write_text(f"[copies]\naws_access_key_id = {ADMIN_KEY}\naws_secret_access_key = {ADMIN_SECRET}\n")
    machine.set_environment(AWS_SHARED_CREDENTIALS_FILE=str(profile))
    scene.arm(machine)
    backup(scene, machine, "--set", f"backup.copy_bucket={COPIES}", "--set", "backup.copy_profile=copies")
    machine.set_environment(AWS_SHARED_CREDENTIALS_FILE=None)
    name = newest_backup_name(zk)
    assert {f"{backup_key_prefix(zk)}{name}{VERIFIED_SUFFIX}", f"{backup_key_prefix(zk)}{name}.tar.gz"} <= scene.region.objects(
        backup_key_prefix(zk), COPIES
    ).keys()


def old_backups_are_deleted(scene: Scene) -> None:
    """Delete old backups.

    A backup that was only half deleted when zkboot was killed no longer counts, and its rest is deleted a day later.
    """
    zk, machine = scene.zk, scene.zk.followers()[0]
    backup(scene, machine)
    old = newest_backup_name(zk)
    scene.until_writing()
    backup(scene, machine)
    scene.arm(machine)
    scene.typed(machine, "prune", *(word for rule in KEEP_ONE for word in ("--set", rule)))
    assert old not in list_backup_names(zk) and len(list_backup_names(zk)) == 1
    only_whole_backups(scene)


def an_archive_is_deleted(scene: Scene) -> None:
    """Delete an archive that a member made long ago, in the present generation.

    However the timer's run was stopped, it looks again.
    """
    machine, whose = scene.zk.followers()[0], read_cluster_record(scene.zk)
    folder = machine.root / "vol/archive"
    archives = Quarantine(f"{machine.root}/vol/data", f"{machine.root}/vol/data", f"{machine.root}/etc/zookeeper")
    os.makedirs(archives.create_empty_entry_folders("long-ago")[0])
    archives.mark_entry_complete(QuarantineEntry("long-ago", ClusterIdentity(whose["cluster_id"], whose["generation"]), 0, 0))
    os.utime(folder / "long-ago/archive.json", (0, 0))
    backup(scene, machine)
    scene.arm(machine)
    scene.typed(machine, "backup", "--scheduled", ready=machine.answer)
    assert not (folder / "long-ago").exists()


# --- restoring


def all_disks_are_lost(scene: Scene) -> None:
    """All disks are lost, and zkboot restores the newest backup by itself."""
    zk = scene.zk
    with scene.ledger.rest():
        name = copy_of_all(scene)
        for machine in zk.living:
            machine.power_cut()
            machine.wipe_disk()
        scene.arm(*zk.living)
        for machine in zk.living:
            machine.power_on()
        scene.until_met()
        scene.until_serving(3)
    assert name in read_cluster_record(zk)["source"]


def all_is_lost_but_the_backups(scene: Scene) -> None:
    """The machines and the record are lost. An operator restores the newest backup on one of the new machines."""
    zk = scene.zk
    with scene.ledger.rest():
        name = copy_of_all(scene)
        scene.region.no_capacity("a", "b", "c")
        for machine in zk.living:
            scene.region.lose(machine)
        delete_record(zk)
        scene.region.no_capacity()
        new = scene.until(lambda: len(zk.living) == 3 and zk.living, "three are launched")
        scene.until(lambda: all(machine.said("halted: .* has no record") for machine in new), "they halt")
        scene.arm(new[0])
        scene.typed(new[0], "restore", "--confirm", zk.plan.cluster, done=lambda: read_cluster_record(zk))
        scene.until_serving(3)
    assert name in read_cluster_record(zk)["source"]


def the_group_goes_to_zero_and_comes_back(scene: Scene) -> None:
    """The last member makes a last backup, and the next machines restore it."""
    zk = scene.zk
    scene.arm(*zk.living)
    zk.scale(0)
    scene.until(lambda: not zk.living, "all have gone")
    scene.until_met()
    zk.scale(3)


def a_backup_is_given_up(scene: Scene) -> None:
    """Repeat the story if the members looked by themselves, so that none had to be woken."""
    scene.until(lambda: give_one_up(scene) or not scene.missed, "it is damaged, and given up")


def give_one_up(scene: Scene) -> None:
    """Restore a backup that was verified once and is damaged now.

    The seed finds the damage before it changes its disk, and all members keep their data.
    """
    zk, before, machine = scene.zk, read_cluster_record(scene.zk)["generation"], scene.zk.followers()[0]
    backup(scene, machine)
    name = newest_backup_name(zk)
    corrupt_backup(zk, name)
    scene.arm(machine)
    command = ("restore", name, "--replace-live", "--confirm", zk.plan.cluster)
    scene.typed(machine, *command, done=lambda: read_cluster_record(zk)["generation"] > before, ends_with=EXIT_FAILED)
    scene.until_generation(before + 1)
    scene.until_serving(3)
    delete_backup(zk, name)


# --- logs


def the_journal_is_shipped(scene: Scene) -> None:
    """Send a real journal. Entries that were sent but not noted are sent again."""
    machine, logs, lines = scene.zk.living[0], scene.region.client("logs"), {"one", "two", "three"}
    group = f"/zkboot/{scene.zk.plan.cluster}"
    if not logs.describe_log_groups(logGroupNamePrefix=group)["logGroups"]:
        logs.create_log_group(logGroupName=group)
    with closing(Journald(f"zkc{time.time_ns():x}"[:12])) as journal:
        journal.put_first_on_path(machine.root / "bin")
        journal.say("zookeeper.service", *lines)
        scene.arm(machine)
        shipper = machine.start_zkboot("ship", "--set", f"aws.log_group={group}")

        def arrived() -> bool:
            nonlocal shipper
            if shipper.poll() is not None and machine.on:
                assert shipper.returncode == KILLED, shipper.communicate()
                shipper = machine.start_zkboot("ship", "--set", f"aws.log_group={group}")
            events = logs.filter_log_events(logGroupName=group, logStreamNamePrefix=machine.instance_id)["events"]
            return not scene.missed and lines <= {event["message"] for event in events}

        scene.until(arrived, "each line has arrived")
        scene.until(lambda: arrived() and shipper.poll() is None, "it goes on shipping")
        shipper.terminate()
        shipper.wait()
    (machine.root / "bin/journalctl").unlink()
