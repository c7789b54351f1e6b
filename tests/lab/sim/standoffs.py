"""A standoff: a whole ensemble meets faults that last, and no operator helps until the judge of waiting has seen the outcome.

The other schedules repair each fault after a while, so they cannot tell whether a wait would have ended by itself.
"""

from collections.abc import Callable
from random import Random

from tests.lab.sim import backups, streams
from tests.lab.sim.aws import S3, SERVICES
from tests.lab.sim.hasty_operator import HastyOperator
from tests.lab.sim.ledger import CLUSTER
from tests.lab.sim.node import Node
from tests.lab.sim.simulation import Simulation
from tests.lab.sim.waiting_judge import WaitingJudge
from zkboot.loop import pause
from zkboot.loop.cycle import CycleResult
from zkboot.operator import forced_recovery

STANDOFF, EARLIER_GENERATION = "standoff", "earlier generation"
MAX_OBSTACLES = 2
PARTS = (STANDOFF, EARLIER_GENERATION, *(f"obstacle {number}" for number in range(MAX_OBSTACLES)))
STANDOFF_SHARE = 0.1
WARM_UP_SECONDS = 60.0
HOOK_SECONDS = 80.0  # as in AWS, longer than the members need to find that they must keep a host
PROCESSES = ("Launch", "Terminate", "HealthCheck", "ReplaceUnhealthy")


def is_drawn(seed: int) -> bool:
    return Random(f"has standoff {seed}").random() < STANDOFF_SHARE


def draw_settings(seed: int) -> dict[str, str]:
    """Return the settings of a cluster without a stream, with a stream, or with a copy bucket too."""
    layouts: tuple[dict[str, str], ...] = ({"backup.stream": "off"}, {}, {"backup.copy_bucket": "copy"})
    return Random(f"standoff settings {seed}").choice(layouts) | {"timing.bootstrap_timeout": "60"}


