"""One random schedule.

A group of some size meets faults for a while. Then comes a quiet time in which all nodes must recover by themselves.
In some schedules, a standoff takes the place of the passing faults (`standoffs.py`), and in some a bad change and
its rollback do (`bad_changes.py`). At the end, all members are terminated in order (`last_termination.py`).
"""

import math
import random
from collections.abc import Iterator
from typing import NamedTuple

from tests.lab.sim import backups, bad_changes, last_termination, side_events, standoffs, streams
from tests.lab.sim.advice_judge import NOTICE_SECONDS
from tests.lab.sim.backup_timers import BackupTimers
from tests.lab.sim.engine import FaultOdds
from tests.lab.sim.faults import Faults
from tests.lab.sim.hasty_operator import HASTY_OPERATOR, LONG_OUTAGE, HastyOperator
from tests.lab.sim.node import Node
from tests.lab.sim.printed_steps import parse_steps
from tests.lab.sim.simulation import SHUTDOWN_SECONDS, Simulation
from zkboot.model import BackupSummary
from zkboot.policy.dead_hosts import KEPT_FOR_LAST_WRITES

MAX_WARM_UP_SECONDS = 40.0  # longest time in seconds before the first fault, unless it happens at once
TICK_SECONDS = 0.5  # seconds; half of it costs a quarter more time and finds no more
RECOVERY_TIMEOUT_SECONDS = 420.0  # seconds of quiet until all nodes must be well
ODDS = {
    "pause": (0.0, 0.01, 0.05),
    "kill": (0.0, 0.0, 0.01),
    "power": (0.0, 0.0, 0.003),
    "throttle": (0.0, 0.0, 0.02),
    "lost answer": (0.0, 0.02, 0.1),
    "late write": (0.0, 0.0, 0.02),
    "stale": (0.0, 0.0, 0.2),
    "dies joining": (0.0, 0.0, 0.2),
    "cut at commit": (0.0, 0.0, 0.2),
    "lost rename": (0.0, 0.0, 0.8),
}
MAX_FAULTS = 8
BACKUPS_ONE_IN = 3  # one in so many schedules has backups, and each other of these has a stream too
TLS_CHANGE_ONE_IN = 4  # in one of so many schedules, the operator changes the setting zookeeper.tls at any time
NEW_IMAGES_ONE_IN = 7  # in one of so many schedules, the image changes again and again, so that there are canaries
GRACEFUL_SHUTDOWN_ONE_IN = 5  # in one of so many schedules, EC2 shuts instances down in order before it stops or terminates them
GRAY_FAILURES_ONE_IN = 11  # in one of so many schedules, servers get half dead, and members soon ask for their replacement
ROLLING_RESTARTS_ONE_IN = 13  # in one of so many schedules, a rolling restart begins before each fault
DEAD_HOSTS_ONE_IN = 17  # in one of so many schedules, hosts fail while EC2 still calls their instances running
REQUIRE_LOSSLESS_SHARE = 0.5  # the share of schedules with the default of ensemble.require_lossless; the others turn it off
CLOSED_PORTS_SHARE = 0.15  # the share of schedules in which a member's ports close before each fault
FORGETFUL_EC2_SHARE = 0.3  # the share of schedules in which EC2 soon forgets terminated instances
QUICK_CHECKS_SHARE = 0.5  # the share of schedules with quick checks; the others have more full checks, and so more races
REQUIRE_LOSSLESS = "require lossless"  # the name of this part
BACKUP_TIMERS = "backup timers"  # without this part, zkboot's own backups and shippers begin only when the group has healed
BACKUP_TIMERS_SHARE = 0.85  # the other schedules meet their faults without a backup, or only with an operator's
SIDE_EVENT_SHARES = (0.15, 0.5)  # the chance of a side event before each fault, and before the last termination
# The tests that name a seed leave these parts out, unless they are about them.
NOT_IN_PINNED_SEEDS = frozenset({BACKUP_TIMERS, *side_events.PARTS})
PARTS = (
    *(f"fault {number}" for number in range(MAX_FAULTS)),
    *ODDS,
    "restarts",
    "dropped",
    "slow",
    "slow ends",
    "unknown to EC2",
    "forgetful EC2",
    "reused addresses",
    "two versions",
    "late disks",
    "backups",
    "stream",
    "tls",
    "new images",
    "orderly ends",
    "gray",
    "dead hosts",
    "late marks",
    "hung hosts",
    LONG_OUTAGE,
    HASTY_OPERATOR,
    REQUIRE_LOSSLESS,
    "quick checks",
    "closed ports",
    "port probes",
    BACKUP_TIMERS,
    *side_events.PARTS,
    *standoffs.PARTS,
    *bad_changes.PARTS,
    last_termination.LAST_TERMINATION,
)


