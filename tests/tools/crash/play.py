"""Play one case.

Three members serve, the story runs, its orders are met, three members serve again, and every acknowledged write must be there.
"""

import time
from pathlib import Path
from typing import NamedTuple

from tests.lab.errors import describe_error
from tests.lab.group import Group
from tests.lab.ledger import Ledger
from tests.lab.scenario_helpers import StepFaults, assert_generation_created, read_cluster_record
from tests.lab.stage import Stage
from tests.tools.crash.scene import Order, Scene, arm_launches, shared_file
from tests.tools.crash.stories import REPLACING, STORIES

WHOSE = ("cluster_id", "generation")


class Case(NamedTuple):
    story: str
    orders: tuple[Order, ...]  # usually only one
    choice: str = ""  # the option of `make crash` that has this case, if it is not among all cases

    @property
    def name(self) -> str:
        return f"{self.story}/{'+'.join(map(str, self.orders))}"

    @property
    def command(self) -> str:
        """Return the command that plays only this case again."""
        return f"make crash {self.choice}{' ' if self.choice else ''}ONLY='{self.name}'"


class Outcome(NamedTuple):
    """The result of a case. `problem` is "" if the case succeeded."""

    name: str  # the name of the case
    healed: float = 0.0  # seconds from the last order until the ensemble serves and all members are in service
    acknowledged: int = 0
    lost: int = 0
    longest_gap: float = 0.0  # seconds
    took: float = 0.0  # seconds, the whole case
    problem: str = ""
    code: str = ""  # the digest of zkboot's code in this run

    @property
    def bad(self) -> bool:
        return bool(self.problem)

    @property
    def line(self) -> str:
        if self.problem:
            return f"{self.name}: PROBLEM: {self.problem}"
        return f"{self.name}: healed after {self.healed:.1f} s, {self.acknowledged} writes, {self.lost} lost ({self.took:.0f} s)"


def every_case() -> list[Case]:
    """Return each story, stopped right before and right after each of its steps, by a kill and by a power cut."""
    return [
        Case(name, tuple(Order(when, step, how) for step in steps))
        for name, story in STORIES.items()
        for steps in ([story.steps] if story.at_all else [(step,) for step in story.steps])
        for when in ("before", "after")
        for how in ("kill", "power")
    ]


def play(stage: Stage, case: Case) -> Outcome:
    """Play a case. After a problem, the result names it, the region is closed, and its machines' folders are kept."""
    began = time.time()
    try:
        return played(stage, case)._replace(took=round(time.time() - began, 1))
    except Exception as error:  # any error is a problem of this case only: the next case starts with a new region
        told = stage.told(began)
        kept = stage.close(keep_as=case.name)
        problem = f"{describe_error(error)}\nwhat each node said:\n{told}\nthe machines' folders: {kept}\nagain: {case.command}"
        return Outcome(case.name, problem=problem)


def played(stage: Stage, case: Case) -> Outcome:
    story = STORIES[case.story]
    zk, done = of_its_own(stage, case) if story.fresh else shared(stage)
    before = read_cluster_record(zk)
    with Ledger(zk, earlier=stage.ledgers) as ledger:
        scene = Scene(zk, ledger, case.orders, done)
        if not story.fresh:
            ledger.wait_writing()
        story.tell(scene)
        scene.until_met()
        scene.until_serving(3)
        healed = time.time() - scene.met_at
        scene.until_writing()
        scene.disarm()
    now = read_cluster_record(scene.zk)
    if not story.fresh and case.story not in REPLACING:
        assert [now[key] for key in WHOSE] == [before[key] for key in WHOSE], f"{before} was replaced by {now}"
    assert_generation_created(scene.zk, now["generation"])
    if scene.zk is not zk:
        stage.close()
    report = ledger.report
    assert report is not None
    assert not report.lost, f"{len(report.lost)} of {report.acknowledged} acknowledged writes are lost: {report.lost[:20]}"
    assert not report.lost_since, f"{report.lost_since} writes of the cases before are not there any more"
    return Outcome(case.name, round(healed, 2), report.acknowledged, len(report.lost), round(report.longest_gap, 2))


def of_its_own(stage: Stage, case: Case) -> tuple[Group, Path]:
    """Return a new group whose machines have the orders from their launch on."""
    region, environment = stage.region(), StepFaults()
    done = shared_file(region)
    arm_launches(environment, 0, 9, case.orders, done)
    return region.group(3, environment=environment, settings=stage.settings), done


def shared(stage: Stage) -> tuple[Group, Path]:
    """Return the ensemble of the former case if it is healthy, else a new one."""
    zk = stage.three()
    return zk, shared_file(zk.region)
