"""`make nightly` on a small checkout of its own, with the real pytest and git."""

import math
import os
import re
import shlex
import signal
import subprocess
import sys
from pathlib import Path
from unittest.mock import Mock
from xml.etree import ElementTree

import pytest

from tests.lab.programs import ROOT
from tests.tools.aws_check import stories
from tests.tools.nightly.__main__ import main
from tests.tools.nightly.checkout import Checkout
from tests.tools.nightly.plan import RUNS, SEEDED_RUNS, Plan, Run, SeededRun
from tests.tools.nightly.results import Result, list_due, open_results
from tests.tools.nightly.runner import NotCollected, Runner

STORIES = """
import os, signal, pytest

def note(name):
    with open("../ran", "a") as file:
        print(name, file=file)

@pytest.mark.long
@pytest.mark.release
def test_first():
    note("first")

@pytest.mark.long
def test_second():
    if os.path.exists("../hang"):
        print("hanging", file=open("../fifo", "w"), flush=True)
        signal.pause()
    note("second")
    assert not os.path.exists("../broken"), "\\x1b[31mlost a write"

def test_in_ci():
    note("in CI")
"""
CONFTEST = 'def pytest_addoption(parser):\n    parser.addoption("--allowed-skips")\n'
PROGRAM = """
import sys
from pathlib import Path
from tests.tools.nightly.__main__ import Runner, main
from tests.tools.nightly.plan import Plan, Run
runs = {"tool": Run("sh -c 'echo tool$ONLY >>../ran; echo its last words; test ! -e ../broken'")}
runner = Runner(Path("checkout").resolve(), Path("results").resolve())
sys.exit(main(runner, Plan(runs, {}), ["--jobs=1", "--junit=junit.xml", *sys.argv[1:]]))
"""


