"""The stories of an operator who has Terraform and `zkboot --cluster`, and no shell on a member."""

import json
from datetime import UTC, datetime

from tests.tools.aws_check.client import ROOT
from tests.tools.aws_check.errors import CheckError
from tests.tools.aws_check.laptop import OPERATOR, RESCUER, VIEWER
from tests.tools.aws_check.scene import Instance, Scene, ids
from zkboot.errors import EXIT_FAILED, EXIT_HALTED

# With these properties a server gives only six sessions: enough to join, also at a later try, but not for a canary's comparisons.
BAD = {"connection_throttle_tokens": 6, "connection_throttle_fill_time": 2_000_000_000}
SERVES_AGAIN = 600.0  # seconds after a failed story
ODD = """/it's "a" $(b) $HOME %n {{ c }}"""  # a shell, systemd or Systems Manager would change this path


def expect(holds: object, otherwise: str) -> None:
    if not holds:
        raise CheckError(otherwise)


def scale(scene: Scene, size: int) -> None:
    scene.autoscaling.set_desired_capacity(AutoScalingGroupName=scene.group_name, DesiredCapacity=size)
    scene.until_done(size)


def undo_failed_story(scene: Scene) -> None:
    """Take back a bad setting and a larger size. Raises CheckError unless three members then serve."""
    if scene.stack.choose().get("extra"):
        scene.stack.apply(extra={})
    scene.autoscaling.set_desired_capacity(AutoScalingGroupName=scene.group_name, DesiredCapacity=3)
    scene.until_serving(3, seconds=SERVES_AGAIN)


def back_up(scene: Scene) -> None:
    scene.until(lambda: scene.laptop.run(OPERATOR, "backup"), "a backup is made")  # a scheduled one may hold the lock


def in_history(scene: Scene, path: str, event: str) -> str:
    """Wait until the bucket has this event of a znode, and return its transaction."""

    def found() -> list[str]:
        return [line.split()[1] for line in scene.laptop.run(RESCUER, "history", path).splitlines() if f"  {event}" in line]

    return str(scene.until(found, f"the history says that {path} was {event}")[-1])


def look(scene: Scene) -> None:
    def listed() -> bool:
        clusters = map(json.loads, scene.laptop.run(VIEWER, "clusters", "--json").splitlines())
        return any((one["cluster"], one["health"]) == (scene.stack.name, "healthy") for one in clusters)

    scene.until(listed, "`zkboot clusters` lists the cluster as healthy")
    scene.laptop.run(OPERATOR, "status", "--live", "--check")
    scene.until(lambda: "zkboot backup" in scene.laptop.run(VIEWER, "logs", "--unit", "zkboot-request"), "the log has the backup")
    expect(ROOT in scene.laptop.run(RESCUER, "top"), f"`zkboot top` does not name {ROOT}, which the client fills.")


def znode(scene: Scene) -> None:
    scene.ask("create", ODD)
    scene.ask("delete", ODD)
    scene.laptop.confirmed("restore", "--path", ODD, "--before", in_history(scene, ODD, "deleted"))
    expect(scene.ask("exists", ODD), "The deleted znode is not back.")


def rewind(scene: Scene) -> None:
    scene.ask("create", "/wanted")
    moment = datetime.fromtimestamp(scene.tell().now, UTC).isoformat(timespec="milliseconds")
    scene.ask("create", "/mistake")
    in_history(scene, "/mistake", "created")
    scene.laptop.confirmed("restore", "--before", moment, "--replace-live")
    scene.until_done(3)
    expect(scene.ask("exists", "/wanted") and not scene.ask("exists", "/mistake"), f"The data is not that of {moment}.")


def change(scene: Scene) -> None:
    old = ids(scene.instances())
    scene.stack.apply(auto_restore=0)
    scene.until_done(3, old)


def back(scene: Scene) -> None:
    """Apply a bad setting, see that only the first new instance gets it, and apply the former setting."""
    old = ids(scene.instances())
    scene.stack.apply(extra=BAD)
    said, now = scene.wait(EXIT_FAILED), ids(scene.instances())
    new = [one for one in now if one not in old]
    expect(len(new) == 1 and len(now) == 4, "Auto Scaling has replaced a member although the first new instance is worse.")
    expect(f"the canary {new[0]} is bad" in said, f"`zkboot status --wait` does not name the canary:\n{said}")
    scene.ended = new
    scene.stack.apply(extra={})
    scene.until_done(3, now)


def without_auto_restore(scene: Scene) -> None:
    if "auto_restore" not in scene.stack.choose():
        change(scene)
    back_up(scene)


def halt(scene: Scene) -> None:
    """Auto Scaling would terminate the stopped instances too, but only after their hook's timeout."""
    old = scene.ended = ids(scene.instances())
    scene.ec2.stop_instances(InstanceIds=old)
    scene.until(lambda: not any(one.on for one in scene.instances() if one.id in old), "all are stopped")
    scene.ec2.terminate_instances(InstanceIds=old)
    expect("zkboot restore" in scene.wait(EXIT_HALTED), "The halt does not offer a restore.")
    scene.laptop.confirmed("restore")
    scene.until_done(3, old)


def require_tls(scene: Scene) -> None:
    expect(scene.ask("connects"), "A client in plain text is refused before TLS is required.")
    scene.stack.apply(tls="required")
    scene.until_done(3)
    expect(not scene.ask("connects"), "A client in plain text can still read.")


def read_server_starts(scene: Scene, members: list[Instance]) -> set[tuple[str, str]]:
    """Return each member's id, with systemd's id for the last start of its server."""
    return {(one.id, scene.shell.run(one.id, "systemctl show -P InvocationID zookeeper")) for one in members}


def restart(scene: Scene) -> None:
    before = read_server_starts(scene, scene.instances())
    scene.laptop.confirmed("restart", "--new-password")
    scene.until_done(3)
    expect(not before & read_server_starts(scene, scene.instances()), "A server has not restarted.")


def revoke(scene: Scene) -> None:
    certificate = (scene.stack.region, f"/zkboot/{scene.stack.name}/clients/kafka")
    scene.laptop.run(RESCUER, "client", "issue", "kafka")
    scene.until(lambda: scene.ask("connects", *certificate), "a member accepts the new certificate")
    scene.laptop.confirmed("client", "revoke", "kafka")
    scene.until(lambda: not scene.ask("connects", *certificate), "all members refuse the revoked certificate")
