"""Tools for runs that play cases for hours: the command line, and the file with the result of each case.

A stopped run continues with this file, as long as zkboot's code has not changed.
"""

import argparse
import json
import logging
import os
import sys
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, Generic, Protocol, Self, TypeVar

from rich.console import Console
from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeElapsedColumn, TimeRemainingColumn

from tests.lab import interrupts
from tests.lab.cache import CACHE_DIR
from tests.tools.report.code import digest

# `make nightly` names a folder of its own in this variable, because its results count for more than zkboot's code.
RESULTS_VARIABLE = "ZKBOOT_RESULTS"
RESULTS_DIR = Path(os.environ.get(RESULTS_VARIABLE) or CACHE_DIR)
WIDTH = 160  # columns, if there is no terminal
GOES_ON = """\
What came of each case is kept in the cache: a run that was stopped goes on where it was. Played again
is what had a problem, and everything once zkboot has changed. Ends with 1 when a case had a problem."""


class Outcome(Protocol):
    """The result of a case: a NamedTuple that JSON can hold."""

    @property
    def name(self) -> str:
        """The name of the case."""

    @property
    def bad(self) -> bool:
        """Whether there was a problem. The case is then played again."""

    @property
    def code(self) -> str:
        """The digest of zkboot's code in this run, or "" in results from before the digest was kept."""

    @property
    def line(self) -> str:
        """Return the line that is printed for this result."""

    def _asdict(self) -> dict[str, Any]: ...

    def _replace(self, *, code: str) -> Self: ...


class Case(Protocol):
    @property
    def name(self) -> str: ...


Played = TypeVar("Played", bound=Outcome)
C = TypeVar("C", bound=Case)


def kept_in(name: str) -> Path:
    """Return the file for the results of these runs."""
    return RESULTS_DIR / f"{name}.jsonl"


class Results(Generic[Played]):
    """The newest result of each case. `file` has one JSON line for each."""

    def __init__(self, file: Path, of_json: Callable[[dict[str, Any]], Played]) -> None:
        self.file = file
        self._of_json = of_json

    def keep(self, outcome: Played) -> None:
        self.file.parent.mkdir(parents=True, exist_ok=True)
        with open(self.file, "a", encoding="utf-8") as file:
            file.write(line(outcome))

    def kept(self) -> dict[str, Played]:
        """Return the results by the case's name, the oldest first."""
        lines = self.file.read_text(encoding="utf-8").splitlines() if self.file.exists() else ()
        newest: dict[str, Played] = {}
        for outcome in (self._of_json(json.loads(line)) for line in lines):
            newest.pop(outcome.name, None)
            newest[outcome.name] = outcome
        return newest

    def forget(self, cases: Iterable[Case]) -> None:
        """Delete the results of these cases, and keep all others."""
        names = {case.name for case in cases}
        left = [outcome for name, outcome in self.kept().items() if name not in names]
        part = self.file.with_suffix(".part")
        part.parent.mkdir(exist_ok=True)
        part.write_text("".join(map(line, left)), encoding="utf-8")
        part.replace(self.file)


def line(outcome: Outcome) -> str:
    return json.dumps(outcome._asdict()) + "\n"


class Stopped(Exception):
    """The operator stopped the run."""


def console() -> Console:
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    interrupts.catch()
    return Console(highlight=False, emoji=False, markup=False, width=None if sys.stdout.isatty() else WIDTH)


def parser(program: str, about: str, names: str) -> argparse.ArgumentParser:
    """Return the parser of the command line. `names` explains the names of cases, with examples."""
    found = argparse.ArgumentParser(
        prog=program, description=f"{about}\n\n{GOES_ON}", epilog=names, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    found.add_argument("--only", default="", metavar="WORDS", help="cases whose name begins with one of these, with commas")
    found.add_argument("--again", action="store_true", help="forget what came of them, and play them all")
    return found


def chosen(parser: argparse.ArgumentParser, cases: Iterable[C], only: str) -> list[C]:
    """Return the cases whose name begins with one of the words in `only`, which are separated by commas. Each case appears once.

    If no name begins with a word, the program ends, as for a wrong option. Otherwise a run without cases would look like a
    success.
    """
    named = {case.name: case for case in cases}
    words = tuple(word for word in map(str.strip, only.split(",")) if word) or ("",)
    for word in words:
        if not any(name.startswith(word) for name in named):
            beginnings = dict.fromkeys(name.partition("/")[0] for name in named)
            parser.error(f"no case begins with {word!r}; they begin with: {', '.join(beginnings)}")
    return [case for name, case in named.items() if name.startswith(words)]


def play_all(console: Console, results: Results[Played], cases: list[C], play: Callable[[C], Played], built: str = "") -> None:
    """Play the cases that have not succeeded with this code yet, in order. Raises Stopped, and keeps the results until then.

    If the machines run an image instead of the checkout, `built` is its digest.
    """
    code, known = built or digest(), results.kept()
    left = unplayed(known, cases, code)
    earlier = sum(case.name in known and known[case.name].code != code for case in cases)
    if earlier:
        console.print(f"results of earlier code, whose cases are played again: {earlier}")
    columns = (TextColumn("{task.description}"), BarColumn(), MofNCompleteColumn(), TimeElapsedColumn(), TimeRemainingColumn())
    with Progress(*columns, console=console, transient=True, disable=not console.is_terminal) as progress:
        task = progress.add_task("", total=len(cases), completed=len(cases) - len(left))
        try:
            for number, case in enumerate(left, len(cases) - len(left) + 1):
                progress.update(task, description=case.name)
                code = built or digest()  # computed for each case, because the machines run the checkout's present code
                outcome = play(case)
                results.keep(outcome._replace(code=code))
                console.print(f"{number:4}/{len(cases)}  {outcome.line}", soft_wrap=True)
                progress.advance(task)
        except KeyboardInterrupt:
            console.print(f"stopped: nothing that was started is left; the next run goes on from {results.file}")
            raise Stopped from None


def unplayed(known: Mapping[str, Outcome], cases: Iterable[C], code: str) -> list[C]:
    """Return the cases that have not succeeded with this code yet."""
    return [case for case in cases if case.name not in known or known[case.name].bad or known[case.name].code != code]
