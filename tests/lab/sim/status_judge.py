"""Judges `zkboot status --cluster`: each row and the last line are true of the simulated world, or say that it is unknown.

The judge collects the metrics that the nodes would have sent, as seldom and as late as real nodes do. It gives them to the real
code of the command, together with what EC2, Auto Scaling and the bucket would answer, and reads the text as an operator does.

No answer from a distance can be true of this very moment. So a statement passes if it was true in the last `MAX_LAG_SECONDS`,
or during the cycle that its metrics describe, if the schedule has held that cycle up.
But once a member's word that the quorum is lost has reached AWS, nothing that was sent before may read as the present.
"""

from __future__ import annotations

import json
import math
import re
from collections import defaultdict
from collections.abc import Iterator
from itertools import takewhile
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from tests.lab.sim.aws import LOGS, S3
from tests.lab.sim.ledger import CLUSTER
from zkboot.aws.cloudwatch_logs import StoredLogEvent
from zkboot.cli.command_support import FIRST_METRICS_SHARE, summarize_cycle
from zkboot.cli.remote_status_output import format_status_text
from zkboot.loop import pause
from zkboot.loop.node_state import NodeStateFields
from zkboot.model import SERVING_MODES, Action, Mode
from zkboot.monitoring import metrics_collector
from zkboot.record import json_format
from zkboot.record import store as records
from zkboot.remote import cluster_facts, current_metrics, instance_facts
from zkboot.remote.fact_types import ClusterFacts, GroupInstance, ScalingActivity, SuspendedProcess

if TYPE_CHECKING:
    from tests.lab.sim.node import Node
    from tests.lab.sim.simulation import Simulation
    from zkboot.loop.cycle import CycleResult

# The simulation's timers are faster than the shipped ones. These are real seconds, to which the judge stretches its time.
INTERVAL_SECONDS = 60.0
SHIPPING_SECONDS = 5.0
MAX_LAG_SECONDS = 100.0
LATE_SECONDS = 30.0  # metrics are overdue if a slow cycle holds them up for so long

Statement = tuple[str, ...]  # such as ("serves", "i-01") or ("no leader",)


class SentMetrics(NamedTuple):
    instance_id: str
    sent_at: float
    observed_at: float  # when its cycle began
    skew: float
    document: dict[str, Any]


class Sender:
    """The metrics of one node, which `zkboot recover` writes and `zkboot ship` sends."""

    def __init__(self) -> None:
        self.due_at = 0.0
        self.run_ends_at: float | None = None  # None between two runs of `zkboot recover`
        self.unshipped: list[SentMetrics] = []


