"""The soak ends with the process that started it, and resumes from its saved results."""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.lab.servers import wait_for
from tests.tools import soak
from tests.tools.report.code import statements

IMPORTED = """
import sys
from tests.tools import soak
before = set(sys.modules)
soak.play(0)
print(sorted(name for name in set(sys.modules) - before if name.startswith(("zkboot", "tests.lab.sim"))))
"""


def soaking(state: Path, count: int) -> list[str]:
    return [sys.executable, "-m", "tests.tools.soak", "--state", str(state), "--count", str(count), "--jobs", "2"]


def children(pid: int) -> set[int]:
    return {int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()}


def runs(pid: int) -> bool:
    stat = Path(f"/proc/{pid}/stat")
    return stat.exists() and stat.read_text().rpartition(")")[2].split()[0] != "Z"


@pytest.mark.long
def test_a_killed_soak_leaves_no_process_and_goes_on_where_it_was(tmp_path: Path) -> None:
    state = tmp_path / "soak.json"
    parent = subprocess.Popen(soaking(state, 1_000_000), cwd=soak.ROOT, stdout=subprocess.DEVNULL)
    wait_for("what was played to be kept", state.exists)
    workers = children(parent.pid)
    assert len(workers) == 2
    parent.send_signal(signal.SIGKILL)
    parent.wait()
    wait_for("the workers to end", lambda: not any(runs(worker) for worker in workers))
    done = json.loads(state.read_text())["done"]
    again = subprocess.run(soaking(state, done + soak.CHUNK), cwd=soak.ROOT, capture_output=True, text=True, check=True)
    assert f"going on after {done:,} schedules" in again.stdout
    assert json.loads(state.read_text())["done"] == done + soak.CHUNK


def more_is_played(state: Path) -> None:
    done = json.loads(state.read_text())["done"]
    wait_for("more to be played", lambda: json.loads(state.read_text())["done"] > done)


@pytest.fixture
def heard() -> Iterator[None]:
    """Let new processes react to an interrupt, even if the process that started the tests ignores interrupts."""
    inherited = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield
    signal.signal(signal.SIGINT, inherited)


@pytest.mark.long
@pytest.mark.usefixtures("heard")
def test_an_interrupt_ends_the_soak_and_is_no_fault_of_a_schedule(tmp_path: Path) -> None:
    """A terminal sends the interrupt to every process. A worker that took it for a fault of its schedule could play for ever."""
    state = tmp_path / "soak.json"
    parent = subprocess.Popen(soaking(state, 1_000_000), cwd=soak.ROOT, stdout=subprocess.PIPE, text=True)
    wait_for("what was played to be kept", state.exists)
    for worker in children(parent.pid):
        os.kill(worker, signal.SIGINT)
    for _ in range(2):  # the first change may come from results before the interrupt
        more_is_played(state)
    parent.send_signal(signal.SIGINT)
    told, _ = parent.communicate(timeout=60)
    assert "stopped; the same command goes on from here" in told


def test_a_soak_begins_anew_after_a_change_and_says_what_it_dropped(tmp_path: Path) -> None:
    state = tmp_path / "soak.json"
    state.write_text(json.dumps({"digest": "of another zkboot", "done": 1_200, "failed": {}, "sums": {"schedules": 1_200}}))
    ended = subprocess.run(soaking(state, soak.CHUNK), cwd=soak.ROOT, capture_output=True, text=True, check=True)
    told = " ".join(ended.stdout.split())
    assert "the code has changed, and 1,200 schedules played before are dropped" in told
    assert f"{soak.CHUNK} played now, in 0:" in told, "how long this run took, and its rate"


def test_all_that_is_played_is_looked_at_for_changes() -> None:
    """A module that a schedule imports only while it runs would not be in the hash.

    The soak would then continue after a change of this module.
    """
    found = subprocess.run([sys.executable, "-c", IMPORTED], cwd=soak.ROOT, capture_output=True, text=True, check=True)
    assert found.stdout == "[]\n"


def test_a_comment_is_no_change_and_a_statement_is() -> None:
    first = 'def half(n):\n    """Rounded down."""\n    return n // 2\n'
    assert statements(first) == statements("def half(n):\n    # towards zero\n    return n // 2\n")
    assert statements(first) != statements(first.replace("//", "/"))
