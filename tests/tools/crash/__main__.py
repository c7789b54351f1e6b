"""Play the cases that are not played yet, with a line for each and a table at the end: `python -m tests.tools.crash`.

`--help` explains the options.
"""

import sys
import textwrap

from rich import box
from rich.console import Console
from rich.table import Table

from tests.lab.isolation import isolate
from tests.lab.settings import ALLOW_LOSS, WITH_TLS
from tests.lab.stage import Stage
from tests.tools.crash.choice import IN_EACH_STORY, ONCE
from tests.tools.crash.play import Outcome, every_case, play
from tests.tools.crash.stories import STORIES, left_out
from tests.tools.report import played

ABOUT = """\
Kill zkboot, or cut its machine's power, right before and right after each of its steps, on real
servers. A step of the code that is in no story is an error. A power cut here ends all processes of
a machine at once; what they had written and not synced yet is not lost with it, as on a real one."""
NAMES = f"""\
A case is called STORY/WHEN:STEP:HOW. In join/before:claim:kill a machine joins, and its zkboot is
killed right before it claims a server id. WHEN is before or after, HOW is kill or power; the steps
of each story are in tests/tools/crash/stories.py. The stories:
{textwrap.fill(", ".join(STORIES), 100, initial_indent="  ", subsequent_indent="  ")}

  make crash ONLY=join                                a story, at each of its steps
  make crash ONLY="join/before, reseed typed/after"   parts of two
  make crash ONLY=hang/before:stop:kill AGAIN=1       one case, played again
  make crash STORIES=1                                each step once in each story (half an hour)
"""
RESULTS = played.Results(played.kept_in("crash"), lambda fields: Outcome(**fields))


def main() -> int:
    parser = played.parser("python -m tests.tools.crash", ABOUT, NAMES)
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--once", action="store_true", help="each step once, in the first story that has it")
    choice.add_argument("--stories", action="store_true", help="each step once in each story")
    options = parser.parse_args()
    isolate()
    console = played.console()
    if missing := left_out():
        console.print(f"steps in no story of tests/tools/crash/stories.py: {', '.join(sorted(missing))}")
        return 1
    cases = played.chosen(parser, ONCE if options.once else IN_EACH_STORY if options.stories else every_case(), options.only)
    if options.again:
        RESULTS.forget(cases)
    stage = Stage(WITH_TLS | ALLOW_LOSS)
    try:
        played.play_all(console, RESULTS, cases, lambda case: play(stage, case))
    except played.Stopped:
        return 130
    finally:
        stage.close()
    return told(console, [RESULTS.kept()[case.name] for case in cases])


def told(console: Console, outcomes: list[Outcome]) -> int:
    console.print(table(outcomes))
    bad = sum(outcome.bad for outcome in outcomes)
    console.print(f"{len(outcomes)} cases, {bad} with a problem, {sum(o.acknowledged for o in outcomes)} writes acknowledged")
    return 1 if bad else 0


def table(outcomes: list[Outcome]) -> Table:
    found = Table(box=box.SIMPLE_HEAD)
    for name in ("story", "step", "when", "how"):
        found.add_column(name)
    for name in ("healed after", "writes", "lost", "longest gap"):
        found.add_column(name, justify="right", no_wrap=True)
    for outcome in outcomes:
        story, _, orders = outcome.name.partition("/")
        for order in orders.split("+"):
            when, step, how = order.split(":")
            figures = [f"{outcome.healed:.1f} s", str(outcome.acknowledged), str(outcome.lost), f"{outcome.longest_gap:.1f} s"]
            found.add_row(story, step, when, how, *(["PROBLEM", "", "", ""] if outcome.bad else figures))
    return found


if __name__ == "__main__":
    sys.exit(main())
