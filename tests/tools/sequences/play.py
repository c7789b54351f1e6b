"""Plays one sequence in a region of its own, and judges it."""

import os
import random
import re
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import reduce
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tests.lab import gateway
from tests.lab.errors import NotPossibleHere, told_of
from tests.lab.laptop import Agents, account
from tests.lab.machines import Machine
from tests.lab.region import ZONES, Region
from tests.lab.settings import merged
from tests.tools.sequences import events, model
from tests.tools.sequences.client import SESSION, Connection
from tests.tools.sequences.draw import Sequence, Step
from tests.tools.sequences.events import EVENTS, SOON
from tests.tools.sequences.operator import Advice, NothingIsLeft, settle
from tests.tools.sequences.remembered import Remembered
from tests.tools.sequences.scene import Scene, Wrong

SETTINGS = {
    "zookeeper": {"tick_time": 500, "max_session_timeout": SESSION},
    "timing": {"start_limit": 30, "ask_timeout": 3, "turn_pause": 3, "report_interval": 6, "canary": 0},
}
BACKUPS = (600.0, 1200.0)  # seconds: the longest that the image's timer takes, after a boot and between two checks
HOOKS = 900  # seconds, as in the stack
DISK = "192m"  # a restore wants 128 MiB free
LONG = 300.0  # seconds
MOMENT = 20.0  # seconds until the next event begins although its moment has not come

RIGHT, WRONG, IMPOSSIBLE = "right", "WRONG", "not possible here"


class Outcome(NamedTuple):
    name: str
    verdict: str
    why: str = ""  # what is wrong, or else what happened
    again: str = ""  # the command that plays it again
    took: float = 0.0  # seconds
    code: str = ""  # the digest of zkboot's code in this run

    @property
    def bad(self) -> bool:
        return self.verdict == WRONG

    @property
    def line(self) -> str:
        return f"{self.name}: {self.verdict} ({self.took:.0f} s): {self.why}" + f"\n  again: {self.again}" * self.bad


def play(sequence: Sequence) -> Outcome:
    began = time.monotonic()
    with staged(sequence) as scene:
        try:
            verdict, why = RIGHT, judged(scene, sequence)
        except NotPossibleHere as error:
            verdict, why = IMPOSSIBLE, str(error)
        except Exception as error:
            told = str(error) if isinstance(error, Wrong) else f"the sequence could not be played: {told_of(error)}"
            verdict, why = WRONG, f"{told}\n  its story and the machines' folders: {keep(scene, sequence)}"
    return Outcome(sequence.name, verdict, why, sequence.again, time.monotonic() - began)


@contextmanager
def staged(sequence: Sequence) -> Iterator[Scene]:
    """Open a region with a group that is still empty."""
    settings = reduce(merged, (EVENTS[step.event].settings for step in sequence.steps), SETTINGS)
    with account() as region, pytest.MonkeyPatch.context() as patch:
        Agents(region, patch)
        patch.setattr(gateway, "MOTO", Remembered(region))
        zk = region.cluster(0, settings=settings, backups=BACKUPS, heartbeat_timeout=HOOKS)
        with closing(Scene(zk, sequence.size, random.Random(sequence.seed))) as scene:
            check = region.autoscaling._check_health
            in_standby = lambda state: state.instance.id in {one.instance_id for one in list(scene.parked)}  # noqa: E731
            patch.setattr(region.autoscaling, "_check_health", lambda state: None if in_standby(state) else check(state))
            yield scene


def give_small_disks(region: Region) -> None:
    """Give each machine a volume of its own. Raises NotPossibleHere."""
    if os.geteuid():
        raise NotPossibleHere("a volume that can fill needs root")
    make = region._machine

    def with_volume(*place: Any) -> Machine:
        machine = make(*place)
        machine.limit_volume(DISK)
        return machine

    region._machine = with_volume


