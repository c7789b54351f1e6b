"""The judge of the steps that the log and `plan` offer. It compares each step with the simulated world, and changes nothing.

README.md lists the demands, and where they are looser than their words.
"""

from collections.abc import Iterator

from tests.lab.sim.aws import S3
from tests.lab.sim.node import Node
from tests.lab.sim.printed_steps import Step, find_faults_of_wording, parse_steps
from tests.lab.sim.simulation import Simulation
from zkboot.loop.cycle import CycleResult, format_decision_multiline
from zkboot.model import BackupSummary, GenerationState, Observation, Unknown

LOSES_WHAT_WAITING_KEEPS = "advice: a step loses writes that waiting would keep"
NAMES_A_REPORTING_INSTANCE = "advice: a step terminates an instance that reports and may have the newest data"
LEAVES_OUT_A_DEAD_HOST = "advice: a termination leaves out a dead host"
SKIPS_THE_SAFE_STEP = "advice: a termination is offered without a step before it that keeps the disk"
BREAKS_ITS_PROMISE = "advice: a step loses writes although it says that it loses none"
COUNTS_DEAD_VOTERS = "advice: dead hosts are counted as voters that can vote"
STATUS_OFFERS_TERMINATION = "advice: `status` offers a termination that can lose writes"
ENDS_A_SERVING_QUORUM = "advice: a step takes down a quorum that serves"
NOTICE_SECONDS = 45.0  # the time in which the other nodes must have noticed that a host has failed, or has returned
STANDSTILL_SECONDS = 30.0  # a zkboot that has begun no cycle for so long writes no report


def list_printed_texts(result: CycleResult) -> tuple[str, str]:
    """Return what the log says of that cycle, and what `plan` says of the same facts."""
    return result.log_line, format_decision_multiline(result.decision)


def find_restore_source(sim: Simulation, observation: Observation) -> str:
    """Return the source that the offered `zkboot restore` takes, or "" if the bucket has nothing."""
    return sim.backups.prefix + observation.backup.source_name if isinstance(observation.backup, BackupSummary) else ""


