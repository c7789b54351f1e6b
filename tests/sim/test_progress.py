"""An ensemble always reaches a settled end after a fault, if nothing else happens.

The tests cover every size, every struck node and every step on the way. `settle` checks that all wanted members and voters are
healthy, and that no write is lost.
"""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import combinations

import pytest

from tests.lab.sim import adopting
from tests.lab.sim.backups import NodeBackups, allow_auto_restore
from tests.lab.sim.basic_scenarios import first_members, scale_and_settle, wipe
from tests.lab.sim.director import Director
from tests.lab.sim.simulation import Simulation
from tests.lab.sim.sweep import FAULTS, assert_recovers_at_every_point
from zkboot.errors import AccessDenied
from zkboot.model import GenerationState
from zkboot.policy.terms import voter_count_for_capacity

SIZES = range(1, 8)
SLOW_WAYS = ("create and scale 1-3", "create and scale 3-5-3", "create and scale 3-1", "all wiped, with a backup")
MORE_WAYS = [pytest.param(way, marks=pytest.mark.slow) for way in SLOW_WAYS]


@contextmanager
def ensemble(size: int, max_voters: int = 5) -> Iterator[Simulation]:
    """Yield a simulation whose ensemble of this size has settled."""
    with closing(Simulation(1, max_voters)) as sim:
        scale_and_settle(sim, size)
        yield sim


def generation(sim: Simulation) -> int:
    assert sim.ledger.record is not None and sim.ledger.record.state is GenerationState.CREATED
    return sim.ledger.record.generation


@pytest.mark.parametrize("max_voters", [5, 7])
@pytest.mark.parametrize("start", SIZES)
def test_it_grows_and_shrinks(start: int, max_voters: int) -> None:
    for end in (0, *SIZES):
        with ensemble(start, max_voters) as sim:
            scale_and_settle(sim, end)


@pytest.mark.parametrize("start", SIZES)
def test_one_is_replaced_while_the_size_changes(start: int) -> None:
    """A majority is left, so the same generation continues."""
    for end in SIZES:
        for index in range(start):
            with ensemble(start) as sim:
                struck = sim.living()[index]
                sim.scale(end)
                sim.fleet.terminate(struck.machine)
                sim.settle()
                assert generation(sim) == 1 or voter_count_for_capacity(start, 5) < 3, "\n".join(sim.story)


@pytest.mark.parametrize("other", range(4))
def test_a_scale_in_changes_the_leader_once(directed: Director, other: int) -> None:
    """The other terminating voter learns of its termination only after the leader has left."""
    sim, nodes = directed.sim, directed.grow(5)
    leader = next(filter(directed.leads, nodes))
    late = [node for node in nodes if node is not leader][other]
    directed.reach(late, "")
    sim.fleet.desired = 3
    leader.machine.lifecycle = late.machine.lifecycle = "Terminating:Wait"
    directed.wait(lambda: any(directed.leads(node) for node in nodes if node is not leader), "the next leader")
    assert not directed.leads(late)
    directed.assert_recovers()


@pytest.mark.parametrize("size", [4, 5, 6, 7])
def test_two_are_replaced_at_once(size: int) -> None:
    for pair in combinations(range(size), 2):
        with ensemble(size) as sim:
            for node in [sim.living()[index] for index in pair]:
                sim.fleet.terminate(node.machine)
            sim.settle()


@pytest.mark.parametrize("size", [2, 3, 5])
@pytest.mark.parametrize("wiped", [False, True], ids=["terminated", "wiped"])
def test_whoever_survives_goes_on(size: int, wiped: bool) -> None:
    """All other members are lost at the same time."""
    for index in range(size):
        with ensemble(size) as sim:
            survivor = sim.living()[index]
            for node in [node for node in sim.living() if node is not survivor]:
                if wiped:
                    sim.power_cut(node, 5.0)
                    node.wipe()
                else:
                    sim.fleet.terminate(node.machine)
            sim.settle()
            assert generation(sim) > 1 and sim.leader() is not None, "\n".join(sim.story)