class Standoff:
    """One blow that may take the quorum, and up to two obstacles to a recovery, before or after the blow."""

    def __init__(self, sim: Simulation, operator: HastyOperator, seed: int, left_out: frozenset[str] = frozenset()) -> None:
        self._sim, self._seed, self._left_out = sim, seed, left_out
        self._random = Random(f"standoff faults {seed}")
        operator.stop_obeying()
        self._judge = WaitingJudge(sim, operator)

    def play(self) -> None:
        sim, random = self._sim, self._random
        self._start_cluster()
        if random.random() < 0.15 and EARLIER_GENERATION not in self._left_out:
            self._replace_generation(Random(f"standoff generation {self._seed}"))
        sim.require_lossless(random.random() < 0.3)
        blows = (*[self._fail_hosts] * 5, self._strike_majority, self._strike_majority, self._cut_off, self._reboot_all)
        obstacles = (self._pause, self._type_command, self._suspend, self._deny_services, self._spoil_launches, self._close_ports)
        events = [("blow", random.choice(blows))]
        for number in range(random.choice((0, 1, 1, 1, MAX_OBSTACLES))):
            events.insert(random.randint(0, len(events)), (f"obstacle {number}", random.choice(obstacles)))
        for position, (name, event) in enumerate(events):
            sim.run(random.choice((0.0, 3.0, 20.0, 50.0)) if position else 0.0)
            if name not in self._left_out and self._list_running():
                # Each event has its own random numbers, so it stays the same when another event is left out.
                event(Random(f"standoff {self._seed} {name}"))
                self._judge.note_fault()
        self._judge.wait_and_judge()
        self._remove_obstacles()

    def _start_cluster(self) -> None:
        sim, random = self._sim, self._random
        sim.fleet.hook_timeout, sim.fleet.marks_late = HOOK_SECONDS, random.random() < 0.3
        sim.quick_checks = True
        if sim.settings.backup.copy_bucket:
            sim.backups.copy = backups.BackupBucket(lambda: sim.now)
            streams.schedule_shipping(sim, Random(f"copy {self._seed}"), sim.backups.copy)
        if sim.settings.backup.stream != "off":
            streams.schedule_shipping(sim, Random(f"stream {self._seed}"))
        sim.scale(random.choice((1, 3, 3, 3, 3, 5)))
        sim.run(WARM_UP_SECONDS, sim.settled)
        backups.allow_auto_restore(sim)
        if random.random() < 0.85 and (leader := sim.leader()):
            sim.backups.make(sim.nodes[leader.name])
        sim.backups.objects.refuses_segments = random.random() < 0.15
        sim.run(random.uniform(3, 12))

    def _replace_generation(self, random: Random) -> None:
        """Terminate a majority. A survivor that loses S3 when the next generation begins is left behind with the old data."""
        sim = self._sim
        for node in self._choose_majority(random):
            sim.fleet.terminate(node.machine)
        sim.run(WARM_UP_SECONDS, lambda: not sim.created())
        for node in self._list_running():
            if node.files.log and sim.ledger.record and node.id != sim.ledger.record.seed:
                self._deny(node, S3)
        sim.run(WARM_UP_SECONDS / 2, sim.settled)

    def _remove_obstacles(self) -> None:
        sim = self._sim
        sim.fleet.suspended.clear()
        sim.fleet.marks_late = sim.backups.objects.refuses_segments = False
        sim.bucket.delete(pause.pause_key(CLUSTER))
        for node in sim.living():
            node.unreachable.clear()
            sim.fleet.start(node.machine)
            if node.machine.state == "running":
                sim.repair_host(node)

    def _list_running(self) -> list[Node]:
        return [node for node in self._sim.living() if node.up]

    def _choose_majority(self, random: Random) -> list[Node]:
        nodes = self._list_running()
        return random.sample(nodes, random.choice((len(nodes) // 2 + 1, len(nodes) // 2 + 1, len(nodes))))

    # --- the blows

    def _fail_hosts(self, random: Random) -> None:
        self._strike_majority(random, (self._sim.fail_host,))

    def _strike_majority(self, random: Random, fates: tuple[Callable[[Node], None], ...] = ()) -> None:
        sim, struck = self._sim, self._choose_majority(random)
        islands = sim.islands
        sim.part(*struck)  # so that they have writes which the others lack
        sim.run(random.choice((0.0, 2.0)))
        sim.islands = islands
        for node in struck:
            random.choice(fates or (sim.fail_host, self._hang, self._stop, self._terminate))(node)

    def _hang(self, node: Node) -> None:
        node.tell("it hangs, and passes EC2's status checks")
        self._sim.power_off(node)

    def _stop(self, node: Node) -> None:
        node.tell("it is stopped")
        self._sim.fleet.stop(node.machine)

    def _terminate(self, node: Node) -> None:
        self._sim.fleet.terminate(node.machine)

    def _cut_off(self, random: Random) -> None:
        """Cut one member off from the others, or each member, or the replacement of a member."""
        sim, nodes = self._sim, self._list_running()
        node, whom = random.choice(nodes), random.choice(("one", "one", "each", "replacement", "replacement"))
        if whom == "replacement":
            sim.arrived = self._isolate
            random.choice((self._terminate, sim.fail_host))(node)
        for isolated in {"one": [node], "each": nodes}.get(whom, []):
            self._isolate(isolated)

    def _isolate(self, node: Node) -> None:
        node.tell("it reaches no member")
        self._sim.islands[node.address] = len(self._sim.islands) + 2
        self._judge.note_fault()

    def _reboot_all(self, random: Random) -> None:
        for node in self._list_running():
            self._sim.power_cut(node, random.uniform(2, 8))

    # --- the obstacles

    def _pause(self, random: Random) -> None:
        if nodes := [node for node in self._list_running() if node.reaches(S3)]:
            self._sim.tell("--- an operator types `pause`")
            pause.begin_pause(nodes[0].world, CLUSTER, 86_400)

    def _type_command(self, random: Random) -> None:
        """Type a command that waits for every member. It gives up or is interrupted, and its intent stays in the record."""
        sim, node = self._sim, random.choice(self._list_running())
        command = random.choice(("reseed", "restore") if sim.backups.made else ("reseed",))
        source = sim.backups.prefix + sim.backups.made[-1].about.name if command == "restore" else ""

        def publish(result: CycleResult) -> None:
            node.last, node.last_at = result, sim.now
            sim.cycle_ended(node, result)

        def interrupt() -> None:
            if node.commanded:
                sim.interrupt(node)
                self._judge.note_fault()

        sim.command(
            node, command, lambda: forced_recovery.start_new_generation(node.world, node.settings, publish, command, True, source)
        )
        sim.after(random.choice((10.0, 10.0, 70.0)), interrupt)
        sim.run(2.0)
        if random.random() < 0.3:
            self._pause(random)

    def _suspend(self, random: Random) -> None:
        self._sim.fleet.suspended |= set(random.sample(PROCESSES, random.choice((1, 1, len(PROCESSES)))))
        self._sim.tell(f"--- suspended: {', '.join(sorted(self._sim.fleet.suspended))}")

    def _deny_services(self, random: Random) -> None:
        self._deny(random.choice(self._list_running()), *random.sample(SERVICES, random.choice((1, 1, 2))))

    def _deny(self, node: Node, *services: str) -> None:
        node.tell(f"it does not reach {', '.join(services)}")
        node.unreachable |= set(services)
        self._judge.note_fault()

    def _spoil_launches(self, random: Random) -> None:
        """Let each new instance reach no member, or only some of AWS, or nothing of it."""
        services = random.choice(((), SERVICES, *((service,) for service in SERVICES)))
        self._sim.arrived = (lambda node: self._deny(node, *services)) if services else self._isolate

    def _close_ports(self, random: Random) -> None:
        """Close the ports of all present members. That shows only at the next election."""
        self._sim.tell("--- the members' ports are closed")
        self._sim.ensemble.closed |= {node.address for node in self._sim.living()}
