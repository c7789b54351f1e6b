"""Why a new instance cannot join: what the node finds out, and what the operator's machine makes of it."""

import json
from argparse import Namespace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from tests.lab.sample_cycle import RECORD, SCOPE, SERVING_OBSERVATION
from zkboot.cli import command_support, remote_status_output
from zkboot.cli.command_hints import HintRewriter
from zkboot.errors import SettingsError, UnknownFact
from zkboot.loop import cycle_commands
from zkboot.loop.blockers import find_blocker
from zkboot.loop.cycle import CycleResult, result_from_error
from zkboot.loop.node_state import NodeState
from zkboot.migrate.adopt import describe_group_move
from zkboot.model import Action, ConditionAge, Decision, Mode, Observation, ServerHealth, ServerProcess, Unknown
from zkboot.monitoring import metrics_collector
from zkboot.node_protocols import JoinDiagnostics
from zkboot.policy.terms import CONDITION_SERVER_NOT_SERVING
from zkboot.remote import cluster_health, health_reasons, rollout_wait
from zkboot.remote.fact_types import ClusterFacts, GroupInstance, ScalingActivity
from zkboot.settings.keys import Aws, Node, Settings
from zkboot.zookeeper.data import node_state_file
from zkboot.zookeeper.protocol.join_diagnostics import extract_last_errors

LEADS = {"Time": 990, "Quorum": 1, "Znodes": 5, "Decision": "healthy", "Voters": 1, "Tolerance": 0}
WAITS = {"Time": 990, "Quorum": 1, "Decision": "wait", "Reason": "waiting: server 2 does not follow server 1 yet", "Code": ""}
BLOCKED = WAITS | {"Code": "blocked", "Detail": "the cause"}
CRASHES = WAITS | {"Code": "crash_loop", "Detail": "its server ends"}


def refreshing(*metrics: dict[str, Any], age: float = 400, **fields: Any) -> ClusterFacts:
    """An ensemble of one, and a successor that was launched `age` seconds ago and has sent these metrics."""
    sent = {"metrics": metrics[-1] if metrics else {}, "reasons": tuple(map(health_reasons.parse_reason_from_metrics, metrics))}
    members = (
        GroupInstance("i-1", "a", "InService", metrics=LEADS),
        GroupInstance("i-2", "b", "Pending:Wait")._replace(**sent, **fields),
    )
    launch = ScalingActivity("Launching a new EC2 instance: i-2", "MidLifecycleAction", "", 1000 - age)
    return ClusterFacts("orders", 1000, 1, members, RECORD, activities=(launch,))


# The facts, the health, what `status` and a wait say, and whether a wait that began at 900 ends.
CASES = {
    "it is on its way": (refreshing(WAITS), "healthy", "i-2: server 2 does not follow server 1 yet", False),
    "a new role may need time": (refreshing(BLOCKED, BLOCKED, age=100), "degraded", "i-2 cannot join: the cause", False),
    "blocked": (refreshing(BLOCKED, BLOCKED), "degraded", "i-2 cannot join: the cause", True),
    "it sees no quorum": (refreshing(BLOCKED | {"Quorum": 0, "Time": 995}), "degraded", "i-2 cannot join: the cause", True),
    "blocked once in a long copy": (refreshing(WAITS, BLOCKED), "degraded", "i-2 cannot join: the cause", False),
    "blocked before the wait": (refreshing(BLOCKED | {"Time": 890}), "degraded", "i-2 cannot join: the cause", False),
    "a crash loop": (refreshing(CRASHES, age=50), "degraded", "i-2 cannot join: its server ends", True),
    "a crash loop that is over": (refreshing(CRASHES, WAITS), "healthy", "i-2: server 2 does not follow", False),
    "just launched": (refreshing(age=10), "healthy", "i-2 is booting", False),
    "a slow boot": (refreshing(age=100, console_summary="the cause is unknown"), "healthy", "i-2 is booting", False),
    "a boot that speaks": (
        refreshing(age=100, console_summary="its console ends with: a"),
        "healthy",
        "is booting: its con",
        False,
    ),
    "silent for too long": (refreshing(console_summary="its console"), "degraded", "sends no metrics: its console", False),
}


