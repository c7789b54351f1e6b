"""The events. To add one, write a function with `@event`: sequences then draw it.

An event strikes, and returns at once. If it lasts, it returns the function that ends it.
"""

import os
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from moto.s3.models import s3_backends

from tests.lab.autoscaling import LONGEST_WAIT, set_state
from tests.lab.errors import LabError
from tests.lab.group import BUCKET
from tests.lab.iam import ACCOUNT, PARTITION
from tests.lab.laptop import CLUSTER, zkboot
from tests.lab.machines import Machine
from tests.lab.region import REGION
from tests.tools.sequences import foreign, other_region
from tests.tools.sequences.client import PAUSE
from tests.tools.sequences.scene import CONFIRM, Command, Scene

End = Callable[[], None] | None
Strike = Callable[[Scene], End]
SOON = 30.0  # seconds for what an event waits for; it goes on without it


class Event(NamedTuple):
    strike: Strike
    weight: int  # how often it is drawn
    replaces: bool  # a new generation follows
    fewest: int  # members of an ensemble to which it can happen
    settings: Mapping[str, Any]  # that the ensemble needs for it
    small_disks: bool  # the machines need volumes of their own, and the lab needs root


EVENTS: dict[str, Event] = {}


def event(
    weight: int = 1, replaces: bool = False, fewest: int = 1, settings: Mapping[str, Any] = {}, small_disks: bool = False
) -> Callable[[Strike], Strike]:
    def add(strike: Strike) -> Strike:
        EVENTS[strike.__name__.strip("_").replace("_", "-")] = Event(strike, weight, replaces, fewest, settings, small_disks)
        return strike

    return add


# The rows of "What can I lose?"


@event(weight=3)
def one_dies(scene: Scene) -> End:
    return lose(scene, scene.some())


@event(fewest=3)
def one_disk_dies(scene: Scene) -> End:
    for machine in scene.some():
        machine.power_cut()
        scene.destroy([machine])
        machine.wipe_disk()
        machine.power_on()
    return None


@event(fewest=3)
def zone_lost(scene: Scene) -> End:
    zone = scene.some()[0].zone
    there = [machine for machine in scene.zk.living if machine.zone == zone]
    fault = scene.region.lose_zone(zone[-1])
    scene.destroy(there)

    def end() -> None:
        fault.end()
        scene.region.autoscaling.lost_zones.discard(zone)
        for machine in there:
            scene.region.terminate(machine)

    return end


@event(weight=2, fewest=3)
def one_terminated(scene: Scene) -> End:
    return shut_down(scene, scene.some(), scene.region.terminate)


@event(weight=3, replaces=True, fewest=3)
def majority_terminated(scene: Scene) -> End:
    return shut_down(scene, scene.some(2), scene.region.terminate)


@event(weight=3, replaces=True)
def all_terminated(scene: Scene) -> End:
    return shut_down(scene, scene.zk.living, scene.region.terminate)


@event()
def all_stopped(scene: Scene) -> End:
    """Auto Scaling terminates them when their termination hook's time is over."""
    shut_down(scene, machines := scene.zk.living, scene.region.stop)

    def end() -> None:
        for machine in machines:
            scene.within(SOON, lambda machine=machine: scene.region.ec2_state(machine) != "stopping")
            scene.within(SOON, lambda machine=machine: scene.region.lifecycle(machine) != "InService")
            with scene.region.autoscaling.lock, suppress(KeyError):  # a node has ended the hook
                scene.region.autoscaling.let_pass(machine.instance_id, LONGEST_WAIT)

    return end


@event(fewest=3)
def one_stopped(scene: Scene) -> End:
    """Auto Scaling leaves it alone. The operator starts it if the ensemble serves, or if zkboot says so."""
    machines = [machine for machine in scene.some(3) if scene.region.lifecycle(machine) == "InService"][:1]
    scene.parked.update(machines)
    for machine in machines:
        scene.region.stop(machine)
    return None


def start(scene: Scene, machine: Machine) -> None:
    """Do what EC2's StartInstances does."""
    if scene.region.ec2_state(machine) == "stopped":
        scene.tell(f"{machine.instance_id} is started")
        set_state(scene.region._instance(machine), "running")
        machine.power_on()
        scene.parked.discard(machine)


@event()
def all_reboot(scene: Scene) -> End:
    for machine in scene.zk.living:
        machine.reboot()
    return None


@event(weight=2)
def all_lose_power(scene: Scene) -> End:
    machines = [machine for machine in scene.zk.living if machine.on]
    for machine in machines:
        machine.power_cut()
    for machine in machines:
        machine.power_on()
    return None


@event(weight=2, replaces=True, fewest=3)
def majority_dies(scene: Scene) -> End:
    return lose(scene, scene.some(2))


@event(weight=2, replaces=True, fewest=3)
def all_die(scene: Scene) -> End:
    return lose(scene, scene.zk.living)


@event()
def server_killed(scene: Scene) -> End:
    with suppress(LabError, ProcessLookupError):  # no server runs there
        scene.some()[0].kill_server()
    return None


@event()
def server_stuck(scene: Scene) -> End:
    with suppress(LabError):  # no server runs there
        scene.some()[0].freeze_server()
    return None


@event(weight=2, small_disks=True)
def disk_full(scene: Scene) -> End:
    (machine,) = scene.some()
    machine.fill_disk()
    return machine.free_disk


