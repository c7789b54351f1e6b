"""Play many lives on all cores, or tell the story of one: `python -m tests.tools.lives`."""

import argparse
import os
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from typing import NamedTuple

from rich.console import Console
from rich.progress import MofNCompleteColumn, Progress

from tests.tools.lives.play import draw_plot, play, shrink
from tests.tools.report import played
from tests.tools.report.code import digest
from tests.tools.soak import end_with

DEFAULT_COUNT = 10_000
LIVES_PER_TASK = 3  # few, because Ctrl-C waits for the tasks that have begun


class Result(NamedTuple):
    name: str  # the seed
    violation: str = ""
    counts: dict[str, int] | None = None
    code: str = ""

    @property
    def bad(self) -> bool:
        return bool(self.violation)

    @property
    def line(self) -> str:
        return f"seed {self.name}: {self.violation}; `make lives SEED={self.name}` tells its story"


def play_seed(case: Result) -> Result:
    outcome = play(draw_plot(int(case.name)))
    return case._replace(violation=str(outcome.violation or ""), counts=outcome.counts)


def tell_story(seed: int, console: Console) -> int:
    outcome = play(draw_plot(seed))
    if outcome.violation:
        with console.status("shrinking the story"):
            outcome = shrink(outcome)
    print(*outcome.story, outcome.violation or "no rule was broken", sep="\n")
    return 1 if outcome.violation else 0


def play_many(seeds: range, jobs: int, file: Path, console: Console) -> int:
    code = digest()[:16] + digest(Path(__file__).parent)[:16]
    results = played.Results(file, lambda fields: Result(**fields))
    cases = [Result(str(seed), code=code) for seed in seeds]
    left = played.unplayed(results.kept(), cases, code)
    results.forget(left)
    if len(left) < len(cases):
        console.print(f"{len(cases) - len(left):,} lives have passed with this code before")
    pool = ProcessPoolExecutor(jobs, get_context("fork"), initializer=end_with, initargs=(os.getpid(),))
    try:
        outcomes = pool.map(play_seed, left, chunksize=LIVES_PER_TASK)
        with Progress(*Progress.get_default_columns(), MofNCompleteColumn(), console=console, transient=True) as progress:
            task = progress.add_task("lives", total=len(cases), completed=len(cases) - len(left))
            for result in outcomes:
                results.keep(result)
                progress.advance(task)
                if result.bad:
                    console.print(result.line, soft_wrap=True)
    finally:
        pool.shutdown(cancel_futures=True)
    kept = [result for name, result in results.kept().items() if int(name) in seeds]
    failed_count = sum(result.bad for result in kept)
    counts = sum((Counter(result.counts) for result in kept), Counter[str]())
    console.print(f"{len(kept):,} lives, {failed_count:,} failed")
    console.print(", ".join(f"{count:,} {name}" for name, count in counts.most_common()))
    return 1 if failed_count else 0


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m tests.tools.lives", description=f"Play generated lives of a cluster. {played.GOES_ON}"
    )
    parser.add_argument("--count", type=int, help=f"how many lives; default: {DEFAULT_COUNT:,}")
    parser.add_argument("--seed", type=int, help="the first seed; without --count, tell the story of this one life")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="how many processes; default: one for each core")
    parser.add_argument("--results", type=Path, default=played.kept_in("lives"), metavar="FILE", help="the results so far")
    options = parser.parse_args()
    if options.jobs < 1 or (options.count is not None and options.count < 1):
        parser.error("--count and --jobs must be at least 1")
    console = played.console()
    try:
        if options.seed is not None and options.count is None:
            return tell_story(options.seed, console)
        first = options.seed or 0
        return play_many(range(first, first + (options.count or DEFAULT_COUNT)), options.jobs, options.results, console)
    except KeyboardInterrupt:
        console.print("stopped; the same command continues from here")
        return 130


if __name__ == "__main__":
    raise SystemExit(main())
