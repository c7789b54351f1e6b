"""The stories of docs/dead-hosts.md: two hosts die, and an operator brings one back, or goes on without their disks.

Nobody can break AWS's hardware on purpose. An instance without a network fails EC2's status checks too, until it boots again.
"""

import re
import shlex
import time
from typing import Any

from tests.tools.aws_check.laptop import OPERATOR, RESCUER, VIEWER
from tests.tools.aws_check.operating import expect
from tests.tools.aws_check.scene import DeadHosts, Scene, ids
from zkboot.errors import EXIT_HALTED

SOON = "systemd-run --quiet --on-active=10"  # Systems Manager must send its answer first
LOSE_POWER = "systemctl poweroff --force --force"  # an emulated instance may not change its network, and still counts as running
LOSE_NETWORK = "ip link set dev $(ip route show default | awk '{print $5; exit}') down"
KEPT = "delays the termination because"


def bring_one_back(scene: Scene) -> None:
    dead = ids(scene.followers())
    scene.laptop.run(OPERATOR, "pause", "--for", "1h")
    try:
        first, marking_seconds = kill_hosts(scene, dead)
        (second,) = set(dead) - {first}
        scene.until(lambda: KEPT in scene.laptop.run(VIEWER, "logs"), "the members keep the dead hosts")
        waiting = describe(scene, second)
        lifecycle_after_start = stop_and_start(scene, first)
    finally:
        scene.laptop.run(OPERATOR, "resume")
    scene.until(lambda: "leader" in scene.tell().voters.values(), "the survivor and the started host elect a leader")
    began = time.monotonic()
    scene.laptop.client(RESCUER, "ec2").terminate_instances(InstanceIds=[second], Force=True)
    scene.until(lambda: second not in ids(scene.instances()), "EC2 has terminated the second host")
    scene.dead_hosts = DeadHosts(
        marking_seconds, waiting["LifecycleState"], waiting["HealthStatus"], lifecycle_after_start, time.monotonic() - began
    )
    scene.until_serving(3, dead)


def accept_loss(scene: Scene) -> None:
    """Without shutdown reports, zkboot must halt. The operator types the one command of `zkboot status` as it is printed."""
    dead = ids(scene.followers())
    for instance in dead:
        scene.shell.run(instance, f"{SOON} {LOSE_POWER}")
    scene.until(lambda: "leader" not in scene.tell().voters.values(), "the quorum is lost")
    scene.laptop.client(RESCUER, "ec2").terminate_instances(InstanceIds=dead)
    scene.wait(EXIT_HALTED)
    status = scene.laptop.run(VIEWER, "status", codes=[EXIT_HALTED])
    offered = re.findall(r"`zkboot ((?:reseed|restore|create)[^`]*)`", status)
    expect(len(offered) == 1, f"`zkboot status` does not name exactly one command that goes on:\n{status}")
    scene.laptop.confirmed(*shlex.split(offered[0]))
    scene.until_done(3, dead)


def kill_hosts(scene: Scene, dead: list[str]) -> tuple[str, float]:
    """Return the host that Auto Scaling takes first, and after how many seconds its hook began."""

    def taken() -> list[str]:
        return [one.id for one in scene.instances() if one.id in dead and one.state == "Terminating:Wait"]

    began = time.monotonic()
    for instance in dead:
        scene.shell.run(instance, f"{SOON} {LOSE_POWER if scene.stack.emulated else LOSE_NETWORK}")
    if scene.stack.emulated:  # it has no status checks
        scene.until(lambda: "leader" not in scene.tell().voters.values(), "the quorum is lost")
        scene.autoscaling.set_instance_health(InstanceId=dead[0], HealthStatus="Unhealthy")
    return scene.until(taken, "Auto Scaling begins to terminate a dead host")[0], time.monotonic() - began


def stop_and_start(scene: Scene, instance: str) -> str:
    """Return the instance's lifecycle state after its start."""
    ec2 = scene.laptop.client(RESCUER, "ec2")
    ec2.stop_instances(InstanceIds=[instance], Force=True)
    scene.until(lambda: not any(one.on for one in scene.instances() if one.id == instance), "the first host is stopped")
    ec2.start_instances(InstanceIds=[instance])
    scene.until(lambda: scene.shell.run(instance, "echo up"), "the first host runs again")
    return str(describe(scene, instance)["LifecycleState"])


def describe(scene: Scene, instance: str) -> Any:
    (found,) = scene.autoscaling.describe_auto_scaling_instances(InstanceIds=[instance])["AutoScalingInstances"]
    return found