class Night:
    def __init__(self, folder: Path) -> None:
        self.folder, self.checkout = folder, folder / "checkout"
        (self.checkout / "tests/stories").mkdir(parents=True)
        (self.checkout / "tests/stories/test_stories.py").write_text(STORIES)
        (self.checkout / "conftest.py").write_text(CONFTEST)
        (self.checkout / "pytest.ini").write_text("[pytest]\nmarkers =\n long\n release\naddopts = --import-mode=importlib\n")
        (self.checkout / ".gitignore").write_text("__pycache__\n.pytest_cache\n")
        self.git("init")
        self.first_commit = self.commit("README.md")

    def git(self, *arguments: str) -> str:
        command = ["git", "-c", "user.name=a", "-c", "user.email=a@example.com", *arguments]
        return subprocess.run(command, cwd=self.checkout, capture_output=True, text=True, check=True).stdout.strip()

    def commit(self, new_file: str) -> str:
        (self.checkout / new_file).touch()
        self.git("add", "--all")
        self.git("commit", "--message", new_file)
        return self.git("rev-parse", "--short=8", "HEAD")

    def start(self, *arguments: str) -> "subprocess.Popen[str]":
        (self.folder / "ran").write_text("")
        environment = os.environ | {"PYTHONPATH": str(ROOT), "ONLY": "-of-make", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        environment["PYTEST_ADDOPTS"] = "-v"
        command = [sys.executable, "-c", PROGRAM, *arguments]
        return subprocess.Popen(command, cwd=self.folder, env=environment, stdout=subprocess.PIPE, text=True)

    def run(self, *arguments: str) -> tuple[int, list[str]]:
        """Return the exit code, and what has run."""
        process = self.start(*arguments)
        self.output = process.communicate()[0]
        return process.returncode, (self.folder / "ran").read_text().split()


@pytest.mark.slow
def test_a_night_goes_on_after_a_stop_and_repeats_only_what_is_due(tmp_path):
    night = Night(tmp_path)
    os.mkfifo(tmp_path / "fifo")
    (tmp_path / "hang").touch()
    stopped = night.start()
    with (tmp_path / "fifo").open() as fifo:
        fifo.readline()
    assert night.run("--all") == (3, []) and "Another `make nightly` is running" in night.output
    stopped.send_signal(signal.SIGTERM)
    assert "2 passed, 0 failed, 1 left (0 of the core)" in stopped.communicate()[0] and stopped.returncode == 0

    (tmp_path / "hang").rename(tmp_path / "broken")
    assert night.run("--again", "--only=tool,tests/stories/test_stories.py::test_second") == (1, ["tool", "second"])
    assert re.search(rf"tests/stories +0 +1 +0 +0 +0 d +{night.first_commit}", night.output)
    failures = [failure.text for failure in ElementTree.parse(tmp_path / "junit.xml").iter("failure")]
    assert len(failures) == 2 and "its last words" in failures[0] and "lost a write" in failures[1]
    assert night.run("--minutes=0", "--again") == (1, ["first"]), "the core has no budget, and a failure is never forgotten"

    (tmp_path / "broken").unlink()
    night.commit("page.md")
    assert night.run() == (0, ["tool", "second"])

    night.commit("code.py")
    assert night.run("--table") == (3, [])
    assert len(list(ElementTree.parse(tmp_path / "junit.xml").iter("skipped"))) == 3
    assert night.run("--minutes=0") == (0, ["first"]), "an old pass of another part blocks nothing"


# Like the real runs, this one skips the cases that it has stored. It fails while the file `broken` exists.
TWO_CASES = """
import os
from tests.tools.report.played import kept_in
for case in ("one", "two"):
    if not kept_in(case).exists():
        assert case == "one" or not os.path.exists("../broken")
        print(case, file=open("../ran", "a"), flush=True)
        kept_in(case).parent.mkdir(parents=True, exist_ok=True)
        kept_in(case).touch()
"""


@pytest.fixture
def play(tmp_path, monkeypatch):
    """Return a function that plays a night of these runs and no tests. It returns the exit code, and what has run."""
    night = Night(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setattr(Runner, "list_tests", lambda *_: [])
    monkeypatch.setattr("tests.lab.interrupts.catch", lambda: None)

    def play(plan: Plan, *arguments: str) -> tuple[int, list[str]]:
        (tmp_path / "ran").write_text("")
        code = main(Runner(night.checkout, tmp_path / "results"), plan, [f"--junit={tmp_path}/junit.xml", *arguments])
        return code, (tmp_path / "ran").read_text().split()

    return play


@pytest.mark.slow
def test_a_run_skips_only_the_cases_that_it_has_played_on_this_checkout(tmp_path, play):
    plan = Plan({"tool": Run(shlex.join([sys.executable, "-c", TWO_CASES]))}, {})
    (tmp_path / "broken").touch()
    assert play(plan) == (1, ["one"])
    (tmp_path / "broken").unlink()
    assert play(plan) == (0, ["two"])
    assert play(plan, "--again") == (0, ["one", "two"])
    (tmp_path / "checkout/SHA256SUMS").touch()
    assert play(plan) == (0, ["one", "two"])


def test_each_part_gets_its_turn_although_every_night_is_too_short(tmp_path, play, monkeypatch):
    """Each run uses up the whole budget."""
    monkeypatch.setattr(
        "tests.tools.nightly.night.time", Mock(monotonic=lambda: math.inf if (tmp_path / "ran").read_text() else 0)
    )
    plan = Plan({name: Run(f"sh -c 'echo {name} >>../ran'") for name in "abc"}, {})
    nights = []
    for number in range(4):
        (tmp_path / "checkout/code.py").write_text(str(number))
        nights.append(play(plan))
    assert nights == [(0, [name]) for name in "abca"]


def test_a_part_that_is_stopped_at_the_end_of_the_budget_has_no_result(tmp_path, play, monkeypatch):
    monkeypatch.setattr("tests.tools.nightly.night.time", Mock(monotonic=lambda: math.inf if (tmp_path / "late").exists() else 0))
    endless = shlex.join([sys.executable, "-c", "import signal; open('../late', 'w'); signal.pause()"])
    inherited = signal.signal(signal.SIGINT, signal.default_int_handler)  # a process inherits that it ignores the signal
    try:
        assert play(Plan({"quick": Run("true"), "endless": Run(endless)}, {})) == (0, [])
    finally:
        signal.signal(signal.SIGINT, inherited)
    assert list(open_results(tmp_path / "results").kept()) == ["quick"]


def test_seeds_are_new_each_night_and_a_failed_one_stays_red_until_it_passes(tmp_path, play, capsys):
    batch = "sh -c 'echo {seed} >>../ran; test ! -e ../finds || ! echo {seed} >$ZKBOOT_RESULTS/failed'"
    replay = "sh -c 'echo {seed} >>../ran; test -e ../mended'"
    run = SeededRun(batch, replay, 1, 0, lambda folder: [file.read_text().strip() for file in folder.glob("failed")])
    plan = Plan({}, {"stories": run})
    (tmp_path / "finds").touch()
    code, (failed,) = play(plan, "--minutes=0")
    assert code == 1 and f"replay it with: {replay.format(seed=failed)}" in capsys.readouterr().out
    (tmp_path / "finds").unlink()
    code, (replayed, new) = play(plan, "--minutes=0", "--again")
    assert (code, replayed) == (1, failed) and new != failed
    (tmp_path / "mended").touch()
    assert play(plan, "--minutes=0")[0] == 0
    assert failed not in play(plan)[1]
    assert play(Plan({}, {"stories": run._replace(command="false")}))[0] == 1, "a failure without a seed is red too"


def test_a_change_repeats_only_the_parts_that_use_the_file(tmp_path, monkeypatch):
    night = Night(tmp_path)
    for name, source in {
        "tests/stories/test_typed.py": "from tests.stories import operator",
        "tests/stories/operator.py": 'PAGE = "docs/typed.md"',
        "tests/stories/test_other.py": '"""See docs/typed.md."""\nSTARTED = "tests.lab.machine"',
        "tests/stories/conftest.py": "",
        "tests/lab/machine/__main__.py": "",
        "tests/tools/some_run/__main__.py": "from tests.stories.operator import PAGE",
        "docs/typed.md": "",
    }.items():
        (night.checkout / name).parent.mkdir(parents=True, exist_ok=True)
        (night.checkout / name).write_text(source)
    typed, other, run = "tests/stories/test_typed.py::test", "tests/stories/test_other.py::test", "some-run"
    modules = {typed: (), other: (), run: ("tests.tools.some_run",)}
    jar = tmp_path / "lib/zookeeper.jar"
    jar.parent.mkdir()
    monkeypatch.setenv("ZOOKEEPER_HOME", str(tmp_path))

    def repeated_after_a_change_of(file: str | Path) -> list[str]:
        before = [Checkout(night.checkout).code_of(*part) for part in modules.items()]
        with (night.checkout / file).open("a") as changed:
            changed.write("\nchanged = True")
        return [name for name in modules if Checkout(night.checkout).code_of(name, modules[name]) not in before]

    assert repeated_after_a_change_of("README.md") == []
    assert repeated_after_a_change_of("docs/typed.md") == [typed, run]
    assert repeated_after_a_change_of("tests/stories/test_typed.py") == [typed]
    assert repeated_after_a_change_of("tests/stories/operator.py") == [typed, run]
    assert repeated_after_a_change_of("tests/stories/conftest.py") == [typed, other]
    assert repeated_after_a_change_of("tests/lab/machine/__main__.py") == [other]
    assert repeated_after_a_change_of("product.py") == repeated_after_a_change_of(jar) == [typed, other, run]


def test_an_empty_list_of_tests_is_an_error(tmp_path, monkeypatch):
    night = Night(tmp_path)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    (night.checkout / "pytest.ini").write_text("[pytest]\nmarkers = long\naddopts = --import-mode=importlib -v\n")
    with pytest.raises(NotCollected, match="test_first"):
        Runner(night.checkout, tmp_path).list_tests("long")


def test_what_has_failed_comes_first_and_the_newest_pass_last(tmp_path):
    results = open_results(tmp_path)
    for name, problem, code in [("newer", "", "a"), ("older", "", "a"), ("bad", "x", "b"), ("newer", "", "b"), ("done", "", "c")]:
        results.keep(Result(name, problem, 1.0, code, code))
    due = list_due(dict.fromkeys(["done", "newer", "older", "bad", "new"], "c"), results.kept())
    assert due == [["bad"], ["new"], ["older"], ["newer"]]


def test_each_run_is_a_target_that_stays_on_this_machine():
    seeded = (run.command.format(seed=1, count=1) for run in SEEDED_RUNS.values())
    for command in (*(run.command for run in RUNS.values()), *seeded):
        planned = subprocess.run([*shlex.split(command), "--dry-run"], cwd=ROOT, capture_output=True, text=True, check=True)
        assert "tests.tools.aws_check" not in planned.stdout and "packer/build" not in planned.stdout


def test_the_newest_python_is_tested_with_the_path_of_an_ordinary_user(tmp_path):
    (tmp_path / "Makefile").write_text("test:\n\t@echo $$PATH >path\n")
    subprocess.run(shlex.split(RUNS["newest-python"].command), cwd=tmp_path, check=True)
    assert (tmp_path / "path").read_text() == "/usr/local/bin:/usr/bin:/bin\n"


def test_the_check_in_the_lab_accepts_each_of_its_runs_and_plays_each_story_once() -> None:
    selections = [run.command.partition("ONLY=")[2] for name, run in RUNS.items() if name.startswith("aws-check/")]
    played = [story.name for selection in selections for story in stories.choose(selection)]
    assert sorted(played) == sorted(story.name for story in stories.STORIES)
