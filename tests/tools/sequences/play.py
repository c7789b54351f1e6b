"""Plays one sequence in a region of its own, and judges it."""

import os
import random
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import reduce
from typing import Any, NamedTuple

import pytest

from tests.lab import gateway
from tests.lab.errors import NotPossibleHere, describe_error
from tests.lab.laptop import CLUSTER, SsmAgents, open_stack_region
from tests.lab.machines import Machine
from tests.lab.network import Namespaces
from tests.lab.region import Region
from tests.lab.settings import ALLOW_LOSS, WITH_TLS, deep_merge
from tests.tools.apps.lab import judged as applications
from tests.tools.sequences import checks, copies, events, model, odd
from tests.tools.sequences.client import PAUSE, SESSION
from tests.tools.sequences.draw import Sequence, Step
from tests.tools.sequences.events import EVENTS
from tests.tools.sequences.operator import Advice, NothingIsLeft, accept_loss, back_up, replace_wrong_members, settle
from tests.tools.sequences.remembered import Remembered
from tests.tools.sequences.scene import LONG, ROLES, Scene, Wrong
from zkboot.aws.imds import OBSERVER_GROUP_SUFFIX

SETTINGS = {
    "zookeeper": {"tick_time": 500, "max_session_timeout": SESSION},
    "timing": {"start_limit": 30, "ask_timeout": 3, "turn_pause": 3, "report_interval": 6, "canary": 0},
}
BACKUPS = (600.0, 1200.0)  # seconds: the longest that the image's timer takes, after a boot and between two checks
HOOKS = 900  # seconds, as in the stack
DISK = "192m"  # a restore wants 128 MiB free
MOMENT = 30.0  # seconds until the next event begins although its moment has not come

MISSED = "; missed: "
ATTEMPTS = 3  # of a sequence that cannot be judged

RIGHT, WRONG, BUSY, IMPOSSIBLE = "right", "WRONG", "NOT JUDGED", "not possible here"


class Outcome(NamedTuple):
    name: str
    verdict: str
    why: str = ""  # what is wrong, or else what happened
    again: str = ""  # the command that plays it again
    took: float = 0.0  # seconds
    code: str = ""  # the digest of zkboot's code in this run

    @property
    def bad(self) -> bool:
        return self.verdict in (WRONG, BUSY)

    @property
    def missed(self) -> bool:
        """Whether an event has not happened as it should."""
        return MISSED in self.why

    @property
    def line(self) -> str:
        return f"{self.name}: {self.verdict} ({self.took:.0f} s): {self.why}" + f"\n  again: {self.again}" * self.bad


def play(sequence: Sequence) -> Outcome:
    """A loss of more than the manual's seconds is never right. If the machine may have caused it, the sequence is repeated."""
    began = time.monotonic()
    for _ in range(ATTEMPTS):
        try:
            verdict, why = attempt(sequence)
        except NotPossibleHere as error:
            verdict, why = IMPOSSIBLE, str(error)
        if verdict != BUSY:
            break
    return Outcome(sequence.name, verdict, why, sequence.again, time.monotonic() - began)


def attempt(sequence: Sequence) -> tuple[str, str]:
    with staged(sequence) as scene:
        try:
            return RIGHT, judged(scene, sequence)
        except NotPossibleHere:
            raise
        except Exception as error:
            told = str(error) if isinstance(error, Wrong) else f"the sequence could not be played: {describe_error(error)}"
            verdict = BUSY if all(model.BUSY in line for line in told.splitlines()) else WRONG
            return verdict, f"{told}\n  its story and the machines' folders: {keep(scene, sequence)}"


