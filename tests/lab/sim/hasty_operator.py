"""An operator who is tired and obeys: at any moment, this operator takes a step that the log, `plan` or `status` offers.

The operator reads only the printed words, ignores each `if`, and does not keep to the order of the steps. If `status` names dead
hosts, the steps of their page count as offered.
"""

from collections.abc import Callable
from functools import partial
from random import Random

from tests.lab.sim.advice_judge import AdviceJudge, find_restore_source, list_printed_texts
from tests.lab.sim.long_outages import LongOutage
from tests.lab.sim.node import Node
from tests.lab.sim.printed_steps import Step, list_steps_for_dead_hosts, parse_steps
from tests.lab.sim.simulation import Simulation
from tests.lab.sim.status_judge import StatusJudge
from zkboot.loop.cycle import CycleResult

HASTY_OPERATOR, LONG_OUTAGE = "hasty operator", "long outage"  # the names of these parts of a schedule
OBEYING_SHARE = 0.5  # the share of schedules in which the operator takes steps; the steps are judged in all schedules
LONG_OUTAGE_SHARE = 0.1
MEAN_SECONDS_BETWEEN_LOOKS = 12.0
STATUS_SHARE = 0.3  # of the looks; the others read the log or `plan` of one node
REBOOT_HELPS_SHARE = 0.3  # of the reboots of a failed host
EC2_CALL_SECONDS = 3.0  # until a reboot or a stop has ended
EC2_VERBS = ("reboot", "stop", "start", "terminate")


class HastyOperator:
    """The operator of one schedule, with random numbers of its own: a schedule changes only if a step is taken."""

    def __init__(self, sim: Simulation, seed: int, left_out: frozenset[str] = frozenset()) -> None:
        self._sim, self._seed, self._left_out = sim, seed, left_out
        self._random = Random(f"hasty {seed}")
        self._obeys = self._random.random() < OBEYING_SHARE and HASTY_OPERATOR not in left_out
        self._advice_judge = AdviceJudge(sim)
        self._status_judge = StatusJudge(sim)
        self._tell_status_judge, sim.cycle_ended = sim.cycle_ended, self._judge_cycle
        self.has_read: Callable[[str, float], None] = lambda text, facts_from: None  # called with each judged text
        self._look_later()

    def stop_obeying(self) -> None:
        self._obeys = False

    def meet_long_outage(self) -> None:
        """Play a long outage in some schedules. From its end on, the operator only looks."""
        random = Random(f"outage {self._seed}")
        if random.random() < LONG_OUTAGE_SHARE and LONG_OUTAGE not in self._left_out:
            LongOutage(self._sim, random).play()
        self.stop_obeying()

    def _judge_cycle(self, node: Node, result: CycleResult | None) -> None:
        self._tell_status_judge(node, result)
        if result is not None:
            self._advice_judge.judge_cycle(node, result)
            for text in list_printed_texts(result) if result.decision.choices else (result.message,):
                self.has_read(f"{node.id} says: {text}", node.last_at)

    def _look_later(self) -> None:
        self._sim.after(self._random.expovariate(1 / MEAN_SECONDS_BETWEEN_LOOKS), self._look)

    def _look(self) -> None:
        self._look_later()
        if self._random.random() < STATUS_SHARE:
            self._obey_status()
        elif readable := [(n, n.last) for n in self._sim.living() if n.up and n.last and n.last_at >= n.booted]:
            node, result = self._random.choice(readable)
            self._take_any(parse_steps(self._random.choice(list_printed_texts(result))), node)

    def read_status(self) -> str:
        """Run `status --cluster`, let the judges read its output, and return the output."""
        text, facts_from = self._status_judge.text(), self._status_judge.facts_from()
        for untruth in self._status_judge.find_untruths(text):
            self._sim.ledger.broken(f"status says untruly: {untruth}\n{text}")
        self._advice_judge.judge_status(text, facts_from)
        self.has_read(text, facts_from)
        return text

    def _obey_status(self) -> None:
        """The steps of `status` may be a minute old, and a `zkboot` command among them runs on any halted member."""
        text = self.read_status()
        halted = (node for node in self._sim.living() if node.up and node.said.startswith("halted:"))
        self._take_any(parse_steps(text) + list_steps_for_dead_hosts(text), next(halted, None))

    def _take_any(self, steps: tuple[Step, ...], author: Node | None) -> None:
        if self._obeys and steps:
            self.take(self._random.choice(steps), author)

    def take(self, step: Step, author: Node | None) -> None:
        """Type the step's commands. A `zkboot` command that names no instance runs on the node that has offered it."""
        sim = self._sim
        sim.tell(f"--- the operator obeys: {step.sentence.strip()}")
        nodes = [sim.nodes[instance_id] for instance_id in step.instances]
        if step.verb in EC2_VERBS:
            for node in nodes:
                self._call_ec2(step, node)
        elif step.verb != "wait" and author and author.last and author.last.observation:
            source = find_restore_source(sim, author.last.observation) if step.verb == "restore" else ""
            if source or step.verb != "restore":
                sim.run_operator_command(nodes[0] if nodes else author, step.verb, "--replace-live" in step.arguments, source)

    def _call_ec2(self, step: Step, node: Node) -> None:
        sim, machine, force = self._sim, node.machine, "--force" in step.arguments
        if step.verb == "terminate" and machine.state != "terminated":
            sim.fleet.terminate(machine, force)
        elif step.verb == "start":
            machine.is_off |= machine.state == "stopped"  # also after a graceful stop, which `Fleet` has not made
            sim.fleet.start(machine)
        elif step.verb == "stop":
            sim.fleet.stop(machine, force)
            if "start-instances" in step.sentence:
                sim.after(EC2_CALL_SECONDS, partial(sim.fleet.start, machine))
        elif machine.state == "running" and not machine.host_failed:
            sim.power_cut(node, EC2_CALL_SECONDS)
        elif machine.state == "running" and self._random.random() < REBOOT_HELPS_SHARE:
            sim.after(EC2_CALL_SECONDS, partial(sim.repair_host, node))
