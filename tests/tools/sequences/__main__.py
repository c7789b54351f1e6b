"""Play the sequences that are not played yet: `python -m tests.tools.sequences`. `--help` explains the options."""

import argparse
import signal
import subprocess
import sys
import textwrap

from tests.tools.report import played
from tests.tools.sequences import draw
from tests.tools.sequences.events import EVENTS
from tests.tools.sequences.runs import RESULTS, play_all, report
from tests.tools.sequences.scene import ROLES

ABOUT = f"""\
Play sequences of two to four events on real servers, each begun before the former has settled, and judge
what became of the data. A seed draws the events; the servers' timing differs from run to run.

{played.GOES_ON}"""
NAMES = "\n".join(
    [
        "EVENTS names a sequence by hand, as EVENT:MOMENT or EVENT@ROLE:MOMENT. The next event begins at that moment.",
        textwrap.fill(", ".join(EVENTS), 100, initial_indent="  EVENT   ", subsequent_indent=" " * 10),
        f"  ROLE    {', '.join(ROLES)}",
        *(f"  :{word:17}{text}" for word, text in draw.MOMENTS.items()),
        *(f"  {word:18}{text}" for word, text in draw.WORDS.items()),
        "",
        "  make sequences COUNT=20 SEED=500 JOBS=2",
        '  make sequences EVENTS="late import:done all-terminated"',
    ]
)


def positive(text: str) -> int:
    if (number := int(text)) < 1:
        raise ValueError(text)
    return number


def main() -> int:
    parser = argparse.ArgumentParser(
        "python -m tests.tools.sequences", None, ABOUT, NAMES, [], argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seed", type=int, default=1, help="of the first sequence; the others count on (default: 1)")
    parser.add_argument("--count", type=positive, help="how many sequences (default: 100, or 1 with --events)")
    parser.add_argument("--events", help="play these events, and draw only the members that are struck")
    parser.add_argument("--jobs", type=positive, default=1, help="how many side by side")
    parser.add_argument("--job", type=int, help=argparse.SUPPRESS)
    options = parser.parse_args()
    seeds = range(options.seed, options.seed + (options.count or (1 if options.events else 100)))
    try:
        sequences = [draw.named(seed, options.events) if options.events else draw.drawn(seed) for seed in seeds]
    except ValueError as error:
        parser.error(str(error))
    if options.job is not None:
        return play_all(sequences[options.job :: options.jobs])
    if options.events:
        RESULTS.forget(sequences)
    stopped = side_by_side(options.jobs) if options.jobs > 1 else play_all(sequences)
    return max(report(sequences), stopped)


def side_by_side(jobs: int) -> int:
    """A process can have only one region. Ctrl-C reaches each job by itself."""
    command = [sys.executable, "-m", __package__, *sys.argv[1:]]
    running = [subprocess.Popen([*command, f"--job={job}"]) for job in range(jobs)]
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, lambda *_: [job.terminate() for job in running])
    return max(abs(job.wait()) for job in running)


if __name__ == "__main__":
    sys.exit(main())
