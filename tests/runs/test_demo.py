"""`make demo`, as a newcomer runs it: its outcome, and a Ctrl-C in the middle."""

import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.lab import processes
from tests.lab.settings import zookeeper_home

pytestmark = pytest.mark.slow

CHECKOUT = Path(__file__).resolve().parents[2]
DEADLINE = 1200.0  # seconds; the demo itself takes about one minute on an idle machine
EVENTS = (
    "3 empty machines become an ensemble",
    "the leader is stuck",
    "an instance is terminated and replaced",
    "the group goes from 3 to 5",
    "the group goes from 5 to 3",
    "2 of 3 lose power and return",
    "all are terminated",
    "a deleted znode comes back",
)


class Demo:
    """One run of the demo. It must not write to `home`."""

    def __init__(self, home: Path) -> None:
        self.home = home / "home"
        self.home.mkdir()
        self.told = home / "told"
        environment = {**os.environ, "HOME": str(self.home), "TMPDIR": str(self.home), "ZOOKEEPER_HOME": str(zookeeper_home())}
        with open(self.told, "wb") as output:
            self.process = subprocess.Popen(
                [sys.executable, "-m", "tests.tools.demo"],
                cwd=CHECKOUT,
                env=environment | {"PYTHONDONTWRITEBYTECODE": "1"},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )

    @property
    def text(self) -> str:
        return self.told.read_text(errors="replace")

    def until(self, what: str, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + DEADLINE
        while not condition():
            assert time.monotonic() < deadline, f"not within {DEADLINE:g} s: {what}\n{self.text}"
            time.sleep(0.05)

    def ended(self) -> int:
        self.until("the demo ends", lambda: self.process.poll() is not None)
        return self.process.returncode

    def region(self) -> Path:
        """The folder of the demo's region."""
        (found,) = [path.parent for path in (CHECKOUT / ".lab").glob("*/region.json") if owner(path) == self.process.pid]
        return found

    def left(self) -> set[int]:
        """Return the living processes that carry the demo's mark."""
        owner = str(self.process.pid)
        return {
            pid
            for pid in processes.all_pids()
            if processes.environment_variable(pid, "ZKBOOT_LAB_REGION") == owner and processes.is_alive(pid)
        }


def owner(state: Path) -> int:
    """Return the process that owns the region, or 0 if the region has just ended."""
    try:
        return int(json.loads(state.read_text())["pid"])
    except FileNotFoundError:
        return 0


@contextmanager
def demo(home: Path) -> Iterator[Demo]:
    running = Demo(home)
    try:
        yield running
    finally:
        running.process.terminate()
        running.process.wait(DEADLINE)


def servers_of(region: Path) -> set[int]:
    return {pid for file in region.glob("i-*/run/zkboot/zookeeper.pid") if (pid := processes.read_pid_file(file))}


def row(text: str, event: str) -> list[str]:
    """Return the cells of the table's row for this event, without the event's name."""
    (line,) = re.findall(rf"^ *{re.escape(event)}  +(.*?) *$", text, re.MULTILINE)
    return re.split(r"  +", line)


def test_every_state_is_reached_and_no_write_is_lost(tmp_path: Path) -> None:
    with demo(tmp_path) as running:
        assert running.ended() == 0, running.text
        text = running.text
        assert row(text, EVENTS[0])[1:] == ["-", "-"]
        for event in EVENTS[1:]:
            healed, gap, lost = row(text, event)
            assert healed.endswith(" s") and gap.endswith(" s") and lost == "0", text
        healed, _, lost = row(text, "all lose power and their disks")
        assert "halted: too few voters" in text and "zkboot restore --confirm zk" in text
        assert healed.endswith(" s") and "limits says “100 per second” again" in text
        (there, acknowledged) = re.search(r"(\d+) of (\d+) acknowledged writes are there", text).groups()  # type: ignore[union-attr]
        assert int(acknowledged) - int(there) == int(lost) < int(there)
        assert "“joined as server" in text and "replacing" in text and "never two holders" in text
        assert "is stuck for" in text or "forbids holding a thread" in text
        assert "nothing was lost" in " ".join(text.split()) and "make aws-check" in text.partition("What to type next")[2]
        assert len(text.splitlines()) < 100
        assert "\x1b" not in text
        assert running.left() == set() and list(running.home.iterdir()) == []


@pytest.mark.parametrize("moment", ["creating cluster", pytest.param("stands still", marks=pytest.mark.long)])
def test_an_interrupt_stops_all_that_was_started_and_leaves_nothing(tmp_path: Path, moment: str) -> None:
    with demo(tmp_path) as running:
        running.until(moment, lambda: moment in running.text or running.process.poll() is not None)
        region = running.region()
        running.until("something of it runs", running.left)
        servers, machines = servers_of(region), list(region.glob("i-*"))
        # These files belong to another Java process that was killed long ago.
        before = {path for pid in servers for path in Path("/tmp").glob(f"hsperfdata_*/{pid}")}
        running.process.send_signal(signal.SIGINT)
        assert running.ended() == 130, running.text
        assert running.text.splitlines()[-1].startswith("stopped: ")
        assert "Traceback" not in running.text
        assert running.left() == set()
        assert not [machine for machine in machines if machine.exists()]
        assert list(running.home.iterdir()) == []
        assert {path for pid in servers for path in Path("/tmp").glob(f"hsperfdata_*/{pid}")} <= before
