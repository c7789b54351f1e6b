"""The order of the tests, and which tests one worker takes, if several workers share them (`pytest -n auto`).

It also prints a failure when it happens, and the reasons for skips at the end of the run. In CI it lets a skipped test fail.
"""

import gc
import os
from collections import Counter
from pathlib import Path
from typing import Any

import pytest
from xdist.scheduler import LoadScopeScheduling

# The tests of such a folder share a region, an image or an ensemble, which is slow to make and is made once in each process. A
# folder's subfolders are not part of it. The longest come first, so that no worker is left alone with one at the end. The first
# folder builds the image, and its other folders come late enough not to wait for that. A single file is listed only for its place
# in the order.
TOGETHER = (
    "tests/image/full",
    "tests/runs/crash/test_crash_of_the_ensemble.py",
    "tests/scenarios/recovery",
    "tests/scenarios",
    "tests/image/manual",
    "tests/sim/test_random.py",
    "tests/policy",
    "tests/terraform",
    "tests/image",
    "tests/runs/crash",
)
MAX_WORKERS = 9  # each worker needs up to 2 GiB for its servers, and further workers would only wait for the longest folder


def scope(nodeid: str) -> str:
    """Return the folder or the file whose tests one worker takes."""
    file = nodeid.partition("::")[0]
    folder = file.rpartition("/")[0]
    return folder if folder in TOGETHER and file not in TOGETHER else file


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Any:
    """What is imported stays to the end. The garbage collector would search these millions of objects again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if "golden" in getattr(item, "fixturenames", ()):  # the test needs the built image
            item.add_marker(pytest.mark.slow)
    places = {folder: place for place, folder in enumerate(TOGETHER)}
    items.sort(key=lambda item: places.get(scope(item.nodeid), len(places)))


# A failed `assert` in a helper shows its values too, as in a test. This would slow down the simulation and the proof of the
# policy, which check very often.
pytest.register_assert_rewrite(
    *(f"tests.{name}" for name in ("image", "runs", "scenarios", "servers", "terraform", "tools", "unit")),
    *(f"tests.lab.{path.stem}" for path in Path(__file__).with_name("lab").iterdir() if path.name != "sim"),
)


class ByWhatIsShared(LoadScopeScheduling):
    def _split_scope(self, nodeid: str) -> str:
        # The long scenarios would keep one worker busy for hours, and few of them share an ensemble.
        is_long_scenario = self.config.getoption("markexpr") == "long" and nodeid.startswith("tests/scenarios/")
        return nodeid.partition("::")[0] if is_long_scenario else scope(nodeid)


def pytest_xdist_make_scheduler(config: Any, log: Any) -> ByWhatIsShared:
    return ByWhatIsShared(config, log)


def pytest_xdist_auto_num_workers() -> int:
    """Return one worker more than there are cores, because a test sometimes waits for its servers."""
    return min(len(os.sched_getaffinity(0)) + 1, MAX_WORKERS)


def pytest_sessionstart() -> None:
    # These are imported only here, so that pytest can rewrite the lab's assertions.
    from tests.lab.isolation import clear_aws_environment
    from tests.lab.library_caches import add_caches_to_botocore

    add_caches_to_botocore()
    clear_aws_environment()


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--allowed-skips", type=Path, metavar="FILE", help="a skipped test fails, unless FILE lists its reason")
    parser.addoption("--suite-times", action="store_true", help="print the time of each suite at the end")


def refuse_skip(report: Any, config: pytest.Config) -> None:
    """Turn a skip into a failure if --allowed-skips does not list it: a skipped test proves nothing."""
    file = config.getoption("allowed_skips")
    if file and report.skipped and not hasattr(report, "wasxfail"):
        reason = report.longrepr[2]
        if not any(line in reason for line in file.read_text().splitlines() if line.strip() and not line.startswith("#")):
            report.outcome, report.longrepr = "failed", f"{reason}\n{file} does not allow this skip"


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print each reason for a skip once. pytest's own summary repeats it for each test."""
    skipped = terminalreporter.stats.get("skipped", ())
    reasons = Counter(report.longrepr[2].removeprefix("Skipped: ").removeprefix("SKIPPED, NOT PROVED: ") for report in skipped)
    for reason, count in reasons.most_common():
        terminalreporter.write_line(f"Skipped {count} {'test' if count == 1 else 'tests'}: {reason}", yellow=True)


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector: pytest.Collector) -> Any:
    report = yield
    refuse_skip(report, collector.config)
    return report


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Any:
    """After a failure, say the last words of the lab's machines, and keep a copy of their folders."""
    report = yield
    if report.failed:
        from tests.lab.failure_artifacts import active_collectors

        report.sections += [("the lab", scene.left()) for scene in active_collectors]
    refuse_skip(report, item.config)
    return report


class ToldAtOnce:
    """Print each failure at once. pytest prints it only at the end of the run, and never if the run is interrupted."""

    def __init__(self, terminal: pytest.TerminalReporter) -> None:
        self.terminal = terminal

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            error = getattr(report.longrepr, "reprcrash", None)
            self.terminal.write_line(f"\nFAILED {report.nodeid}: {error.message if error else report.longreprtext}")


class SuiteTimes:
    """Add up the seconds of each suite, with its fixtures. Tests run side by side, so the sum is longer than the run."""

    def __init__(self) -> None:
        self.seconds: dict[str, float] = {}
        self.tests: Counter[str] = Counter()

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        suite = "/".join(report.nodeid.split("/")[:2])
        self.seconds[suite] = self.seconds.get(suite, 0.0) + report.duration
        self.tests[suite] += report.when == "setup"

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        if len(self.seconds) < 2:
            return
        terminalreporter.section("the time of each suite")
        for suite in sorted(self.seconds, key=self.seconds.__getitem__, reverse=True):
            terminalreporter.write_line(f"{self.seconds[suite]:7.0f} s {self.tests[suite]:6} tests  {suite}")


@pytest.hookimpl(trylast=True)  # after pytest has registered its terminal plugin
def pytest_configure(config: pytest.Config) -> None:
    from tests.lab.isolation import isolate

    if not hasattr(config, "workerinput"):  # workers start later, in the same namespace
        isolate()
    terminal = config.pluginmanager.get_plugin("terminalreporter")
    if terminal is not None and not hasattr(config, "workerinput"):
        config.pluginmanager.register(ToldAtOnce(terminal))
        if config.getoption("suite_times"):
            config.pluginmanager.register(SuiteTimes())
