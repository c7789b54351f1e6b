"""The stories that are told in AWS. Each is a fault or a change, and ends when the ensemble is whole again."""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from tests.tools.aws_check import ageing, dead_hosts, operating
from tests.tools.aws_check.client import PORT
from tests.tools.aws_check.errors import CheckError
from tests.tools.aws_check.group_watch import watch_group
from tests.tools.aws_check.operating import back_up
from tests.tools.aws_check.scene import BOOT, Instance, Scene, ids


def nothing(scene: Scene) -> None:
    """Prepare nothing."""


class Story(NamedTuple):
    """One story. `minutes` is how long it takes in AWS, about. With `may_lose`, lost writes are no failure.

    The time of `prepare` does not count as healing. `members` is how many of them run at once, at most.
    """

    name: str
    title: str
    minutes: int
    tell: Callable[[Scene], None]
    may_lose: bool = False
    prepare: Callable[[Scene], None] = nothing
    members: int = 3


def watched(tell: Callable[[Scene], None]) -> Callable[[Scene], None]:
    """Return the same story, which also leaves samples of the group in the scene."""

    def tell_and_watch(scene: Scene) -> None:
        with watch_group(scene.autoscaling, scene.group_name) as scene.samples:
            tell(scene)

    return tell_and_watch


def kill(scene: Scene) -> None:
    scene.shell.run(scene.leader().id, "systemctl kill --signal=KILL zookeeper.service")
    scene.until_serving(3)


def terminate(scene: Scene) -> None:
    lost = scene.followers()[:1]
    end(scene, lost)
    scene.until_serving(3, ids(lost))


def early(scene: Scene) -> None:
    """AWS does not document what becomes of an instance that ends during its launch hook. A successor must come."""
    lost = scene.followers()[:1]
    end(scene, lost)
    new = scene.until(lambda: [one for one in scene.instances() if one.state == "Pending:Wait"], "a successor boots")
    end(scene, new)
    scene.until_serving(3, ids(lost + new))


def reboot(scene: Scene) -> None:
    """Reboot two at once. They keep their places in the group, or the story fails."""
    before, two = ids(scene.instances()), [scene.leader(), scene.followers()[0]]
    boots = {instance.id: scene.shell.run(instance.id, BOOT) for instance in two}
    scene.ec2.reboot_instances(InstanceIds=ids(two))
    for instance, boot in boots.items():
        scene.until(partial(rebooted, scene, instance, boot), f"{instance} has rebooted")
    scene.until_serving(3)
    if ids(scene.instances()) != before:
        raise CheckError("Auto Scaling has replaced an instance that only rebooted.")


def rebooted(scene: Scene, instance: str, boot: str) -> bool:
    return scene.shell.run(instance, BOOT) != boot


def majority(scene: Scene) -> None:
    two = [scene.leader(), scene.followers()[0]]
    end(scene, two)
    scene.until_serving(3, ids(two))


def restore(scene: Scene) -> None:
    """Lose all instances with their disks. The next ones restore the backup, and what the members sent after it."""
    three = scene.instances()
    end(scene, three)
    scene.until_serving(3, ids(three))


def add_balancer(scene: Scene) -> None:
    scene.balancer = scene.stack.apply(load_balancer=True)["connect_string"]
    through_balancer(scene)


def balancer(scene: Scene) -> None:
    terminate(scene)
    through_balancer(scene)


def through_balancer(scene: Scene) -> None:
    """The client speaks TLS, so the servers' certificates must fit the load balancer's name.

    The load balancer of an emulated region forwards nothing, so there the members' addresses stand for it.
    """
    entry = ",".join(f"{one.address}:{PORT}" for one in scene.instances()) if scene.stack.emulated else scene.balancer
    scene.until(lambda: len(scene.ask("servers", entry)) == 3, "sessions through the load balancer reach all three members")


def end(scene: Scene, instances: list[Instance]) -> None:
    scene.ended = ids(instances)
    scene.ec2.terminate_instances(InstanceIds=scene.ended)


STORIES = (
    Story("kill", "the leader is killed", 1, kill),
    Story("terminate", "an instance is terminated and replaced", 4, watched(terminate)),
    Story("idle", "the leader is terminated after six idle minutes", 12, ageing.lose_leader, prepare=ageing.let_connections_idle),
    Story("disk", "an operator enlarges a root volume", 2, ageing.enlarge_root_volume),
    Story("early", "a successor is terminated while it boots", 6, early),
    Story("grow", "the group goes from 3 to 5", 4, partial(operating.scale, size=5), members=5),
    Story("shrink", "the group goes from 5 to 3", 4, watched(partial(operating.scale, size=3)), members=5),
    Story("reboot", "2 of 3 are rebooted at once", 3, reboot),
    Story("dead", "2 of 3 hosts die, and `zkboot rescue` brings them back", 22, dead_hosts.bring_back, members=5),
    Story(
        "lost",
        "2 of 3 hosts die, and `zkboot rescue --accept-data-loss` gives them up",
        14,
        dead_hosts.accept_loss,
        True,
        members=4,
    ),
    Story("majority", "2 of 3 are terminated at once", 6, majority),
    Story("restore", "all are terminated, and the data come back from the bucket", 7, restore, prepare=back_up),
    Story("change", "a changed setting replaces all members, one by one", 18, operating.change, members=4),
    Story(
        "back", "a bad setting stops at the first instance, and the next apply goes back", 15, watched(operating.back), members=5
    ),
    Story("look", "an operator finds who fills the tree", 1, operating.look, prepare=back_up),
    Story("znode", "a deleted znode is brought back", 1, operating.znode, prepare=back_up),
    Story("rewind", "all data goes back to an earlier moment", 4, operating.rewind, True, back_up),
    Story(
        "halt", "all are stopped, and an operator answers the halt", 9, operating.halt, True, operating.without_auto_restore, 4
    ),
    Story("tls", "one apply requires TLS", 12, operating.require_tls, members=4),
    Story("revoke", "a client gets a certificate, which is then revoked", 3, operating.revoke),
    Story("restart", "the servers restart in order, with a new super password", 5, operating.restart),
    # It is the last, because with a load balancer each replacement takes minutes longer.
    Story("balancer", "clients reach a replaced member through the load balancer", 10, balancer, prepare=add_balancer),
)


def choose(only: str) -> list[Story]:
    """Return the stories of these names (with commas), or all. Raises CheckError."""
    names = [name for name in only.split(",") if name]
    known = {story.name: story for story in STORIES}
    if unknown := [name for name in names if name not in known]:
        raise CheckError(f"There is no story {unknown[0]!r}: ONLY takes {', '.join(known)}.")
    if ("grow" in names) != ("shrink" in names):
        raise CheckError("The stories grow and shrink need each other: name both in ONLY.")
    return [story for story in STORIES if not names or story.name in names]