@pytest.mark.parametrize("case", CASES)
def test_status_and_a_wait_have_the_instances_own_words(case: str) -> None:
    facts, health, words, ends = CASES[case]
    shown = remote_status_output.format_status_text(facts)
    assert "the cause is unknown" not in shown
    assert shown.count(words) == 1 and shown.splitlines()[-1].startswith(f"{health}: ")
    assert any(cluster_health.find_rollout_blockers(facts, 900, 900)) == ends
    with pytest.raises(UnknownFact) as timeout:
        rollout_wait.wait_until_settled(lambda: facts, print, 0)
    assert words in timeout.value.problem and "`zkboot logs --instance i-2`" in timeout.value.next_step


def test_a_member_in_service_that_is_blocked_is_named_but_ends_no_wait() -> None:
    facts = refreshing(BLOCKED, BLOCKED, lifecycle="InService")._replace(desired=2)
    assert "i-2 does not serve: the cause" in remote_status_output.format_status_text(facts) and not any(
        cluster_health.find_rollout_blockers(facts)
    )


@pytest.mark.parametrize(
    ("said", "speaker"),
    [
        ("healthy: server 1 leads; i-b is the first with a new image or setting: type `zkboot status` on i-b to see why", "i-a"),
        ("waiting: 2 launching; i-a: all is well; i-b cannot join: run zkboot plan --why", ""),
    ],
)
def test_a_hint_leads_to_the_instance_that_it_is_about(said: str, speaker: str) -> None:
    assert "--cluster c --instance i-b" in HintRewriter("c").rewrite_text(said, speaker)


class Ports(JoinDiagnostics):
    """Ports that are all open or all closed. `probed` has those that were tried."""

    def __init__(self, error: OSError | None) -> None:
        self.error, self.probed = error, list[int]()

    def try_connect(self, address: str, port: int) -> OSError | None:
        self.probed.append(port)
        return self.error


def not_following(seconds: float, **changes: Any) -> Observation:
    waited = {
        "server": ServerProcess(True, seconds, Mode.NONE),
        "condition_ages": {CONDITION_SERVER_NOT_SERVING: ConditionAge(seconds, 0.0)},
    }
    return SERVING_OBSERVATION._replace(quorum=SERVING_OBSERVATION.quorum._replace(leader=3), **waited, **changes)


def causes(probes: JoinDiagnostics, *turns: Observation) -> list[str]:
    clock = SimpleNamespace(boot_id=str, monotonic=float)
    world: Any = SimpleNamespace(diagnostics=probes, clock=clock, disk=SimpleNamespace(load_node_state=dict))
    notes = NodeState(world)
    return [find_blocker(world, notes, seen, Decision(5, Action.WAIT, "")).cause for seen in turns]


@pytest.mark.parametrize("out_of_memory", (True, False))
def test_status_leads_from_a_crash_loop_to_the_page_of_a_full_heap(out_of_memory: bool) -> None:
    diagnostics = Ports(None)
    diagnostics.read_server_errors = lambda: ["Removing an old file"] * 20 + ["the last words"]
    crashing = not_following(1, rapid_starts=9, seconds_since_start=1, health=ServerHealth(out_of_memory=out_of_memory))
    (cause,) = causes(diagnostics, crashing)
    shown = remote_status_output.format_status_text(refreshing(CRASHES | {"Detail": cause}, lifecycle="InService"))
    assert "has ended soon after its last starts" in shown and "the last words" in shown
    assert ("the server ran out of memory: see docs/full-heap.md" in shown) == out_of_memory


def test_a_start_a_restart_and_a_long_copy_are_not_probed_or_blamed() -> None:
    ports = Ports(TimeoutError())
    turns = not_following(5), not_following(5, restarts=1), not_following(900, health=ServerHealth(seconds_since_progress=1))
    assert causes(ports, *turns) == ["", "", ""] and ports.probed == []


def test_with_open_ports_a_restart_in_vain_has_an_unknown_cause() -> None:
    ports = Ports(None)
    overdue, restarted = causes(ports, not_following(30), not_following(30, restarts=1))
    assert overdue == "" and "the cause is unknown" in restarted and set(ports.probed) == {2888, 3888}


