"""Stories in which an operator types a command for the ensemble, and types it again if it was killed."""

from tests.lab.backups import newest_backup_name
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, nobody_serves, read_cluster_record, remove_zkboot_state
from tests.tools.crash.backups import copy_of_all
from tests.tools.crash.scene import AGAIN, Scene
from zkboot.errors import EXIT_HALTED


def confirm(zk: Group) -> tuple[str, str]:
    return "--confirm", zk.plan.cluster


def reseed_over_a_live_ensemble(scene: Scene) -> None:
    """Reseed from one member of a serving ensemble.

    No client writes meanwhile, because the command would give up the writes of the others while the chosen member is off.
    """
    zk, before = scene.zk, read_cluster_record(scene.zk)["generation"]
    chosen = zk.followers()[0]
    with scene.ledger.rest():
        scene.until(lambda: holds_all(zk, chosen), f"{chosen} holds every write")
        scene.arm(*zk.living)
        command = ("reseed", "--replace-live", *confirm(zk))
        scene.typed(chosen, *command, done=lambda: read_cluster_record(zk)["generation"] > before)
        scene.until_met()
        scene.until_serving(3)


def holds_all(zk: Group, machine: Machine) -> bool:
    """Return whether no other member has a newer transaction than this machine."""
    answers = [one.answer() for one in zk.living]
    own = machine.answer()
    return own is not None and all(answer is not None and answer.zxid <= own.zxid for answer in answers)


def reseed_is_withdrawn(scene: Scene) -> None:
    zk = scene.zk
    silent, typing, other = zk.living
    silent.power_cut()
    command = typing.start_zkboot("reseed", "--replace-live", *confirm(zk))
    scene.until(
        lambda: read_cluster_record(zk)["intent"] and nobody_serves(zk), "the intent stands, and every living member stops"
    )
    scene.arm(other)
    scene.typed(other, "reseed", "--abort", done=lambda: read_cluster_record(zk)["intent"] is None)
    assert command.wait(LONG_TIMEOUT_SECONDS) != 0
    silent.power_on()


def the_cluster_is_paused(scene: Scene) -> None:
    """Pause the cluster, and end the pause."""
    typing = scene.zk.followers()[0]
    scene.arm(typing)
    scene.typed(typing, "pause", "--for", "5m")
    scene.typed(typing, "resume")


def the_servers_are_restarted(scene: Scene) -> None:
    zk = scene.zk
    before = {machine: machine.server_pid for machine in zk.living}
    scene.arm(*zk.living)
    scene.typed(zk.followers()[0], "restart", *confirm(zk))
    scene.until_met()
    scene.until(lambda: "restart" not in read_cluster_record(zk), "all have had their turn")
    scene.until_serving(3)
    assert all(machine.server_pid != pid for machine, pid in before.items())


# --- adoption


def an_ensemble_of_others_is_adopted(scene: Scene) -> None:
    """Adopt one member after the other, all with orders. The first writes the record, and the others find it."""
    scene.arm(*scene.zk.living)
    remove_zkboot_state(scene.zk)
    for machine in scene.zk.living:
        adopt(scene, machine)


def a_member_that_was_not_listed_is_adopted(scene: Scene) -> None:
    """Adopt a member whose instance EC2 did not list when the first member wrote the record.

    Until then, its own recovery keeps its data.
    """
    first, second, last = scene.zk.living
    scene.arm(last)
    remove_zkboot_state(scene.zk)
    with scene.region.unlisted(last, first):
        adopt(scene, first)
    adopt(scene, second)
    assert last.instance_id not in [claim["instance_id"] for claim in read_cluster_record(scene.zk)["members"].values()]
    adopt(scene, last)


def adopt(scene: Scene, machine: Machine) -> None:
    zk = scene.zk
    other = next(one for one in zk.living if one is not machine)
    machine.kill_server()
    scene.until(lambda: not machine.server_pid, "its server is stopped")
    # On a busy machine, the server may start more slowly than zkboot waits. The operator then types the command again.
    scene.typed(machine, "adopt", "--through", other.address, *confirm(zk), again=(*AGAIN, EXIT_HALTED))
    scene.until(machine.answer, "it serves")


def the_group_is_another(scene: Scene) -> None:
    """The first group is lost with all its machines.

    An operator lets the record follow to the second group, and the backup is restored there.
    """
    zk = scene.zk
    with scene.ledger.rest():
        copy_of_all(scene)
        zk.scale(0)
        for machine in zk.living:
            scene.region.lose(machine)
        new = scene.region.group(
            0, name="zk-again", cluster=zk.plan.cluster, environment=zk.plan.environment, settings=zk.plan.settings
        )
        new.machines = zk.machines  # the cluster's machines, whichever group launched them
        new.scale(3)
        scene.until(lambda: len(new.living) == 3, "the second group launches its own")
        first = new.living[0]
        scene.until(lambda: first.said("halted: "), "it finds that the record is of another group")
        scene.arm(first)
        follows = lambda: read_cluster_record(new)["scope"]["group"] == "zk-again"  # noqa: E731
        scene.typed(first, "adopt", *confirm(new), done=follows)
        scene.zk = new
        scene.until_serving(3)
        assert newest_backup_name(new) in read_cluster_record(new)["source"]
