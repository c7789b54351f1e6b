"""Starts pytest and the runs, and ends them cleanly if this program is stopped or its time is over."""

import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, NamedTuple

from tests.tools.nightly.checkout import read_commit
from tests.tools.nightly.recorder import DUE_TESTS
from tests.tools.nightly.results import Result, open_results
from tests.tools.report.played import RESULTS_VARIABLE, Results

LAST_LINES = 40  # of a failed run's output, for the JUnit file
POLL_SECONDS = 1.0
PYTEST = (sys.executable, "-m", "pytest", "tests")
# These variables would change what a test or a run plays. make passes its own variables on, and ONLY of `make nightly` would mean
# something else to `make lab`.
WITHHELD_VARIABLES = (
    *("MAKEFLAGS", "MFLAGS", "MAKEOVERRIDES", "PYTEST_ADDOPTS"),
    *("ONLY", "AGAIN", "JOBS", "ARGS", "COUNT", "SEED", "KEEP", "BASE", "EVENTS", "STORIES", "AMI", "TYPE"),
    *("ALL", "MINUTES"),
)


class NotCollected(Exception):
    """pytest cannot list the tests, or lists none. The message is its output."""


def read_environment() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if name not in WITHHELD_VARIABLES}


class Runner(NamedTuple):
    """`root` is the checkout, and `folder` has the results and the logs."""

    root: Path
    folder: Path

    @property
    def results(self) -> Results[Result]:
        return open_results(self.folder)

    def list_tests(self, markers: str) -> list[str]:
        command = [*PYTEST, "-m", markers, "--collect-only", "-q"]
        done = subprocess.run(command, cwd=self.root, env=read_environment(), capture_output=True, text=True, check=False)
        names = [line for line in done.stdout.splitlines() if line.startswith("tests/") and "::" in line]
        if done.returncode or not names:
            raise NotCollected(done.stdout + done.stderr)
        return names

    def run_tests(self, names: Sequence[str], jobs: int, is_over: Callable[[], bool]) -> None:
        """pytest stores the result of each test that ends before `is_over` holds."""
        (self.folder / DUE_TESTS).write_text("\n".join(names), encoding="utf-8")
        recorder = ["-p", "tests.tools.nightly.recorder", f"--nightly-results={self.folder}"]
        recorder += ["-W", "ignore::pytest.PytestAssertRewriteWarning"]  # it imports modules of tests/ before conftest.py does
        workers = ("-n", str(jobs), "--no-loadscope-reorder") if jobs > 1 else ()
        self._execute([*PYTEST, "-m", "long", *recorder, *workers, "--allowed-skips=.ci/skips"], None, {}, is_over)

    def run_command(self, name: str, command: str, code: str, is_over: Callable[[], bool]) -> Result | None:
        """Return the result, or None if the command was stopped because `is_over` held.

        A run stores its cases in a folder for this code alone. So it continues after a stop, and skips no other case.
        """
        commit, began, log, cases = read_commit(self.root), time.monotonic(), self.log_of(name), self.cases_of(name, code)
        if not cases.exists():
            self.forget_cases_of(name)
            cases.mkdir(parents=True)
        log.parent.mkdir(parents=True, exist_ok=True)
        with log.open("w", encoding="utf-8") as output:
            exit_code = self._execute(shlex.split(command), output, {RESULTS_VARIABLE: str(cases)}, is_over)
        if exit_code is None:
            return None
        last_lines = log.read_text(encoding="utf-8", errors="replace").splitlines()[-LAST_LINES:]
        problem = "\n".join([f"`{command}` exited with {exit_code}", *last_lines]) if exit_code else ""
        return Result(name, problem, time.monotonic() - began, commit, code, time.time())

    def cases_of(self, name: str, code: str) -> Path:
        return self.folder / "cases" / name / code

    def forget_cases_of(self, name: str) -> None:
        with suppress(FileNotFoundError):
            shutil.rmtree(self.folder / "cases" / name)

    def log_of(self, name: str) -> Path:
        return self.folder / f"{name}.log"

    def _execute(
        self, command: Sequence[str], output: IO[str] | None, variables: dict[str, str], is_over: Callable[[], bool]
    ) -> int | None:
        """Return the exit code, or None if `is_over` held first.

        Then, and after a signal, the command gets one Ctrl-C, and the time to remove what it has started.
        """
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
                while not is_over():
                    with suppress(subprocess.TimeoutExpired):
                        return process.wait(POLL_SECONDS)
                return None
            finally:
                if process.poll() is None:
                    with suppress(ProcessLookupError):
                        os.killpg(process.pid, signal.SIGINT)
                    process.wait()
