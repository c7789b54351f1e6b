"""What a quiet minute costs a member: three members without a client, at the shipped timers.

The comparison is the member's own server, which is idle too. A minute has one quick check, and the stream always runs. The lab's
members ship no logs. `month` counts the calls of the rarer work, such as full checks and backups.
"""

import os
import time
from collections.abc import Iterable
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from tests.lab.machines import Machine
from tests.lab.network import Namespaces
from tests.lab.region import Region
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.tools.bench.figures import Figure, Figures, Step
from tests.tools.bench.month import calls_of
from tests.tools.bench.silent import SHIPPED
from zkboot.loop.quick_check import TIMER_ARGV

AGAINST = "the member's idle server"
OWN_TIMES, TIMES_OF_ENDED_CHILDREN = slice(11, 13), slice(13, 15)  # in /proc/PID/stat, after the program's name


class Usage(NamedTuple):
    """What a member has used so far. The CPU times are in milliseconds."""

    zkboot_cpu: float
    server_cpu: float
    calls: int


def quiet(samples: int, step: Step) -> Figures:
    with Region(Namespaces()) as region:
        zk = region.group(size=3, forked=False, settings=SHIPPED)
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
        for machine in zk.living:
            zk.wait_until(
                lambda m=machine: not calls_of(region, m, *TIMER_ARGV), "a quick check makes no call", LONG_TIMEOUT_SECONDS
            )
        members = {"the leader": zk.leader(), "a follower": zk.followers()[0]}
        readings = [[read_usage(region, machine) for machine in members.values()]]
        for _ in range(samples):
            step("a quiet minute")
            time.sleep(60)
            readings.append([read_usage(region, machine) for machine in members.values()])
        memory = {name: sum(map(read_resident_mib, machine.zkboot_pids())) for name, machine in members.items()}
    for name, usages in zip(members, zip(*readings, strict=True), strict=True):
        zkboot_cpu, server_cpu, calls = map(list_increases, zip(*usages, strict=True))
        yield Figure(f"a quiet minute of {name}: zkboot's CPU time", "ms", zkboot_cpu, server_cpu, AGAINST)
        yield Figure("  calls to AWS", "calls", calls)
        yield Figure("  zkboot's memory between two checks", "MiB", (memory[name],))


def list_increases(totals: Iterable[float]) -> tuple[float, ...]:
    return tuple(later - earlier for earlier, later in pairwise(totals))


def read_usage(region: Region, machine: Machine) -> Usage:
    ended = read_cpu_ms(machine.init_pid, TIMES_OF_ENDED_CHILDREN)
    running = sum(read_cpu_ms(pid, OWN_TIMES) for pid in machine.zkboot_pids())
    return Usage(ended + running, read_cpu_ms(machine.server_pid, OWN_TIMES), sum(region.calls(machine).values()))


def read_cpu_ms(pid: int, fields: slice) -> float:
    ticks = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[fields]
    return 1000 * sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def read_resident_mib(pid: int) -> float:
    return int(Path(f"/proc/{pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 2**20
