"""The stories that are told in AWS. Each is a fault or a change, and ends when the ensemble is whole again."""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from tests.aws_check.errors import CheckError
from tests.aws_check.scene import Instance, Scene

BOOT = "cat /proc/sys/kernel/random/boot_id"
CHANGED = 50_000  # another snap_count, which replaces all members
# With these properties a server follows the leader, but only the first two clients get a session.
BAD = {"connection_throttle_tokens": 2, "connection_throttle_fill_time": 2_000_000_000}
WORSE = "not as good as the others"


def nothing(scene: Scene) -> None:
    """Prepare nothing."""


class Story(NamedTuple):
    """One story. `minutes` is how long it takes in AWS, about. With `may_lose`, all or most disks are lost at once.

    The time of `prepare` does not count as healing.
    """

    name: str
    title: str
    minutes: int
    tell: Callable[[Scene], None]
    may_lose: bool = False
    prepare: Callable[[Scene], None] = nothing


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


def grow(scene: Scene) -> None:
    scale(scene, 5)


def shrink(scene: Scene) -> None:
    scale(scene, 3)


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


def back_up(scene: Scene) -> None:
    one = scene.followers()[0].id
    scene.until(lambda: "verified" in scene.shell.run(one, "zkboot backup", 600), "a backup is verified")
    scene.until(lambda: "due" not in scene.shell.run(one, "zkboot status | grep ^stream"), "the stream goes on from the backup")


def restore(scene: Scene) -> None:
    """Lose all instances with their disks. The next ones restore the backup, and what the members sent after it."""
    three = scene.instances()
    end(scene, three)
    scene.until_serving(3, ids(three))


def change(scene: Scene) -> None:
    old = ids(scene.instances())
    scene.stack.apply(snap_count=CHANGED)
    scene.until_serving(3, old)


def back(scene: Scene) -> None:
    """Apply a bad setting, see that only the first new instance gets it, and apply the former setting."""
    old = ids(scene.instances())
    scene.stack.apply(extra=BAD)
    (canary,) = scene.until(lambda: [one.id for one in scene.instances() if one.id not in old], "a new instance is launched")
    scene.until(lambda: WORSE in scene.shell.run(canary, "zkboot plan || true"), f"{canary} finds itself worse than the others")
    if ids(scene.instances()) != sorted([*old, canary]):
        raise CheckError("Auto Scaling has replaced a member although the first new instance is worse.")
    scene.stack.apply(extra={})
    scene.until_serving(3, [*old, canary])


def scale(scene: Scene, size: int) -> None:
    scene.autoscaling.set_desired_capacity(AutoScalingGroupName=scene.group_name, DesiredCapacity=size)
    scene.until_serving(size)


def end(scene: Scene, instances: list[Instance]) -> None:
    scene.terminated = ids(instances)
    scene.ec2.terminate_instances(InstanceIds=scene.terminated)


def ids(instances: list[Instance]) -> list[str]:
    return sorted(instance.id for instance in instances)


STORIES = (
    Story("kill", "the leader is killed", 1, kill),
    Story("terminate", "an instance is terminated and replaced", 4, terminate),
    Story("early", "a successor is terminated while it boots", 6, early),
    Story("grow", "the group goes from 3 to 5", 3, grow),
    Story("shrink", "the group goes from 5 to 3", 3, shrink),
    Story("reboot", "2 of 3 are rebooted at once", 3, reboot),
    Story("majority", "2 of 3 are terminated at once", 6, majority, may_lose=True),
    Story("restore", "all are terminated, and the data come back from the bucket", 7, restore, True, back_up),
    Story("change", "a changed setting replaces all members, one by one", 9, change),
    Story("back", "a bad setting stops at the first instance, and the next apply goes back", 13, back),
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