def judged(scene: Scene, sequence: Sequence) -> str:
    """Return what happened. Raises Wrong."""
    begin(scene, sequence)
    typed: list[Advice] = []
    found: list[str] = []
    with ExitStack() as stack:
        scene.writer.start()
        stack.callback(scene.writer.stop)
        first_backup(scene)
        strike_all(scene, sequence)
        try:
            typed = settle(scene)
        except NothingIsLeft:
            return "it halts, because the bucket and all disks are gone"
        except Wrong as wrong:
            found.append(str(wrong))
    history = scene.history()
    found = [*model.wrongs(history), *(found or [*of_members(scene), *of_certificates(scene), *of_words(scene, history, typed)])]
    if found:
        raise Wrong("\n  ".join(found))
    commands = "".join(f"; typed `{' '.join(advice.words)}`" for advice in typed)
    failed = {one.words[0]: one.output.splitlines()[-1] for one in scene.commands if one.process.returncode and one.output}
    commands += "".join(f"; `{name}` failed: {line[-200:]}" for name, line in failed.items())
    return f"generation {scene.record['generation']}, {len(history.writes)} writes, {history.lost} given up{commands}"


def begin(scene: Scene, sequence: Sequence) -> None:
    if any(EVENTS[step.event].small_disks for step in sequence.steps):
        give_small_disks(scene.region)
    scene.zk.scale(sequence.size)
    if not scene.within(LONG, scene.is_whole):
        raise Wrong("the ensemble does not begin")
    if scene.zk.plan.settings["zookeeper"].get("tls") == "required":
        events.fetch(scene, "shared", "client")


def first_backup(scene: Scene) -> None:
    """Make the backup that follows the image's first boot, with some znodes in it."""
    if not scene.within(LONG, lambda: scene.writer.acknowledged > 2):
        raise Wrong("the new ensemble takes no writes")
    if not scene.within(LONG, lambda: scene.zk.living[0].zkboot("backup", timeout=LONG).returncode == 0):
        raise Wrong("the new ensemble makes no backup")
    scene.backed_up = scene.writer.acknowledged + 1
    scene.within(LONG, lambda: scene.writer.acknowledged > scene.backed_up + 1)


def strike_all(scene: Scene, sequence: Sequence) -> None:
    """An event that lasts ends when the next one has reached its moment."""
    lasting: events.End = None
    for step in sequence.steps:
        if not any(machine.on for machine in scene.zk.living):
            scene.region.no_capacity()
            if lasting:
                lasting, _ = None, lasting()
            if not scene.within(LONG, lambda: len(scene.zk.living) + len(scene.parked) >= scene.size):
                raise Wrong("Auto Scaling launches no successors")
        if sequence.late:
            scene.region.no_capacity(*ZONES)
        reached = moment(scene, step)
        scene.tell(step.event)
        former, lasting = lasting, EVENTS[step.event].strike(scene)
        came = scene.within(MOMENT * (3 if scene.running() else 1), reached())
        scene.tell(f"{step.event}: {step.until}" + " has not come" * (not came))
        if former:
            former()
    if lasting:
        lasting()
    scene.region.no_capacity()


def moment(scene: Scene, step: Step) -> Callable[[], Callable[[], bool]]:
    """Call this before the event, and its result after the event. That returns the condition of the step's moment."""
    generation, known = scene.record["generation"], {one for one in scene.zk.living if one.server_pid}

    def after() -> Callable[[], bool]:
        acknowledged = scene.writer.acknowledged
        replaced = EVENTS[step.event].replaces

        def named() -> bool:
            return bool(scene.record["generation"] > generation)

        def serving() -> bool:
            sight = scene.writer.sights[-1]
            if replaced and named():
                return sight.epoch > scene.record["zk_epoch"] and len(sight.writes) > 3
            return scene.writer.acknowledged > acknowledged + (20 if replaced else 5) and not scene.running()

        def joining() -> bool:
            return any(one.server_pid for one in scene.zk.living if one not in known) or (serving() and scene.is_whole())

        def reached() -> bool:
            if step.until == "joining" or not scene.zk.living:
                scene.region.no_capacity()
            conditions = {
                "now": lambda: True,
                "named": lambda: named() or serving(),
                "serving": serving,
                "joining": joining,
                "done": lambda: not scene.running() and serving(),
            }
            return conditions[step.until]()

        return reached

    return after


