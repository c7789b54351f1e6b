"""A command that changes the cluster reaches its effect only with the cluster's name, and only if its last checks pass."""

from contextlib import nullcontext
from pathlib import Path
from pkgutil import resolve_name
from types import SimpleNamespace
from typing import NoReturn
from unittest.mock import MagicMock

import pytest

from zkboot.cli import parser, request_sender
from zkboot.errors import EXIT_DONE, EXIT_FAILED
from zkboot.remote import run_command
from zkboot.remote.request import QUESTION_PREFIX, CommandResult, Request
from zkboot.settings.keys import Aws, Node, Settings
from zkboot.subtree.live_ensemble import LiveEnsemble
from zkboot.subtree.reversal import open_reversible_session

# Each command line with the function that makes its first change.
EFFECTS = {
    "reseed": "cli.repair_commands.start_generation_and_back_up",
    "create --accept-data-loss": "cli.repair_commands.start_generation_and_back_up",
    "adopt": "migrate.adopt.move_cluster_to_this_group",
    "adopt --through 127.0.0.1": "cli.migration_commands.run_loop_under_node_lock",
    "cleanup --cluster orders": "remote.leftovers.delete_leftovers",
    "delete /a": "subtree.deletion.delete_subtree",
    "restore --path /a --before 0x5": "subtree.reversal.open_reversible_session",
    "client revoke billing --cluster orders": "operator.client_certificates.revoke_certificate",
    "client replace billing --cluster orders": "operator.key_replacement.replace_client_key",
    "authority replace --cluster orders": "operator.key_replacement.replace_all_keys",
    "restart --new-password --cluster orders": "operator.rolling_restart.replace_super_password",
    "restart --wait --cluster orders": "cli.restart_wait.RestartWaiter.begin_when_possible",
}
LEFTOVERS = SimpleNamespace(cluster_id="c", account="1", parameters=["ca"], zones=(), buckets=(), unread_buckets=())
# What these commands read before they ask, in a cluster that has no obstacle.
READINGS = {
    "aws.s3_store.S3Store.__init__": None,
    "aws.s3_store.S3Store.get_secret": "a key",
    "cli.heap_commands._read_losses": ("", []),
    "cli.recovery_prompt.describe_loss_before_prompt": "All is lost",
    "cli.migration_commands.load_settings_with_origins": MagicMock(),
    "cli.restart_wait.RestartWaiter.__init__": None,
    "cli.restart_wait.RestartWaiter.describe_earlier_changes": "a refresh",
    "cli.subtree_command.open_backup_buckets": MagicMock(),
    "cli.subtree_command.print_text_or_json": None,
    "migrate.adoption_checks.require_adoptable": [],
    "migrate.adoption_checks._find_second_server_obstacles": [],
    "operator.key_replacement._is_company_ca": False,
    "remote.cluster_facts.gather_cluster_facts": SimpleNamespace(pause=None, members=[SimpleNamespace(id="i-1")]),
    "remote.cluster_health.list_unmet_wait_conditions": [],
    "remote.discovery.build_aws_settings": Aws("b"),
    "remote.leftovers.find_leftovers": LEFTOVERS,
    "subtree.live_ensemble.LiveEnsemble.from_settings": LiveEnsemble(
        lambda: nullcontext(MagicMock(client=MagicMock(last_zxid=5, client_id=(7, b"")))), 1 << 20
    ),
    "subtree.planner.make_past_subtree_reader": None,
    "subtree.planner.compare_with_past": MagicMock(**{"plan.is_empty": False, "past.last_zxid": 4}, path="/a", selection=None),
    "subtree.reversal.find_bucket_problem": "",
    "subtree.deletion.read_subtree": SimpleNamespace(path="/a", czxid=1, znode_count=1),
    "tls.client_trust.read_trust_list": SimpleNamespace(fingerprints={}),
}


class EffectReached(BaseException):
    pass


def reach_effect(*_: object) -> NoReturn:
    raise EffectReached


@pytest.fixture(autouse=True)
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    settings = Settings("orders", Aws("b"), Node(state_dir=str(tmp_path)))
    readings = READINGS | {"cli.stolen_keys.load_command_settings": settings, "cli.subtree_command.build_world": MagicMock()}
    for module in ("heap_commands", "maintenance_commands", "migration_commands", "repair_commands", "restore_command"):
        readings |= {f"cli.{module}.load_command_settings": settings, f"cli.{module}.build_world": MagicMock()}
    # A module that is imported later would keep a replaced function for good.
    for name in (*readings, *EFFECTS.values()):
        resolve_name(f"zkboot.{name}")
    for name, result in readings.items():
        monkeypatch.setattr(f"zkboot.{name}", MagicMock(return_value=result))
    for name in EFFECTS.values():
        monkeypatch.setattr(f"zkboot.{name}", reach_effect)


def has_effect(line: str, answer: str = "orders") -> bool:
    try:
        assert parser.run_command_line([*line.split(), "--confirm", answer]) != EXIT_DONE
    except EffectReached:
        return True
    return False


