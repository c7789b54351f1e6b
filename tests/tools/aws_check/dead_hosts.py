"""The stories of docs/dead-hosts.md: two hosts die, and an operator types one of the two forms of `zkboot rescue`.

Nobody can break AWS's hardware on purpose. An instance without a network fails EC2's status checks too, until it boots again.
"""

import time
from typing import Any

from tests.tools.aws_check.laptop import RESCUER
from tests.tools.aws_check.scene import DeadHosts, Scene, ids
from zkboot.errors import EXIT_DONE, EXIT_HALTED, EXIT_USAGE, EXIT_WAITING

SOON = "systemd-run --quiet --on-active=10"  # Systems Manager must send its answer first
LOSE_POWER = "systemctl poweroff --force --force"  # an emulated instance may not change its network, and still counts as running
LOSE_NETWORK = "ip link set dev $(ip route show default | awk '{print $5; exit}') down"
GONE = "no longer in the group"


def bring_back(scene: Scene) -> None:
    """The second host alone brings the quorum back. The first is named too, to see what a stop does to its termination hook."""
    dead = ids(scene.followers())
    first, marking_seconds = kill_hosts(scene, dead)
    (second,) = set(dead) - {first}
    waiting = describe(scene, second)
    launched_at = describe_in_ec2(scene, first)["LaunchTime"]
    after_start: list[str] = []

    def watch_first() -> None:
        if not after_start and describe_in_ec2(scene, first)["LaunchTime"] != launched_at:
            after_start.append(read_lifecycle(scene, first))

    scene.laptop.run(RESCUER, "rescue", "--instance", first, "--confirm", scene.stack.name, meanwhile=watch_first)
    watch_first()
    scene.dead_hosts = DeadHosts(
        marking_seconds,
        waiting["LifecycleState"],
        waiting["HealthStatus"],
        after_start[0] if after_start else read_lifecycle(scene, first),
        read_lifecycle(scene, second),
    )
    scene.until_serving(3, [first])


def accept_loss(scene: Scene) -> None:
    """Without shutdown reports, zkboot must halt. The one command terminates the hosts, and answers the halt."""
    dead = ids(scene.followers())
    kill_hosts(scene, dead)
    began = time.monotonic()

    def watch_terminations() -> None:
        if scene.termination_seconds is None and all(
            describe_in_ec2(scene, one)["State"]["Name"] == "terminated" for one in dead
        ):
            scene.termination_seconds = time.monotonic() - began

    scene.laptop.run(RESCUER, "rescue", "--accept-data-loss", "--confirm", scene.stack.name, meanwhile=watch_terminations)
    watch_terminations()
    scene.until_done(3, dead)


def kill_hosts(scene: Scene, dead: list[str]) -> tuple[str, float]:
    """Wait until `zkboot rescue` sees the dead hosts. Return the first that Auto Scaling takes, and after how many seconds."""

    def taken() -> list[str]:
        return [one.id for one in scene.instances() if one.id in dead and one.state == "Terminating:Wait"]

    def are_shown_as_dead() -> bool:
        unconfirmed = scene.laptop.run(RESCUER, "rescue", codes=[EXIT_DONE, EXIT_USAGE, EXIT_WAITING, EXIT_HALTED])
        return unconfirmed.count("silent, impaired") == len(dead)

    began = time.monotonic()
    for instance in dead:
        scene.shell.run(instance, f"{SOON} {LOSE_POWER if scene.stack.emulated else LOSE_NETWORK}")
    if scene.stack.emulated:  # its Auto Scaling does not notice a loss of power
        scene.until(lambda: "leader" not in scene.tell().voters.values(), "the quorum is lost")
        scene.autoscaling.set_instance_health(InstanceId=dead[0], HealthStatus="Unhealthy")
    first = scene.until(taken, "Auto Scaling begins to terminate a dead host")[0]
    marking_seconds = time.monotonic() - began
    scene.until(are_shown_as_dead, "the hosts are silent, and EC2 calls them impaired")
    return first, marking_seconds


def read_lifecycle(scene: Scene, instance: str) -> str:
    return next((one.state for one in scene.instances() if one.id == instance), GONE)


def describe(scene: Scene, instance: str) -> Any:
    (found,) = scene.autoscaling.describe_auto_scaling_instances(InstanceIds=[instance])["AutoScalingInstances"]
    return found


def describe_in_ec2(scene: Scene, instance: str) -> Any:
    return scene.ec2.describe_instances(InstanceIds=[instance])["Reservations"][0]["Instances"][0]
