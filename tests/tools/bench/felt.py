"""How the stream and a backup slow down writers: their rate and their slowest writes.

Writing during a backup is compared with writing alone, and with writing during `nice -n 19 tar czf` of the same files, which an
operator would do by hand.
The emulated S3 is on this machine, and the real S3 is not. So the emulated S3 gets only the CPU time that the servers leave.
"""

import json
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from statistics import quantiles
from typing import NamedTuple

from tests.lab.group import Group
from tests.lab.machines import CHECKOUT, Machine
from tests.lab.region import Region
from tests.tools.bench.figures import Figure, Figures, Step
from tests.tools.bench.filled import data_of, files_of, forget

WRITERS = 8
SETTLED = 5.0  # seconds of writing at least, with or without other work
STREAMING = 10.0  # seconds: more than one turn of each member
LOWEST = 19  # nice


class Writes(NamedTuple):
    """The seconds that each write took, and the seconds of the whole time."""

    latencies: list[float]
    seconds: float

    @property
    def rate(self) -> float:
        return len(self.latencies) / self.seconds

    @property
    def p99(self) -> float:
        """The 99th percentile in milliseconds."""
        return quantiles(self.latencies, n=100)[98] * 1000


def stream(samples: int, step: Step) -> Figures:
    with_it, without = [], []
    with Region() as region:
        zk = region.group(3)
        zk.wait_serving(3)
        for _ in range(samples):
            step("writing with the stream, then without")
            with_it.append(writing(zk, ["sleep", str(STREAMING)], zk.leader()).rate)
            with paused(zk):
                without.append(writing(zk, ["sleep", str(STREAMING)], zk.leader()).rate)
    what = f"writes of {WRITERS} clients with the stream"
    yield Figure(what, "1/s", tuple(with_it), tuple(without), "without it (higher is better)")


@contextmanager
def paused(zk: Group) -> Iterator[None]:
    """Let no member send its transactions."""
    senders = [pid for machine in zk.living for pid in machine.zkboot_pids() if "stream.log" in os.readlink(f"/proc/{pid}/fd/1")]
    assert len(senders) == len(zk.living)
    for pid in senders:
        os.kill(pid, signal.SIGSTOP)
    yield
    for pid in senders:
        os.kill(pid, signal.SIGCONT)


def felt(zk: Group, machine: Machine, name: str, samples: int, step: Step) -> Iterator[Figure]:
    """Measure the writes beside a backup of `name`, which is a size."""
    alone, beside, by_hand = [], [], []
    with yielding(zk):
        for _ in range(samples):
            step(f"{name}: writing beside nothing")
            alone.append(writing(zk, ["sleep", str(SETTLED)], machine))
            step(f"{name}: writing beside zkboot backup")
            forget(zk)
            beside.append(writing(zk, [sys.executable, "-m", "zkboot", "backup"], machine))
            step(f"{name}: writing beside tar czf")
            with tempfile.TemporaryDirectory() as folder:
                tar = ["tar", "czf", f"{folder}/x.tar.gz", "-C", str(data_of(machine).parent), *files_of(machine)]
                by_hand.append(writing(zk, ["nice", "-n", str(LOWEST), *tar], machine))
    for against, others in (("without one", alone), ("beside nice -n 19 tar czf", by_hand)):
        rates = tuple(w.rate for w in beside), tuple(w.rate for w in others)
        tails = tuple(w.p99 for w in beside), tuple(w.p99 for w in others)
        yield Figure(f"writes of {WRITERS} clients beside a backup of {name}", "1/s", *rates, f"{against} (higher is better)")
        yield Figure("  99th percentile of those writes", "ms", *tails, against)


def writing(zk: Group, command: list[str], machine: Machine) -> Writes:
    """Return the writes that are made while this command runs on this machine.

    A short command is repeated. The writers always end with this process.
    """
    hosts = ",".join(zk.hosts)
    writers = ["setpriv", "--pdeathsig", "KILL", sys.executable, "-m", "tests.tools.bench.writers", hosts, str(WRITERS)]
    with subprocess.Popen(writers, cwd=CHECKOUT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            process.stdout.readline()
            began = time.monotonic()
            ended = began
            while ended < began + SETTLED:
                subprocess.run(command, env=machine.shell_environment(), cwd=machine.root, check=False, capture_output=True)
                ended = time.monotonic()
            told = json.loads(process.communicate()[0])
        finally:
            process.kill()
    return Writes([took for at, took in told if began <= at - took and at <= ended], ended - began)


@contextmanager
def yielding(zk: Group) -> Iterator[None]:
    """Let the threads that answer for S3 start with the lowest priority.

    They inherit it from the thread that accepts connections (nice(2) applies to a thread).
    """
    thread = zk.region.gateway.thread
    before = os.getpriority(os.PRIO_PROCESS, thread)
    os.setpriority(os.PRIO_PROCESS, thread, LOWEST)
    yield
    os.setpriority(os.PRIO_PROCESS, thread, before)
