"""One fault at every point of a plain scenario.

The scenario is played once for each point, and must end as well as without the fault.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress

from tests.lab.sim.basic_scenarios import SCENARIOS
from tests.lab.sim.engine import Killed
from tests.lab.sim.node import Node
from tests.lab.sim.simulation import Simulation, Violation

Fault = Callable[[Simulation, Node], None]


def kill(sim: Simulation, node: Node) -> None:
    raise Killed


def power_cut(sim: Simulation, node: Node) -> None:
    sim.power_cut(node, 3.0)
    raise Killed


def terminate(sim: Simulation, node: Node) -> None:
    sim.fleet.terminate(node.machine)
    raise Killed


def wipe(sim: Simulation, node: Node) -> None:
    node.wipe()
    power_cut(sim, node)


def wait(sim: Simulation, node: Node) -> None:
    sim.hold(node, 30.0)


def end_server(sim: Simulation, node: Node) -> None:
    sim.ensemble.end(node.address, silent=False)


def on_two_nodes(fault: Fault) -> Fault:
    """Strike another node at the same moment, so that too few nodes may be left."""

    def strike(sim: Simulation, node: Node) -> None:
        for other in [other for other in sim.living() if other is not node][:1]:
            with suppress(Killed):
                fault(sim, other)
        fault(sim, node)

    return strike


FAULTS: dict[str, Fault] = {
    "kill": kill,
    "power cut": power_cut,
    "terminate": terminate,
    "wipe": wipe,
    "wait": wait,
    "server ends": end_server,
    "terminate two": on_two_nodes(terminate),
    "wipe two": on_two_nodes(wipe),
}


class Result:
    """The result of one scenario with one fault at one point."""

    def __init__(self, name: str, fault: str, number: int) -> None:
        self.name, self.fault, self.number = name, fault, number
        self.point = ""
        self.points = 0  # the number of points in the scenario as it was played
        self.violation = ""
        self.story: list[str] = []


def play_with_fault(name: str, fault: str, number: int, seed: int = 1) -> Result:
    """Play the scenario with this fault at point `number`. The result's `point` stays "" if the scenario has fewer points."""
    result = Result(name, fault, number)
    sim = Simulation(seed)

    def script(node: Node, point: str) -> None:
        result.points += 1
        if result.points == number:
            result.point = f"{point} of {node.id}"
            node.tell(f"--- {fault} at: {point}")
            FAULTS[fault](sim, node)

    sim.script = script
    try:
        SCENARIOS[name](sim)
    except Violation as e:
        result.violation = str(e)
    finally:
        result.story = sim.story
        sim.close()
    return result


def sweep(name: str, fault: str, most: int) -> Iterator[Result]:
    """Play the scenario with the fault at up to `most` points, evenly spread over the points of the scenario without a fault."""
    points = play_with_fault(name, fault, 0).points
    for number in range(1, points + 1, -(-points // most)):
        yield play_with_fault(name, fault, number)


def assert_recovers_at_every_point(name: str, fault: str) -> None:
    """Play the fault at the points of the scenario.

    Raises AssertionError with the events of the first point from which the ensemble does not recover.
    """
    results = list(sweep(name, fault, most=60))
    for result in results:
        assert not result.violation, "\n".join([f"{fault} at {result.point}", *result.story])
    assert sum(bool(result.point) for result in results) > 30, "the story has too few points: little was tried"
