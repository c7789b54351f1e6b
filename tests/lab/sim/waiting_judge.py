"""The judge of what happens while nobody acts: whether a promised healing comes, and whether dead hosts are rightly kept.

README.md lists the demands, and where they are looser than their words.
"""

import re
from collections.abc import Iterator

from tests.lab.sim.advice_judge import NOTICE_SECONDS
from tests.lab.sim.aws import AUTO_SCALING, EC2, S3, Machine
from tests.lab.sim.hasty_operator import HastyOperator
from tests.lab.sim.ledger import CLUSTER
from tests.lab.sim.node import Node
from tests.lab.sim.printed_steps import promises_healing
from tests.lab.sim.simulation import Simulation
from zkboot.loop import pause
from zkboot.model import GenerationState

PROMISES_IN_VAIN = "waiting: the ensemble does not heal, although a text has said to wait, or that it heals by itself"
HIDES_THE_STANDSTILL = "waiting: nothing heals without a person, and `status` does not say so"
HIDES_THE_CAUSE = "waiting: nothing heals without a person, and `status` does not name"
KEEPS_WITHOUT_NEED = "waiting: dead hosts are kept for ever, although the ensemble recovers without them"
GIVES_UP_A_KEPT_HOST = "waiting: a dead host is deleted in spite of a pause or of ensemble.require_lossless"

LOOK_SECONDS = 10.0
STANDSTILL_SECONDS = 110.0  # without a change in the group or in the record; longer than a hook and than any timer of a recovery
PATIENCE_SECONDS = 400.0  # the longest wait in all, and the time in which a promise must come true
RECOVERY_SECONDS = 60.0  # from the termination of the dead hosts
KEEPING_BEGINS_SECONDS = 60.0  # after a fault or a boot: the quorum ends, the silence lasts, and the next cycle runs


