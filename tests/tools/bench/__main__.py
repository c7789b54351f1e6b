"""`python -m tests.tools.bench [names]`: measure, and print each figure as soon as it is there. An idle machine is best.

Takes minutes; a Ctrl-C keeps what was measured. With `--json` standard output has all of it, at the end and nothing else.
"""

import argparse
import json
import logging
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn

from tests.lab import interrupts
from tests.lab.isolation import clear_aws_environment, isolate
from tests.tools.bench import aged, backups, busy, ensembles, felt, half_dead, large, machine, memory, month, tls, tuned
from tests.tools.bench.figures import Figure, Figures, as_json, heading, row
from tests.tools.bench.lost import lost
from tests.tools.bench.quiet import quiet
from tests.tools.bench.scale import scale
from tests.tools.bench.silent import silent
from tests.tools.bench.undo import undo
from tests.tools.bench.versions import versions


class Measurement(NamedTuple):
    """One measurement. `steps` says how often `run` reports its progress for each sample. `run` also gets these `options`."""

    help: str
    run: Callable[..., Figures]
    steps: int
    options: tuple[str, ...] = ()
    samples: int = 5


MEASUREMENTS = {
    "start": Measurement("three machines to an ensemble", ensembles.start, 2),
    "join": Measurement("one joins two", ensembles.join, 2),
    "replace": Measurement("a terminated instance is replaced", ensembles.replace, 2),
    "silent": Measurement(
        "the leader's host dies silently, at production's settings: against etcd, and after idling (root)", silent, 3
    ),
    "stuck": Measurement(
        "a half-dead server is healed, at production's timing",
        half_dead.measure_healing,
        len(half_dead.FAULTS),
        ("ailments",),
        samples=1,
    ),
    "overload": Measurement(
        "slow disks and long queues cause no restart and no election, at production's timing (root)",
        half_dead.measure_overload,
        1,
        ("minutes",),
        samples=1,
    ),
    "large": Measurement(
        "what each event costs with a large tree, at production's settings (root; 12 GB of memory)",
        large.large,
        6,
        ("znodes", "events", "logs"),
        samples=1,
    ),
    "shutdown": Measurement("the time to the last report of one member (root)", large.shutdown, 1, ("znodes", "logs"), samples=1),
    "stream": Measurement("what writers feel of the stream", felt.stream, 1),
    "lost": Measurement("the seconds of writes that are lost with all disks", lost, 1),
    "busy": Measurement("a million znodes at 5,000 transactions a second: restore, show, history", busy.busy, 4),
    "undo": Measurement("restore --path of 100,000 znodes, with --session and without it", undo, 6, samples=3),
    "versions": Measurement("what a CuratorCache feels of the former versions that an undo brings back", versions, 4, samples=3),
    "aged": Measurement("show and the plan of a restore, on a bucket of 60 days and of one day", aged.aged, 6),
    "memory": Measurement("each command's memory on the largest tree, against its limit", memory.memory, 6, samples=1),
    "tls": Measurement("what TLS costs: starts, writes, reads, connections, memory", tls.tls, 2),
    "tuned": Measurement("zkboot's defaults and ZooKeeper's own, under load (9 GB of memory)", tuned.tuned, 4, ("znodes",)),
    "warmup": Measurement("the same in the first 20 seconds after a start (9 GB of memory)", tuned.warmup, 3, ("znodes",)),
    "quiet": Measurement("the CPU time, memory and calls of a quiet minute, at production's settings (root)", quiet, 1),
    "month": Measurement("the calls to AWS of an idle ensemble in a month", month.month, 5),
    "backup": Measurement("a backup, what writers feel of it, and a restore", backups.backup, 16),
    "scale": Measurement("the calls to AWS of a turn, with up to 255 members and 1,000 clusters", scale, 11, samples=1),
}


def main() -> int:
    options = parse()
    isolate()
    clear_aws_environment()
    # kazoo warns of every lost connection, and these measurements lose connections on purpose.
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    interrupts.catch()
    console = Console(highlight=False, stderr=options.json)
    if not console.is_terminal:
        console.width = 160
    figures: list[Figure] = []

    def tell(figure: Figure) -> None:
        figures.append(figure)
        console.print(row(figure))

    description = machine.describe()
    for name, text in description.items():
        console.print(f"{name}: {text}")
    console.print(heading())
    code = 0
    try:
        for name in options.names or MEASUREMENTS:
            if not measured(name, options, tell):
                code = 1
    except KeyboardInterrupt:
        print("stopped: nothing that was started is left", file=sys.stderr)
        code = 130
    if options.json:
        print(json.dumps({"machine": description, "figures": [as_json(figure) for figure in figures]}, indent=1))
    return code


def measured(name: str, options: argparse.Namespace, tell: Callable[[Figure], None]) -> bool:
    """Run one measurement and return whether it succeeded.

    A failure changes neither the figures before it nor the next measurements.
    """
    measurement = MEASUREMENTS[name]
    samples, own = options.samples or measurement.samples, {key: getattr(options, key) for key in measurement.options}
    columns = (TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn(), TimeElapsedColumn())
    errors = Console(stderr=True)
    progress = Progress(*columns, console=errors, transient=True, disable=not errors.is_terminal)
    task = progress.add_task(name, total=measurement.steps * samples)

    def step(what: str) -> None:
        progress.update(task, advance=1, description=what)

    try:
        with progress, closing(measurement.run(samples, step, **own)) as figures:
            for figure in figures:
                progress.stop()  # otherwise the bar would cover the figure
                tell(figure)
                progress.start()
    except Exception as error:
        print("\n".join([f"{name} failed: {str(error) or repr(error)}", *getattr(error, "__notes__", ())]), file=sys.stderr)
        return False
    return True


def parse() -> argparse.Namespace:
    listing = "\n".join(f"{name:8}  {measurement.help}" for name, measurement in MEASUREMENTS.items())
    parser = argparse.ArgumentParser(
        prog="python -m tests.tools.bench",
        description=__doc__,
        epilog=listing,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("names", nargs="*", choices=[[], *MEASUREMENTS], metavar="name", help="measure these alone")
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--samples", type=int, help="of each (5; 1 of the longest ones); a median of fewer says little")
    parser.add_argument(
        "--znodes", type=int, default=tuned.ZNODES, help=f"of `large`, `shutdown`, `tuned` and `warmup` ({tuned.ZNODES:,})"
    )
    parser.add_argument("--events", nargs="+", choices=large.EVENTS, default=large.USUAL, help="of `large` (all but kill)")
    parser.add_argument("--ailments", nargs="+", choices=half_dead.FAULTS, default=[*half_dead.FAULTS], help="of `stuck` (all)")
    parser.add_argument("--minutes", type=float, default=5, help="of `overload` (5)")
    parser.add_argument("--logs", type=Path, help="a folder for the members' logs of `large` and `shutdown`")
    options = parser.parse_args()
    if options.znodes < tuned.FEWEST:
        parser.error(f"--znodes must be at least {tuned.FEWEST}")
    return options


if __name__ == "__main__":
    sys.exit(main())
