"""A member runs only what the document allows, in time, and once."""

import json
import re
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from threading import Event
from typing import Any

import pytest

from tests.lab.laptop import CliResult, run_zkboot_cli
from zkboot.cli import request_sender
from zkboot.errors import UnknownFact
from zkboot.remote.request import QUESTION_PREFIX, CommandResult, Request, decode_request, execute_at_most_once


@pytest.fixture(autouse=True)
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    aws = 'bucket = "orders"\nendpoint_url = "http://127.0.0.1:9"\nmetadata_endpoint = "http://127.0.0.1:9"'
    folders = f'run_dir = "{tmp_path}/run"\nstate_dir = "{tmp_path}/state"\nservice = "process"'
    (tmp_path / "zkboot.toml").write_text(f'cluster = "orders"\n[aws]\n{aws}\n[node]\n{folders}')
    monkeypatch.setenv("ZKBOOT_CONFIG", f"{tmp_path}/zkboot.toml")


def answer(document: str, line: str, **more: Any) -> CliResult:
    request = Request("a" * 32, int(time.time()) + 600, 1, line.split())._replace(**more)
    return run_zkboot_cli("answer", document, "--", request.encode(), cluster="")


@pytest.mark.parametrize(
    ("document", "line", "says"),
    [
        ("look", "backup", "does not run `zkboot backup`"),
        ("operate", "create --accept-data-loss --confirm orders", "does not run `zkboot create`"),
        ("rescue", "show /passwords", "does not run `zkboot show`"),
        ("look", "answer rescue e30=", "does not run `zkboot answer`"),
        ("look", "config --set node.java=/tmp/mine", "--set cannot be sent"),
        ("look", "--config=/tmp/mine config", "--config cannot be sent"),
        ("look", "config --conf /tmp/mine", "does not know --conf"),
        ("look", "config --cluster other", "--cluster cannot be sent"),
    ],
)
def test_what_a_document_does_not_allow(document: str, line: str, says: str) -> None:
    typed = answer(document, line)
    assert (typed.code, typed.out) == (2, "") and says in typed.err


@pytest.mark.parametrize("wrong", [{"id": "../x"}, {"argv": []}, {"argv": [1]}, {"expires": "never"}, {"plan": None}], ids=str)
def test_a_request_that_cannot_be_read(wrong: dict[str, Any]) -> None:
    assert "the request cannot be read" in answer("look", "config", **wrong).err


def test_a_command_stops_at_its_question_even_with_confirm_and_comes_only_once() -> None:
    first, second = (answer("rescue", "reseed --confirm orders") for _ in range(2))
    assert first.code == 0 and json.loads(first.err.removeprefix(QUESTION_PREFIX))["effect"].startswith("stops every member")
    assert second == first == answer("rescue", "reseed", expires=0), "also a copy that comes late"


def test_a_second_copy_waits_for_the_first_and_never_runs(tmp_path: Path) -> None:
    request, begun, may_end = Request("b" * 32, 10, 1, ["backup"]), Event(), Event()

    def work() -> CommandResult:
        begun.set()
        assert may_end.wait(60)
        return CommandResult(0, "done", "")

    with ThreadPoolExecutor() as pool:
        first = pool.submit(execute_at_most_once, request, str(tmp_path), 0, work)
        assert begun.wait(60)
        second = pool.submit(execute_at_most_once, request, str(tmp_path), 0, lambda: CommandResult(1, "twice", ""))
        assert not wait([second], 0.2).done
        may_end.set()
        assert first.result() == second.result() == (0, "done", "")


def test_after_a_first_copy_that_has_crashed_the_outcome_is_unknown(tmp_path: Path) -> None:
    request = Request("b" * 32, 10, 1, ["backup"])
    with pytest.raises(StopIteration):
        execute_at_most_once(request, str(tmp_path), 0, iter(()).__next__)
    with pytest.raises(UnknownFact, match="the outcome is unknown"):
        execute_at_most_once(request, str(tmp_path), 20, lambda: CommandResult(0, "twice", ""))


def test_a_late_request_does_nothing() -> None:
    assert "too late" in answer("rescue", "reseed", expires=int(time.time()) - 1).err


def test_typed_text_arrives_as_it_is_and_means_nothing_to_a_shell() -> None:
    path = "/a'b\"c $(d) `e`\n{{ f }} \\ é"
    argv = request_sender.strip_routing_options(["restore", "--cluster=orders", "--path", path, "--region", "eu-west-1"])
    text = Request("a" * 32, 0, 0, argv).encode()
    assert re.fullmatch("[A-Za-z0-9_=-]+", text) and decode_request(text).argv == ["restore", "--path", path]


def test_an_instance_without_a_cluster_does_not_mean_this_node() -> None:
    assert "work only with --cluster" in run_zkboot_cli("reseed", "--instance", "i-2", cluster="").err


def test_the_confirmation_of_another_effect_does_not_count() -> None:
    assert "no longer the one that you have confirmed" in answer("rescue", "reseed", plan="0" * 64).err
