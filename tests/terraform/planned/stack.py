"""The real loop in the simulation, in a group that follows the lab's rules for zones, and with a hosted zone."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from tests.lab.autoscaling_zones import emptiest_zones, fullest_zones, is_unbalanced
from tests.lab.sim.aws import Machine
from tests.lab.sim.director import Director
from tests.lab.sim.node import Node
from tests.lab.sim.simulation import Simulation
from zkboot.errors import UnknownFact
from zkboot.model import Group
from zkboot.policy import dns_names
from zkboot.world import DnsRecords

DNS_NAME = "zk.orders.internal"
SETTLE_TIMEOUT_SECONDS = 900.0  # simulated seconds


class HostedZone(DnsRecords):
    def __init__(self) -> None:
        self.records: set[dns_names.RecordSet] = set()
        self.refuses: set[str] = set()  # "read", "write"

    def update_records(self, serving_addresses: dict[int, str], member_ids: frozenset[int], lending, *_) -> str:
        self._ask("read")
        edit = dns_names.plan_dns_changes(DNS_NAME, serving_addresses, member_ids, self.records, lending)
        if edit.write or edit.delete:
            self._ask("write")
        replaced = {one[:2] for one in (*edit.write, *edit.delete)}
        self.records = {one for one in self.records if one[:2] not in replaced} | set(edit.write)
        return ""

    def resolves_to(self, address: str) -> bool:
        self._ask("read")
        return address in self.addresses

    @property
    def addresses(self) -> set[str]:
        return {address for one in self.records for address in one.addresses}

    def _ask(self, what: str) -> None:
        if what in self.refuses:
            raise UnknownFact(f"Route 53 refuses to {what}")


class SimulatedStack:
    """Auto Scaling with a refresh and rebalancing. The seed breaks every tie, without regard to the members."""

    def __init__(self, sim: Simulation) -> None:
        self.sim, self.directed, self.hosted = sim, Director(sim), HostedZone()
        self.zones = {"a", "b", "c"}
        self.full: set[str] = set()  # zones without capacity
        self.rebalances = True
        self.outdated: set[str] = set()
        self.watch: Callable[[], None] = lambda: None  # called at each tick
        fleet = sim.fleet
        work, describe = fleet.work, fleet.describe

        def in_three_zones(me: str, instance_ids: frozenset[str]) -> Group:
            return describe(me, instance_ids)._replace(zone_count=3, desired=self.desired)

        def steered() -> None:
            fleet.desired = self.desired + self._surplus()
            work()
            self.watch()

        self.desired = 0
        vars(fleet).update(work=steered, describe=in_three_zones, choose=self._victim)
        sim.arrived = self._arrived

    def staying(self) -> list[Machine]:
        return [one for one in self.sim.fleet.in_group() if not one.lifecycle.startswith("Terminating")]

    def _surplus(self) -> bool:
        serving = [one for one in self.staying() if one.lifecycle == "InService"]
        zones = [one.zone for one in serving]
        if len(serving) != self.desired:
            return False
        if self.outdated & {one.id for one in serving}:
            return True
        return self.rebalances and is_unbalanced(zones, self.zones - self.full)

    def _arrived(self, node: Node) -> None:
        others = [one.zone for one in self.staying() if one is not node.machine]
        node.machine.zone = self.sim.random.choice(emptiest_zones(others, self.zones - self.full))
        node.world = node.world._replace(dns=self.hosted)

    def _victim(self, staying: list[Machine]) -> Machine:
        going = [one for one in staying if one.id in self.outdated] or staying
        zones = fullest_zones([one.zone for one in staying], [one.zone for one in going])
        return self.sim.random.choice([one for one in going if one.zone in zones])

    def scale(self, desired: int) -> None:
        self.desired = desired
        self.settle()

    def begin_refresh(self) -> None:
        self.outdated = {one.id for one in self.staying()}

    def settle(self) -> None:
        self.sim.run(1.0)
        self.directed.wait(lambda: not self._surplus() and self.sim.settled(), "the group is at rest", SETTLE_TIMEOUT_SECONDS)
        self.sim.run(30.0)  # what the leader still changes
        self.sim.settle()

    def voters(self) -> list[Machine]:
        leader = self.sim.leader()
        assert leader is not None
        addresses = {voter.address for voter in leader.committed.voters}
        return [one for one in self.sim.fleet.in_group() if one.address in addresses]

    def voters_zones(self) -> str:
        return "".join(sorted(one.zone for one in self.voters()))


@contextmanager
def open_simulated_stack(seed: int, dns: bool = False) -> Iterator[SimulatedStack]:
    sim = Simulation(seed)
    if dns:
        sim.settings = sim.settings._replace(dns=sim.settings.dns._replace(name=DNS_NAME))
    try:
        yield SimulatedStack(sim)
    finally:
        sim.close()
