"""Stories in which servers, disks, the record or a majority are lost or damaged."""

from pathlib import Path

from tests.lab.machines import Machine
from tests.lab.scenario_helpers import delete_record, hide_disk, nobody_serves, read_cluster_record, read_reports, return_disk
from tests.lab.settings import deep_merge
from tests.lab.sim.members import tear_logs
from tests.lab.user_data import render_zkboot_toml
from tests.tools.crash.commands import confirm
from tests.tools.crash.scene import Scene


def a_disk_is_damaged(scene: Scene) -> None:
    follower = scene.zk.followers()[0]
    # The former case may have used the same member. If it has already reported `joining`, it does not report this again when it
    # joins.
    scene.until(lambda: read_reports(scene.zk)[follower.instance_id]["holds"] == "data", "it has reported what it holds")
    follower.power_cut()
    damage(follower)
    scene.arm(follower)
    follower.power_on()


def a_log_is_torn(scene: Scene) -> None:
    """Tear a log as a full disk does. It is mended only while no quorum serves."""
    torn, late = scene.zk.followers()
    torn.power_cut()
    late.power_cut()
    scene.until(lambda: nobody_serves(scene.zk), "the quorum is lost")
    tear_logs(torn.root / "vol/data")
    scene.arm(torn)
    torn.power_on()
    scene.until_met()
    late.power_on()


def small_files_are_deleted(scene: Scene) -> None:
    follower = scene.zk.followers()[0]
    scene.until(lambda: read_reports(scene.zk)[follower.instance_id]["holds"] == "data", "it has reported what it holds")
    small_files = [follower.root / "vol/data" / name for name in ("myid", "zkboot.json")]
    scene.arm(follower)
    for file in small_files:
        file.unlink()
    scene.until(lambda: all(file.exists() for file in small_files), "the files are written again")


def a_joiners_disk_is_damaged_while_nobody_serves(scene: Scene) -> None:
    """Damage the disk of a member that has joined and had no time to report its data. No server serves at that time."""
    damaged, whole = scene.zk.followers()
    late = scene.zk.leader()
    damaged.power_cut()
    damaged.wipe_disk()
    damaged.stop_at_step("before:report membership:pause")
    damaged.power_on()
    scene.until(lambda: damaged.stopped_at_step, "it has joined again")
    scene.until_writing()
    for machine in (damaged, whole, late):
        machine.power_cut()
    damage(damaged)
    scene.arm(damaged)
    damaged.power_on()
    whole.power_on()
    scene.until(lambda: read_reports(scene.zk)[damaged.instance_id]["holds"] == "empty", "it is archived, and reported empty")
    scene.until_met()
    late.power_on()


def an_empty_promise_is_taken_back(scene: Scene) -> None:
    machine, *others = scene.zk.living
    for one in (machine, *others):
        one.power_cut()
    hide_disk(machine)
    scene.arm(machine)
    machine.power_on()
    scene.until(lambda: read_reports(scene.zk)[machine.instance_id]["holds"] == "empty", "it promises to stay stopped")
    machine.power_cut()
    return_disk(machine)
    scene.power_on(machine)
    scene.until(lambda: read_reports(scene.zk)[machine.instance_id]["holds"] == "data", "the promise is taken back")
    scene.until_met()
    for one in others:
        one.power_on()


def a_server_hangs(scene: Scene) -> None:
    follower = scene.zk.followers()[0]
    scene.arm(follower)
    hung = follower.server_pid
    follower.freeze_server()
    scene.until(lambda: follower.server_pid not in (0, hung), "zkboot restarts it")


def a_volume_never_comes_back(scene: Scene) -> None:
    """The member asks for its replacement. An ensemble allows one in six hours, so this story needs its own."""
    scene.until_serving(3)
    sick = scene.zk.followers()[0]
    sick.power_cut()
    sick.unmount_volume()
    (sick.root / "etc/zkboot.toml").write_text(render_zkboot_toml(deep_merge(sick.settings, {"ensemble": {"replace_after": 5}})))
    sick.power_on()
    scene.until(lambda: scene.region.ec2_state(sick) == "terminated", "it has gone")


def the_record_is_deleted(scene: Scene) -> None:
    scene.arm(*scene.zk.living)
    delete_record(scene.zk)
    scene.zk.followers()[0].kill_server()
    scene.until(lambda: read_cluster_record(scene.zk), "the record is written again")


def a_majority_is_terminated(scene: Scene) -> None:
    """Terminate a majority.

    The remaining member holds every acknowledged write, because it was one of the last two that acknowledged writes.
    """
    survivor, *gone = scene.zk.living
    gone[0].power_cut()
    scene.until_writing()
    scene.region.no_capacity("a", "b", "c")
    scene.arm(survivor)
    scene.arm_next()
    for machine in gone:
        scene.region.lose(machine)
    scene.until_writing()
    scene.region.no_capacity()


def a_seed_is_lost_once_the_others_have_archived(scene: Scene) -> None:
    """Lose the seed after an operator's reseed. No second voter has joined the seed yet, so an archive is used to continue."""
    zk = scene.zk
    seed, *others = zk.living
    with scene.ledger.rest():
        for machine in others:
            machine.stop_at_step("after:archive:pause")
        command = seed.start_zkboot("reseed", "--replace-live", *confirm(zk))
        scene.until(lambda: all(machine.stopped_at_step for machine in others), "the others have archived")
        scene.region.lose(seed)
        command.wait()
        scene.arm(*others)
        for machine in others:
            machine.kill_zkboot()
        scene.until_met()


def damage(machine: Machine) -> None:
    """Change a byte in the first of several transactions of the machine's newest log."""
    log = max(Path(machine.settings["node"]["data_dir"], "version-2").glob("log.*"), key=lambda path: int(path.suffix[1:], 16))
    with open(log, "r+b") as file:
        file.seek(100)
        byte = file.read(1)
        file.seek(100)
        file.write(bytes([byte[0] ^ 0xFF]))
