"""Play the stories that have not succeeded with this image yet: `python -m tests.tools.vm`. `--help` explains the options."""

import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from tests.lab.errors import LabError
from tests.lab.full import image
from tests.lab.full.architectures import ARM, X86, Architecture
from tests.lab.isolation import isolate
from tests.lab.user_data import TEMPLATE
from tests.lab.vm import disk
from tests.lab.vm.region import VirtualRegion
from tests.tools.report import played
from tests.tools.vm import growth, limits, stories
from tests.tools.vm.member import Member

ARCHITECTURES = {architecture.name: architecture for architecture in (X86, ARM)}
ON_ARM = "boot,backup"  # unless --only names others


class Story(NamedTuple):
    name: str
    play: Callable[[Member], str]


# The limits are last, because each later boot would have to read their data.
STORIES = (
    *(Story(play.__name__, play) for play in (stories.boot, stories.backup, stories.button, stories.metadata, stories.hang)),
    *(Story(f"growth/{play.__name__}", play) for play in (growth.full, growth.cut)),
    *(Story(f"cuts/{number}", stories.cuts) for number in range(1, 6)),
    *(Story(f"limits/{play.__name__}", play) for play in (limits.metrics, limits.localhost, limits.logs, limits.stream)),
)
ABOUT = "Boot the image in QEMU, and play what containers cannot show. Needs root and Linux, and no KVM."
NAMES = f"""\
docs/testing.md describes the stories: {", ".join(dict.fromkeys(story.name.partition("/")[0] for story in STORIES))}

  make vm ONLY=hang,limits/logs   two stories
  make vm ARCH=arm64              the image for Graviton; without ONLY: {ON_ARM}
"""


class Outcome(NamedTuple):
    name: str
    bad: bool
    seen: str
    seconds: float
    code: str = ""

    @property
    def line(self) -> str:
        return f"{self.name:16} {'FAILED' if self.bad else 'ok':6} {self.seconds:4.0f} s  {self.seen}"


class Lab(ExitStack):
    """The region, from the first story that is played. After a failure, the next story gets a new one."""

    def __init__(self, architecture: Architecture, tell: Callable[[str], None]) -> None:
        super().__init__()
        self._architecture = architecture
        self._tell = tell
        self._member: Member | None = None

    def _launch(self) -> Member:
        """Raises LabError: without a first boot, no story can be played."""
        bootable = disk.with_kernel(image.ensure_image(self._tell, self._architecture), self._tell)
        self._tell("making the root volume")
        region = self.enter_context(VirtualRegion(bootable))
        self._tell("running terraform apply")
        member = Member(region.apply(), self._tell)
        member.wait_in_service()
        return member

    def play(self, story: Story) -> Outcome:
        member = self._member = self._member or self._launch()
        began = time.monotonic()
        try:
            return Outcome(story.name, False, story.play(member), time.monotonic() - began)
        except Exception as error:
            seen = f"{type(error).__name__}: {error}\n{member.region.scene.left()}"
            self._member = None
            self.close()
            return Outcome(story.name, True, seen, time.monotonic() - began)


def main() -> int:
    parser = played.parser("python -m tests.tools.vm", ABOUT, NAMES)
    parser.add_argument("--arch", choices=ARCHITECTURES, default=X86.name, help="the image's architecture")
    options = parser.parse_args()
    architecture = ARCHITECTURES[options.arch]
    chosen = played.chosen(parser, STORIES, options.only or (ON_ARM if architecture == ARM else ""))
    if subprocess.run([Path(__file__).with_name("setup"), architecture.name], check=False).returncode:
        return 1
    isolate()
    console = played.console()
    results = played.Results(played.kept_in(f"vm-{architecture.name}"), lambda fields: Outcome(**fields))
    if options.again:
        results.forget(chosen)
    code = image.hash_inputs(TEMPLATE.read_text())
    try:
        with Lab(architecture, lambda line: console.print(f"{'':9}{line}", style="dim", soft_wrap=True)) as lab:
            try:
                played.play_all(console, results, chosen, lab.play, code)
            except played.Stopped:  # no failure, so the region keeps no copy of its files
                return 130
    except LabError as error:
        print("\n".join([str(error), *getattr(error, "__notes__", ())]), file=sys.stderr)
        return 1
    failed = played.unplayed(results.kept(), chosen, code)
    console.print(f"{len(chosen) - len(failed)} of {len(chosen)} stories succeeded; the results are in {results.file}")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
