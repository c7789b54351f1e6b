"""A majority of the hosts fails, while EC2 still calls the instances running."""

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.node import Node
from tests.sim.shared import leader_last
from zkboot.loop import pause
from zkboot.operator import forced_recovery

LONG_SECONDS = 200.0  # several timeouts of a hook


@pytest.fixture(params=(3, pytest.param(5, marks=pytest.mark.slow)))
def nodes(request: pytest.FixtureRequest, directed: Director) -> list[Node]:
    """The members of a healthy group that replaces instances. The leader is the first."""
    members = leader_last(directed.grow(request.param), directed)[::-1]
    directed.sim.fleet.frozen = False
    return members


def fail_majority(directed: Director, nodes: list[Node]) -> list[Node]:
    """Let a majority of the hosts fail with writes that only they have. Return them in the order of their termination."""
    majority = nodes[: len(nodes) // 2 + 1]
    directed.sim.part(*majority)
    directed.run(2)
    for node in majority:
        directed.sim.fail_host(node)
    directed.sim.islands.clear()
    return sorted(majority, key=lambda node: node.id)


def assert_lossless(directed: Director) -> None:
    directed.assert_recovers()
    assert directed.sim.settled() and not directed.sim.ledger.excused and directed.record().generation == 1


def assert_heals(directed: Director, generation: int = 2) -> None:
    directed.wait(lambda: directed.record().generation == generation and directed.sim.settled(), "it has healed", 600)
    directed.assert_recovers()


def test_a_dead_majority_heals_by_itself(directed: Director, nodes: list[Node]) -> None:
    dead = fail_majority(directed, nodes)
    assert_heals(directed)
    assert {node for node in directed.sim.nodes.values() if node.gone} == set(dead)


def test_a_host_that_returns_within_its_hook_loses_nothing(directed: Director, nodes: list[Node]) -> None:
    last = fail_majority(directed, nodes)[-1]
    directed.wait(lambda: last.machine.lifecycle == "Terminating:Wait", "Auto Scaling takes the last", LONG_SECONDS)
    directed.run(directed.sim.fleet.hook_timeout - 5)
    directed.sim.repair_host(last)
    assert_lossless(directed)


def test_a_zone_that_returns_loses_nothing(directed: Director, nodes: list[Node]) -> None:
    dead = fail_majority(directed, nodes)
    dead[-1].machine.state = "unknown"
    directed.run(LONG_SECONDS)
    assert dead[-1].machine.lifecycle == "InService"
    dead[-1].machine.state = "running"
    directed.sim.repair_host(dead[-1])
    assert_lossless(directed)


def test_no_dead_host_is_given_up_while_a_member_is_stopped(directed: Director, nodes: list[Node]) -> None:
    dead = fail_majority(directed, nodes)
    directed.sim.stop_instance(nodes[-1], LONG_SECONDS)
    directed.run(LONG_SECONDS)
    directed.sim.repair_host(dead[-1])
    assert_lossless(directed)


@pytest.mark.parametrize("delay", (0, 60), ids=("at once", "after the second host was taken"))
def test_a_pause_keeps_the_dead_hosts(directed: Director, nodes: list[Node], delay: int) -> None:
    dead = fail_majority(directed, nodes)
    directed.run(delay)
    pause.begin_pause(nodes[-1].world, "c", 3600)
    directed.run(LONG_SECONDS)
    assert not any(node.gone for node in dead[bool(delay) :])
    directed.sim.repair_host(dead[-1])
    pause.end_pause(nodes[-1].world, "c")
    assert_lossless(directed)


def test_a_rolling_replacement_takes_no_survivor_before_the_ensemble_serves(directed: Director, nodes: list[Node]) -> None:
    fleet = directed.sim.fleet
    fleet.outdated, fleet.template = {node.id for node in nodes}, "lt:2"
    survivors = set(nodes) - set(fail_majority(directed, nodes))
    directed.wait(lambda: directed.record().generation == 2, "a reseed", 2 * LONG_SECONDS)
    assert {node.machine.lifecycle for node in survivors} == {"InService"}
    assert_heals(directed)


@pytest.mark.parametrize("has_backup", (True, False))
def test_the_last_disks_are_given_up_only_for_a_backup(directed: Director, nodes: list[Node], has_backup: bool) -> None:
    if has_backup:
        directed.back_up()
    for node in nodes:
        directed.sim.fail_host(node)
    if has_backup:
        assert_heals(directed)
        return
    directed.run(LONG_SECONDS)
    for node in nodes:
        directed.sim.repair_host(node)
    assert_lossless(directed)


@pytest.mark.parametrize("point", ("before reseed", "before fence"))
def test_the_host_of_the_next_seed_fails_too(directed: Director, point: str) -> None:
    *lost, first, second = directed.grow(5)
    directed.sim.fleet.frozen = False
    holds = [directed.hold(node, point) for node in (first, second)]
    directed.terminate(*lost)
    directed.wait(lambda: any(hold.there for hold in holds), "a seed")
    directed.sim.fail_host(next(hold.node for hold in holds if hold.there))
    directed.release(*holds)
    assert_heals(directed, directed.record().generation + 1)


def test_the_hosts_of_the_early_instances_fail_too(directed: Director) -> None:
    nodes = leader_last(directed.grow(5), directed)[::-1]
    directed.sim.fleet.frozen = False
    fail_majority(directed, nodes)
    directed.wait(lambda: directed.record().generation == 2, "a reseed", 2 * LONG_SECONDS)
    for node in directed.sim.living():
        if node.machine.lifecycle == "InService" and node.id != directed.record().seed:
            directed.sim.fail_host(node)
    assert_heals(directed)


def test_require_lossless_keeps_all_dead_hosts(directed: Director, nodes: list[Node]) -> None:
    directed.sim.require_lossless()
    dead = fail_majority(directed, nodes)
    directed.run(LONG_SECONDS)
    assert not any(node.gone for node in dead)
    directed.sim.repair_host(dead[0])
    assert_lossless(directed)


def test_an_operator_ends_a_halt_although_a_dead_host_without_data_remains(directed: Director) -> None:
    emptied, lost = directed.grow(2)
    directed.wipe(emptied)
    directed.terminate(lost)
    directed.wait(directed.sim.is_halt_justified, "the last member halts")
    directed.sim.fail_host(emptied)
    directed.sim.fleet.frozen = False
    directed.wait(directed.sim.is_halt_justified, "the replacement halts", LONG_SECONDS)
    assert not emptied.gone
    node = next(node for node in directed.sim.living() if node.up)
    directed.sim.command(
        node, "create", lambda: forced_recovery.start_new_generation(node.world, node.settings, print, "create", False, "")
    )
    assert_heals(directed)