@event(weight=2, settings={"timing": {"audit_interval": 15}})
def bucket_deleted(scene: Scene) -> End:
    """`terraform apply` makes a new one at once."""
    s3, _ = s3_backends[ACCOUNT][PARTITION], scene.record  # the last look at the records in it
    scene.bucket.keys.clear()
    s3.put_bucket_versioning(BUCKET, "Enabled")
    scene.stream_was_interrupted = scene.bucket_was_deleted = True
    scene.excuse()  # without the record, last reports and members prove nothing
    return None


def lose(scene: Scene, machines: Sequence[Machine]) -> None:
    for machine in machines:
        machine.power_cut()
    scene.destroy(machines)
    for machine in machines:
        scene.region.terminate(machine)


def shut_down(scene: Scene, machines: Sequence[Machine], how: Callable[[Machine], None]) -> None:
    """A shutdown saves nothing if the machine is off, cannot reach AWS, or finds a bucket that has lost its backups."""
    scene.destroy(one for one in machines if not one.on or one in scene.without_aws or scene.bucket_was_deleted)
    for machine in machines:
        how(machine)


# What operators do


@event(weight=3, replaces=True)
def import_(scene: Scene) -> End:
    """The steps of "Import the data" in docs/coming-from.md. In epoch 1, the old ensemble has zxids that this one has had too."""
    (machine,), old = scene.some(), foreign.data(scene.choose.choice((1, 7)))
    typed = scene.type(machine, "import", str(old.folder))
    scene.within(4 * SOON, lambda: typed not in scene.running())
    if printed := re.search(r"zkboot (restore \w+ --adopt-cluster-id)", typed.output or ""):
        replace(scene, machine, printed[1].split(), old.names)
    return None


@event(weight=3, replaces=True)
def restore(scene: Scene) -> End:
    """Go back to the moment before one of the writes, which may be of a history that was given up."""
    places = [(sight, place) for sight in scene.writer.sights for place in range(len(sight.writes))]
    sight, place = places[scene.backed_up + int(scene.choose.random() ** 2 * (len(places) - scene.backed_up))]
    tree = sight.names | {write.name for write in sight.writes[:place]}
    replace(scene, scene.some()[0], ["restore", "--before", f"{sight.writes[place].zxid:#x}"], tree)
    return None


def replace(scene: Scene, machine: Machine, words: Sequence[str], tree: frozenset[str]) -> None:
    """Type a restore, and return when it has begun. If it is refused, try again: the stream may not have the moment yet."""
    for _ in range(3):
        typed = scene.type(machine, *words, "--replace-live", *CONFIRM, tree=tree)
        scene.within(SOON, partial(has_begun_or_ended, scene, typed))
        if not typed.process.poll():
            return
        scene.within(2, lambda: False)


def has_begun_or_ended(scene: Scene, typed: Command) -> bool:
    intent = scene.record.get("intent") or {}
    return intent.get("instance_id") == typed.machine.instance_id or typed not in scene.running()


@event()
def restored_elsewhere(scene: Scene) -> End:
    """Another region goes on from this cluster's backups, and writes its own history under the same prefix."""
    return other_region.take_over(scene)


@event(weight=2)
def restart(scene: Scene) -> End:
    typed = scene.type(scene.some()[0], "restart", *CONFIRM)
    scene.within(SOON, lambda: typed not in scene.running())
    return None


@event(weight=2, settings={"zookeeper": {"tls": "required"}})
def certificates(scene: Scene) -> End:
    """The application gets a new certificate, and its former one is revoked."""
    former, name = scene.writer.certificates[-1], f"app{len(scene.writer.certificates)}"
    if on_laptop(scene, "client", "issue", name):
        fetch(scene, name, f"clients/{name}")
        if on_laptop(scene, "client", "revoke", former.stem, *CONFIRM):
            scene.revoked.append(former)
    return None


def on_laptop(scene: Scene, *words: str) -> bool:
    typed = zkboot(*words)
    scene.tell(f"laptop$ zkboot {' '.join(words)} ends with {typed.code}: {(typed.out + typed.err).strip()[-300:]}")
    return typed.code == 0


def fetch(scene: Scene, name: str, parameter: str) -> None:
    found = scene.region.client("ssm", REGION).get_parameter(Name=f"/zkboot/{CLUSTER}/{parameter}", WithDecryption=True)
    (file := scene.region.path / f"{name}.pem").write_text(found["Parameter"]["Value"])
    scene.writer.certificates.append(file)


# What else happens to a member


@event(weight=2, settings={"zookeeper": {"snap_count": 60}}, small_disks=True)
def purge(scene: Scene) -> End:
    """Clients write until a member has three new snapshots. Then its disk is 75 % full, and zkboot deletes old logs."""
    machine = next(iter(scene.without_aws.intersection(scene.zk.living)), None) or scene.some()[0]
    snapshots = partial((machine.root / "vol/data/version-2").glob, "snapshot.*")
    before, purges = set(snapshots()), machine.log().count("old snapshots and logs")
    scene.writer.pause = 0.01
    scene.within(SOON, lambda: len(set(snapshots()) - before) >= 3)
    scene.writer.pause = PAUSE
    disk = os.statvfs(machine.root / "vol")
    with open(machine.root / "vol/filler", "ab") as filler:
        os.posix_fallocate(filler.fileno(), 0, max(1, int((disk.f_bfree - 0.25 * disk.f_blocks) * disk.f_frsize)))
    scene.within(SOON / 2, lambda: machine.log().count("old snapshots and logs") > purges)
    return machine.free_disk


@event(weight=3)
def aws_away(scene: Scene) -> End:
    (machine,) = scene.some()
    fault = scene.region.aws_outage(machine)
    scene.without_aws.add(machine)
    scene.stream_was_interrupted = True

    def end() -> None:
        fault.end()
        scene.without_aws.discard(machine)

    return end
