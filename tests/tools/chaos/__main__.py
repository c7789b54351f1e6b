"""Play the cells that are not played yet, and write the report: `python -m tests.tools.chaos`. `--help` explains the options."""

import sys
import textwrap

from tests.lab.isolation import isolate
from tests.lab.machines import CHECKOUT
from tests.tools.bench import machine
from tests.tools.chaos import report
from tests.tools.chaos.cells import FAULTS, MOMENTS, WHO, every_cell
from tests.tools.chaos.outcome import RESULTS
from tests.tools.chaos.play import Lab, play
from tests.tools.report import played
from tests.tools.report.code import digest

ABOUT = """\
Bring about every fault at every moment, on real servers, and draw what became of each, on one page:
build/chaos.html. A machine that loses power here keeps what was written and not synced yet."""
NAMES = f"""\
A case is called MOMENT/FAULT/WHO. In backup/power/leader the leader's machine loses power while a
backup is uploaded.
  MOMENT  {", ".join(MOMENTS)}
  FAULT   {textwrap.fill(", ".join(FAULTS), 90, subsequent_indent=" " * 10)}
  WHO     {", ".join(WHO)}

  make chaos ONLY=idle                                a moment, each fault in it
  make chaos ONLY="under writes/power, backup/hung"   two faults, whoever is struck
  make chaos ONLY=backup/power/leader AGAIN=1         one case, played again
"""


def main() -> int:
    parser = played.parser("python -m tests.tools.chaos", ABOUT, NAMES)
    parser.add_argument("--report", action="store_true", help="play nothing: draw what was played")
    options = parser.parse_args()
    isolate()
    console = played.console()
    cells = [] if options.report else played.chosen(parser, every_cell(), options.only)
    if options.again:
        RESULTS.forget(cells)
    lab = Lab()
    try:
        played.play_all(console, RESULTS, cells, lambda cell: play(lab, cell))
    except played.Stopped:
        return 130
    finally:
        lab.forget()
        report.write(RESULTS.kept(), "; ".join(f"{name}: {text}" for name, text in machine.describe().items()))
        console.print(f"the report: {report.FILE.relative_to(CHECKOUT)}")
    outcomes, code = RESULTS.kept().values(), digest()
    bad, earlier = sum(outcome.bad for outcome in outcomes), sum(outcome.code != code for outcome in outcomes)
    console.print(f"{len(outcomes)} of {len(every_cell())} cells played, {bad} with a problem, {earlier} with earlier code")
    return 1 if bad else 0


if __name__ == "__main__":
    sys.exit(main())
