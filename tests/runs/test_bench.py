"""Tests that `make bench` measures something and keeps its figures.

No test checks a time, because people must judge the times.
"""

import json
import signal
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.lab import processes
from tests.lab.network import Namespaces
from tests.lab.servers import wait_for

CHECKOUT = Path(__file__).resolve().parents[2]


@pytest.mark.long
def test_an_interrupt_keeps_the_figures_and_leaves_nothing_running() -> None:
    """`month` also waits until a quick check makes no call to AWS."""
    command = [sys.executable, "-m", "tests.tools.bench", "month", "join", "--samples", "1", "--json"]
    with subprocess.Popen(command, cwd=CHECKOUT, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as bench:
        assert bench.stderr is not None
        told = []
        while "other calls" not in "".join(told[-1:]) and (line := bench.stderr.readline()):
            told.append(line)
        started = wait_for("the next measurement's servers", lambda: children(bench.pid))
        bench.send_signal(signal.SIGINT)
        out, errors = bench.communicate(timeout=300)
    assert (bench.returncode, errors.splitlines()[-1:]) == (130, ["stopped: nothing that was started is left"]), (
        "".join(told) + errors
    )
    found = json.loads(out)
    assert {"processor", "java", "zookeeper", "faster than production"} <= found["machine"].keys()
    assert [figure["median"] > 0 for figure in found["figures"]] == [True] * 3
    assert not [pid for pid in started if processes.is_alive(pid)]


@pytest.mark.long
def test_large_counts_the_changes_of_leader_and_times_the_last_report(tmp_path: Path) -> None:
    with closing(Namespaces()) as network:
        next(network.prefixes())  # the test skips without root
    command = [sys.executable, "-m", "tests.tools.bench", "large", "--znodes=400", "--events=replace", f"--logs={tmp_path}"]
    figures = json.loads(subprocess.check_output([*command, "--json"], cwd=CHECKOUT))["figures"]
    pause, leaders, report, off = figures
    assert pause["ratio"] > 0 and leaders["median"] >= 1
    assert 0 < report["median"] < off["median"]
    assert len(list(tmp_path.glob("i-*/zookeeper.log"))) == 4


def children(pid: int) -> list[int]:
    return [int(child) for child in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]
