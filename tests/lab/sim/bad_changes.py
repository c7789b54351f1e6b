"""A bad change and its rollback, while members die, leaders are elected, and the group is scaled.

No event takes more than the ensemble tolerates at that moment. So if the quorum is lost, the change or its rollback has cost it.
"""

from collections.abc import Mapping
from random import Random

from tests.lab.sim.aws import LOGS, S3, Machine
from tests.lab.sim.engine import FaultOdds
from tests.lab.sim.node import Node, NodeLink
from tests.lab.sim.simulation import Simulation
from zkboot.errors import UnknownFact
from zkboot.model import Group, HeapComparison, Mode
from zkboot.node_protocols import ConfigurationAndIdentity
from zkboot.world import HeapsApi

BAD_CHANGE = "bad change"
MAX_EVENTS = 4
PARTS = (BAD_CHANGE, *(f"event {number}" for number in range(MAX_EVENTS)))
BAD_CHANGE_SHARE = 0.05
FORMER, BAD, ROLLED_BACK = "lt:1", "lt:2", "lt:3"
SMALL_HEAP, NO_SESSIONS, NO_S3 = DEFECTS = ("too small a heap", "no sessions", "no S3")
SOUND_HEAP_BYTES, SMALL_HEAP_BYTES, USED_BYTES = 400, 100, 90
TERRAFORM_SECONDS = 300.0  # its 15 minutes; the simulation's `timing.start_limit` is a third of the default too

REPLACES_THE_OTHERS = "a bad canary goes into service"
ABANDONS_A_VOTE = "a voter abandons its launch"
COSTS_THE_QUORUM = "the quorum was lost"
HANGS = "the rollback does not end by itself"


def is_drawn(seed: int) -> bool:
    return Random(f"has a bad change {seed}").random() < BAD_CHANGE_SHARE


class SmallHeap(HeapsApi):
    """The heaps as a node sees them whose own heap is too small."""

    def __init__(self, node: Node) -> None:
        self._node = node

    def compare_with_fullest(self, instance_id_by_address: Mapping[str, str]) -> HeapComparison | None:
        for address, stats in self._node.link.query_stats(frozenset(instance_id_by_address)).items():
            if stats is not None and stats.mode is not Mode.NONE:
                return HeapComparison(SMALL_HEAP_BYTES, instance_id_by_address[address], USED_BYTES)
        return None

    def read_member_heap(self, comparison: HeapComparison, now: float) -> float:
        if not self._node.reaches(LOGS):
            raise UnknownFact("the metrics: throttled")
        return SMALL_HEAP_BYTES if self._node.sim.fleet.machines[comparison.member].template == BAD else SOUND_HEAP_BYTES


class LinkWithoutRecord(NodeLink):
    """A real new node opens no session before the cluster record has told it whether the members speak TLS."""

    def read_configuration_and_identity(self, address: str) -> ConfigurationAndIdentity:
        raise UnknownFact("get the record: access denied")


