"""`--session` and `--until` are never dropped, because the restore would then take back everybody's writes."""

import json
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from tests.lab.laptop import run_zkboot_cli
from zkboot.cli import history_commands, request_sender, restore_command
from zkboot.history import reader
from zkboot.history.session_selection import join_into_ranges, parse_selection
from zkboot.remote import run_command
from zkboot.remote.request import CommandResult
from zkboot.settings.keys import Aws, Settings

PATH_RESTORE = ("restore", "--path", "/a", "--before", "0x5")
OLD_ANSWER = "argument NAME: not allowed with argument --before; see zkboot restore --help"


@pytest.mark.parametrize("cluster", ["", "orders"], ids=["on a member", "from another machine"])
@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["restore", "--before", "0x5", "--session", "0x7", "--replace-live"], "--session needs --path"),
        (["restore", "--to", "folder", "--session", "0x7"], "--session needs --path"),
        ([*PATH_RESTORE, "--until", "0x9"], "--until and --only need both"),
        ([*PATH_RESTORE, "--only", "/a/*"], "--until and --only need both"),
        *(([*PATH_RESTORE, "--session", "0x7", f"--only={text}"], "is no path") for text in ("", "*/plan", "/a//*")),
        ([*PATH_RESTORE, "--session", "0x1000012c2f30017-0x3000012c5b6000b"], "as in 0x1000012c2f30017,0x3000012c5b6000b"),
        *(
            ([*PATH_RESTORE, f"--session={text}"], "is no id of a session")
            for text in ("", "7", "0x0", "0x9-0x7", "0x7,", "0x7-")
        ),
        ([*PATH_RESTORE, "--session", f"0x{'f' * 17}"], "is no id of a session"),
        ([*PATH_RESTORE, "--session", "0x7:"], "names no kind of change"),
        ([*PATH_RESTORE, "--session", "0x7:set", "--session", "0x8"], "different kinds of change"),
        *(([*PATH_RESTORE, "--session", "0x7", f"--until={text}"], "is no zxid") for text in ("", "0x0", "10m ago")),
    ],
)
def test_wrong_flags_are_refused_before_anything_is_read(
    words: list[str], message: str, cluster: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in (restore_command, request_sender):
        monkeypatch.setattr(module, "load_command_settings", MagicMock(side_effect=AssertionError))
    answer = run_zkboot_cli(*words, cluster=cluster)
    assert answer.code == 2 and message in answer.err


def test_repeated_and_overlapping_values_select_all_their_sessions() -> None:
    selection = parse_selection(["0x3-0x9,0x4", "0xFF00000000000001"], "0x20")
    selected = [session for session in (*range(12), -(1 << 56) + 1) if selection.find_range(session, "changed", 0x20)]
    assert selected == [*range(3, 10), -(1 << 56) + 1] and not selection.find_range(3, "changed", 0x21)


@pytest.mark.parametrize(
    ("path", "matches"),
    [("/t/a/plan", True), ("/t/a/plan/part", True), ("/t/a", False), ("/t/a/b/plan", False), ("/t/a/plans", False), ("/", False)],
)
def test_a_pattern_matches_whole_names_and_what_is_below_them(path: str, matches: bool) -> None:
    assert parse_selection(["0x7"], None, ["/t/*/plan"]).matches(path) is matches


def test_ranges_leave_out_other_sessions_and_other_servers() -> None:
    second_server = 2 << 56
    ranges = join_into_ranges([1, 2, 5, 7, second_server + 1], [3, 9])
    assert ",".join(map(str, ranges)) == "0x1-0x2,0x5-0x7,0x200000000000001"


def send_to_members(monkeypatch: pytest.MonkeyPatch, *answers: CommandResult) -> None:
    members = [SimpleNamespace(id=f"i-{number}", metrics={}) for number in range(len(answers))]
    facts = SimpleNamespace(now=0, failed_calls=(), record=None)
    monkeypatch.setattr(request_sender, "load_command_settings", lambda options: Settings("orders", Aws("b")))
    monkeypatch.setattr(request_sender, "gather_facts_for_command", lambda *_, **__: facts)
    monkeypatch.setattr(request_sender, "_select_candidate_members", lambda *_: members)
    monkeypatch.setattr(run_command, "fetch_caller_arn", lambda settings: "")
    monkeypatch.setattr(run_command, "send_request_and_wait", MagicMock(side_effect=answers))


@pytest.mark.parametrize("errors", [f"zkboot: {OLD_ANSWER}\n", json.dumps({"error": OLD_ANSWER})], ids=["text", "json"])
def test_members_that_are_too_old_give_a_refusal_with_the_next_step(errors: str, monkeypatch: pytest.MonkeyPatch) -> None:
    send_to_members(monkeypatch, *[CommandResult(2, "", errors)] * 2)
    answer = run_zkboot_cli(*PATH_RESTORE, "--session", "0x7")
    assert answer.code == 2 and "nothing was done; upgrade the members" in answer.err.splitlines()[-1]


def test_a_newer_member_answers_during_an_upgrade(monkeypatch: pytest.MonkeyPatch) -> None:
    send_to_members(monkeypatch, CommandResult(2, "", OLD_ANSWER), CommandResult(0, "1 to change\n", ""))
    answer = run_zkboot_cli(*PATH_RESTORE, "--session", "0x7", "--dry-run")
    assert answer.code == 0 and "1 to change" in answer.out


def test_a_history_that_runs_out_of_memory_names_since(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(history_commands, "open_cluster_backups", lambda options: (None, None, ""))
    monkeypatch.setattr(reader, "read_znode_history", MagicMock(side_effect=MemoryError))
    answer = run_zkboot_cli("history", "/", "--below")
    assert answer.code == 1 and "--since" in answer.err and "bug" not in answer.err
