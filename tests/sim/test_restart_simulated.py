"""Rolling restarts, by command and for TLS. The ledger checks that the servers always understand each other."""

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.node import Node, NodeLink
from tests.sim.shared import leader_last, levels, replace_oldest, server
from zkboot.errors import ZkbootError
from zkboot.loop import pause
from zkboot.model import Mode
from zkboot.node_protocols import ServerStats
from zkboot.operator import rolling_restart

STEPS = ("begin restart", "stop", "configure", "end restart")


@pytest.fixture
def nodes(directed: Director, request: pytest.FixtureRequest) -> list[Node]:
    """Members in plain text, the leader last."""
    launch_with(directed, "off")
    return leader_last(directed.grow(getattr(request, "param", 3)), directed)


@pytest.fixture
def stopped(directed: Director, nodes: list[Node], monkeypatch: pytest.MonkeyPatch) -> list[Node]:
    """The nodes whose servers zkboot has stopped, in order. All members must serve at each stop."""
    found, stop = [], NodeLink.stop

    def noting(link: NodeLink) -> None:
        assert directed.serves(*nodes)
        found.append(link.node)
        stop(link)

    monkeypatch.setattr(NodeLink, "stop", noting)
    return found


def launch_with(d: Director, wish: str) -> None:
    d.sim.arrived = lambda node: setattr(node, "wish", wish)


def typed(node: Node) -> str:
    return rolling_restart.begin_rolling_restart(node.world, node.settings, lambda effect: None)


def finished(d: Director) -> None:
    d.wait(lambda: not any(d.record().restart), "all have restarted", 300)
    d.assert_recovers()


def switched(d: Director, level: int) -> None:
    d.wait(lambda: set(levels(d.sim).values()) == {level}, f"all have level {level}", 300)
    finished(d)
    assert (
        {node.world.tls.current_stage() for node in d.sim.living()}
        == {claim.tls for claim in d.record().members.values()}
        == {level}
    )


@pytest.mark.parametrize("nodes", [1, 2, 3, 6], indirect=True)
def test_each_restarts_once_and_the_leader_last(directed: Director, nodes: list[Node], stopped: list[Node]) -> None:
    typed(nodes[0])
    directed.wait(lambda: len(nodes) == 1 or len(directed.record().restart.waiting) < len(nodes), "one has restarted")
    assert "under way already" in typed(nodes[-1])
    finished(directed)
    assert len(stopped) == len(set(stopped)) == len(nodes) and stopped[-1] is nodes[-1]


@pytest.mark.parametrize(("seconds", "said"), [(None, "one election and one snapshot"), (0.2, "about 2 s"), (11.5, "about 13 s")])
def test_it_says_the_pause_beforehand_and_warns_of_a_long_one(seconds: float | None, said: str) -> None:
    felt = rolling_restart.describe_write_stall(
        [None, ServerStats(Mode.FOLLOWER, 1), ServerStats(Mode.LEADER, 1, snapshot_seconds=seconds)]
    )
    assert said in felt and ("WARNING: clients may give up sessions of 13 s" in felt) == (seconds == 11.5)


@pytest.mark.parametrize("point", ["before begin restart", "before stop", "before end restart"])
def test_two_never_restart_at_once(directed: Director, nodes: list[Node], stopped: list[Node], point: str) -> None:
    holds = [directed.hold(node, point) for node in nodes[:2]]
    typed(nodes[2])
    directed.run(20)
    directed.release(*holds)
    finished(directed)
    assert len(stopped) == 3


@pytest.mark.parametrize("why", ["paused until", "does not serve"])
def test_it_waits_and_can_be_cancelled(directed: Director, nodes: list[Node], stopped: list[Node], why: str) -> None:
    typed(nodes[2])
    if why == "paused until":
        pause.begin_pause(nodes[2].world, "c", 3600)
    else:
        directed.sim.power_off(nodes[1])
    directed.run(30)
    assert why in nodes[0].said and "rolling restart" in nodes[0].said
    rolling_restart.abort_rolling_restart(nodes[2].world, nodes[2].settings)
    with pytest.raises(ZkbootError, match=why):
        typed(nodes[2])
    assert not stopped and not any(directed.record().restart)


def test_nobody_leaves_the_ensemble_to_a_stuck_member(directed: Director, nodes: list[Node]) -> None:
    directed.reach(nodes[1], "", 100)  # its own zkboot would cure it
    typed(nodes[2])
    server(nodes[1]).gray, running = "stuck", server(nodes[0])
    directed.run(30)
    assert running.alive and "does not serve" in nodes[0].said


def test_one_refresh_switches_tls_and_one_switches_it_back(directed: Director, nodes: list[Node]) -> None:
    directed.sim.fleet.frozen = False
    for wish, before, level in (("required", [0, 1, 1], 3), ("off", [2, 2, 3], 0)):
        launch_with(directed, wish)
        replace_oldest(directed.sim)
        replace_oldest(directed.sim)
        directed.run(30)
        assert sorted(levels(directed.sim).values()) == before
        replace_oldest(directed.sim)
        switched(directed, level)


@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize("fault", ["power cut", "terminated", "a new member"])
def test_the_last_step_of_a_round_is_interrupted(directed: Director, nodes: list[Node], step: str, fault: str) -> None:
    sim, leader = directed.sim, nodes[2]
    launch_with(directed, "on")
    for node in nodes:
        sim.arrived(node)
    hold = directed.reach(leader, f"after {step}", 600)
    if fault == "a new member":
        directed.wait(directed.launch_another(4).process, "it starts")
    elif fault == "terminated":
        sim.fleet.terminate(leader.machine)
    else:
        sim.power_off(leader)
    directed.release(hold)
    sim.fleet.frozen = False
    if fault == "power cut":
        leader.aws = False
        sim.boot(leader)
        directed.run(30)
        leader.aws = True
    switched(directed, 3)


@pytest.mark.parametrize("nodes", [1], indirect=True)
def test_restarts_in_quick_succession_are_no_crash_loop(directed: Director, nodes: list[Node], stopped: list[Node]) -> None:
    for _ in range(3):
        typed(nodes[0])
        directed.wait(lambda: not any(directed.record().restart) and directed.serves(*nodes), "it has restarted")
    assert len(stopped) == 3 and nodes[0].world.disk.load_node_state()["starts"] == 1