@contextmanager
def staged(sequence: Sequence) -> Iterator[Scene]:
    """Open a region with groups that are still empty."""
    tables = [SETTINGS, WITH_TLS if "applications" in sequence.words else {}]
    tables += [ALLOW_LOSS] * ("lossy" in sequence.words)
    tables += [odd.SNAPSHOT_SETTINGS] * (events.SNAPSHOTS in sequence.needs)
    tables += [EVENTS[step.event].settings for step in sequence.steps]
    tables += [copies.settings("plain" in sequence.words)] * (events.COPY in sequence.needs)
    environment: dict[str, str] = {}
    plan = {"settings": reduce(deep_merge, tables), "backups": BACKUPS, "heartbeat_timeout": HOOKS}
    apart = events.APART in sequence.needs or ("applications" in sequence.words and not os.geteuid())
    with open_stack_region(Namespaces() if apart else None) as region, pytest.MonkeyPatch.context() as patch:
        SsmAgents(region, patch)
        patch.setattr(gateway, "MOTO", Remembered(region))
        zk = region.cluster(0, environment=lambda _: environment, **plan)
        with closing(Scene(zk, sequence.size, random.Random(sequence.seed), environment)) as scene:
            if "observers" in sequence.words:
                scene.observers = region.group(0, **zk.plan._replace(name=CLUSTER + OBSERVER_GROUP_SUFFIX)._asdict())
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
    with ExitStack() as stack:
        scene.writer.makes_containers = "containers" in sequence.words
        scene.writer.start()
        stack.callback(scene.writer.stop)
        first_backup(scene, sequence)
        try:
            typed, found = settled(scene, sequence)
        except NothingIsLeft:
            return "it halts, because the bucket and all disks are gone"
        scene.writer.rest()
        if not found:
            found += [*checks.of_members(scene), *checks.of_certificates(scene), *checks.of_words(scene, scene.history(), typed)]
            found += [*checks.of_marks(scene), *checks.of_bucket(scene)]
        if not found and "last-termination" in sequence.words:
            found += checks.of_last_termination(scene)
        if len(scene.living) >= scene.size and all(scene.modes().values()):
            found += checks.of_strength(scene)
    history = scene.history()
    if found := [*model.wrongs(history), *found]:
        raise Wrong("\n  ".join(found))
    commands = "".join(f"; typed `{' '.join(advice.words)}`" for advice in typed)
    failed = {one.words[0]: one.output.splitlines()[-1] for one in scene.commands if one.process.returncode and one.output}
    commands += "".join(f"; `{name}` failed: {line[-200:]}" for name, line in failed.items())
    commands += "".join(MISSED + why for why in scene.misses)
    return f"generation {scene.generation}, {len(history.writes)} writes, {history.lost} given up{commands}"


def settled(scene: Scene, sequence: Sequence) -> tuple[list[Advice], list[str]]:
    """Play the events, and wait until the ensemble is whole. Returns what had to be typed, and what has gone wrong."""
    try:
        with ExitStack() as stack:
            judge = stack.enter_context(applications(scene.zk)) if "applications" in sequence.words else None
            if "idle" in sequence.words:
                scene.writer.rest()
            typed = strike_all(scene, sequence) + settle(scene)
            replace_wrong_members(scene)
    except Wrong as wrong:
        return [], [str(wrong)]
    return typed, [judge.verdict.line()] if judge and judge.verdict.faults else []


def begin(scene: Scene, sequence: Sequence) -> None:
    if events.SMALL_DISKS in sequence.needs:
        give_small_disks(scene.region)
    if scene.copy:
        copies.prepare(scene)
    scene.zk.scale(sequence.size)
    if scene.observers:
        scene.observers.scale(1)
    if not scene.within(LONG, scene.is_whole):
        raise Wrong("the ensemble does not begin")
    if scene.zk.plan.settings["zookeeper"].get("tls") == "required":
        events.fetch(scene, "shared", "client")
    if any(step.who for step in sequence.steps):
        members = scene.zk.leader(), *scene.zk.followers()[:2], *scene.zk.observers()
        scene.roles = dict(zip(ROLES[:4], members, strict=False))


