"""Steps and questions that several directed stories share."""

from tests.lab.sim.director import Director
from tests.lab.sim.ensemble import Process
from tests.lab.sim.node import Node
from tests.lab.sim.simulation import Simulation


def leader_last(nodes: list[Node], directed: Director) -> list[Node]:
    leader = directed.sim.leader()
    assert leader is not None
    return sorted(nodes, key=lambda n: n.id == leader.name)


def to_the_last_one(directed: Director) -> Node:
    """Scale a group of three to one, and return the last member. It has all data."""
    directed.grow(3)
    directed.sim.fleet.frozen = False
    directed.sim.scale(1)
    directed.wait(directed.sim.settled, "one is left", 120)
    (last,) = directed.sim.living()
    return last


def server(node: Node) -> Process:
    found = node.process()
    assert found is not None
    return found


def replace_oldest(sim: Simulation) -> None:
    sim.fleet.terminate(min(sim.living(), key=lambda node: node.id).machine)
    sim.settle()


def levels(sim: Simulation) -> dict[str, int]:
    """Return the TLS level of each living member, from the record."""
    assert sim.ledger.record is not None
    return {c.instance_id: c.tls for c in sim.ledger.record.members.values() if not sim.nodes[c.instance_id].gone}
