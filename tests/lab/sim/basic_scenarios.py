"""The plain scenarios: what an operator would try first."""

from collections.abc import Callable
from functools import partial

from tests.lab.sim.adopting import adopt, adopt_two_at_once, adopt_what_had_registered, adopt_without_the_first
from tests.lab.sim.backups import allow_auto_restore
from tests.lab.sim.node import Node
from tests.lab.sim.simulation import Simulation
from zkboot.loop import cycle_commands
from zkboot.loop.cycle import log_nothing
from zkboot.record import store as records
from zkboot.restore import first_record


def scale_and_settle(sim: Simulation, size: int) -> None:
    sim.scale(size)
    sim.settle()


def first_members(sim: Simulation, count: int) -> list[Node]:
    """Return the first `count` living nodes. The leader comes last."""
    leader = sim.leader()
    nodes = sorted(sim.living(), key=lambda n: (leader is not None and n.address == leader.address, n.id))
    return nodes[:count]


def terminate(sim: Simulation, count: int) -> None:
    for node in first_members(sim, count):
        sim.fleet.terminate(node.machine)


def power_cut(sim: Simulation, count: int, seconds: float = 5.0) -> None:
    for node in first_members(sim, count):
        sim.power_cut(node, seconds)


def wipe(sim: Simulation, count: int) -> None:
    """Stop the machines. They come back with new data volumes."""
    nodes = first_members(sim, count)
    power_cut(sim, count)
    for node in nodes:
        node.wipe()


def replace(sim: Simulation) -> None:
    scale_and_settle(sim, 3)
    terminate(sim, 1)
    sim.settle()


def power_cut_two(sim: Simulation) -> None:
    scale_and_settle(sim, 3)
    power_cut(sim, 2)
    sim.settle()


def power_cut_all(sim: Simulation) -> None:
    scale_and_settle(sim, 3)
    power_cut(sim, 3)
    sim.settle()


def wipe_one(sim: Simulation) -> None:
    scale_and_settle(sim, 3)
    wipe(sim, 1)
    sim.settle()


def wipe_two(sim: Simulation) -> None:
    scale_and_settle(sim, 3)
    wipe(sim, 2)
    sim.settle()


def majority_terminated(sim: Simulation) -> None:
    """Row 19: the survivor with the most data reseeds."""
    scale_and_settle(sim, 5)
    terminate(sim, 3)
    sim.settle()


def leader_and_another_terminated(sim: Simulation) -> None:
    scale_and_settle(sim, 3)
    for node in sim.living()[1:]:
        sim.fleet.terminate(node.machine)
    sim.settle()


def leader_terminated(sim: Simulation) -> None:
    scale_and_settle(sim, 3)
    sim.fleet.terminate(first_members(sim, 3)[-1].machine)
    sim.settle()


def operator_replaces_ensemble(sim: Simulation, command: str) -> None:
    """An operator replaces a serving ensemble."""
    scale_and_settle(sim, 3)
    node = first_members(sim, 1)[0]
    sim.run_operator_command(node, command, live=True)
    sim.run(60.0, lambda: sim.ledger.record is not None and sim.ledger.record.generation == 2)
    sim.settle()
    assert sim.ledger.record is not None and sim.ledger.record.generation == 2


def all_wiped_with_a_backup(sim: Simulation) -> None:
    """Row 20: there is no survivor, and zkboot may restore the backup by itself."""
    create_and_back_up(sim, 3)
    wipe(sim, 3)
    sim.settle()


def all_terminated_with_a_backup(sim: Simulation) -> None:
    create_and_back_up(sim, 3)
    terminate(sim, 3)
    sim.settle()


def survivor_behind_the_backup(sim: Simulation) -> None:
    """One node was off while the others went on and were backed up."""
    scale_and_settle(sim, 3)
    behind = first_members(sim, 1)[0]
    sim.power_off(behind)
    sim.run(10.0)
    gone = [node for node in first_members(sim, 3) if node is not behind]
    sim.backups.make(gone[-1])
    allow_auto_restore(sim)
    for node in gone:
        sim.fleet.terminate(node.machine)
    sim.boot(behind)
    sim.settle()


def damaged_backup(sim: Simulation) -> None:
    """The newest backup turns out to be damaged when it is restored, so the backup before it is restored."""
    create_and_back_up(sim, 3)
    sim.run(3.0)
    sim.backups.make(first_members(sim, 3)[-1])
    sim.backups.damaged.add(sim.backups.made[-1].about.name)
    wipe(sim, 3)
    sim.settle()