class StatusJudge:
    """An operator's view of a simulation. It changes nothing in the simulation, and draws none of its random numbers."""

    def __init__(self, sim: Simulation) -> None:
        self._sim = sim
        self._stretch = INTERVAL_SECONDS / sim.settings.timing.recover_interval
        self._senders: defaultdict[tuple[str, int], Sender] = defaultdict(Sender)  # by instance and boot
        self._log_group: list[tuple[float, SentMetrics]] = []  # with the time of arrival
        self._true_at: dict[Statement, float] = {}
        self._newest_generation: dict[str, int] = {}  # of which each instance has ever had data
        self._terminating_since: dict[str, float] = {}
        sim.cycle_ended = self._on_cycle_end
        sim.before_node_changes = self._note_what_is_true  # a state may begin and end between two metrics

    @property
    def _now(self) -> float:
        return self._sim.now * self._stretch

    # --- what the nodes send

    def _on_cycle_end(self, node: Node, result: CycleResult | None) -> None:
        sender, now = self._senders[node.id, node.boots], self._now
        if result is None or result.decision.action is Action.HEALTHY:
            is_due, sender.run_ends_at = sender.run_ends_at is not None or now >= sender.due_at, None
        elif sender.run_ends_at is None:
            is_due, sender.run_ends_at, sender.due_at = (
                False,
                now + INTERVAL_SECONDS,
                now + FIRST_METRICS_SHARE * INTERVAL_SECONDS,
            )
        else:
            is_due = now >= min(sender.due_at, sender.run_ends_at)
            sender.run_ends_at = None if now >= sender.run_ends_at else sender.run_ends_at
        if self._has_present_data(node):
            self._true_at["has data", node.id] = now
            self._newest_generation[node.id] = max(self._list_generations_with_data(node))
        if is_due:
            self._note_what_is_true()
            sender.due_at = now + INTERVAL_SECONDS
            began = node.last_at * self._stretch
            sender.unshipped.append(
                SentMetrics(node.id, now, began, node.skew * self._stretch, self._collect_metrics(node, result))
            )
        if node.reaches(LOGS):
            self._log_group += [(now + SHIPPING_SECONDS, metrics) for metrics in sender.unshipped]
            sender.unshipped = []

    def _collect_metrics(self, node: Node, result: CycleResult | None) -> dict[str, Any]:
        """Return the fields of `metrics_collector.publish_metrics` that say whether the node serves, and why not."""
        outcome = summarize_cycle(result) if result else metrics_collector.HEALTHY_OUTCOME
        ensemble, process, node_state = self._sim.ensemble, node.process(), cast(NodeStateFields, node.files.notes)
        mode = ensemble.mode(process) if process else Mode.NONE
        quorum = metrics_collector.judge_quorum(outcome, mode in SERVING_MODES, node_state)
        values: dict[str, Any] = {"Quorum": quorum, "Halted": int(outcome.halted), "Znodes": 1 if mode in SERVING_MODES else None}
        if process and mode is Mode.LEADER:
            mntr = {
                "zk_quorum_size": len(process.committed.voters),
                "zk_synced_followers": len(ensemble.voting_followers(process)),
            }
            values |= metrics_collector.collect_leader_metrics({name: str(count) for name, count in mntr.items()}, node_state)
        servers = node.files.committed.servers if node.files.committed else ()
        values["Role"] = next((server.role for server in servers if server.address == node.address), None)
        values["ClosedPorts"] = {target: ports for target, ports in node_state.get("closed_ports", {}).items() if ports}
        return outcome.fields | {name: value for name, value in values.items() if value is not None}

    # --- what the operator sees

    def facts(self) -> ClusterFacts:
        """Return what `cluster_facts.gather_cluster_facts` would find now."""
        sim, now = self._sim, self._now
        machines = [machine for machine in sim.fleet.in_group() if machine.state != "terminated"]
        instances = [GroupInstance(m.id, m.zone, m.lifecycle, state=m.state, unhealthy=m.unhealthy) for m in machines]
        events = (
            StoredLogEvent(
                "", f"{m.instance_id}/metrics", int((m.sent_at + m.skew) * 1000), json.dumps(m.document), int(at * 1000)
            )
            for at, m in self._log_group
            if at <= now and m.sent_at + m.skew >= now - current_metrics.MAX_METRICS_AGE_SECONDS
        )
        record = sim.ledger.record
        if record and record.origin:
            record = record._replace(origin=record.origin._replace(at=record.origin.at * self._stretch))
        facts = ClusterFacts(
            CLUSTER,
            now,
            sim.fleet.desired,
            tuple(instance_facts.add_metrics(instances, events, now, INTERVAL_SECONDS)),
            record,
            pause.read_pause(sim.bucket, CLUSTER),
            suspended_processes=tuple(SuspendedProcess(sim.settings.aws.group, name) for name in sorted(sim.fleet.suspended)),
            activities=tuple(
                ScalingActivity(f"Terminating EC2 instance: {instance_id}", "InProgress", "", since)
                for instance_id, since in self._terminating_since.items()
            ),
        )
        if not facts.needs_reports:
            return facts
        schema, json_format.SCHEMA = json_format.SCHEMA, max(node.schema for node in sim.nodes.values()) if sim.nodes else 1
        try:
            reports = records.read_reports(sim.bucket, CLUSTER)
        finally:
            json_format.SCHEMA = schema
        stretched = {i: report._replace(modified=report.modified * self._stretch) for i, report in reports.items()}
        return cluster_facts.add_reports(facts, stretched, INTERVAL_SECONDS)

    def text(self) -> str:
        return format_status_text(self.facts())

    # --- what is true

    def _note_what_is_true(self) -> None:
        sim, now = self._sim, self._now
        leader = sim.leader()
        statements: list[Statement] = [("a leader",) if leader else ("no leader",)]
        for node in sim.living():
            process = node.process()
            mode = sim.ensemble.mode(process) if process else Mode.NONE
            is_in_quorum = process is not None and leader is not None and sim.ensemble.leader_of(process) is leader
            holds = {
                "serves": mode in SERVING_MODES,
                "leads": mode is Mode.LEADER,
                "not serving": mode not in SERVING_MODES,
                "no quorum": node.up and not (is_in_quorum and mode in SERVING_MODES and process and not process.gray),
                "dead host": node.machine.unhealthy and (not is_in_quorum or self._is_mute(node)),
                "silent host": node.machine.unhealthy and (not node.up or self._is_mute(node)),
                "has data": self._has_present_data(node),
                "halts": node.last is not None and node.last.decision.action is Action.HALT,
            }
            statements += [(what, node.id) for what, is_true in holds.items() if is_true]
            if mode is Mode.LEADER and process:
                spare = len(sim.ensemble.voting_followers(process)) - len(process.committed.voters) // 2
                statements += [("may fail", str(count)) for count in range(1, spare + 1)]
            if node.machine.lifecycle.startswith("Terminating"):
                self._terminating_since.setdefault(node.id, now)
        self._true_at |= dict.fromkeys(statements, now)

    def _has_present_data(self, node: Node) -> bool:
        """Whether the node's disk or its quarantine has data of the last created generation, or of a later one."""
        return any(
            generation >= self._sim.ledger.last_created_generation for generation in self._list_generations_with_data(node)
        )

    @staticmethod
    def _list_generations_with_data(node: Node) -> list[int]:
        files = node.files
        identities = [archive.about.identity for archive in files.archives]
        identities += [files.generation.identity] if files.generation and files.log is not None else []
        return [identity.generation for identity in identities if identity]

    def _is_mute(self, node: Node) -> bool:
        """Whether nothing of this node's zkboot can arrive in time. If it is unhealthy too, it looks just like a dead host."""
        is_held_up = (self._sim.now - node.last_at) * self._stretch > INTERVAL_SECONDS
        has_missed_its_turn = 0 < self._senders[node.id, node.boots].due_at < self._now - LATE_SECONDS
        return not node.reaches(LOGS, S3) or node.skew < 0 or is_held_up or has_missed_its_turn

    def _find_horizon(self) -> float:
        """Return the earliest moment that the output may describe."""
        recent = self._now - MAX_LAG_SECONDS
        return min([recent, *(metrics.observed_at for _, metrics in self._log_group if metrics.sent_at >= recent)])

    def facts_from(self) -> float:
        """Return the earliest moment that the output may describe, by the simulation's clock."""
        return self._find_horizon() / self._stretch

    def _was_true(self, *statement: str) -> bool:
        return self._true_at.get(statement, -math.inf) >= self._find_horizon()

    def _count_recent_writes(self) -> int:
        horizon = self.facts_from()
        return sum(1 for _ in takewhile(lambda write: write.at >= horizon, reversed(self._sim.ledger.acknowledged.values())))

    def _had_leader(self) -> bool:
        return self._was_true("a leader") or self._count_recent_writes() > 0

    def _had_no_leader(self) -> bool:
        """The clients write in each tick of the simulation that has a leader."""
        ticks = (self._now - self._find_horizon()) / self._stretch // self._sim.tick
        return self._was_true("no leader") or self._count_recent_writes() < ticks

    def _is_loss_of_quorum_announced(self) -> bool:
        """Whether there is no leader, and a member in service has lately said so, after anybody's last word to the contrary."""
        arrived = [metrics for at, metrics in self._log_group if at <= self._now]
        last_serving = max((m.sent_at for m in arrived if m.document.get("Quorum", "Znodes" in m.document)), default=0.0)
        quorum_before = {m.instance_id: m.document.get("Quorum") for m in arrived if m.sent_at <= last_serving}
        last_words = {m.instance_id: m for m in arrived if m.sent_at > max(last_serving, self._now - INTERVAL_SECONDS)}
        in_service = (m.id for m in self._sim.fleet.in_group() if (m.lifecycle, m.state) == ("InService", "running"))
        witnesses = (last_words[i] for i in in_service if i in last_words and quorum_before.get(i) == 1)
        return self._sim.leader() is None and any(m.document.get("Quorum") == 0 and not m.skew for m in witnesses)

    # --- the verdict

    def find_untruths(self, text: str) -> list[str]:
        """Return each statement of the command's output that is not true."""
        self._note_what_is_true()
        servers = parse_server_column(text)
        return [
            *self._judge_rows(servers),
            *self._judge_data_line(text),
            *self._judge_dead_hosts_line(text),
            *self._judge_last_line(text.splitlines()[-1], servers),
        ]

    def _judge_rows(self, servers: dict[str, str]) -> Iterator[str]:
        for instance_id, server in servers.items():
            node = self._sim.nodes[instance_id]
            if server in ("?", "no report", node.machine.state):
                continue
            if not self._was_true(server, instance_id) and not (server == "no quorum" and self._had_no_leader()):
                yield f"{instance_id} {server}"
            elif server in ("serves", "leads") and self._is_loss_of_quorum_announced():
                yield f"{instance_id} {server}, although a member has reported since that the quorum is lost"

    def _judge_data_line(self, text: str) -> Iterator[str]:
        """`had the data` speaks of a report of any age, so that data may be gone. But its generation must be the present one."""
        for verb, ids in re.findall(r"^(has|had) the data[^:]*: (i-[^;\n]*)", text, re.MULTILINE):
            for i in ids.split(", "):
                had_it_once = verb == "had" and self._newest_generation.get(i, -1) >= self._sim.ledger.last_created_generation
                if not had_it_once and not self._was_true("has data", i):
                    yield f"{i} has the data"

    def _judge_dead_hosts_line(self, text: str) -> Iterator[str]:
        """An operator stops or terminates the instances of this line, so none of them may be heard of."""
        for ids in re.findall(r"^dead hosts[^:]*: (i-[^;\n]*)", text, re.MULTILINE):
            yield from (f"{i} is among the dead hosts" for i in ids.split(", ") if not self._was_true("silent host", i))

    def _judge_last_line(self, line: str, servers: dict[str, str]) -> Iterator[str]:
        health = line.partition(":")[0]
        serving = [i for i, server in servers.items() if server in ("serves", "leads")]
        has_led = self._had_leader()
        # A schedule may boot a machine that EC2 still calls stopped. No real machine does that, so the command believes EC2.
        is_misled = any(node.up and node.machine.state == "stopped" for node in self._sim.living())
        is_misled |= any(server == "dead host" and self._sim.nodes[i].up for i, server in servers.items())  # see `_is_mute`
        is_true = {
            "healthy": has_led and len(serving) >= self._sim.fleet.desired,
            "degraded": has_led,
            "down": self._had_no_leader() or is_misled,
            "halted": any(self._was_true("halts", i) for i in servers),
            "off": not self._sim.fleet.desired,
            "unknown": True,
        }[health]
        counted = re.search(r"(\d+) of \d+ instances", line)
        may_fail = re.search(r"([1-9]) more may fail", line)
        is_count_true = not counted or (int(counted[1]) == len(serving) and not (health == "down" and serving))
        if not is_true or not is_count_true or (may_fail and not self._was_true("may fail", may_fail[1])):
            yield line


def parse_server_column(text: str) -> dict[str, str]:
    """Return the column `server` of the table, by instance id."""
    rows = (re.split(r" {2,}", line.strip()) for line in text.splitlines() if line.startswith("  i-"))
    return {cells[0]: cells[3] for cells in rows}
