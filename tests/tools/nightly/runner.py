"""Starts pytest and the runs, and ends them cleanly if this program is stopped."""

import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, NamedTuple

from tests.tools.nightly.checkout import Checkout
from tests.tools.nightly.recorder import DUE_TESTS
from tests.tools.nightly.results import Result, open_results
from tests.tools.report.played import RESULTS_VARIABLE

LAST_LINES = 40  # of a failed run's output, for the JUnit file
PYTEST = (sys.executable, "-m", "pytest", "tests", "-m", "long")
# These variables would change what a test or a run plays. make passes its own variables on, and ONLY of `make nightly` would mean
# something else to `make lab`.
WITHHELD_VARIABLES = (
    *("MAKEFLAGS", "MFLAGS", "MAKEOVERRIDES", "PYTEST_ADDOPTS"),
    *("ONLY", "AGAIN", "JOBS", "ARGS", "COUNT", "SEED", "KEEP", "BASE", "EVENTS", "STORIES", "AMI", "TYPE"),
)


class NotCollected(Exception):
    """pytest cannot list the tests, or lists none. The message is its output."""


def read_environment() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if name not in WITHHELD_VARIABLES}


class Runner(NamedTuple):
    """`root` is the checkout, `folder` has the results and the logs, and `runs` has the command of each run by its name."""

    root: Path
    folder: Path
    runs: Mapping[str, str]

    def list_tests(self) -> list[str]:
        command = [*PYTEST, "--collect-only", "-q"]
        done = subprocess.run(command, cwd=self.root, env=read_environment(), capture_output=True, text=True, check=False)
        names = [line for line in done.stdout.splitlines() if line.startswith("tests/") and "::" in line]
        if done.returncode or not names:
            raise NotCollected(done.stdout + done.stderr)
        return names

    def run_tests(self, names: Sequence[str], jobs: int) -> None:
        (self.folder / DUE_TESTS).write_text("\n".join(names), encoding="utf-8")
        recorder = ("-p", "tests.tools.nightly.recorder", f"--nightly-results={self.folder}")
        workers = ("-n", str(jobs), "--no-loadscope-reorder") if jobs > 1 else ()
        self._execute([*PYTEST, *recorder, *workers, "--allowed-skips=.ci/skips"], None, {})

    def run_command(self, name: str) -> Result:
        """A run stores its cases in a folder for this code alone. So it continues after a stop, and skips no other case."""
        checkout, began, log = Checkout(self.root), time.monotonic(), self.log_of(name)
        code = checkout.code_of(name)
        cases = self.folder / "cases" / name / code
        if not cases.exists():
            self.forget_cases_of(name)
            cases.mkdir(parents=True)
        with log.open("w", encoding="utf-8") as output:
            exit_code = self._execute(shlex.split(self.runs[name]), output, {RESULTS_VARIABLE: str(cases)})
        last_lines = log.read_text(encoding="utf-8", errors="replace").splitlines()[-LAST_LINES:]
        problem = "\n".join([f"`{self.runs[name]}` exited with {exit_code}", *last_lines]) if exit_code else ""
        result = Result(name, problem, time.monotonic() - began, checkout.commit, code)
        open_results(self.folder).keep(result)
        return result

    def forget_cases_of(self, name: str) -> None:
        with suppress(FileNotFoundError):
            shutil.rmtree(self.folder / "cases" / name)

    def log_of(self, name: str) -> Path:
        return self.folder / f"{name}.log"

    def _execute(self, command: Sequence[str], output: IO[str] | None, variables: dict[str, str]) -> int:
        """Return the exit code. After a signal, the command gets one Ctrl-C, and the time to remove what it has started."""
        with subprocess.Popen(
            command,
            cwd=self.root,
            env=read_environment() | variables,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        ) as process:
            try:
                return process.wait()
            except KeyboardInterrupt:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGINT)
                process.wait()
                raise
