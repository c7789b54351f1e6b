"""Several reads at the same time."""

import subprocess
import sys
from threading import Barrier, Event

import pytest

from zkboot import parallel
from zkboot.errors import UnknownFact


def test_results_come_in_order_from_threads_that_work_together() -> None:
    together = Barrier(3, timeout=60)

    def double(number: int) -> int:
        together.wait()
        return 2 * number

    assert parallel.map_in_threads(double, range(6), 3) == [0, 2, 4, 6, 8, 10]
    assert parallel.map_in_threads(double, [], 3) == []


def test_an_error_ends_it_although_another_read_hangs() -> None:
    def read(number: int) -> None:
        if number == 0:
            raise UnknownFact("no answer")
        Event().wait()

    with pytest.raises(UnknownFact, match="no answer"):
        parallel.map_in_threads(read, range(9), 8)


def test_the_program_ends_although_a_read_hangs() -> None:
    program = """
import threading
from zkboot import parallel

def read(number):
    if number:
        threading.Event().wait()
    raise KeyboardInterrupt

try:
    parallel.map_in_threads(read, range(9), 8)
except KeyboardInterrupt:
    print("interrupted")
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, timeout=60, check=False)
    assert (done.stdout, done.stderr, done.returncode) == ("interrupted\n", "", 0)