class WaitingJudge:
    """The judge of a simulation in which no operator acts, and no fault ends. It must be told of each new fault."""

    def __init__(self, sim: Simulation, operator: HastyOperator) -> None:
        self._sim, self._operator = sim, operator
        self._fault_at = sim.now
        self._promise = ""  # the first one since the last fault, if the ensemble has not served since
        operator.has_read, sim.fleet.hook_timed_out = self._note_promise, self._judge_deletion

    def note_fault(self) -> None:
        """Excuse the promises so far, and those that come before the nodes can have noticed this fault."""
        self._fault_at, self._promise = self._sim.now, ""

    def wait_and_judge(self) -> None:
        """Let time pass until a quorum serves, or until nothing changes any more. Then judge what has been said and kept."""
        sim = self._sim
        began = changed_at = sim.now
        state, status = self._describe_state(), ""
        while sim.now < began + PATIENCE_SECONDS and not sim.over:
            sim.run(LOOK_SECONDS)
            status = self._operator.read_status()
            if state != (state := self._describe_state()):
                changed_at = sim.now
            if self._serves():
                self._promise = ""
                # A member that is cut off from the quorum gives its advice only after a while.
                if sim.now > self._fault_at + (2 * LOOK_SECONDS if sim.settled() else NOTICE_SECONDS + 3 * LOOK_SECONDS):
                    break
            elif sim.now > max(changed_at, self._fault_at) + STANDSTILL_SECONDS and not self._promise:
                break
        if not self._serves() and not sim.over:
            for fault in self._find_faults_of_standstill(status):
                sim.ledger.broken(f"{fault}\n{status}")
        self._operator.has_read, sim.fleet.hook_timed_out = lambda text, facts_from: None, lambda machine: None

    def _describe_state(self) -> object:
        machines = self._sim.fleet.in_group()
        return len(self._sim.ledger.records), [(m.id, m.state, m.lifecycle, m.unhealthy) for m in machines]

    def _serves(self) -> bool:
        return self._sim.leader() is not None

    def _is_paused(self) -> bool:
        return pause.read_pause(self._sim.bucket, CLUSTER) is not None

    def _has_waiting_command(self) -> bool:
        record = self._sim.ledger.record
        return record is not None and record.intent is not None

    def _has_unfinished_command(self) -> bool:
        """Whether an operator's command has begun a generation that is not created yet."""
        ledger = self._sim.ledger
        if ledger.record is None or ledger.record.state is GenerationState.CREATED:
            return False
        earlier = [record for record in ledger.records if record.generation < ledger.record.generation]
        return bool(earlier) and earlier[-1].intent is not None

    # --- what is said

    def _note_promise(self, text: str, facts_from: float) -> None:
        if not self._promise and facts_from > self._fault_at + NOTICE_SECONDS and promises_healing(text):
            self._promise = text

    def _find_faults_of_standstill(self, status: str) -> Iterator[str]:
        if self._promise:
            yield f"{PROMISES_IN_VAIN}\n{self._promise}\nand at the end:"
        has_outlook = re.search(r"^heals by itself: no.*\nnext step: .*(docs/|`)", status, re.MULTILINE)
        if promises_healing(status) or not (has_outlook or status.splitlines()[-1].startswith(("halted:", "unknown:"))):
            yield HIDES_THE_STANDSTILL
        yield from (
            f"{HIDES_THE_CAUSE} {cause}" for cause, words in self._list_visible_causes(status) if not re.search(words, status)
        )
        if self._keeps_hosts_without_need():
            yield KEEPS_WITHOUT_NEED

    def _list_visible_causes(self, status: str) -> Iterator[tuple[str, str]]:
        """Yield each cause that the operator's machine can read from AWS, with a pattern for the words that name it."""
        sim = self._sim
        yield "a cause, nor say that it is not known", r" says: |not known|unknown|halted|dead hosts|stopped|paused|no report"
        if self._is_paused():
            yield "the pause", "`zkboot resume"
        if sim.ledger.record and sim.ledger.record.intent:
            yield "the command that waits", f"{sim.ledger.record.intent.command} on {sim.ledger.record.intent.instance_id}"
        for process in sorted(sim.fleet.suspended):
            yield f"the suspended process {process}", f"{process}.* suspended"
        for node in sim.living():
            if node.machine.state == "stopped":
                yield f"the stopped {node.id}", f"{node.id} .* stopped"
            elif node.machine.host_failed and node.machine.unhealthy and "\nheals by itself" in status:
                yield f"the dead host {node.id}", f"\ndead hosts.*{node.id}"

    # --- what is kept

    def _keeps_hosts_without_need(self) -> bool:
        """Terminate the dead hosts if the nodes keep one with default settings, and return whether a recovery follows."""
        sim = self._sim
        dead = [node.machine for node in sim.living() if node.machine.host_failed and node.machine.state == "running"]
        has_command = self._has_waiting_command() or self._has_unfinished_command()
        if sim.settings.ensemble.require_lossless or self._is_paused() or has_command:
            return False
        keepers = [node for node in sim.living() if node.up and node.last and node.last.decision.hosts_to_keep]
        if not any(node.reaches(S3) for node in keepers) or not any(m.lifecycle == "Terminating:Wait" for m in dead):
            return False
        sim.tell("--- the judge terminates the dead hosts")
        for machine in dead:
            sim.fleet.terminate(machine, force=True)
        return sim.run(RECOVERY_SECONDS, self._serves)

    def _judge_deletion(self, machine: Machine) -> None:
        """Judge the end of a termination hook that nobody has extended."""
        sim = self._sim
        host, others = sim.nodes[machine.id], [node for node in sim.living() if node.id != machine.id]
        if machine.lifecycle != "Terminating:Wait" or self._serves() or not any(map(self._can_keep_hosts, others)):
            return
        elsewhere = set[int]().union(*(node.files.writes() for node in others if node.up))
        is_needed = host.files.writes() & sim.ledger.promised - elsewhere - sim.backups.writes() - sim.backups.streamed()
        if self._is_paused() or (sim.settings.ensemble.require_lossless and is_needed):
            sim.ledger.broken(f"{GIVES_UP_A_KEPT_HOST}: {machine.id}")

    def _can_keep_hosts(self, node: Node) -> bool:
        has_had_time = self._sim.now > max(self._fault_at, node.booted) + KEEPING_BEGINS_SECONDS
        return node.up and node.reaches(AUTO_SCALING, EC2) and has_had_time