def test_a_node_that_reaches_only_the_leader_names_the_other_voter() -> None:
    class OneVoterIsClosed(JoinDiagnostics):
        def find_closed_ports(self, *_: object) -> dict[int, tuple[int, ...]]:
            return {2: (2888, 3888), 3: ()}

    (cause,) = causes(OneVoterIsClosed(), not_following(30, restarts=1, group=Unknown("")))
    assert cause.startswith("this node cannot connect to i-2 at ports 2888, 3888: ")


def test_the_last_messages_of_a_server_have_no_routine_no_times_and_no_secrets() -> None:
    run = (
        "2026-11-22 10:00:0{0},127 [myid:] INFO  [main:o.a.z.s.q.QuorumPeerConfig@177] Reading configuration\n"
        "2026-11-22 10:00:0{0},343 [myid:] ERROR [QuorumPeer[myid=1](plain=a):o.a.z.s.q.Main@99] Invalid config\n"
        "java.io.IOException: password=hunter2\n\tat a.Frame(Frame.java:1)\n\n"
    )
    assert extract_last_errors(run.format(1) + run.format(2)) == ["Invalid config", "java.io.IOException: password=(not shown)"]


def test_settings_that_do_not_fit_the_node_reach_the_metrics(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The first turn ends before it has noted the instance's id, which the metrics need."""
    settings, sent = Settings("demo", Aws("bucket", log_group="logs"), node=Node(state_dir=str(tmp_path))), []
    disk = SimpleNamespace(
        load_node_state=dict, save_node_state=lambda state: node_state_file.write_node_state(settings.node, state)
    )
    world = SimpleNamespace(
        disk=disk,
        clock=SimpleNamespace(boot_id=str),
        metadata=SimpleNamespace(get_instance_identity=lambda: SERVING_OBSERVATION.me),
    )
    monkeypatch.setattr(command_support, "load_command_settings", lambda options: settings)
    monkeypatch.setattr(command_support, "build_world", lambda settings: world)
    monkeypatch.setattr(metrics_collector, "collect_metrics", lambda *_: ())
    monkeypatch.setattr(metrics_collector, "send_to_journal", lambda line, *_: sent.append(json.loads(line)))

    def refuse(*_: object) -> int:
        raise SettingsError("the heap is too large")

    with pytest.raises(SettingsError):
        command_support.run_loop_under_node_lock(Namespace(json=False), refuse)
    assert "i-2 cannot join: the heap is too large" in remote_status_output.format_status_text(
        refreshing(sent[-1] | {"Time": 990})
    )


@pytest.mark.parametrize(
    ("latest", "result"),
    [
        (
            CycleResult(SERVING_OBSERVATION._replace(record=None), Decision(13, Action.WAIT, ""), "waiting: why"),
            " and created nothing",
        ),
        (CycleResult(SERVING_OBSERVATION._replace(record=Unknown("denied")), Decision(11, Action.WAIT, ""), "waiting: why"), ""),
        (CycleResult(SERVING_OBSERVATION, Decision(7, Action.WAIT, ""), "waiting: why"), ""),
        (result_from_error(UnknownFact("why")), ""),
    ],
)
def test_a_boot_says_created_nothing_only_without_a_cluster(
    latest: CycleResult, result: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    said: list[str] = []
    monkeypatch.setattr(cycle_commands, "run_cycles_until", lambda *_: latest)
    monkeypatch.setattr(cycle_commands, "explain_missing_instances", lambda *_: "")
    world: Any = SimpleNamespace(clock=SimpleNamespace(monotonic=float))
    cycle_commands.bootstrap_node(world, Settings("demo", Aws("bucket")), lambda turn: said.append(turn.message))
    assert latest.message == "waiting: why" and said == [f"gave up after 1800 s{result}: why"]


def test_a_move_between_groups_of_one_name_names_their_vpcs() -> None:
    assert describe_group_move(SCOPE, SCOPE._replace(vpc="vpc-2")) == "from group demo in vpc-1 to group demo in vpc-2"


def test_the_last_message_of_a_server_comes_last_although_it_was_logged_before() -> None:
    others = [f"java.io.IOException: {number}" for number in range(50)]
    fatal = "java.lang.OutOfMemoryError"
    assert extract_last_errors("\n".join([fatal, *others, fatal]))[-1] == fatal
