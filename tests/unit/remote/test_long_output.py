"""With --cluster, the JSON of a command is whole, or the command fails, and says whether it has run and how to get the rest."""

import io
import json
import re
import time
from argparse import Namespace
from collections.abc import Callable
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path
from types import SimpleNamespace
from typing import Any, NamedTuple

import pytest

from zkboot.cli import parser, request_handler, request_sender
from zkboot.cli.command import Command
from zkboot.cli.command_support import confirm_with_cluster_name
from zkboot.errors import Halted
from zkboot.remote import long_output, member_selection, run_command
from zkboot.remote.request import CommandResult, Request
from zkboot.settings.keys import Aws, Node, Settings

PLAN = json.dumps({"conflicts": {f"/tenants/{number}/plan": "written again" for number in range(2000)}})
UNDO = ("restore", "--path", "/tenants", "--before", "0x5", "--confirm", "orders")


class Outcome(NamedTuple):
    exit_code: int
    output: str
    errors: list[dict[str, Any]]


class Cluster:
    """An operator's machine and one member, whose commands all do what `work` does."""

    def __init__(self, folder: Path, patch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
        self.settings = Settings("orders", Aws("bucket"), node=Node(state_dir=str(folder), run_dir=str(folder)))
        self.work: Callable[[Namespace], object] = print
        self._patch, self._capsys = patch, capsys
        (folder / "state.json").write_text(json.dumps({"me": ["i-1", "10.0.0.1"]}))
        for end in (request_sender, request_handler):
            patch.setattr(end, "load_command_settings", lambda options: self.settings)
        facts = SimpleNamespace(now=time.time(), failed_calls=(), record=None)
        patch.setattr(request_sender, "gather_facts_for_command", lambda *_, **__: facts)
        patch.setattr(member_selection, "rank_members_for_command", lambda facts: [SimpleNamespace(id="i-1", metrics={})])
        patch.setattr(run_command, "fetch_caller_arn", lambda settings: "")
        patch.setattr(run_command, "send_request_and_wait", self._answer)
        patch.setattr("zkboot.record.store.read_record", lambda *_: None)
        patch.setattr(request_handler, "S3Store", lambda settings: None)

    def _answer(self, settings: Settings, document: str, instance: str, request: Request, log: object) -> CommandResult:
        options = Namespace(request=request.encode(), document=document, config=None, set={})
        with self._patch.context() as patch, redirect_stdout(io.StringIO()) as output, redirect_stderr(io.StringIO()) as errors:
            patch.setattr(Command, "__call__", lambda _, options: self.work(options) or 0)
            exit_code = request_handler.handle_request(options, parser.parse_command_line)
        assert len(output.getvalue()) < 24_000
        return CommandResult(exit_code, output.getvalue(), errors.getvalue())

    def type(self, *argv: str) -> Outcome:
        options = parser.parse_command_line(list(argv))
        exit_code = request_sender.run_command_on_member(options, list(argv), options.definition.on_member)
        output, errors = self._capsys.readouterr()
        return Outcome(exit_code, output, [json.loads(line) for line in errors.splitlines() if line.startswith('{"error"')])


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Cluster:
    return Cluster(tmp_path, monkeypatch, capsys)


@pytest.mark.parametrize("argv", [("config",), (*UNDO, "--dry-run")])
def test_a_command_that_only_reads_names_the_command_for_the_member(cluster: Cluster, argv: tuple[str, ...]) -> None:
    cluster.work = lambda options: print(PLAN)
    exit_code, _, (error,) = cluster.type(*argv, "--json")
    assert exit_code == error["exit_code"] == 1 and error["error"].startswith("nothing was changed")
    assert re.search(f"log in to i-1 .* sudo zkboot {argv[0]} .*--json$", error["next_step"])


def test_half_a_plan_is_never_confirmed(cluster: Cluster) -> None:
    changes = []

    def plan_and_change(options: Namespace) -> None:
        print(PLAN)
        confirm_with_cluster_name(options, cluster.settings, "writes this")
        changes.append(options.path)

    cluster.work = plan_and_change
    exit_code, _, (error,) = cluster.type(*UNDO, "--json")
    assert (exit_code, changes) == (1, []) and error["error"].startswith("nothing was changed")
    exit_code, output, _ = cluster.type(*UNDO)
    assert (exit_code, changes) == (0, ["/tenants"]) and "lines are left out here" in output


def test_a_command_that_has_done_its_work_says_so_and_is_not_to_be_repeated(cluster: Cluster) -> None:
    def change(options: Namespace) -> None:
        confirm_with_cluster_name(options, cluster.settings, "writes this")
        print(f'{PLAN}\n{{"message": "done"}}')

    cluster.work = change
    exit_code, output, (error,) = cluster.type(*UNDO, "--json")
    assert exit_code == 1 and "on i-1 has succeeded, so do not repeat it" in error["error"]
    assert "nothing" not in error["error"] and "zkboot restore" not in error["error"] and "zkboot logs" in error["next_step"]
    assert json.loads(output.splitlines()[-1]) == {"message": "done"}
    saved = [Path(path).read_text().splitlines()[0] for path in re.findall(r"sudo cat (\S+)", error["next_step"])]
    assert saved == [PLAN]


def test_a_command_that_has_failed_keeps_its_error_and_exit_code(cluster: Cluster) -> None:
    def fail(options: Namespace) -> None:
        print(PLAN)
        raise Halted("the cause")

    cluster.work = fail
    exit_code, _, (own, incomplete) = cluster.type("backup", "--json")
    assert (exit_code, own["error"]) == (4, "the cause") and "has failed, and the JSON output is" in incomplete["error"]


def test_a_znode_that_is_named_like_the_note_fails_nothing(cluster: Cluster) -> None:
    line = json.dumps({"path": f'/"message": "{long_output.CUT_NOTE}"'})
    cluster.work = lambda options: print(line)
    assert cluster.type("config", "--json") == (0, f"{line}\n", [])


def test_long_output_keeps_whole_lines_and_its_end() -> None:
    output = long_output.truncate_output("".join(f'{{"é": {number}}}\n' for number in range(9000)), as_json=True)
    assert len(output.encode()) < 24_000 and [json.loads(line) for line in output.splitlines()][-1] == {"é": 8999}
