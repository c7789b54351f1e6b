"""How soon zkboot heals a half-dead server in an ensemble of three, and that it takes no overloaded server for one."""

import os
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, ExitStack, suppress
from functools import partial
from typing import NamedTuple

from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from tests.lab import ensemble
from tests.lab import gray as faults
from tests.lab.errors import LabError
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.network import Namespaces
from tests.lab.quorum import count_elections, count_keepalive_connections
from tests.lab.region import Region
from tests.lab.settings import FAST_SETTINGS, deep_merge
from tests.tools.bench.figures import Figure, Figures, Step
from zkboot.settings.keys import KEYS

SECONDS = 400
PRODUCTION_TIMING = {table: {key: KEYS[f"{table}.{key}"].default for key in keys} for table, keys in FAST_SETTINGS.items()}
FAULTS: dict[str, tuple[str, Callable[[int], AbstractContextManager[None]]]] = {
    "stuck-leader": ("leader", partial(faults.stall_thread, name=faults.LEADER_REQUEST_THREAD)),
    "stuck-commits": ("leader", partial(faults.stall_thread, name=faults.COMMIT_THREAD)),
    "stuck-follower": ("follower", partial(faults.stall_thread, name=faults.FOLLOWER_REQUEST_THREAD)),
    "hung-fsync": ("leader", partial(faults.stall_thread, name=faults.FSYNC_THREAD)),
    "closed-election-port": ("follower", faults.close_election_port),
}
SMALL_BATCHES = {"zookeeper": {"extra": {"maxBatchSize": 5}}}  # for `overload`: else one fsync empties the whole queue


def measure_healing(samples: int, step: Step, ailments: Sequence[str]) -> Figures:
    for name in ailments:
        seconds = []
        for _ in range(samples):
            step(name)
            with Region() as region:  # a new ensemble, because zkboot waits longer before each further restart
                zk = region.group(3, settings=PRODUCTION_TIMING)
                zk.wait_serving(3, SECONDS)
                seconds.append(heals(zk, name))
        yield Figure(f"{name}: clients of all members write again", "s", tuple(seconds))


def measure_overload(samples: int, step: Step, minutes: float) -> Figures:
    """Raises LabError if the overload has caused an election."""
    with Region(Namespaces()) as region:
        zk = region.group(3, settings=deep_merge(PRODUCTION_TIMING, SMALL_BATCHES))
        zk.wait_serving(3, SECONDS)
        results = []
        for _ in range(samples):
            step(f"{minutes:g} minutes of overload")
            results.append(overload(zk, 60 * minutes))
    late_writes, election_counts, loads = zip(*results, strict=True)
    yield Figure(f"{minutes:g} minutes of overload, without a restart: timeouts", "writes", late_writes)
    yield Figure("  the highest load average", "", loads)
    if any(election_counts):
        raise LabError(f"the overload has caused {sum(election_counts)} elections")


def heals(zk: Group, name: str) -> float:
    """Only the server with the fault is restarted. Returns the seconds until a client of each member writes again."""
    role, fault = FAULTS[name]
    zk.wait_until(lambda: zk.in_service(3) and all_write(zk), "all take writes", SECONDS)
    victim, before, began = zk.leader() if role == "leader" else zk.followers()[-1], servers(zk), time.monotonic()
    with fault(victim.server_pid):
        zk.wait_until(lambda: servers(zk) != before, "a server is stopped", SECONDS)
        zk.wait_until(lambda: all_write(zk), "all take writes again", SECONDS)
    assert [machine for machine, pid in servers(zk).items() if pid != before[machine]] == [victim]
    return time.monotonic() - began


class Overload(NamedTuple):
    """What happened during an overload."""

    late: int  # test writes that timed out
    elections: int  # how often a server looked for a leader, also if it only found the same one again
    load: float  # the machine's highest load average


def overload(zk: Group, seconds: float) -> Overload:
    """Slow disks and long queues restart nothing."""
    zk.wait_until(
        lambda: sum(map(count_keepalive_connections, zk.living)) == 4, "both ends of both connections are watched", SECONDS
    )
    before, over, late, load = servers(zk), threading.Event(), 0, 0.0
    earlier = sum(map(count_elections, zk.living))

    def flood(machine: Machine) -> None:
        while not over.wait(0.1):
            with suppress(KazooException, KazooTimeoutError), ensemble.client(machine.address, 40) as client:
                queue = deque(client.set_async("/", b"x") for _ in range(100))
                while not over.is_set():
                    queue.popleft().get(timeout=60)
                    queue.append(client.set_async("/", b"x"))

    with ExitStack() as slow:
        for machine in zk.followers():
            (thread := threading.Thread(target=flood, args=(machine,))).start()
            slow.callback(thread.join)
        slow.callback(over.set)
        for pid in before.values():
            slow.enter_context(faults.stall_thread(pid, faults.FSYNC_THREAD, 0.01))
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            late += not writes(zk, zk.living[late % 3])
            load = max(load, os.getloadavg()[0])
            assert servers(zk) == before
    return Overload(late, sum(map(count_elections, zk.living)) - earlier, load)


def all_write(zk: Group) -> bool:
    return all(writes(zk, machine) for machine in zk.living)


def writes(zk: Group, machine: Machine) -> bool:
    with suppress(KazooException, KazooTimeoutError):
        if machine.answer():
            with ensemble.client(machine.address, 5, **zk.client_options) as client:
                return bool(client.set_async("/", b"").get(timeout=5))
    return False


def servers(zk: Group) -> dict[Machine, int]:
    return {machine: machine.server_pid for machine in zk.living}
