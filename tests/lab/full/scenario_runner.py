"""The full lab's scenarios, printed while they happen."""

import logging
import re
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import NamedTuple

from tests.lab import interrupts
from tests.lab.errors import LabError, NotPossibleHere
from tests.lab.full import image
from tests.lab.full.apply import SCALE_COMMAND, STACK_FOLDER, ExampleStack
from tests.lab.full.base import DEFAULT_BASE, BaseImage
from tests.lab.full.region import FullRegion
from tests.lab.full.scenario_list import SCENARIOS, Scenario
from tests.lab.group import Group
from tests.lab.log_follower import LogFollower
from tests.lab.machines import CHECKOUT
from tests.lab.narrator import SHORT_ID_LENGTH, Narrator
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_generation_created, assert_no_write_lost
from tests.lab.settings import FAST_SETTINGS

PYTHON = sys.executable.removeprefix(f"{CHECKOUT}/")
POLL_INTERVAL_SECONDS = 0.3  # seconds
# cloud-init prints these lines on every machine: addresses, host keys.
CLOUD_INIT_NOISE_PATTERN = re.compile(
    r"ci-info: |Cloud-init v\. |Generating public/private |Your (identification|public key) |The key|SHA256:|[+|].*[+|]$"
)
KEPT_LOGS_MESSAGE = "the logs of its instances are kept: {}"


class ScenarioResult(NamedTuple):
    """The result of one scenario: a row of the final table."""

    title: str
    seconds: float
    well: bool


def run_scenarios(only: str, keep: bool, base: BaseImage = DEFAULT_BASE) -> bool:
    """Build the image, launch the instances and play the scenarios. Returns whether every scenario succeeded."""
    # kazoo warns of every lost connection, and these scenarios lose many connections.
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    chosen = choose_scenarios(only)
    ends = not keep and (not only or STACK_FOLDER in only.split(","))
    with Narrator(len(chosen) + 2 + ends) as narrator:
        narrator.chapter(1, "The image")
        moves = narrator.moves if narrator.console.is_terminal else lambda line: narrator.plain(f"  {line}", "dim")
        golden = image.ensure_image(moves, chosen=base)
        narrator.reached(f"{golden.name}")
        with FullRegion(golden) as region:
            try:
                return ScenarioRunner(narrator, region).run(chosen, ends, keep)
            finally:
                # The region must clean up completely, even if the operator presses Ctrl-C again.
                interrupts.ignore()


def choose_scenarios(only: str) -> list[Scenario]:
    names = [name for name in only.split(",") if name] if only != "none" else []
    known = {scenario.name: scenario for scenario in SCENARIOS}
    if unknown := [name for name in names if name not in (*known, STACK_FOLDER)]:
        raise LabError(f"no story {unknown[0]!r}: there is {', '.join(known)}, {STACK_FOLDER} (and none)")
    return [known[name] for name in names if name != STACK_FOLDER] if only else list(SCENARIOS)


