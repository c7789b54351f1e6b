"""A host becomes silent. ZooKeeper's own timeout is an hour here, so only the kernel can notice that."""

import pytest

from tests.lab.errors import NotPossibleHere
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.network import Namespaces
from tests.lab.quorum import count_elections, count_keepalive_connections
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, assert_no_write_lost, watch_launches
from tests.lab.settings import deep_merge
from tests.lab.stage import Stage
from zkboot.settings.keys import Timing, Zookeeper

WATCHED = {"timing": {"silence_limit": Timing().silence_limit, "start_limit": 120, "ask_timeout": 5}}
ENDLESS = {"zookeeper": {"tick_time": 3600, "sync_limit": 1000}}
USUAL = {"zookeeper": {"tick_time": Zookeeper().tick_time}}
AS_BEFORE = {"timing": {"silence_limit": 0}}  # the same zoo.cfg and the same connections as in 0.8.0

pytestmark = pytest.mark.long


def three(stage: Stage, settings: dict[str, object]) -> Group:
    try:
        zk = stage.region(Namespaces()).group(3, settings=settings)
    except NotPossibleHere as reason:
        pytest.skip(f"SKIPPED, NOT PROVED: {reason}")
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    return zk


def wait_watched(zk: Group) -> None:
    for machine, count in {zk.leader(): 2, **dict.fromkeys(zk.followers(), 1)}.items():
        zk.wait_until(
            lambda m=machine, n=count: count_keepalive_connections(m) == n,
            f"{machine} watches its connections",
            LONG_TIMEOUT_SECONDS,
        )


def serve_alone(two: list[Machine]) -> bool:
    return {answer.mode for machine in two if (answer := machine.answer())} == {"leader", "follower"}


def test_a_silent_leader_is_replaced_and_a_stalled_one_is_not(stage: Stage) -> None:
    zk = three(stage, deep_merge(WATCHED, ENDLESS))
    with assert_no_write_lost(zk) as ledger:
        wait_watched(zk)
        leader, followers = zk.leader(), zk.followers()
        before = [count_elections(machine) for machine in zk.living]
        leader.freeze_server()
        stalled = ledger.seconds
        zk.wait_until(lambda: ledger.seconds > stalled + 3 * Timing().silence_limit, "the stall is longer than the limit")
        leader.thaw_server()
        ledger.wait_writing()
        assert [count_elections(machine) for machine in zk.living] == before

        with zk.region.partition([leader], followers):
            zk.wait_until(lambda: serve_alone(followers), "the other two elect a leader")
            zk.wait_until(lambda: leader.answer() is None, "the former leader stops serving")
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)

        wait_watched(zk)  # these are new connections
        with ledger.rest():  # an idle connection sends probes
            leader, followers = zk.leader(), zk.followers()
            leader.power_cut()
            zk.wait_until(lambda: serve_alone(followers), "the other two elect a leader")
        ledger.wait_writing(LONG_TIMEOUT_SECONDS)


def test_the_leader_dies_while_one_follower_watches_and_one_does_not(stage: Stage) -> None:
    """This is the middle of an upgrade. The new member looks for a leader long before the old one, and has the better vote."""
    zk = three(stage, deep_merge(deep_merge(WATCHED, USUAL), AS_BEFORE))
    with assert_no_write_lost(zk) as ledger:
        leader, (old, replaced) = zk.leader(), zk.followers()
        servers, before = (leader.server_pid, old.server_pid), count_elections(old)
        zk.new_launch_template_version(deep_merge(WATCHED, USUAL))
        successors = watch_launches(zk)
        zk.region.terminate(replaced)
        (new,) = zk.wait_until(successors, "a successor is launched")
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
        zk.wait_until(
            lambda: count_keepalive_connections(new) == 1, "the new member watches its connection", LONG_TIMEOUT_SECONDS
        )
        assert (leader.server_pid, old.server_pid, count_elections(old), count_keepalive_connections(old)) == (
            *servers,
            before,
            0,
        )

        servers = (old.server_pid, new.server_pid)
        with ledger.event("the leader's host dies"):
            leader.power_cut()
            zk.wait_until(lambda: serve_alone([old, new]), "the other two elect a leader")
            ledger.wait_writing(LONG_TIMEOUT_SECONDS)
        assert (old.server_pid, new.server_pid) == servers
    assert ledger.report is not None
    print(f"a client paused for {ledger.report.events[0].longest_gap:.1f} s")
