"""With `ensemble.require_lossless`, a new generation begins by itself only if it provably has every write."""

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.node import Node
from zkboot.model import Action


@pytest.fixture(autouse=True)
def with_the_setting(directed: Director) -> None:
    directed.sim.require_lossless()


def wait_for_halt(directed: Director, *nodes: Node) -> None:
    def have_halted() -> bool:
        expected = nodes or directed.sim.living()
        return bool(expected) and all(node.last and node.last.decision.action is Action.HALT for node in expected)

    directed.wait(have_halted, "a halt")
    assert all("ensemble.require_lossless forbids" in node.said for node in nodes or directed.sim.living())


def assert_serves_again(directed: Director) -> None:
    directed.wait(lambda: directed.record().generation > 1 and directed.sim.settled(), "a new generation", 300)
    directed.assert_recovers()


@pytest.mark.parametrize("size", (3, 5))
def test_a_reseed_without_a_proof_waits_for_the_operator(directed: Director, size: int) -> None:
    nodes = directed.grow(size)
    directed.sim.fleet.frozen = False
    directed.terminate(*nodes[size // 2 :])
    wait_for_halt(directed)
    assert directed.record().generation == 1 and f"`zkboot reseed` on {nodes[0].id}" in nodes[0].said
    directed.sim.run_operator_command(nodes[0], "reseed")
    assert_serves_again(directed)


def test_a_recent_backup_is_not_restored_without_a_proof(directed: Director) -> None:
    nodes = directed.grow(3)
    directed.back_up()
    directed.sim.fleet.frozen = False
    directed.terminate(*nodes)
    wait_for_halt(directed)


@pytest.mark.parametrize("started", (True, False))
def test_a_creation_is_repeated_only_if_its_seed_never_started(directed: Director, started: bool) -> None:
    directed.terminate(directed.creating("after fence" if started else "before fence").node)
    (wait_for_halt if started else assert_serves_again)(directed)


@pytest.mark.parametrize("dead_host", (False, True))
def test_a_shutdown_report_lets_the_recovery_continue(directed: Director, dead_host: bool) -> None:
    _, graceful, other = directed.grow(3)
    (directed.sim.fail_host if dead_host else directed.terminate)(other)
    directed.wait(directed.sim.leader, "two members serve")
    directed.sim.fleet.orderly = directed.sim.shut_down
    directed.terminate(graceful)
    directed.wait(lambda: graceful.gone, "the shutdown has ended")
    directed.sim.fleet.frozen = False
    assert_serves_again(directed)
    assert not directed.sim.ledger.excused


def test_a_seed_with_less_data_than_was_proved_halts(directed: Director) -> None:
    seed, *others = directed.grow(3)
    directed.sim.fleet.frozen, directed.sim.fleet.orderly = False, directed.sim.shut_down
    directed.terminate(*others)
    hold = directed.reach(seed, "after reseed")
    assert seed.files.log
    seed.files.log = seed.files.log[:-1]
    directed.release(hold)
    wait_for_halt(directed, seed)
    assert not directed.record().started
    directed.sim.run_operator_command(seed, "reseed")
    assert_serves_again(directed)
