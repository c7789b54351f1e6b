"""Stories in which machines are launched, replaced, promoted and terminated."""

from tests.lab.scenario_helpers import read_cluster_record, read_reports
from tests.tools.crash.scene import Scene


def three_machines_are_launched(scene: Scene) -> None:
    """Launch three machines with orders from the start. One becomes the seed, and the others join it."""


def the_seed_is_lost_when_it_is_named(scene: Scene) -> None:
    """Lose the seed when it is named.

    Another machine takes its place. All machines are stopped when a seed is named, so the test knows which machine to terminate.
    """
    zk = scene.zk
    for machine in scene.until(lambda: len(zk.living) == 3 and zk.living, "three machines are launched"):
        machine.stop_at_step("after:create:pause")
    scene.until(lambda: any(machine.stopped_at_step for machine in zk.living), "one is named the seed")
    seed = next(machine for machine in zk.living if machine.instance_id == read_cluster_record(zk)["seed"])
    others = [machine for machine in zk.living if machine is not seed]
    scene.arm(*others)
    for machine in others:
        machine.kill_zkboot()
    scene.region.lose(seed)


def one_more_is_wanted(scene: Scene) -> None:
    """Add a fourth machine, which becomes an observer and a spare."""
    scene.arm_next()
    scene.zk.scale(4)
    scene.until_met()
    scene.until_serving(4)
    back_to_three(scene)


def one_is_replaced(scene: Scene) -> None:
    scene.arm_next()
    scene.region.lose(scene.zk.followers()[0])


def one_is_replaced_that_ec2_forgets(scene: Scene) -> None:
    """Replace a machine that EC2 then forgets.

    The leader's next audit deletes its report. The command of a first boot, typed again, does not wait for this.
    """
    gone = scene.zk.followers()[0]
    scene.region.take(gone)
    scene.until(lambda: scene.region.ec2_state(gone) == "terminated", "it has gone")
    scene.until_serving(3)
    leader = scene.zk.leader()
    scene.arm(leader)
    with scene.region.unlisted(gone):
        scene.typed(leader, "bootstrap", done=lambda: gone.instance_id not in read_reports(scene.zk))
        scene.until_met()


def a_spare_is_promoted(scene: Scene) -> None:
    scene.zk.scale(4)
    scene.until_serving(4)
    (spare,) = scene.zk.observers()
    scene.region.no_capacity("a", "b", "c")
    scene.arm(*scene.zk.living)
    scene.region.lose(scene.zk.followers()[0])
    scene.until(lambda: spare.address in {voter.address for voter in scene.zk.voters()}, "the spare is a voter")
    scene.until_met()
    scene.region.no_capacity()
    scene.zk.scale(3)


def a_spare_dies_and_is_not_replaced(scene: Scene) -> None:
    scene.zk.scale(4)
    scene.until_serving(4)
    (spare,) = scene.zk.observers()
    scene.region.no_capacity("a", "b", "c")
    scene.arm(*scene.zk.living)
    scene.region.lose(spare)
    scene.until(lambda: len(scene.zk.members()) == 3, "it is out of the configuration")
    scene.until_met()
    scene.zk.scale(3)
    scene.region.no_capacity()


def one_is_terminated_directly(scene: Scene) -> None:
    """A shutdown is not repeated, so each order takes one instance."""
    for _ in scene.orders:
        gone = scene.zk.followers()[0]
        scene.arm(gone)
        scene.region.terminate(gone)
        scene.until_serving(3)


def the_group_takes_one(scene: Scene) -> None:
    taken = scene.zk.followers()[0]
    scene.arm(taken)
    scene.region.take(taken)
    scene.until(lambda: scene.region.ec2_state(taken) == "terminated", "it has gone")


def the_group_takes_one_that_cannot_go_yet(scene: Scene) -> None:
    """Terminate a member that cannot leave yet.

    Another member is off and no replacement is launched, so there would be no quorum without this member.
    """
    taken, silent = scene.zk.followers()
    scene.region.no_capacity("a", "b", "c")
    silent.power_cut()
    scene.arm(taken)
    scene.region.take(taken)
    scene.until_met()
    scene.region.no_capacity()
    silent.power_on()
    scene.until(lambda: scene.region.ec2_state(taken) == "terminated", "it has gone")


def a_canary_is_not_wanted_any_more(scene: Scene) -> None:
    """Change a setting, and take the change back while the first instance that has it is compared with the others."""
    zk, former = scene.zk, scene.zk.plan.settings
    before = zk.living
    zk.new_launch_template_version({**former, "timing": {"canary": 900}})
    zk.refresh()
    (canary,) = scene.until(lambda: [machine for machine in zk.living if machine not in before], "the canary is launched")
    scene.until(lambda: canary.said("is compared with the others"), "it is compared")
    scene.arm(canary)
    zk.new_launch_template_version(former)
    zk.cancel_refresh()
    scene.until(lambda: scene.region.ec2_state(canary) == "terminated", "it has gone")


def back_to_three(scene: Scene) -> None:
    scene.disarm()
    scene.zk.scale(3)
