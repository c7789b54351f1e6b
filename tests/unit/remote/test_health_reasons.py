"""A decision's reason reaches the journal and the operator's machine by its code and its flags, whatever its words are."""

import json
from argparse import Namespace
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from tests.lab.sample_cycle import INSTANCES, SERVING_OBSERVATION
from zkboot.cli import command_support
from zkboot.errors import UnknownFact
from zkboot.loop import housekeeping_tasks
from zkboot.loop.cycle import CycleResult
from zkboot.model import Action, CanaryComparison, Decision, Mode, ReasonCode
from zkboot.monitoring import metrics_collector
from zkboot.policy import canary
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.row_helpers import make_halt_decision
from zkboot.remote import health_reasons
from zkboot.settings.keys import Aws, Node, Settings


def run(turn: CycleResult, folder: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """End `recover --quiet` with this turn. Return its metrics."""
    settings, sent = Settings("demo", Aws("bucket", log_group="logs"), node=Node(state_dir=str(folder))), []
    (folder / "state.json").write_text(json.dumps({"me": ["i-1", "10.0.0.1"]}))
    monkeypatch.setattr(command_support, "load_command_settings", lambda options: settings)
    monkeypatch.setattr(command_support, "build_world", lambda settings: None)
    monkeypatch.setattr(metrics_collector, "collect_metrics", lambda *_: ())
    monkeypatch.setattr(metrics_collector, "send_to_journal", lambda line, *_: sent.append(line))
    command_support.run_loop_under_node_lock(Namespace(json=False, quiet=True), lambda world, settings, tell: tell(turn) or 0)
    return json.loads(sent[-1])


def bad_canary() -> Decision:
    instances = {i: one._replace(template="old") for i, one in INSTANCES.items()}
    instances["i-1"] = instances["i-1"]._replace(template="new", lifecycle="Pending:Wait")
    seen = SERVING_OBSERVATION._replace(
        group=SERVING_OBSERVATION.group._replace(instances=instances),
        quorum=SERVING_OBSERVATION.quorum._replace(leader=3),
        server=SERVING_OBSERVATION.server._replace(mode=Mode.FOLLOWER),
        comparison=CanaryComparison("3.9", "3.9", 7, 0),
    )
    return canary.wait_for_comparison(ClusterView(seen))


@pytest.mark.parametrize(
    ("decision", "read"),
    [
        (bad_canary(), (ReasonCode.BAD_CANARY, "it is 7 transactions behind the leader", ())),
        (make_halt_decision("choose:", "this; or so", "that"), (ReasonCode.NONE, "", ("this; or so", "that"))),
    ],
)
def test_the_metrics_have_the_code(decision: Decision, read: tuple, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    sent = run(CycleResult(None, decision, "other words"), tmp_path, monkeypatch)
    assert health_reasons.parse_reason_from_metrics(sent) == health_reasons.UnhealthyReason("other words", *read)


@pytest.mark.parametrize("warns", [True, False])
def test_a_healthy_node_is_quiet_unless_it_warns(
    warns: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    run(CycleResult(None, Decision(6, Action.HEALTHY, ""), "any words", warns=warns), tmp_path, monkeypatch)
    assert ("any words" in capsys.readouterr().out) == warns


@pytest.mark.parametrize("name", housekeeping_tasks.HOUSEKEEPING_TASKS)
@pytest.mark.parametrize("fails", [True, False])
def test_failed_chores_and_news_of_certificates_warn(name: str, fails: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    def do(context: object) -> str:
        if fails:
            raise UnknownFact("no answer")
        return "; news"

    monkeypatch.setattr(
        housekeeping_tasks, "HOUSEKEEPING_TASKS", {name: housekeeping_tasks.HOUSEKEEPING_TASKS[name]._replace(run=do)}
    )
    context = SimpleNamespace(view=None, decision=Decision(6, Action.HEALTHY, ""), settings=Settings("demo", Aws("bucket")))
    assert housekeeping_tasks.run_housekeeping(cast(Any, context), cast(Any, None)).warns == (
        fails or name in ("renew the certificate", "repair lost ACLs")
    )