class Outcome(NamedTuple):
    """The result of a schedule."""

    seed: int
    found: tuple[str, ...]
    halted: bool
    seconds: float
    acknowledged: int
    excused: int
    generations: int
    story: tuple[str, ...]

    def shown(self, loss: str) -> str:
        """Return the first violation that contains this text, or "" if there is none."""
        return next((text for text in self.found if loss in text), "")


class Schedule:
    """The schedule of a seed, without the `parts` that are left out."""

    def __init__(self, sim: Simulation, operator: HastyOperator, seed: int, left_out: frozenset[str]) -> None:
        self.sim, self.operator, self.seed, self.left_out = sim, operator, seed, left_out
        self.faults = Faults(sim, seed)
        self._timers = BackupTimers(sim, seed)
        self._is_operator_there = True

    def start_backup_timers(self) -> None:
        if random.Random(f"timers {self.seed}").random() < BACKUP_TIMERS_SHARE and BACKUP_TIMERS not in self.left_out:
            self._timers.start()

    def play(self) -> None:
        # These strings are part of each seed. Other strings would give other schedules.
        sim, choice = self.sim, random.Random(f"chaos {self.seed}").choice
        sim.scale(choice((1, 2, 3, 3, 3, 5)))
        odds = {what: choice(odds) for what, odds in ODDS.items()}
        sim.odds = FaultOdds(sim.random, {what: 0.0 if what in self.left_out else chance for what, chance in odds.items()})
        dropped, slow, unknown, reused = choice((0.0, 0.0, 0.02, 0.1)), choice((0.0, 2.0, 8.0)), choice((0, 12)), choice((0, 1))
        sim.ensemble.drop = 0.0 if "dropped" in self.left_out else dropped
        sim.ensemble.slow = 0.0 if "slow" in self.left_out else slow
        sim.fleet.choose = sim.random.choice
        sim.fleet.reuse = bool(reused) and "reused addresses" not in self.left_out
        if unknown and "unknown to EC2" not in self.left_out:
            sim.fleet.delay = lambda: sim.random.random() * unknown
        versions, late = choice((False, False, False, True)), choice((False, False, False, True))
        self.faults.two_versions = versions and "two versions" not in self.left_out
        self.faults.late_disks = late and "late disks" not in self.left_out
        ends = choice((0.0, 0.0, 60.0))
        if ends and "slow ends" not in self.left_out:
            sim.fleet.shuts_down = lambda: sim.random.random() * ends
        if random.Random(f"remembers {self.seed}").random() < FORGETFUL_EC2_SHARE and "forgetful EC2" not in self.left_out:
            sim.fleet.lists_terminated_seconds = 8.0
        sim.arrived = self.faults.mixed
        if self.seed % BACKUPS_ONE_IN == 0 and "backups" not in self.left_out:
            backups.schedule_backups(sim, random.Random(f"backups {self.seed}"))
            if self.seed % 2 and "stream" not in self.left_out:
                streams.schedule_shipping(sim, random.Random(f"stream {self.seed}"))
        self.start_backup_timers()
        if self.seed % TLS_CHANGE_ONE_IN == 0 and "tls" not in self.left_out:
            self.faults.wishes = random.Random(f"tls {self.seed}")
        sim.fleet.new_images = self.seed % NEW_IMAGES_ONE_IN == 1 and "new images" not in self.left_out
        if self.seed % GRACEFUL_SHUTDOWN_ONE_IN == 4 and "orderly ends" not in self.left_out:
            self.faults.orderly, sim.fleet.orderly = True, sim.shut_down
        if self.seed % GRAY_FAILURES_ONE_IN == 2 and "gray" not in self.left_out:
            self.faults.gray = True
            sim.settings = sim.settings._replace(ensemble=sim.settings.ensemble._replace(replace_after=15.0))
        self.faults.dead_hosts = self.seed % DEAD_HOSTS_ONE_IN == 10 and "dead hosts" not in self.left_out
        if self.faults.dead_hosts:
            hosts = random.Random(f"hosts {self.seed}")
            sim.fleet.marks_late = hosts.random() < 0.5 and "late marks" not in self.left_out
            self.faults.hangs = None if "hung hosts" in self.left_out else hosts
        has_default = random.Random(f"lossless {self.seed}").random() < REQUIRE_LOSSLESS_SHARE
        sim.require_lossless(has_default and REQUIRE_LOSSLESS not in self.left_out)
        sim.quick_checks = (
            random.Random(f"quick {self.seed}").random() < QUICK_CHECKS_SHARE and "quick checks" not in self.left_out
        )
        self.faults.port_probes = "port probes" not in self.left_out
        closes_ports = random.Random(f"ports {self.seed}").random() < CLOSED_PORTS_SHARE and "closed ports" not in self.left_out
        begun = choice(("nothing", "created", "whole", "whole"))
        if begun == "created":
            sim.run(MAX_WARM_UP_SECONDS, sim.created)
        elif begun == "whole":  # without faults until the group is whole, so that later findings come only from the faults
            held, sim.odds = sim.odds, None
            sim.run(MAX_WARM_UP_SECONDS, sim.settled)
            sim.odds = held
        few = choice((False, True))  # only faults that take a quorum away, again and again
        for number in range(choice((1, 2, 3, 4, 6, MAX_FAULTS))):
            # Each fault has its own random numbers, so it stays the same when another fault is left out.
            self.faults.random = random.Random(f"chaos {self.seed} {number}")
            seconds = self.faults.random.expovariate(1 / self.faults.random.choice((0.5, 4, 15)))
            if self.seed % ROLLING_RESTARTS_ONE_IN == 8 and "restarts" not in self.left_out:
                self.faults.rolling_restart(random.Random(f"restart {self.seed} {number}"))
            if closes_ports:
                self.faults.close_ports(random.Random(f"ports {self.seed} {number}"))
            self._meet_side_event(random.Random(f"side event {self.seed} {number}"), SIDE_EVENT_SHARES[0])
            if f"fault {number}" not in self.left_out:
                self.faults.strike(few)
            sim.run(seconds)

    def _meet_side_event(self, own: random.Random, share: float) -> None:
        name = own.choice(side_events.PARTS)
        if own.random() < share and name not in self.left_out:
            side_events.EVENTS[name](self.sim, own)

    def quiet(self) -> None:
        sim = self.sim
        sim.tell("--- quiet from here")
        sim.odds, sim.ensemble.drop = None, 0.0
        sim.fleet.delay = sim.fleet.shuts_down = lambda: 0.0
        sim.islands = {}
        sim.ensemble.closed.clear()
        sim.fleet.new_images = False
        sim.fleet.desired = sim.fleet.desired or 1
        self.faults.end_ec2_lag()
        sim.arrived = self.faults.newer
        sim.backups.has_random_backups &= not self._timers.are_started
        for node in sim.living():
            node.aws = node.files.mounted = True
            self.faults.newer(node)
            if node.machine.state not in ("stopping", "shutting-down"):  # a stopping instance starts again after its stop
                sim.boot(node)
        self.follow_operator_advice()

    def follow_operator_advice(self) -> None:
        """Do what zkboot's log lines ask of an operator.

        Interrupt a command that takes long. Cancel, on any node, a command that no longer has an owner. Let the group grow if a
        member waits for this. Accept a loss with the offered command, and give up dead hosts that have the last data.
        Force a termination that hangs. Bring back the host of a seed that Auto Scaling has never called unhealthy.
        Call silent members unhealthy if no stream shows a replacement that they do not serve.
        """
        if not self._is_operator_there:
            return
        for node in self.sim.living():
            self.sim.interrupt(node)
        record, up = self.sim.ledger.record, [n for n in self.sim.living() if n.up and not n.commanded]
        if record is not None and record.intent is not None and up:
            self.faults.abort(up[-1])
        elif halted := next((node for node in up if "ensemble.require_lossless forbids" in node.said), None):
            advice, halted.said = halted.said, ""  # if the backup turns out to be damaged, the next halt has other advice
            self.operator.take(parse_steps(advice)[0], halted)
        if any("as soon as the group has grown to three" in node.said for node in up):
            self.sim.scale(3)
        if any("no other data is known" in node.said or KEPT_FOR_LAST_WRITES in node.said for node in up):
            for node in self.sim.living():
                if node.machine.host_failed and node.machine.state == "running":
                    self.sim.fleet.terminate(node.machine)
        for node in self.sim.living():
            if node.machine.host_failed and any(f"--instance {node.id}` shows the progress" in other.said for other in up):
                self.sim.repair_host(node)
        if any(map(waits_without_stream, up)):
            for node in self.sim.living():
                node.machine.unhealthy |= node.machine.host_failed and node.machine.lifecycle == "InService"
        for machine in list(self.sim.fleet.machines.values()):
            if machine.state == "shutting-down" and machine.ended == math.inf:
                self.sim.fleet.terminate(machine, force=True)
        self.sim.after(7.0, self.follow_operator_advice)

    def end_in_order(self) -> None:
        """Terminate all members, if the manual promises that nothing is lost then: the stream is on, and the disks are sound."""
        sim = self.sim
        if sim.settings.backup.stream == "off" or last_termination.LAST_TERMINATION in self.left_out:
            return
        sim.backups.has_random_backups = False
        self._timers.start()
        # An instance that an earlier fault has terminated may still serve, and its end is not in order.
        sim.run(RECOVERY_TIMEOUT_SECONDS, lambda: all(node.machine.state != "shutting-down" for node in sim.living()))
        sim.run(RECOVERY_TIMEOUT_SECONDS, lambda: not self.faults.swapped_volumes and sim.settled())
        self._timers.make_up_for_missing_backup()
        if sim.settled() and not any(node.files.damaged for node in sim.living()):
            self._meet_side_event(random.Random(f"last side event {self.seed}"), SIDE_EVENT_SHARES[1])
            sim.run(SHUTDOWN_SECONDS)
            if not sim.run(RECOVERY_TIMEOUT_SECONDS, sim.settled):
                sim.ledger.broken("not well after the last side event")
        self._timers.wait_for_backup_after_gap()
        if sim.settled() and not any(node.files.damaged for node in sim.living()):
            self._is_operator_there = False
            last_termination.terminate_all_and_judge(sim, self.seed)