def first_backup(scene: Scene, sequence: Sequence) -> None:
    """Make the backup that follows the image's first boot, with some znodes in it."""
    if not scene.within(LONG, lambda: scene.writer.acknowledged > 2):
        raise Wrong("the new ensemble takes no writes")
    if "acls" in sequence.words:
        odd.change_acls(scene)
    if not scene.within(LONG, lambda: back_up(scene)):
        raise Wrong("the new ensemble makes no backup")
    scene.backed_up = scene.writer.acknowledged + 1
    scene.within(LONG, lambda: scene.writer.acknowledged > scene.backed_up + 1)


def strike_all(scene: Scene, sequence: Sequence) -> list[Advice]:
    """An event that lasts ends when the next one has reached its moment. Returns what had to be typed for those moments."""
    typed: list[Advice] = []
    lasting: events.End = None
    for number, step in enumerate(sequence.steps, 1):
        if not any(machine.on for machine in scene.living):
            scene.launches(True)
            if lasting:
                lasting, _ = None, lasting()
            if not scene.within(LONG, lambda: len(scene.living) + len(scene.parked) >= scene.size):
                raise Wrong("Auto Scaling launches no successors")
        if "late" in sequence.words:
            scene.launches(False)
        scene.begin_event(is_last=number == len(sequence.steps))
        event, reached = EVENTS[step.event], moment(scene, step)
        struck = scene.struck(step.who or event.who)
        scene.tell(f"{step.event} {struck}")
        former, lasting = lasting, event.strike(scene, struck) if struck else scene.missed(f"nobody is there for {step}")
        came = scene.within(MOMENT * (3 if scene.running() else 1), reached(), stretched=False)
        if step.until != "now" and (advice := accept_loss(scene)):
            typed.append(advice)
            came = scene.within(3 * MOMENT, reached(), stretched=False)
        scene.tell(f"{step.event}: {step.until}" + " has not come" * (not came))
        if former:
            former()
    if lasting:
        lasting()
    scene.end_all()
    scene.launches(True)
    return typed


def moment(scene: Scene, step: Step) -> Callable[[], Callable[[], bool]]:
    """Call this before the event, and its result after the event. That returns the condition of the step's moment."""
    generation, known = scene.generation, {one for one in scene.living if one.server_pid}

    def after() -> Callable[[], bool]:
        acknowledged = scene.writer.acknowledged
        replaced = EVENTS[step.event].replaces

        def named() -> bool:
            return scene.generation > generation

        def serving() -> bool:
            sight = scene.writer.sights[-1]
            if replaced and named():
                return sight.epoch > scene.record["zk_epoch"] and len(sight.writes) > 3
            return scene.writer.acknowledged > acknowledged + (5 if replaced else 1.5) / PAUSE and not scene.running()

        def joining() -> bool:
            return any(one.server_pid for one in scene.living if one not in known) or (serving() and scene.is_whole())

        def reached() -> bool:
            if step.until == "joining" or not scene.living:
                scene.launches(True)
            conditions = {
                "now": lambda: True,
                "named": lambda: named() or serving(),
                "serving": serving,
                "joining": joining,
                "done": lambda: not scene.running() and serving(),
            }
            return conditions[step.until]() or scene.is_halted()

        return reached

    return after


def keep(scene: Scene, sequence: Sequence) -> str:
    """Write the story, and copy it with the machines' folders. Returns where they are."""
    began = scene.region.began
    lines = [f"{time.strftime('%H:%M:%S', time.gmtime(began + second))} {sentence}" for second, sentence in scene.region.story]
    generations = [one._replace(order=one.order and (len(one.order.tree), one.order.done)) for one in scene.history().generations]
    sights = [f"epoch {one.epoch:#x}: {len(one.names)} znodes, {len(one.writes)} writes" for one in scene.writer.sights]
    parts = [sequence.name, *lines, *generations, *scene.excuses, *sights, *sorted(scene.bucket.keys)]
    (scene.region.path / "story.txt").write_text("".join(f"{part}\n" for part in parts))
    return scene.region.scene.keep(f"sequence-{sequence.seed}")
