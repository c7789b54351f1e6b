"""Scenarios of an ensemble that was built without zkboot, and that an operator lets zkboot adopt."""

import math
from functools import partial

from tests.lab.sim.engine import Killed
from tests.lab.sim.node import Node
from tests.lab.sim.simulation import Simulation
from zkboot.loop.cycle import log_nothing
from zkboot.migrate import adopt as adoptions
from zkboot.model import Configuration, Server


def adopt(sim: Simulation, unlisted: int = 0) -> None:
    """An operator adopts three serving servers that were built without zkboot.

    The operator stops one server after the other and, some cycles of the node's timer later, types `zkboot adopt` on its node.
    EC2 does not list the last `unlisted` instances while the first node writes the record.
    """
    nodes = start_unmanaged_ensemble(sim)
    known = {node: node.machine.known_at for node in nodes}
    for node in nodes[len(nodes) - unlisted :]:
        node.machine.known_at = math.inf
    for node in nodes:
        adopt_server(sim, node, nodes)
        assert is_adopted(node), f"{node.id}: {node.said}"
        for other in nodes:
            other.machine.known_at = known[other]
    adopt_remaining_and_settle(sim, nodes)


def adopt_two_at_once(sim: Simulation) -> None:
    """Two operators, who do not know of each other, each start to adopt a different server of the same five."""
    nodes = start_unmanaged_ensemble(sim, 5)
    for node in nodes[:2]:
        sim.ensemble.end(node.address, silent=False)
    for node in nodes[:2]:
        sim.command(node, "adopt", partial(adoptions.adopt_live_member, node.world, sim.settings, log_nothing, nodes[2].address))
    sim.run(40.0, lambda: all(is_adopted(node) for node in nodes[:2]))
    adopt_remaining_and_settle(sim, nodes)


def adopt_without_the_first(sim: Simulation) -> None:
    """The first of five nodes is lost right before it writes the identity into ZooKeeper.

    Another node that is in the record continues.
    """
    nodes = start_unmanaged_ensemble(sim, 5)
    first, *rest = nodes

    def script(node: Node, point: str) -> None:
        if point == "before prove" and not first.gone:
            sim.fleet.terminate(first.machine)
            raise Killed

    sim.script = script
    sim.ensemble.end(first.address, silent=False)
    sim.command(first, "adopt", partial(adoptions.adopt_live_member, first.world, sim.settings, log_nothing, rest[0].address))
    sim.run(20.0, lambda: first.gone and all(node.said.startswith("halted: ") for node in rest))
    assert all("`zkboot adopt --through" in node.said for node in rest)
    adopt_remaining_and_settle(sim, rest)


def adopt_remaining_and_settle(sim: Simulation, nodes: list[Node]) -> None:
    for node in nodes:
        if not is_adopted(node):
            adopt_server(sim, node, nodes)
    assert not any(node.files.archives for node in nodes), "a member's data was archived instead of taken in"
    sim.fleet.frozen = False
    sim.settle()
    assert sim.ledger.record is not None and sim.ledger.record.generation == 1


def adopt_what_had_registered(sim: Simulation) -> None:
    """zkboot reported empty disks, and then somebody built an ensemble on them without zkboot.

    After the first member is adopted, the servers of the others end for a while. No node may go on without the data of these
    servers.
    """
    sim.scale(4)
    sim.run(10.0, lambda: len(sim.nodes) == 3)
    sim.fleet.frozen = True
    nodes = list(sim.nodes.values())
    sim.run(20.0, lambda: all(node.files.promised and "3 of 4 instances registered" in node.said for node in nodes))
    set_up_by_hand(sim, nodes)
    sim.run(20.0, lambda: sim.leader() is not None and all(node.said.startswith("halted: ") for node in nodes))
    adopt_server(sim, nodes[0], nodes)
    sim.run(10.0)
    for node in nodes[1:]:
        sim.ensemble.end(node.address, silent=False)
    sim.run(40.0)
    sim.scale(3)
    adopt_remaining_and_settle(sim, nodes)


def start_unmanaged_ensemble(sim: Simulation, size: int = 3) -> list[Node]:
    """Start an ensemble of `size` servers without zkboot. zkboot halts beside each server.

    From here on no instance is launched.
    """
    sim.scale(size)
    sim.run(10.0, lambda: len(sim.nodes) == size)
    sim.fleet.frozen = True
    nodes = list(sim.nodes.values())
    set_up_by_hand(sim, nodes)
    sim.run(10.0, lambda: sim.leader() is not None and all(node.said for node in nodes))
    return nodes


def set_up_by_hand(sim: Simulation, nodes: list[Node]) -> None:
    """Set up the servers as an operator does by hand."""
    lines = tuple(Server(number, node.address) for number, node in enumerate(nodes, 1))
    for number, node in enumerate(nodes, 1):
        node.files.log, node.files.built_as, node.files.committed = [], number, Configuration(0, lines)
        sim.ensemble.start(node.id, node.address, node.files)


def adopt_server(sim: Simulation, node: Node, nodes: list[Node]) -> None:
    """Adopt one node: an operator stops its server, waits, and types the command, again if it was interrupted.

    Other servers that have ended are started again.
    """
    through = next(n for n in nodes if n is not node)
    typed = partial(adoptions.adopt_live_member, node.world, sim.settings, log_nothing, through.address)
    sim.ensemble.end(node.address, silent=False)
    for _ in range(6):
        for other in nodes:
            if other is not node and other.up and other.files.generation is None:
                sim.ensemble.start(other.id, other.address, other.files)
        if not is_adopted(node):
            sim.run(4.0)
            sim.command(node, f"adopt --through {through.address}", typed)
            sim.run(40.0, lambda: is_adopted(node))


def is_adopted(node: Node) -> bool:
    return node.files.generation is not None and node.said.startswith("healthy")
