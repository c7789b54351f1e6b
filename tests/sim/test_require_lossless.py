"""With `ensemble.require_lossless`, the default, a new generation begins by itself only if it provably has every write."""

import pytest

from tests.lab.sim import ordinary_events
from tests.lab.sim.director import Director
from tests.lab.sim.node import Node
from tests.lab.sim.printed_steps import parse_steps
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


def list_offered_commands(directed: Director) -> set[str]:
    return {step.verb for node in directed.sim.living() for step in parse_steps(node.said)}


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
    assert list_offered_commands(directed) == {"reseed"}
    directed.sim.run_operator_command(nodes[0], "reseed")
    assert_serves_again(directed)


def test_a_recent_backup_is_not_restored_without_a_proof(directed: Director) -> None:
    nodes = directed.grow(3)
    directed.back_up()
    directed.sim.fleet.frozen = False
    directed.terminate(*nodes)
    wait_for_halt(directed)
    assert list_offered_commands(directed) == {"restore"}


@pytest.mark.parametrize(("newest", "command"), (("survivor", "reseed"), ("backup", "restore")))
def test_only_the_command_with_the_newest_data_is_offered(directed: Director, newest: str, command: str) -> None:
    survivor, *others = directed.grow(3)
    if newest == "backup":
        directed.sim.part(survivor)
        directed.wait(lambda: directed.sim.ledger.promised - survivor.files.writes(), "writes without the survivor")
    directed.back_up()
    directed.run(3)
    directed.terminate(*others)
    wait_for_halt(directed)
    assert list_offered_commands(directed) == {command}


@pytest.mark.parametrize("survivor_is_upgraded", (True, False))
def test_during_an_upgrade_the_setting_of_the_member_with_the_data_counts(
    directed: Director, monkeypatch: pytest.MonkeyPatch, survivor_is_upgraded: bool
) -> None:
    """The replacements have the other value. They neither overrule the survivor, nor block it."""
    survivor, *others = directed.grow(3)
    default = directed.sim.settings
    former = default._replace(ensemble=default.ensemble._replace(require_lossless=False))
    monkeypatch.setattr(
        Node, "settings", property(lambda node: default if (node is survivor) == survivor_is_upgraded else former)
    )
    directed.sim.fleet.frozen = False
    directed.terminate(*others)
    if survivor_is_upgraded:
        wait_for_halt(directed, survivor)
        directed.run(60)
        assert directed.record().generation == 1
        directed.sim.run_operator_command(survivor, "reseed")
    assert_serves_again(directed)


@pytest.mark.parametrize("seeds", (range(25), pytest.param(range(25, 200), marks=pytest.mark.slow)), ids=("first", "others"))
def test_ordinary_events_heal_without_an_operator(seeds: range) -> None:
    for seed in seeds:
        assert not (story := ordinary_events.find_failure(seed)), f"seed {seed}:\n{story}"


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


@pytest.mark.parametrize(("size", "failure"), ((1, "damaged"), (3, "damaged"), (3, "seed lost")))
def test_the_former_data_serves_again_after_a_restore_that_never_started(directed: Director, size: int, failure: str) -> None:
    seed, *_ = directed.grow(size)
    sim = directed.sim
    directed.back_up()
    directed.run(3)
    name = sim.backups.made[0].about.name
    hold = directed.hold(seed, "after name seed")
    sim.run_operator_command(seed, "restore", live=True, source=sim.backups.prefix + name)
    directed.wait(lambda: directed.record().generation == 2, "the restore has named its seed")
    if failure == "damaged":
        sim.backups.damaged.add(name)
        directed.release(hold)
    else:
        directed.terminate(seed)
    sim.fleet.frozen = False
    assert_serves_again(directed)
    origin = directed.record().origin
    assert directed.record().generation == 3 and origin and origin.whole
