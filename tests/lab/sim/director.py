"""Directed schedules: a node's cycle is paused at a named point until the schedule resumes it. Faults happen in between."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from tests.lab.sim import basic_scenarios
from tests.lab.sim.backups import allow_auto_restore
from tests.lab.sim.ensemble import Process
from tests.lab.sim.node import Node
from tests.lab.sim.simulation import Simulation, Violation
from zkboot.model import ClusterRecord, Mode, Report, ReportedState
from zkboot.record import store as records

TIMEOUT_SECONDS = 60.0


class SituationNotReached(Exception):
    """The schedule did not reach the intended situation, so it proves nothing."""


class Breakpoint:
    """A pause of one node at its next point of that name."""

    def __init__(self, node: Node, point: str) -> None:
        self.node, self.point = node, point
        self.there = False


class Director:
    """A simulation whose cycles the schedule pauses and resumes. Only `grow` and `launch_another` launch machines."""

    def __init__(self, sim: Simulation) -> None:
        self.sim = sim
        self._holds: list[Breakpoint] = []
        self._volumes: dict[Node, dict[str, object]] = {}
        sim.script = self._at

    # --- time

    def hold(self, node: Node, point: str) -> Breakpoint:
        """Pause the node at its next point whose name contains `point`."""
        hold = Breakpoint(node, point)
        self._holds.append(hold)
        return hold

    def reach(self, node: Node, point: str, patience: float = TIMEOUT_SECONDS) -> Breakpoint:
        """Pause the node at that point, and let time pass until the node has reached it."""
        hold = self.hold(node, point)
        self.wait(lambda: hold.there, f"{node.id} at `{point}`", patience)
        return hold

    def release(self, *holds: Breakpoint) -> None:
        for hold in holds:
            if hold not in self._holds:
                continue
            self._holds.remove(hold)
            if hold.there and hold.node.up and hold.node.fiber.busy:
                self.sim.resume(hold.node)

    def wait(self, until: Callable[[], Any], what: str, patience: float = TIMEOUT_SECONDS) -> None:
        """Let time pass until the condition is true. Raises Missed if it does not become true."""
        if not until() and not self.sim.run(patience, lambda: bool(until())):
            messages = "\n    ".join(f"{n.id}: {n.said}" for n in self.sim.living())
            raise SituationNotReached(f"never seen: {what}\n    {messages}")

    def run(self, seconds: float) -> None:
        self.sim.run(seconds)

    def end_faults_and_settle(self) -> None:
        """End all faults, and wait until all nodes are well. Violations are in the ledger."""
        self.release(*self._holds)
        self.sim.islands = {}
        self.sim.fleet.frozen = False
        for node in self.sim.living():
            node.aws = True
            self.sim.boot(node)
        if self.sim.ledger.found:
            return
        with suppress(Violation):
            self.sim.settle()

    def assert_recovers(self) -> None:
        """End all faults. Raises AssertionError with the events if there was a violation."""
        self.end_faults_and_settle()
        assert not self.sim.ledger.found, "\n".join([*self.sim.story[-80:], *self.sim.ledger.found])

    def _at(self, node: Node, point: str) -> None:
        for hold in list(self._holds):
            if hold.node is node and hold.point in point and not hold.there:
                hold.there = True
                node.tell(f"stands still at: {point}")
                node.fiber.pause()

    # --- the ensemble

    def grow(self, size: int) -> list[Node]:
        """Create a healthy group of that size, and return its nodes by instance id.

        From here on the group does not replace instances.
        """
        basic_scenarios.scale_and_settle(self.sim, size)
        self.sim.fleet.frozen = True
        return sorted(self.sim.living(), key=lambda n: n.id)

    def creating(self, point: str) -> Breakpoint:
        """Launch three machines, and pause the one that creates the cluster at this point of the same cycle."""
        self.sim.fleet.desired = 3
        self.wait(lambda: len(self.sim.nodes) == 3, "three machines")
        holds = [self.hold(node, point) for node in self.sim.nodes.values()]
        self.wait(lambda: any(hold.there for hold in holds), f"a seed at `{point}`")
        (seed,) = (hold for hold in holds if hold.there)
        self.release(*(hold for hold in holds if hold is not seed))
        return seed

    def launch_another(self, desired: int) -> Node:
        """Set the desired capacity, and return the next machine that is launched. No machine is launched after it."""
        had = set(self.sim.nodes)
        self.sim.fleet.desired, self.sim.fleet.frozen = desired, False
        self.wait(lambda: len(self.sim.nodes) > len(had), "another machine")
        self.sim.fleet.frozen = True
        return next(node for key, node in self.sim.nodes.items() if key not in had)

    def record(self) -> ClusterRecord:
        stored = records.read_record(self.sim.bucket, "c")
        assert stored is not None
        return stored[0]

    def report(self, node: Node) -> Report | None:
        return records.read_report(self.sim.bucket, "c", node.id)

    def reports(self, node: Node, holds: ReportedState) -> bool:
        """Return whether the node's report says `holds`. A report of data must also have the record's present revision."""
        report = self.report(node)
        if report is None or report.holds is not holds:
            return False
        return holds is not ReportedState.DATA or report.revision == self.record().revision

    def finds_too_few(self, node: Node) -> bool:
        return node.said.startswith("waiting: too few voters remain")

    def serves(self, *nodes: Node) -> bool:
        """Return whether one of these nodes leads and can acknowledge writes."""
        leader = self.sim.leader()
        return leader is not None and leader.name in {n.id for n in nodes}

    def follows(self, node: Node) -> bool:
        process = node.process()
        return process is not None and self.sim.ensemble.in_step(process)

    def leads(self, node: Node) -> bool:
        """Return whether the node's server reports that it leads, rightly or not."""
        process = node.process()
        return process is not None and self.sim.ensemble.mode(process) is Mode.LEADER

    def back_up(self) -> None:
        """Back up the leader's present data. From here on zkboot may restore a backup by itself."""
        leader = self.sim.leader()
        assert leader is not None
        self.sim.backups.make(self.sim.nodes[leader.name])
        allow_auto_restore(self.sim)

    # --- faults

    def cut_off_at_commit(self, *nodes: Node) -> None:
        """Cut these nodes off from the others at the next change of the members.

        This happens after a majority has acknowledged the change, right before the leader sends the commit.
        """
        ensemble = self.sim.ensemble

        def cut(leader: Process) -> None:
            ensemble.committing = lambda leader: None
            self.sim.part(*nodes)

        ensemble.committing = cut

    def take_volumes(self, *nodes: Node) -> None:
        """Restart the machines, each with an empty volume in place of its own."""
        for node in nodes:
            self.sim.power_off(node)
            self._volumes[node] = node.take_volume()
            self.sim.boot(node)

    def give_back_volumes(self, *nodes: Node) -> None:
        for node in nodes:
            self.sim.power_off(node)
            assert node.give_back_volume(self._volumes[node]), f"{node.id}: the new volume holds data"
            self.sim.boot(node)

    def wipe(self, *nodes: Node) -> None:
        for node in nodes:
            self.sim.power_off(node)
            node.wipe()
            self.sim.boot(node)

    def terminate(self, *nodes: Node) -> None:
        for node in nodes:
            self.sim.fleet.terminate(node.machine)
