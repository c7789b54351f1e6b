"""A restore that is typed again later, as its last message advises, goes to the same point."""

import json
import re
import time
from argparse import Namespace
from contextlib import nullcontext
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from tests.lab.laptop import run_zkboot_cli
from zkboot.cli import history_commands, request_sender, restore_command, subtree_command
from zkboot.cli.command_hints import make_hint_rewriter
from zkboot.errors import EndedBySignal, Halted, StaleState, UnknownFact, ZkbootError
from zkboot.remote import run_command
from zkboot.remote.request import QUESTION_PREFIX, CommandResult, Request
from zkboot.settings.keys import Aws, Settings
from zkboot.subtree import live_ensemble, planner, reversal, writer

NOW = 1_793_832_425.0
TEN_MINUTES_AGO = "2026-11-04T22:37:05.000Z"
PATH_RESTORE = ("restore", "--path", "/a", "--before", "10m ago")


@pytest.fixture(autouse=True)
def member(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(time, "time", lambda: NOW)
    for module in (restore_command, request_sender):
        monkeypatch.setattr(module, "load_command_settings", lambda options: Settings("orders", Aws("b")))
    for name in ("build_world", "open_backup_buckets", "print_text_or_json"):
        monkeypatch.setattr(subtree_command, name, MagicMock())
    comparison = MagicMock(**{"plan.is_empty": False, "past.last_zxid": 0x500000A30})
    monkeypatch.setattr(planner, "compare_with_past", MagicMock(return_value=comparison))
    monkeypatch.setattr(planner, "make_past_subtree_reader", MagicMock())
    monkeypatch.setattr(live_ensemble, "LiveEnsemble", MagicMock())
    monkeypatch.setattr(reversal, "find_bucket_problem", MagicMock(return_value=""))
    monkeypatch.setattr(reversal, "open_reversible_session", lambda *_: nullcontext())
    monkeypatch.setattr(writer, "PlanWriter", MagicMock())


def find_advised_flags(errors: str) -> list[str]:
    return re.findall(r"(--\S+ \S+) in place of '10m ago'", errors.splitlines()[-1])


@pytest.mark.parametrize("failure", [EndedBySignal(2), StaleState("changed", "run it again"), UnknownFact("no answer")], ids=repr)
def test_a_restore_that_has_stopped_names_its_transaction(failure: BaseException, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(writer, "write_plan", MagicMock(side_effect=failure))
    errors = run_zkboot_cli(*PATH_RESTORE, "--confirm", "orders", "--json", cluster="").err
    assert find_advised_flags(json.loads(errors)["next_step"]) == ["--before 0x500000a31"]


@pytest.mark.parametrize("flags", [[], ["--dry-run"]], ids=["unconfirmed", "dry run"])
def test_a_restore_that_has_only_shown_its_plan_names_its_transaction(flags: list[str]) -> None:
    assert find_advised_flags(run_zkboot_cli(*PATH_RESTORE, *flags, cluster="").err) == ["--before 0x500000a31"]


def test_a_restore_that_has_not_found_its_point_names_its_times(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(restore_command, "open_selected_repository", MagicMock(side_effect=Halted("no bucket")))
    errors = run_zkboot_cli("restore", "--before=10m ago", "--as-of", "10m ago", cluster="").err
    assert find_advised_flags(errors) == [f"--before {TEN_MINUTES_AGO}", f"--as-of {TEN_MINUTES_AGO}"]


def test_a_fixed_restore_point_needs_no_advice() -> None:
    assert "in place of" not in run_zkboot_cli("restore", "--path", "/a", "--before", "0x5", cluster="").err


def test_a_suggested_command_reads_the_bucket_as_of_the_same_moment(monkeypatch: pytest.MonkeyPatch) -> None:
    def suggest(options: Namespace) -> None:
        raise ZkbootError(make_hint_rewriter(options).rewrite_text("zkboot show /a"))

    monkeypatch.setattr(history_commands, "open_cluster_backups", suggest)
    assert f"--as-of {TEN_MINUTES_AGO}" in run_zkboot_cli("history", "/a", "--as-of", "10m ago", cluster="").err


@pytest.mark.parametrize("end", [CommandResult(3, "", "zkboot: changed; run the command again\n"), EndedBySignal(2)], ids=repr)
def test_a_member_gets_the_moments_by_the_clock_of_aws(end: object, monkeypatch: pytest.MonkeyPatch) -> None:
    question = QUESTION_PREFIX + '{"effect": "stops", "plan": "digest", "before": "0x500000a31"}'
    send = MagicMock(side_effect=[CommandResult(0, "", question), end])
    facts = SimpleNamespace(now=NOW - 5, failed_calls=(), record=None)
    monkeypatch.setattr(request_sender, "gather_facts_for_command", lambda *_, **__: facts)
    monkeypatch.setattr(request_sender, "_select_candidate_members", lambda *_: [SimpleNamespace(id="i-1", metrics={})])
    monkeypatch.setattr(run_command, "fetch_caller_arn", lambda settings: "")
    monkeypatch.setattr(run_command, "send_request_and_wait", send)
    errors = run_zkboot_cli("restore", "--before=10m ago", "--as-of", "10m ago", "--confirm", "orders").err
    moment = "2026-11-04T22:37:00.000Z"
    requests: list[Request] = [call.args[3] for call in send.call_args_list]
    assert [request.argv[1:4] for request in requests] == [[f"--before={moment}", "--as-of", moment]] * 2
    assert find_advised_flags(errors) == ["--before 0x500000a31", f"--as-of {moment}"]