class AdviceJudge:
    """The judge of one simulation. It reads each cycle's texts, whether or not an operator takes a step."""

    def __init__(self, sim: Simulation) -> None:
        self._sim = sim
        self._down_since: dict[str, float] = {}  # by instance id, for failed hosts

    def judge_cycle(self, node: Node, result: CycleResult) -> None:
        for other in self._sim.nodes.values():
            if other.machine.host_failed:
                self._down_since.setdefault(other.id, self._sim.now)
            elif self._down_since:
                self._down_since.pop(other.id, None)
        if result.observation is None:
            return
        for text in list_printed_texts(result) if result.decision.choices else (result.message,):
            for fault in self._find_faults(node, result.observation, text):
                self._sim.ledger.broken(f"{fault}; {node.id} says: {text}")

    def judge_status(self, text: str, facts_from: float) -> None:
        """Check the output of `status --cluster`. It repeats steps from old metrics, so it must give up no disk."""
        if self._ends_serving_quorum(parse_steps(text), facts_from):
            self._sim.ledger.broken(f"{ENDS_A_SERVING_QUORUM}; `status` says:\n{text}")
        for line in text.splitlines():
            if any(step.verb == "terminate" and step.can_lose_writes for step in parse_steps(line)):
                self._sim.ledger.broken(f"{STATUS_OFFERS_TERMINATION}\n{text}")

    def _find_faults(self, author: Node, observation: Observation, text: str) -> Iterator[str]:
        if "enough to elect" in text and any(f"({host.id}," in text for host in self._list_dead_members(author)):
            yield COUNTS_DEAD_VOTERS
        steps = parse_steps(text)
        yield from (f"advice: {fault}" for fault in find_faults_of_wording(steps))
        if self._ends_serving_quorum(steps, author.last_at):
            yield ENDS_A_SERVING_QUORUM
        for position, step in enumerate(steps):
            if step.verb == "terminate":
                yield from self._judge_termination(author, observation, step, steps[:position])
            elif step.verb == "restore" and step.promises_no_loss:
                restored = self._sim.backups.at(find_restore_source(self._sim, observation))
                yield from [BREAKS_ITS_PROMISE] if self._sim.ledger.promised - restored else []

    def _ends_serving_quorum(self, steps: tuple[Step, ...], facts_from: float) -> bool:
        """Whether a quorum has served ever since the text's facts were gathered, and would not outlive all of its steps."""
        sim = self._sim
        if not steps or sim.ledger.last_outage_at >= facts_from - sim.tick or (leader := sim.leader()) is None:
            return False
        if any("--replace-live" in step.arguments for step in steps):
            return True
        named = {i for step in steps if step.ends_servers for i in step.instances if sim.nodes[i].machine.state == "running"}
        serving = {leader.name, *(follower.name for follower in sim.ensemble.voting_followers(leader))}
        return bool(serving & named) and 2 * len(serving - named) <= len(leader.committed.voters)

    def _judge_termination(self, author: Node, observation: Observation, step: Step, earlier: tuple[Step, ...]) -> Iterator[str]:
        sim = self._sim
        # EC2 cannot take a termination back, so waiting keeps nothing of an instance that is shutting down.
        named = [sim.nodes[i] for i in step.instances if sim.nodes[i].machine.state not in ("shutting-down", "terminated")]
        if not named:
            return
        lost = self._find_writes_only_on(named)
        working = (node for node in named if self._shows_progress(node, author))
        if (lost and any(offered.verb == "wait" for offered in earlier)) or any(lost & node.files.writes() for node in working):
            yield LOSES_WHAT_WAITING_KEEPS
        if any(self._reports(observation, node) and node.files.log for node in named):
            yield NAMES_A_REPORTING_INSTANCE
        if {node.id for node in named} - {i for offered in earlier for i in offered.instances}:
            yield SKIPS_THE_SAFE_STEP
        record = observation.record
        if not isinstance(record, Unknown) and record is not None and record.state is GenerationState.CREATED:
            awaited = (host for host in self._list_dead_members(author) if not host.files.promised)
            if any(host.id not in step.instances and host.machine.state == "running" for host in awaited):
                yield LEAVES_OUT_A_DEAD_HOST

    def _shows_progress(self, node: Node, author: Node) -> bool:
        """Whether that node has long been running. A host that returns stays unhealthy, so its return must be visible."""
        is_held_up = node.last_at < author.last_at - STANDSTILL_SECONDS
        is_hidden = node.machine.unhealthy and (
            is_held_up or not (node.reaches(S3) and self._sim.reach(node.address, author.address))
        )
        return node.up and node.booted < author.last_at - NOTICE_SECONDS and not is_hidden

    def _list_dead_members(self, author: Node) -> list[Node]:
        """Return the members whose hosts had failed long enough before the author's cycle."""
        record = self._sim.ledger.record
        members = {claim.instance_id for claim in record.members.values()} if record else set()
        dead = (i for i, since in self._down_since.items() if i in members and since < author.last_at - NOTICE_SECONDS)
        return [self._sim.nodes[i] for i in dead if not self._sim.nodes[i].gone]

    def _reports(self, observation: Observation, node: Node) -> bool:
        """Whether that node runs the cycle, or the cycle has read a recent report of it."""
        report = None if isinstance(observation.reports, Unknown) else observation.reports.get(node.id)
        is_recent = report is not None and observation.date - report.read < 3 * observation.limits.report
        return is_recent or node.id == observation.me.instance_id

    def _find_writes_only_on(self, nodes: list[Node]) -> set[int]:
        sim = self._sim
        held = set[int]().union(*(node.files.writes() for node in nodes)) & sim.ledger.acknowledged.keys()
        elsewhere = set[int]().union(*(other.files.writes() for other in sim.living() if other not in nodes))
        return held - sim.ledger.excused - elsewhere - sim.backups.writes() - sim.backups.streamed()