class BadChange:
    """The two applies, the events between them, and the checks of each launch's end."""

    def __init__(self, sim: Simulation, defect: str) -> None:
        self._sim, self._defect = sim, defect
        sim.fleet.template = FORMER
        sim.fleet.choose = lambda machines: min(reversed(machines), key=lambda machine: machine.template)
        sim.fleet.launch_ends = self._judge_end_of_launch
        sim.arrived = self._spoil

    def apply(self) -> None:
        self._sim.tell(f"--- an apply gives new instances {self._defect}")
        self._sim.fleet.template = BAD
        self._sim.fleet.start_refresh()

    def roll_back(self) -> None:
        self._sim.tell("--- the operator rolls back")
        self._sim.fleet.template = ROLLED_BACK
        self._sim.fleet.cancel_refresh()

    def finish_rollback(self) -> None:
        """Wait as Terraform does, and then let the next refresh replace all instances."""
        sim, fleet = self._sim, self._sim.fleet
        self._require(sim.run(TERRAFORM_SECONDS, lambda: not fleet.is_cancelling), HANGS)
        fleet.start_refresh()
        seconds = TERRAFORM_SECONDS * len(fleet.outdated) + 1
        self._require(sim.run(seconds, lambda: {machine.template for machine in fleet.in_group()} == {ROLLED_BACK}), HANGS)
        self._require(sim.ledger.last_created_generation == 1, COSTS_THE_QUORUM)

    def list_canaries(self) -> list[Node]:
        return [node for node in self._sim.living() if (node.machine.template, node.machine.lifecycle) == (BAD, "Pending:Wait")]

    def votes(self, machine: Machine) -> bool:
        leader = self._sim.leader()
        return leader is not None and any(voter.address == machine.address for voter in leader.committed.voters)

    def _spoil(self, node: Node) -> None:
        if node.machine.template != BAD:
            return
        if self._defect == SMALL_HEAP:
            node.world = node.world._replace(heaps=SmallHeap(node))
        elif self._defect == NO_SESSIONS:
            self._sim.refusing_sessions.add(node.address)
        else:
            node.unreachable.add(S3)
            node.world = node.world._replace(server=LinkWithoutRecord(node))

    def _require(self, holds: bool, violation: str) -> None:
        if not holds and not self._sim.over:
            messages = "".join(f"\n    {node.id} ({node.machine.lifecycle}): {node.said}" for node in self._sim.living())
            self._sim.ledger.broken(f"{violation}:{messages}")

    def _judge_end_of_launch(self, machine: Machine, is_abandoned: bool) -> None:
        fleet = self._sim.fleet
        if is_abandoned:
            self._require(machine.state == "terminated" or not self.votes(machine), ABANDONS_A_VOTE)
        elif machine.template == BAD:
            # The node can only go by the facts of its cycle, which the schedule may have held up.
            planned = self._sim.nodes[machine.id].planned
            assert planned is not None and planned.observation is not None
            group = planned.observation.group
            assert isinstance(group, Group)
            size = sum(instance.lifecycle.startswith(("Pending", "InService")) for instance in group.instances.values())
            has_forerunner = any((other.template, other.lifecycle) == (BAD, "InService") for other in group.instances.values())
            takes_no_place = fleet.template == ROLLED_BACK and (size <= group.desired or has_forerunner)
            self._require(takes_no_place, REPLACES_THE_OTHERS)

    # --- the events

    def _find_victim(self, random: Random, among: list[Node]) -> Node | None:
        """Return one of these nodes that the ensemble can spare. A sound member must go on serving, to be compared with."""
        sim, leader = self._sim, self._sim.leader()
        if leader is None or len(leader.views) > 1 or any(node.fiber.busy for node in sim.living()):
            return None
        serving = [node for node in sim.living() if (process := node.process()) and sim.ensemble.mode(process) is not Mode.NONE]

        def can_be_spared(victim: Node) -> bool:
            others = [node.machine for node in serving if node is not victim]
            has_sound_member = any(other.template != BAD and other.lifecycle == "InService" for other in others)
            return has_sound_member and 2 * sum(map(self.votes, others)) > len(leader.committed.voters)

        victims = list(filter(can_be_spared, among))
        return random.choice(victims) if victims else None

    def terminate_instance(self, random: Random) -> None:
        if node := self._find_victim(random, self._sim.living()):
            self._sim.fleet.terminate(node.machine)

    def fail_host(self, random: Random) -> None:
        if node := self._find_victim(random, self._sim.living()):
            self._sim.fail_host(node)

    def reboot_leader(self, random: Random) -> None:
        leader = self._sim.leader()
        if leader and (node := self._find_victim(random, [self._sim.nodes[leader.name]])):
            self._sim.power_cut(node, random.uniform(2, 20))

    def hide_metrics_and_reboot(self, random: Random) -> None:
        held = [node for node in self.list_canaries() if "but the members need" in node.said]
        for node in held:
            node.tell("it cannot read the metrics any more")
            node.unreachable.add(LOGS)
        if victim := self._find_victim(random, held):
            self._sim.power_cut(victim, random.uniform(2, 8))

    def scale(self, random: Random) -> None:
        self._sim.scale(random.choice((1, 2, 3, 3, 5)))


def play(sim: Simulation, seed: int, left_out: frozenset[str] = frozenset()) -> None:
    random = Random(f"bad change {seed}")
    change = BadChange(sim, random.choice((SMALL_HEAP, NO_SESSIONS, *DEFECTS)))
    sim.fleet.termination_hook_after_abandon = random.random() < 0.5
    sim.quick_checks = True
    sim.scale(random.choice((1, 2, 3, 3, 3, 5)))
    sim.run(TERRAFORM_SECONDS, sim.settled)
    odds = {what: random.choice((0.0, 0.0, 0.003)) for what in ("pause", "kill", "throttle", "lost answer")}
    sim.odds = FaultOdds(sim.random, {what: 0.0 if what in left_out else chance for what, chance in odds.items()})
    change.apply()
    events = (change.terminate_instance, change.fail_host, change.reboot_leader, change.hide_metrics_and_reboot, change.scale)
    steps = [(f"event {number}", random.choice(events)) for number in range(MAX_EVENTS)]
    steps.insert(random.randint(2, MAX_EVENTS), ("rollback", lambda random: change.roll_back()))
    for name, step in steps:
        sim.run(random.choice((0.5, 4.0, 20.0, 40.0)))
        if name not in left_out:
            # Each event has its own random numbers, so it stays the same when another event is left out.
            step(Random(f"bad change {seed} {name}"))
    change.finish_rollback()
