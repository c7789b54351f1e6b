"""The stories of an ensemble that has run for a long time: its connections have idled, and its disk has filled."""

import shlex
import time
from typing import Any

from tests.tools.aws_check.laptop import RESCUER
from tests.tools.aws_check.operating import expect, read_server_starts
from tests.tools.aws_check.scene import BOOT, PYTHON, Instance, Scene

IDLE_LIMIT_SECONDS = 350  # the default of the newest instance types, which the check gives to any type
IDLE_SECONDS = IDLE_LIMIT_SECONDS + 30
SPARE_PORT = 2888  # the security group admits it between members, and a follower does not listen on it
# One more connection idles beside ZooKeeper's, without keep-alive probes. It shows whether AWS has forgotten anything.
LATE_SPEAKER = f"""
import socket, time
connection, _ = socket.create_server(("", {SPARE_PORT})).accept()
time.sleep({IDLE_SECONDS})
connection.send(b"x")
time.sleep(60)
"""
PATIENT_HEARER = f"""
import socket, sys
connection = socket.create_connection((sys.argv[1], {SPARE_PORT}), timeout={IDLE_SECONDS + 15})
try:
    print("kept" if connection.recv(1) else "closed")
except TimeoutError:
    print("forgotten")
"""
MORE_GIB = 2
PROMISED_GROWTH_SECONDS = 60.0
ROOT_DISK_BYTES = (
    "lsblk --inverse --list --noheadings --bytes --output SIZE $(findmnt --noheadings --output SOURCE /) | tail -n 1"
)
ROOT_FILE_SYSTEM_BYTES = "df --block-size=1 --output=size / | tail -n 1"


def let_connections_idle(scene: Scene) -> None:
    """Give the members the idle limit of the newest instance types, and let the followers' election connection idle past it.

    A new ensemble may have no such connection. A server's start opens one.
    """
    for member in scene.instances():
        for interface in describe(scene.ec2, member)["NetworkInterfaces"]:
            scene.ec2.modify_network_interface_attribute(
                NetworkInterfaceId=interface["NetworkInterfaceId"],
                ConnectionTrackingSpecification={"TcpEstablishedTimeout": IDLE_LIMIT_SECONDS},
            )
    one, other = scene.followers()
    scene.shell.run(one.id, "systemctl restart zookeeper.service")
    scene.until_serving(3)
    connections = scene.shell.run(one.id, f"ss -Htn state established dst {other.address}")
    expect(":3888" in connections, "The followers have no election connection that could idle, so the story would prove nothing.")
    scene.shell.run(one.id, shlex.join(["systemd-run", "--quiet", PYTHON, "-c", LATE_SPEAKER]))
    hear = shlex.join([PYTHON, "-c", PATIENT_HEARER, one.address])
    scene.idle_connection = scene.until(lambda: scene.shell.run(other.id, hear, IDLE_SECONDS + 60), "a connection idles").strip()


def lose_leader(scene: Scene) -> None:
    """If the survivors' votes vanish, the outage lasts until zkboot restarts their servers."""
    leader, survivors = scene.leader(), scene.followers()
    before = read_server_starts(scene, survivors)
    scene.ec2.terminate_instances(InstanceIds=[leader.id])
    scene.until_serving(3, [leader.id])
    expect(read_server_starts(scene, survivors) == before, "The survivors have elected a leader only after a restart.")


def enlarge_root_volume(scene: Scene) -> None:
    """Make the two calls of docs/operations.md as a rescuer. The minute begins when EBS shows the instance its new size."""
    member, ec2 = scene.followers()[0], scene.laptop.client(RESCUER, "ec2")
    boot, old_bytes = scene.shell.run(member.id, BOOT), int(scene.shell.run(member.id, ROOT_FILE_SYSTEM_BYTES))
    described = describe(ec2, member)
    volumes = {device["DeviceName"]: device["Ebs"]["VolumeId"] for device in described["BlockDeviceMappings"]}
    (root,) = scene.ec2.describe_volumes(VolumeIds=[volumes[described["RootDeviceName"]]])["Volumes"]
    gib = root["Size"] + MORE_GIB
    began = time.monotonic()
    ec2.modify_volume(VolumeId=root["VolumeId"], Size=gib)
    if not scene.stack.emulated:  # an emulated instance's root is a folder
        scene.until(
            lambda: int(scene.shell.run(member.id, ROOT_DISK_BYTES)) >= gib * 2**30, "the instance sees the larger volume"
        )
        scene.until(
            lambda: int(scene.shell.run(member.id, ROOT_FILE_SYSTEM_BYTES)) > old_bytes + 2**30,
            "the root file system grows",
            PROMISED_GROWTH_SECONDS,
        )
        scene.growth_seconds = time.monotonic() - began
    expect(scene.shell.run(member.id, BOOT) == boot, "The instance has rebooted.")
    scene.until_serving(3)


def describe(ec2: Any, member: Instance) -> Any:
    return ec2.describe_instances(InstanceIds=[member.id])["Reservations"][0]["Instances"][0]