def of_members(scene: Scene) -> Iterator[str]:
    """All members must have the tree that the client has seen last."""
    expected, trees = scene.writer.sights[-1].tree, []
    for machine in scene.zk.living:
        if (tree := read(scene, machine)) is None:
            if scene.region.lifecycle(machine) == "InService":  # else it is just being replaced, to spread the voters
                yield f"{machine.instance_id} does not let the application read"
            continue
        trees.append({name: znode for name, znode in tree.items() if name not in scene.writer.unanswered})
        if differing := (expected ^ tree.keys()) - scene.writer.unanswered:
            yield f"the tree of {machine.instance_id} differs in {len(differing)} znodes, such as {min(differing)}"
        elif trees[-1] != trees[0] or any(data != name.encode() for name, (data, _) in tree.items()):
            yield f"the znodes of {machine.instance_id} have other data or stats"


def read(scene: Scene, machine: Machine) -> dict[str, Any] | None:
    trees = []

    def attempt() -> bool:
        for certificate in scene.writer.certificates[::-1] or [None]:
            with suppress(OSError), closing(Connection(machine.address, certificate)) as connection:
                connection.attach()
                trees.append(connection.tree())
                return True
        return False

    scene.within(2 * SOON, lambda: attempt() or not machine.on)
    return trees[0] if trees else None


def of_certificates(scene: Scene) -> Iterator[str]:
    """After `zkboot reload`, each member must accept the newest certificate, and refuse the revoked ones."""
    if not scene.writer.certificates:
        return
    scene.within(SOON, lambda: scene.zk.living[0].zkboot("reload").returncode == 0)
    newest = scene.writer.certificates[-1]
    for machine in scene.zk.living:
        machine.zkboot("recover")
        if not scene.within(SOON, lambda machine=machine: gets_in(machine, newest)):
            yield f"{machine.instance_id} refuses the valid certificate {newest.stem}"
        for revoked in scene.revoked:
            if not scene.within(SOON, lambda machine=machine, revoked=revoked: not gets_in(machine, revoked)):
                yield f"{machine.instance_id} accepts the revoked certificate {revoked.stem}"
                return


def gets_in(machine: Machine, certificate: Path) -> bool:
    with suppress(OSError), closing(Connection(machine.address, certificate)) as connection:
        connection.attach()
        return bool(connection.touch())
    return False


def of_words(scene: Scene, history: model.History, typed: list[Advice]) -> Iterator[str]:
    """What zkboot has said must be true, and it may halt only if the README does not promise that it goes on by itself."""
    if not scene.bucket_was_deleted:  # with the record that told of the loss
        yield from model.of_status(
            history, " ".join(re.findall(r"(?m)^.*generation.*$", scene.zk.living[0].zkboot("status").stdout))
        )
    for advice in typed:
        if advice.halted and "--abort" not in advice.words and not scene.excuses and not scene.bucket_was_deleted:
            yield f"it does not go on by itself: {advice.message}"
    yield from (f"the role lacks a right: {refusal}" for refusal in scene.region.gateway.refused[:1])
    for command in scene.commands:
        if "Traceback" in (command.output or ""):
            yield f"`zkboot {command.words[0]}` has crashed: {command.output}"
    for machine in scene.zk.machines.values():
        if "Traceback" in machine.log():
            yield f"zkboot has crashed on {machine.instance_id}"


def keep(scene: Scene, sequence: Sequence) -> str:
    """Write the story, and copy it with the machines' folders. Returns where they are."""
    began = scene.region.began
    lines = [f"{time.strftime('%H:%M:%S', time.gmtime(began + second))} {sentence}" for second, sentence in scene.region.story]
    generations = [one._replace(order=one.order and (len(one.order.tree), one.order.done)) for one in scene.history().generations]
    sights = [f"epoch {one.epoch:#x}: {len(one.names)} znodes, {len(one.writes)} writes" for one in scene.writer.sights]
    parts = [sequence.name, *lines, *generations, *scene.excuses, *sights, *sorted(scene.bucket.keys)]
    (scene.region.path / "story.txt").write_text("".join(f"{part}\n" for part in parts))
    return scene.region.scene.keep(f"sequence-{sequence.seed}")
