"""Play the sequences that are not played yet: `python -m tests.tools.sequences`. `--help` explains the options."""

import argparse
import signal
import subprocess
import sys
import textwrap
from collections import Counter

from tests.lab.isolation import isolate
from tests.tools.report import played
from tests.tools.report.code import digest
from tests.tools.sequences import draw
from tests.tools.sequences.events import EVENTS
from tests.tools.sequences.play import Outcome, play

RESULTS = played.Results(played.kept_in("sequences"), lambda fields: Outcome(**fields))
ABOUT = f"""\
Play sequences of two to four events on real servers, each begun before the former has settled, and judge
what became of the data. A seed draws the events; the servers' timing differs from run to run.

{played.GOES_ON}"""
NAMES = "\n".join(
    [
        "EVENTS names a sequence by hand, as EVENT:MOMENT. The next event begins at that moment.",
        textwrap.fill(", ".join(EVENTS), 100, initial_indent="  EVENT   ", subsequent_indent=" " * 10),
        *(f"  :{word:8}{text}" for word, text in draw.MOMENTS.items()),
        *(f"  {word:9}{text}" for word, text in draw.WORDS.items()),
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


def play_all(sequences: list[draw.Sequence]) -> int:
    isolate()
    try:
        played.play_all(played.console(), RESULTS, sequences, play)
    except played.Stopped:
        return 130
    return 0


def side_by_side(jobs: int) -> int:
    """A process can have only one region. Ctrl-C reaches each job by itself."""
    command = [sys.executable, "-m", __package__, *sys.argv[1:]]
    running = [subprocess.Popen([*command, f"--job={job}"]) for job in range(jobs)]
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.signal(signal.SIGTERM, lambda *_: [job.terminate() for job in running])
    return max(abs(job.wait()) for job in running)


def report(sequences: list[draw.Sequence]) -> int:
    kept, code = RESULTS.kept(), digest()
    outcomes = [kept[one.name] for one in sequences if one.name in kept and kept[one.name].code == code]
    verdicts = "".join(f", {count} {verdict}" for verdict, count in Counter(one.verdict for one in outcomes).items())
    print(f"{len(outcomes)} of {len(sequences)} sequences are played with this code{verdicts}")
    wrong = [one for one in outcomes if one.bad]
    for one in wrong:
        print(f"  {one.again}\n    {one.why.splitlines()[0]}")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main())