@pytest.mark.parametrize("size", [1, 3])
def test_a_person_is_asked_when_all_disks_are_gone(size: int) -> None:
    with ensemble(size) as sim:
        wipe(sim, size)
        sim.settle()
        assert all("halted" in node.said and "`zkboot create" in node.said for node in sim.living()), "\n".join(sim.story)


@pytest.mark.parametrize("survivors", [0, 1])
def test_a_damaged_backup_is_given_up(survivors: int) -> None:
    """The best survivor continues, although the backup was newer. Without a survivor, the nodes halt for the operator."""
    with ensemble(3) as sim:
        allow_auto_restore(sim)
        behind = first_members(sim, survivors)
        for node in behind:
            sim.power_off(node)
        sim.run(10.0)
        lost = first_members(sim, 3)[survivors:]
        sim.backups.make(lost[-1])
        sim.backups.damaged.add(sim.backups.made[-1].about.name)
        for node in lost:
            sim.power_cut(node, 5.0)
            node.wipe()
        for node in behind:
            sim.boot(node)
        sim.settle()
        assert sim.backups.found and bool(sim.leader()) is bool(survivors), "\n".join(sim.story)


def refused(*arguments: object) -> None:
    raise AccessDenied("kms:Decrypt: AccessDenied")


def test_the_former_data_serves_again_if_a_restore_cannot_go_on(monkeypatch: pytest.MonkeyPatch) -> None:
    with ensemble(3) as sim:
        sim.backups.make(node := first_members(sim, 1)[0])
        sim.run(20.0)
        monkeypatch.setattr(NodeBackups, "download_to_quarantine", refused)
        sim.run_operator_command(
            node, "restore", live=True, source=f"{sim.settings.backup.prefix}{sim.backups.made[0].about.name}"
        )
        sim.run(30.0, lambda: not sim.leader())
        sim.settle()
        assert sim.leader() and generation(sim) == 3, "\n".join(sim.story)
        origin = sim.ledger.record and sim.ledger.record.origin
        assert origin and origin.zxid > sim.backups.made[0].about.zxid


def test_a_restore_of_newer_data_waits_for_its_backup(monkeypatch: pytest.MonkeyPatch) -> None:
    with ensemble(3) as sim:
        allow_auto_restore(sim)
        behind, *lost = first_members(sim, 3)
        sim.power_off(behind)
        sim.run(10.0)
        sim.backups.make(lost[-1])
        for node in lost:
            sim.power_cut(node, 5.0)
            node.wipe()
        monkeypatch.setattr(NodeBackups, "download_to_quarantine", refused)
        sim.boot(behind)
        sim.run(5 * sim.settings.timing.start_limit)
        assert sim.ledger.record and (sim.ledger.record.generation, sim.ledger.record.state) == (2, GenerationState.RESTORING)
        monkeypatch.undo()
        sim.settle()
        assert generation(sim) == 2, "\n".join(sim.story)


@pytest.mark.parametrize("last", range(3))
def test_what_others_built_waits_for_a_person(sim: Simulation, last: int) -> None:
    """Two of three members are adopted. The third member's data stays unchanged until an operator adopts it."""
    nodes = adopting.start_unmanaged_ensemble(sim)
    left = nodes[last]
    for node in nodes:
        if node is not left:
            adopting.adopt_server(sim, node, nodes)
    sim.run(120.0)
    assert left.files.generation is None and left.files.loadable and "`zkboot adopt --through " in left.said, "\n".join(sim.story)
    adopting.adopt_remaining_and_settle(sim, nodes)


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("way", ["create and scale 3", *MORE_WAYS, pytest.param("a majority terminated", marks=pytest.mark.long)])
def test_a_fault_at_every_step(way: str, fault: str) -> None:
    assert_recovers_at_every_point(way, fault)