@pytest.mark.parametrize("line", EFFECTS)
def test_the_name_of_another_cluster_changes_nothing(line: str) -> None:
    assert not has_effect(line, "staging")
    assert has_effect(line)


@pytest.mark.parametrize(
    ("line", "reading", "obstacle"),
    [
        ("adopt --through 127.0.0.1", "migrate.adoption_checks._find_second_server_obstacles", ["the former server runs again"]),
        ("restart --new-password --cluster orders", "remote.cluster_health.list_unmet_wait_conditions", ["a refresh"]),
        ("authority replace --cluster orders", "aws.s3_store.S3Store.get_secret", None),
        ("client replace billing --cluster orders", "aws.s3_store.S3Store.get_secret", None),
    ],
)
def test_a_confirmed_command_still_refuses(line: str, reading: str, obstacle: object, capsys: pytest.CaptureFixture[str]) -> None:
    resolve_name(f"zkboot.{reading}").return_value = obstacle
    assert not has_effect(line) and "nothing was done" in capsys.readouterr().err


@pytest.mark.parametrize("task", ["replace", "revoke"])
def test_a_mistyped_certificate_does_not_seem_to_be_locked_out(task: str) -> None:
    resolve_name("zkboot.aws.s3_store.S3Store.get_secret").side_effect = lambda name: None if "biling" in name else "a key"
    assert not has_effect(f"client {task} biling --cluster orders")


def test_cleanup_deletes_nothing_if_its_list_has_changed_during_the_question() -> None:
    reinstalled = SimpleNamespace(**vars(LEFTOVERS) | {"cluster_id": "new"})
    resolve_name("zkboot.remote.leftovers.find_leftovers").side_effect = [LEFTOVERS, reinstalled]
    assert not has_effect("cleanup --cluster orders")


def test_a_rehearsal_does_not_write_a_path_into_the_live_ensemble() -> None:
    assert not has_effect("restore --path /a --before 0x5 --rehearsal")


@pytest.mark.parametrize(
    ("stream", "undo"), [("on", "0x6 --session 0x7 --delete-newer`"), ("off", "0x6 --delete-newer`. The stream is off")]
)
def test_a_restore_warns_before_its_question_and_names_its_undo_although_it_is_interrupted(
    stream: str, undo: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    resolve_name("zkboot.cli.subtree_command.open_backup_buckets").return_value = MagicMock(
        **{"primary.stream_enabled": stream == "on"}
    )
    monkeypatch.setattr("zkboot.stream.search.find_restore_chain", MagicMock())
    monkeypatch.setattr("zkboot.subtree.reversal.open_reversible_session", open_reversible_session)
    monkeypatch.setattr("zkboot.subtree.writer.PlanWriter", MagicMock(**{"return_value.write": reach_effect}))
    monkeypatch.setattr("zkboot.subtree.reversal._write_mark", MagicMock())
    resolve_name("zkboot.subtree.reversal.find_bucket_problem").return_value = "this change cannot be undone"
    assert not has_effect("restore --path /a --before 0x5", "staging")
    assert "WARNING: this change cannot be undone" in capsys.readouterr().out
    assert (
        has_effect("restore --path /a --before 0x5") and f"`zkboot restore --path /a --before {undo}" in capsys.readouterr().out
    )


@pytest.mark.parametrize("is_empty", [True, False])
def test_a_restored_znode_that_will_expire_is_no_success(
    is_empty: bool, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    expiring = SimpleNamespace(path="/a", may_expire=True, describe=lambda: "/a")
    comparison = MagicMock(kind_changes=[expiring], **{"plan.is_empty": is_empty, "past.last_zxid": 4})
    resolve_name("zkboot.subtree.planner.compare_with_past").return_value = comparison
    monkeypatch.setattr("zkboot.subtree.reversal.open_reversible_session", MagicMock())
    monkeypatch.setattr("zkboot.subtree.writer.PlanWriter", MagicMock())
    assert parser.run_command_line(["restore", "--path", "/a", "--before", "0x5", "--confirm", "orders"]) == EXIT_FAILED
    assert "the server will delete /a" in capsys.readouterr().err


@pytest.mark.parametrize("answer", ["staging", "orders"])
def test_a_member_gets_its_plan_back_only_with_the_clusters_name(answer: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def ask_or_run(settings: Settings, document: str, instance: str, request: Request, log: object) -> CommandResult:
        return reach_effect() if request.plan else CommandResult(0, "", QUESTION_PREFIX + '{"effect": "stops", "plan": "digest"}')

    facts = SimpleNamespace(now=0.0, failed_calls=(), record=None)
    monkeypatch.setattr(request_sender, "load_command_settings", lambda options: Settings("orders", Aws("b")))
    monkeypatch.setattr(request_sender, "gather_facts_for_command", lambda *_, **__: facts)
    monkeypatch.setattr(request_sender, "_select_candidate_members", lambda *_: [SimpleNamespace(id="i-1", metrics={})])
    monkeypatch.setattr(run_command, "fetch_caller_arn", lambda settings: "")
    monkeypatch.setattr(run_command, "send_request_and_wait", ask_or_run)
    assert has_effect("reseed --cluster orders", answer) == (answer == "orders")
