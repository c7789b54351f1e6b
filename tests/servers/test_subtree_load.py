"""`restore --path` takes at most a tenth of the leader's heap besides the data, and other clients keep their sessions."""

import os
import re
import signal
from pathlib import Path

import pytest

from tests.lab import ensemble
from tests.lab.restores import write_subtree_plan
from tests.lab.servers import PASSWORD, Machine, open_machines
from zkboot.subtree import diff, live_ensemble, live_znodes, server_load
from zkboot.subtree.diff import THROWAWAY_CHILD as EMPTY
from zkboot.zookeeper.protocol import client_session

JVM_FLAGS = ("-XX:+UseG1GC", "-XX:+PrintClassHistogram")
COUNTER = 100_001
LARGE = EMPTY._replace(data=bytes(400_000))


def measure_live_heap(machine: Machine) -> int:
    """Return the bytes of all objects that a full garbage collection leaves."""
    pid = (machine.root / "run/zookeeper.pid").read_text().split()[0]
    known = len(machine.log())
    os.kill(int(pid), signal.SIGQUIT)
    return int(machine.wait("a class histogram", lambda: re.search(r"\nTotal +\d+ +(\d+)\n", machine.log()[known:]))[1])


@pytest.mark.parametrize(
    ("heap", "partitions"), [pytest.param("256m", 1, marks=pytest.mark.slow), pytest.param("960m", 24, marks=pytest.mark.long)]
)
def test_a_table_with_high_counters_comes_back(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, heap: str, partitions: int
) -> None:
    partition = EMPTY._replace(stat=EMPTY.stat._replace(children_ever_created=COUNTER))
    then = {"/table": EMPTY, "/table/block_numbers": EMPTY} | {f"/table/large-{number}": LARGE for number in range(20)}
    then |= {f"/table/block_numbers/{number}": partition for number in range(partitions)}
    plan = diff.plan_subtree_restore(then, {}, delete_newer=False)
    with open_machines(tmp_path, 3, heap=heap, tick_time=1500, jvm_flags=JVM_FLAGS) as (leader, *followers):
        leader.create()
        for follower in followers:
            follower.join(leader)
        capacity = server_load.read_server_capacity(leader.settings, leader.address)
        heaps = [measure_live_heap(leader)]
        commit_empty_transactions = live_znodes.commit_empty_transactions

        def measure_at_peak(session: client_session.Session, count: int) -> None:
            if count:
                heaps.append(measure_live_heap(leader))
            commit_empty_transactions(session, count)

        monkeypatch.setattr(live_znodes, "commit_empty_transactions", measure_at_peak)
        living = live_ensemble.LiveEnsemble(
            lambda: client_session.open_session(leader.address, 2181, 60, PASSWORD), 1_000_000, capacity=capacity
        )
        with ensemble.client(followers[0].address, 30) as other:
            other.create("/lock", ephemeral=True)
            write_subtree_plan(living, plan)
            growth = max(*heaps, measure_live_heap(leader)) - heaps[0] - 20 * len(LARGE.data)
            print(f"{server_load.describe_cost(plan)} The leader's heap grew by {growth >> 20} MiB besides the data.")
            assert growth <= capacity.heap_bytes / 10
            for number in range(partitions):
                assert other.create(f"/table/block_numbers/{number}/", sequence=True).endswith(f"/{COUNTER:010}")
            assert other.exists("/lock")