class ScenarioRunner:
    def __init__(self, narrator: Narrator, region: FullRegion) -> None:
        self.narrator = narrator
        self.region = region
        self.witness = LogFollower(region)
        self.told: list[ScenarioResult] = []
        self.watched = threading.Event()
        self.stack = self.copied()

    def copied(self) -> ExampleStack | None:
        try:
            return ExampleStack(self.region, self.region.path / STACK_FOLDER, "zk")
        except NotPossibleHere as error:
            self.narrator.failed(f"NOT PROVED: what Terraform makes; the group is the lab's own: {error}")
            return None

    def run(self, scenarios: list[Scenario], ends: bool, keep: bool) -> bool:
        """Play the scenarios. `ends` says whether Terraform also scales and destroys the stack at the end."""
        faster = ", ".join(f"{key} {value:g}" for table in FAST_SETTINGS.values() for key, value in table.items())
        self.narrator.plain(f"Faster here than in production: {faster} (ms and s).", "dim")
        if self.region.no_volumes:
            self.narrator.failed(
                f"NOT PROVED: data on a volume of their own; here they lie on the root disk: {self.region.no_volumes}"
            )
        watching = threading.Thread(target=self.watch, daemon=True)
        watching.start()
        try:
            by = "Terraform applies the stack" if self.stack else "A group is made"
            self.narrator.chapter(2, f"{by}: three instances are launched from the image, and become an ensemble")
            passed = self.one("three empty instances become an ensemble", self.fresh)
            for number, scenario in enumerate(scenarios, 3):
                if passed:
                    self.narrator.chapter(number, scenario.title)
                    self.witness.forget()
                    passed = self.one(scenario.title, lambda scenario=scenario: self.story(scenario))
            if passed and ends and self.stack:
                self.narrator.chapter(len(scenarios) + 3, "Terraform scales it, has nothing more to plan, and destroys it")
                passed = self.one("terraform apply, plan and destroy", lambda: self.end(self.stack))
            self.account(len(scenarios) + 1 + bool(ends and self.stack))
            if keep and self.told[0].well:
                self.stay(self.zk)
            return passed
        finally:
            self.watched.set()
            watching.join()

    def fresh(self) -> None:
        if self.stack:
            self.stack.apply()
        self.zk = zk = self.stack.group if self.stack else self.region.group(3)
        with assert_no_write_lost(zk):
            zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
        zk.wait_until(
            lambda: all(machine.said("finished at") for machine in zk.living), "cloud-init has ended", LONG_TIMEOUT_SECONDS
        )
        assert_generation_created(zk)

    def story(self, story: Scenario) -> None:
        story.tell(self.zk)
        self.zk.wait_serving(3, LONG_TIMEOUT_SECONDS)

    def end(self, stack: ExampleStack) -> None:
        with assert_no_write_lost(self.zk):
            stack.apply("-var=desired_capacity=5")
            self.zk.wait_serving(5, LONG_TIMEOUT_SECONDS)
            stack.scale_by_hand(3)
            self.zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
        assert (changes := stack.plan()) == {}, changes
        assert stack.destroyed() == [stack.BUCKET], "destroy leaves what it must not, or takes what it must keep"

    def one(self, title: str, tell: Callable[[], None]) -> bool:
        """Play one scenario and return whether it succeeded. Print the error if it failed."""
        began = self.narrator.seconds
        well = False
        try:
            tell()
            well = True
        except (LabError, AssertionError) as error:
            self.narrator.failed(f"{error}\n{self.region.log_excerpt()}")
            self.narrator.plain(KEPT_LOGS_MESSAGE.format(self.region.path))
        self.told.append(ScenarioResult(title, self.narrator.seconds - began, well))
        if well:
            self.narrator.reached(f"after {self.told[-1].seconds:.1f} s: every acknowledged write was read back")
        return well

    def account(self, expected: int) -> None:
        rows = [(result.title, f"{result.seconds:.1f} s", "yes" if result.well else "NO") for result in self.told]
        total = (f"{sum(result.well for result in self.told)} of {expected} went well", f"{self.narrator.seconds:.0f} s", "")
        self.narrator.table("What was told", ("story", "time", "every write kept"), rows, total)

    def watch(self) -> None:
        """Print the events of the region and its instances as they happen, until the end."""
        while not self.watched.wait(POLL_INTERVAL_SECONDS):
            with suppress(OSError):
                for who, text, quoted in self.witness.new_events():
                    if not CLOUD_INIT_NOISE_PATTERN.match(text):
                        self.narrator.happens(who, text, quoted)

    def stay(self, zk: Group) -> None:
        self.narrator.plain("\nThe region runs on. In another terminal:", "bold")
        name = zk.living[0].instance_id[:SHORT_ID_LENGTH]
        for command, what in (
            ("make lab-shell", "the instances"),
            (f"make lab-shell I={name}", "a shell in one; then, in it:"),
            ("  zkboot status", ""),
            ("  less /var/log/cloud-init-output.log", "how it came up"),
            ("  journalctl -u zkboot-recover -p info", "how it is kept"),
            (f"{PYTHON} -m tests.lab.full region scale 5", "see the ensemble grow, here; region --help lists what else there is"),
            *(self.typed() if self.stack else ()),
            ("make lab-down", "the end of it all, as Ctrl-C here"),
        ):
            self.narrator.command(command, what)
        with suppress(KeyboardInterrupt):
            threading.Event().wait()

    def typed(self) -> Iterator[tuple[str, str]]:
        """Yield the commands for an operator who has no shell on an instance."""
        at, cluster = f"{PYTHON} -m tests.lab.full typed", self.zk.plan.cluster
        yield f"{at} terraform apply -var desired_capacity=5", "the same by Terraform"
        yield f"{at} aws {SCALE_COMMAND} zkboot-{cluster} --desired-capacity 3", "and by the AWS CLI"
        yield f"{at} zkboot logs --cluster {cluster} --since 1h", "the ensemble's story, out of the log group"
