"""The faults of a random schedule. They have their own `random`, separate from the simulation's."""

import random
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from tests.lab.sim import streams
from tests.lab.sim.node import Node
from tests.lab.sim.simulation import Simulation
from zkboot.loop import cycle_commands
from zkboot.loop.cycle import log_nothing
from zkboot.migrate import adopt
from zkboot.operator import forced_recovery, rolling_restart
from zkboot.record import json_format
from zkboot.stream.search import NoBackupBeforeRestorePoint
from zkboot.tls.tls_stages import STAGE_BY_TLS_SETTING

NEWER_SCHEMA = json_format.SCHEMA_WITH_TLS + 1  # the older of two versions does not understand this schema


class Faults:
    """The faults of one schedule."""

    def __init__(self, sim: Simulation, seed: int) -> None:
        self.sim, self.seed = sim, seed
        self.random = random.Random(f"chaos {seed}")
        self.two_versions = self.late_disks = self.orderly = self.gray = self.dead_hosts = False
        self.port_probes = True
        self.swapped_volumes = 0  # so many volumes have yet to come back, each with a power cut
        self.hangs: random.Random | None = None  # some failed hosts hang when they are stopped or terminated
        self.wishes: random.Random | None = None  # each new instance has another setting zookeeper.tls

    @property
    def kinds(self) -> dict[Callable[[], object], int]:
        """The kinds of faults, each with its weight."""
        return {
            self.power_cut: 6,
            self.stop: 2,
            self.wipe: 3,
            self.unmount: 1,
            self.terminate: 12 if self.orderly else 4,
            self.part: 2,
            self.cut_off_from_aws: 2,
            self.resize: 4,
            self.damage: 1,
            self.damage_unseen: 1,
            self.tear: 1,
            self.swap: 2,
            self.operator: 2,
            self.lag: 2,
            self.jump: 1,
            self.stop_instances: 6 if self.orderly else 0,
            self.half_dead: 12 if self.gray else 0,
            self.upgrade: 3 if self.two_versions else 0,
            self.fail_hosts: 25 if self.dead_hosts else 0,
        }

    def strike(self, few: bool) -> None:
        """Cause one fault. With `few`, choose only among the faults that take a quorum away."""
        if few and not self.dead_hosts:
            self.random.choice((self.power_cut, self.power_cut, self.swap, self.wipe))()
        else:
            self.random.choices(list(self.kinds), list(self.kinds.values()))[0]()

    def some(self) -> list[Node]:
        nodes = self.sim.living()
        most = self.random.choice((max(1, (len(nodes) - 1) // 2), len(nodes)))
        return self.random.sample(nodes, self.random.randint(1, most)) if nodes else []

    def random_duration(self) -> float:
        return self.random.choice((1.0, 8.0, 30.0))

    def end_after_random_duration(self, end: Callable[[], None]) -> None:
        self.sim.after(self.random_duration(), end)

    def mixed(self, node: Node) -> None:
        """Prepare a new instance. Its zkboot may have another version, and its disk may be mounted late."""
        node.ports.enabled = self.port_probes
        if self.wishes:
            node.wish = self.wishes.choice(("", *STAGE_BY_TLS_SETTING))
        draw = self.sim.random.random()
        if draw < 0.5:
            self.newer(node)
        if self.late_disks and draw * 2 % 1 < 0.3:
            node.tell("its data volume is not mounted yet")
            node.files.mounted = False
            self.sim.after(2.0 + 20 * draw, partial(setattr, node.files, "mounted", True))

    def upgrade(self) -> None:
        """Give some nodes the newer zkboot."""
        for node in self.some():
            self.newer(node)

    def newer(self, node: Node) -> None:
        """Give that node the newer zkboot from now on, if the schedule has two versions."""
        if self.two_versions and node.schema != NEWER_SCHEMA:
            node.schema = NEWER_SCHEMA
            node.tell("its zkboot is the newer one from now on")

    def power_cut(self) -> list[Node]:
        nodes = self.some()
        for node in nodes:
            self.sim.power_cut(node, self.random_duration())
        return nodes

    def stop(self) -> None:
        for node in self.some():
            node.tell("its server is killed")
            self.sim.ensemble.end(node.address, silent=False)

    def wipe(self) -> None:
        for node in self.power_cut():
            if self.random.random() < 0.6:
                node.wipe()

    def swap(self) -> None:
        """Attach a wrong, empty volume for a while."""
        for node in self.power_cut():
            held = node.take_volume()
            self.swapped_volumes += 1
            self.sim.after(self.random.choice((8.0, 30.0, 45.0)), partial(self.swap_back, node, held))

    def swap_back(self, node: Node, held: dict[str, object]) -> None:
        self.swapped_volumes -= 1
        if node.gone:
            return
        self.sim.power_off(node)
        node.give_back_volume(held)
        self.sim.after(1.0, partial(self.sim.boot, node))

    def damage(self) -> None:
        for node in self.power_cut():
            if self.random.random() < 0.6 and node.files.log is not None:
                node.tell("its data is damaged")
                node.files.damaged = True

    def damage_unseen(self) -> None:
        """Damage data while the server runs. The server goes on from memory."""
        for node in self.some():
            if node.process() is not None and node.files.log is not None:
                node.tell("its data is damaged while its server runs")
                node.files.damaged = True

    def tear(self) -> None:
        """Tear logs, as a full disk does while servers go on."""
        for node in self.some():
            if node.process() is not None and node.files.log is not None and not node.files.damaged:
                node.tell("its log is torn while its server runs")
                node.files.damaged = node.files.torn = True

    def unmount(self) -> None:
        for node in self.power_cut():
            node.tell("its data volume is not mounted")
            node.files.mounted = False
            self.end_after_random_duration(partial(setattr, node.files, "mounted", True))

    def terminate(self) -> None:
        for node in self.some():
            self.sim.fleet.terminate(node.machine)

    def fail_hosts(self) -> None:
        """Let some hosts fail, most of them for good. A rolling replacement may begin at the same time."""
        for node in self.some():
            self.sim.fail_host(node)
            node.machine.hangs = self.hangs is not None and self.hangs.random() < 0.2
            if self.random.random() < 0.3:
                self.sim.after(self.random.uniform(5, 120), partial(self.sim.repair_host, node))
        if self.random.random() < 0.2:
            self.sim.fleet.outdated = set(self.sim.nodes)
        self.sim.run(self.random.choice((0.0, 0.0, 45.0, 90.0)))

    def stop_instances(self) -> None:
        for node in self.some():
            self.sim.stop_instance(node, self.random_duration())

    def rolling_restart(self, own: random.Random) -> None:
        """Type `zkboot restart`, and let it come some way. If TLS changes in this schedule, all get the same setting."""
        if not (nodes := self.sim.living()):
            return
        typing, wish = own.choice(nodes), own.choice(list(STAGE_BY_TLS_SETTING))
        for node in nodes if self.wishes else ():
            node.wish = wish
        self.sim.command(
            typing, "restart", lambda: rolling_restart.begin_rolling_restart(typing.world, typing.settings, lambda effect: None)
        )
        self.sim.run(own.uniform(0, 10))

    def close_ports(self, own: random.Random) -> None:
        """Close a member's quorum and election ports for a while, at any moment of a rolling restart or before it."""
        self.sim.run(own.choice((0.0, 40.0, 40.0)), self.sim.settled)  # only a whole ensemble restarts
        if not (nodes := self.sim.living()):
            return
        node, closed = own.choice(nodes), self.sim.ensemble.closed
        restarts_first = own.random() < 0.7
        if restarts_first:
            if own.random() < 0.7:  # otherwise the member has mostly restarted before any voter finds the closed ports
                node.tell("AWS does not answer")
                node.aws = False
                self.sim.after(20.0, partial(setattr, node, "aws", True))
            self.rolling_restart(own)
        node.tell("its ports are closed")
        closed.add(node.address)
        self.sim.after(own.choice((8.0, 45.0, 90.0)), partial(closed.discard, node.address))
        self.sim.run(own.uniform(0, 30))
        if not restarts_first:
            self.rolling_restart(own)

    def half_dead(self) -> None:
        for node in self.some():
            if process := node.process():
                process.gray = self.random.choice(("stuck", "stuck", "unflushed", "deaf"))
                node.tell(f"its server is {process.gray}")

    def part(self) -> None:
        self.sim.part(*self.some())
        self.end_after_random_duration(self.sim.islands.clear)

    def cut_off_from_aws(self) -> None:
        for node in self.some():
            node.tell("AWS does not answer")
            node.aws = False
            self.end_after_random_duration(partial(setattr, node, "aws", True))

    def resize(self) -> None:
        self.sim.scale(self.random.choice((1, 2, 3, 4, 5, 7, 0)))

    def lag(self) -> None:
        """Let EC2 answer from an outdated replica, as old as EC2's eventual consistency allows."""
        self.sim.tell("--- EC2's answers are of a while ago")
        seconds = {node.id: self.random.choice((0.0, 4.0, 12.0)) for node in self.sim.living()}
        self.sim.fleet.lag = lambda me: seconds.get(me, 0.0)
        self.end_after_random_duration(self.end_ec2_lag)

    def end_ec2_lag(self) -> None:
        self.sim.fleet.lag = lambda me: 0.0

    def jump(self) -> None:
        """Set a node's clock to another time."""
        for node in self.some():
            node.skew = self.random.choice((-86_400.0, -30.0, 30.0, 86_400.0))
            node.tell(f"its clock jumps by {node.skew:.0f} s")

    def abort(self, node: Node) -> None:
        self.sim.command(node, "abort", lambda: forced_recovery.abort_intent(node.world, node.settings))

    def leave(self, node: Node) -> None:
        """Type `leave` on the node.

        If the command still waits for a cycle when the faults are over, the operator gives up, because it would wait for ever.
        """
        leave = partial(cycle_commands.leave_and_stop, node.world, node.settings, log_nothing)
        self.sim.command(node, "leave", lambda: leave() if self.sim.odds else "given up")
        self.end_after_random_duration(partial(self.sim.interrupt, node))

    def operator(self) -> None:
        """Let an operator type a command on some node, at any moment."""
        nodes = [n for n in self.sim.living() if n.up]
        if not nodes:
            return
        node, live = self.random.choice(nodes), self.random.choice((False, True))
        command = self.random.choice(("reseed", "reseed", "create", "abort", "adopt", "restore", "leave"))
        if command == "abort":
            self.abort(node)
            return
        if command == "leave":
            self.leave(node)
            return
        if command == "adopt":
            through = self.random.choice(nodes).address
            typed = partial(adopt.adopt_live_member, node.world, node.settings, log_nothing, through)
            self.sim.command(node, f"adopt --through {through}", typed)
            return
        backups, source = self.sim.backups.made, ""
        if command == "restore":
            if not backups:
                return
            source = self.sim.backups.prefix + self.random.choice(backups).about.name
            record, arrived = self.sim.ledger.record, self.sim.backups.stream.arrived
            if arrived and record is not None and self.random.random() < 0.7:
                with suppress(NoBackupBeforeRestorePoint):
                    source = streams.restore_before(self.sim, self.random.choice(list(arrived)), record.cluster_id)
        self.sim.command(
            node,
            f"{command}{f' {source}' if source else ''}{' --replace-live' if live else ''}",
            lambda: forced_recovery.start_new_generation(node.world, node.settings, log_nothing, command, live, source),
        )
        if self.random.random() < 0.3:
            self.end_after_random_duration(partial(self.sim.interrupt, node))
