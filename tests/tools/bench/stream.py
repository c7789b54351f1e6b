"""What the stream saves and costs: the seconds lost with all disks, writes beside it, its memory, and reading it back."""

import gzip
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.lab import zk_data
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import Region
from tests.lab.stream import STREAMS, Bucket
from tests.lab.streamed import STREAM, lost
from tests.tools.bench.felt import WRITERS, writing
from tests.tools.bench.figures import Figure, Figures, Step
from zkboot.model import Identity
from zkboot.stream import replay, segments
from zkboot.stream.replay import Span

WRITING = 10.0  # seconds: more than one turn of each member
HOUR = 360_000  # transactions, at 100 writes a second
AT_ONCE = 20_000  # transactions in a segment, as after merging
CHANGE = zk_data.text("/app/configuration") + zk_data.text("x" * 100) + bytes(4)
SET_DATA = 5


def stream(samples: int, step: Step) -> Figures:
    for members in (1, 2, 3):
        missing = []
        for _ in range(samples):
            step(f"all of {members} lose their disks")
            with Region() as region:
                zk = region.group(members, settings=STREAM)
                zk.wait_serving(members)
                missing.append(lost(zk, members))
        yield Figure(f"writes lost when all disks are lost, members: {members}", "s", tuple(missing))
    with Region() as region:
        zk = region.group(3, settings=STREAM)
        zk.wait_serving(3)
        yield beside(zk, samples, step)
        step("the memory of its process")
        yield Figure("memory of the stream's process", "MiB", (memory(zk.leader()),))
    yield an_hour(samples, step)


def beside(zk: Group, samples: int, step: Step) -> Figure:
    with_it, without = [], []
    for _ in range(samples):
        step("writing with the stream, then without")
        with_it.append(writing(zk, ["sleep", str(WRITING)], zk.leader()).rate)
        with paused(zk):
            without.append(writing(zk, ["sleep", str(WRITING)], zk.leader()).rate)
    return Figure(
        f"writes of {WRITERS} clients with the stream", "1/s", tuple(with_it), tuple(without), "without it (higher is better)"
    )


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


def memory(machine: Machine) -> float:
    """Return the most memory of a second sender on this machine, after it has sent what there is."""
    command = [sys.executable, "-m", "zkboot", "stream"]
    with subprocess.Popen(command, env=machine.typed_environment(), cwd=machine.root, stdout=subprocess.DEVNULL) as process:
        time.sleep(2 * WRITING)
        status = Path(f"/proc/{process.pid}/status").read_text()
        process.terminate()
    return int(status.partition("VmHWM:")[2].split()[0]) / 1024


def an_hour(samples: int, step: Step) -> Figure:
    """Read the stream of an hour into a log, as a restore does, and the same with gunzip."""
    bucket, identity = Bucket(), Identity("bench", 1)
    for after in range(0, HOUR, AT_ONCE):
        records = (zk_data.record(zxid, CHANGE, SET_DATA) for zxid in range(after + 1, after + AT_ONCE + 1))
        bucket.put(segments.key_of(STREAMS, identity, after, after + AT_ONCE, 1), segments.pack(records))
    found = list(segments.listed(bucket.written.items(), STREAMS, identity.cluster_id))
    ours, by_hand = [], []
    for _ in range(samples):
        step("reading an hour of 100 writes a second")
        with tempfile.TemporaryFile() as log:
            began = time.monotonic()
            for piece in replay.as_log(replay.Stream(bucket, found).records([Span(0, HOUR)])):
                log.write(piece.data)
            ours.append(time.monotonic() - began)
            assert log.tell() > HOUR * len(CHANGE)
            began = time.monotonic()
            for content in bucket.objects.values():
                log.write(gzip.decompress(content))
            by_hand.append(time.monotonic() - began)
    return Figure("an hour of 100 writes/s from the stream to a log", "s", tuple(ours), tuple(by_hand), "gunzip alone")