def waits_without_stream(node: Node) -> bool:
    """Whether a new instance has long waited in its launch hook, and knows a backup that no stream follows."""
    backup = node.last.observation.backup if node.last and node.last.observation else None
    has_waited = node.machine.lifecycle == "Pending:Wait" and node.sim.now > node.booted + 2 * NOTICE_SECONDS
    return has_waited and isinstance(backup, BackupSummary) and not backup.streamed


def run(seed: int, left_out: frozenset[str] = frozenset(), loss: str = "") -> Outcome:
    """Play one schedule to its end, or to the first violation that contains the text `loss`. Every violation contains ""."""
    has_standoff = standoffs.is_drawn(seed) and standoffs.STANDOFF not in left_out
    sim = Simulation(seed, random.Random(seed).choice((3, 5, 5)), standoffs.draw_settings(seed) if has_standoff else None)
    sim.tick = TICK_SECONDS
    operator = HastyOperator(sim, seed, left_out)
    played = Schedule(sim, operator, seed, left_out)
    sim.ledger.final = loss
    try:
        if has_standoff:
            standoffs.Standoff(sim, operator, seed, left_out).play()
            played.start_backup_timers()
        elif bad_changes.is_drawn(seed) and bad_changes.BAD_CHANGE not in left_out:
            operator.stop_obeying()
            played.start_backup_timers()
            bad_changes.play(sim, seed, left_out)
        else:
            played.play()
            operator.meet_long_outage()
        if not sim.over:
            played.quiet()
        began = sim.now
        sim.run(1)
        settled = sim.run(RECOVERY_TIMEOUT_SECONDS, lambda: sim.settled() or sim.is_halt_justified())
        took, halted = sim.now - began, sim.is_halt_justified()
        if not settled and not sim.over:
            messages = "\n    ".join(f"{n.id} ({n.machine.lifecycle}): {n.said}" for n in sim.living())
            sim.ledger.broken(f"not well after {RECOVERY_TIMEOUT_SECONDS:.0f} s of quiet:\n    {messages}")
        elif settled:
            sim.ledger.check()
        ledger = sim.ledger
        counts = len(ledger.acknowledged), len(ledger.excused), ledger.record.generation if ledger.record else 0
        if sim.settled() and not ledger.found and not loss:
            played.end_in_order()
        return Outcome(seed, tuple(ledger.found), halted, took, *counts, tuple(sim.story))
    finally:
        sim.close()


def shrink_schedule(
    seed: int, loss: str = "", left_out: frozenset[str] = frozenset()
) -> Iterator[tuple[frozenset[str], Outcome]]:
    """Yield smaller and smaller schedules that still show the violation, each with the parts that are left out.

    A part is left out for good if the violation stays without it.
    """
    smaller = True
    while smaller:
        smaller = False
        for part in PARTS:
            if part in left_out:
                continue
            outcome = run(seed, left_out | {part}, loss)
            if outcome.shown(loss):
                left_out, smaller = left_out | {part}, True
                yield left_out, outcome
