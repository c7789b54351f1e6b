"""Run each test once without a mutant, and record which lines it executes and how much CPU time it takes."""

import hashlib
import os
from collections.abc import Generator
from functools import cache
from pathlib import Path
from typing import NamedTuple

import pytest
from coverage import Coverage

from tests.tools.report.played import Results

ROOT = Path(__file__).parents[3]
PACKAGES = tuple(
    f"zkboot/{name}"
    for name in ("actions", "backup", "history", "loop", "operator", "restore", "stream", "subtree", "tls", "upkeep", "zookeeper")
)
# Of these packages, only the guards protect data.
GUARDED_PACKAGES = tuple(f"zkboot/{name}" for name in ("aws", "cli", "migrate", "record", "remote"))


class Trace(NamedTuple):
    name: str  # pytest's id of the test
    version: str  # the digest of the test's file
    passed: bool
    cpu_seconds: float
    lines: dict[str, list[int]]  # by file, relative to the checkout


@cache
def file_digest(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()[:16]


def cpu_seconds() -> float:
    """Return the CPU time of this process and of its children that have ended."""
    return sum(os.times()[:4])


class Tracer:
    """A pytest plugin that runs the tests that have no trace yet, or whose file has changed."""

    def __init__(self, traces: Results[Trace], concurrency: str) -> None:
        self.traces = traces
        self.passed = True
        included = [f"{ROOT}/{package}/*" for package in (*PACKAGES, *GUARDED_PACKAGES, "zkboot/monitoring")]
        self.coverage = Coverage(data_file=None, config_file=False, include=included, concurrency=concurrency)
        self.coverage.set_option("run:disable_warnings", ["no-data-collected"])

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        versions = {name: trace.version for name, trace in self.traces.kept().items()}
        items[:] = [item for item in items if versions.get(item.nodeid) != file_digest(item.path)]

    @pytest.hookimpl(wrapper=True)
    def pytest_runtestloop(self) -> Generator[None, object, object]:
        with self.coverage.collect():
            return (yield)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.passed &= report.passed

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        self.passed, began = True, cpu_seconds()
        result = yield
        seconds = round(cpu_seconds() - began, 2)
        data = self.coverage.get_data()
        lines = {os.path.relpath(file, ROOT): data.lines(file) for file in data.measured_files()}
        data.erase()
        executed = {file: numbers for file, numbers in lines.items() if numbers}
        self.traces.keep(Trace(item.nodeid, file_digest(item.path), self.passed, seconds, executed))
        return result