def create_and_back_up(sim: Simulation, size: int) -> None:
    scale_and_settle(sim, size)
    sim.run(3.0)
    sim.backups.make(first_members(sim, size)[-1])
    allow_auto_restore(sim)
    sim.run(3.0)


def operator_restores_backup(sim: Simulation) -> None:
    """An operator goes back to a backup while the ensemble serves."""
    create_and_back_up(sim, 3)
    node = first_members(sim, 1)[0]
    source = f"{sim.settings.backup.prefix}{sim.backups.made[0].about.name}"
    sim.run_operator_command(node, "restore", live=True, source=source)
    sim.run(60.0, lambda: sim.ledger.record is not None and sim.ledger.record.generation == 2)
    sim.settle()
    assert sim.ledger.record is not None and sim.ledger.record.generation == 2


def only_backups_remain(sim: Simulation) -> None:
    """The record is deleted and every member is terminated.

    The new instances halt, and an operator begins again on one of them.
    """
    create_and_back_up(sim, 3)
    kept = sim.backups.made[0].writes
    gone = first_members(sim, 3)
    for node in gone:
        sim.power_off(node)
    sim.bucket.delete(records.record_key(sim.settings.cluster))
    sim.ledger.records.clear()
    sim.ledger.excused |= {write for write in sim.ledger.acknowledged if write not in kept}
    for node in gone:
        sim.fleet.terminate(node.machine)
    sim.run(60.0, lambda: len(sim.living()) == 3 and all("The record is lost" in node.said for node in sim.living()))
    source = f"{sim.settings.backup.prefix}{sim.backups.made[0].about.name}"

    def begun() -> bool:
        return sim.ledger.record is not None

    for _ in range(8):  # typed again, there, for as long as that is cut short
        if not begun():
            typing = sim.living()[0]
            sim.command(typing, "restore --adopt-cluster-id", partial(bootstrap_from_backup, typing, source))
            sim.run(30.0, begun)
    sim.settle()
    assert sim.ledger.record is not None and sim.ledger.record.generation == 2


def bootstrap_from_backup(node: Node, source: str) -> int:
    first_record.create_record_for_restore(node.world, node.sim.settings, source)
    return cycle_commands.bootstrap_node(node.world, node.sim.settings, log_nothing)


def scale_through(*desired: int) -> Callable[[Simulation], None]:
    def play(sim: Simulation) -> None:
        for size in desired:
            scale_and_settle(sim, size)

    return play


SIZES = (
    (1,),
    (2,),
    (3,),
    (5,),
    (3, 5, 3),
    (3, 7),
    (7, 3),
    (1, 3),
    (3, 1),
    (1, 2, 1),
    (2, 3, 2),
    (3, 0),
    (5, 1, 5),
    (1, 7, 1, 2, 3),
)
SCENARIOS: dict[str, Callable[[Simulation], None]] = {
    **{"create and scale " + "-".join(map(str, s)): scale_through(*s) for s in SIZES},
    "replace a terminated instance": replace,
    "replace the leader": leader_terminated,
    "two of three power cut": power_cut_two,
    "all power cut": power_cut_all,
    "one disk wiped": wipe_one,
    "two disks wiped": wipe_two,
    "a majority terminated": majority_terminated,
    "two of three terminated": leader_and_another_terminated,
    "all wiped, with a backup": all_wiped_with_a_backup,
    "all terminated, with a backup": all_terminated_with_a_backup,
    "a survivor behind the backup": survivor_behind_the_backup,
    "the newest backup is damaged": damaged_backup,
    "an operator restores a backup while the ensemble serves": operator_restores_backup,
    "an operator creates the cluster from a backup": only_backups_remain,
    "an operator reseeds while the ensemble serves": partial(operator_replaces_ensemble, command="reseed"),
    "an operator adopts an ensemble": adopt,
    "an operator adopts an ensemble while EC2 does not list two instances yet": partial(adopt, unlisted=2),
    "an operator adopts servers whose disks were reported as empty": adopt_what_had_registered,
    "two operators adopt at the same time": adopt_two_at_once,
    "the first adopted member is lost before it proves the quorum": adopt_without_the_first,
    "an operator creates a new cluster while the ensemble serves": partial(operator_replaces_ensemble, command="create"),
}
