"""Whatever SSM and its agent do, the outcome of a request is the member's answer, or unknown. SSM answers as its guide says."""

import json
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any

import pytest

from zkboot.aws import operator_mode
from zkboot.cli import request_sender
from zkboot.errors import UnknownFact
from zkboot.remote import run_command
from zkboot.remote.fact_types import GroupInstance
from zkboot.remote.request import CommandResult, Request
from zkboot.remote.run_command import RequestUndeliverable
from zkboot.settings.keys import Aws, Settings

RUNS = {"Status": "InProgress", "ResponseCode": -1}
LOST, TAKEN = "the answer is lost", "taken"


def ended(code: int, errors: str = "", output: str = "") -> dict[str, Any]:
    status = "Failed" if code else "Success"
    return {"Status": status, "ResponseCode": code, "StandardOutputContent": output, "StandardErrorContent": errors}


class Ssm(HTTPServer):
    sends: list[str]  # what happens to each SendCommand: LOST, TAKEN or an error code; later ones are taken
    state: Callable[[str], dict[str, Any]]  # by the level of the document
    sent: list[str]

    def run(self, level: str = "rescue") -> CommandResult:
        settings = Settings("orders", Aws("", region="eu-west-1", endpoint_url=f"http://127.0.0.1:{self.server_port}"))
        with operator_mode.enter_operator_mode():
            return run_command.send_request_and_wait(
                settings, level, "i-1", Request("a" * 32, 0, 1, ["restore"], caller="arn"), lambda text: None
            )


class Handler(BaseHTTPRequestHandler):
    server: Ssm

    def do_POST(self) -> None:
        asked, status = json.loads(self.rfile.read(int(self.headers["Content-Length"]))), 200
        if "CommandId" in asked:
            told = self.server.state(asked["CommandId"].strip("-"))
            status = 400 if "__type" in told else 200
        else:
            self.server.sent.append(level := asked["DocumentName"].rpartition("-")[2])
            happens = self.server.sends.pop(0) if self.server.sends else TAKEN
            if happens == LOST:
                return
            told = {"Command": {"CommandId": level.ljust(36, "-")}}
            if happens != TAKEN:
                status, told = 400, {"__type": happens}
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(told).encode())

    def log_message(self, *_: Any) -> None:
        pass


@pytest.fixture
def ssm(monkeypatch: pytest.MonkeyPatch) -> Iterator[Ssm]:
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "x")
    clock = iter(range(10**6))  # each look at the clock takes a second
    monkeypatch.setattr(run_command, "time", type("Time", (), {"monotonic": clock.__next__, "sleep": lambda seconds: None}))
    with Ssm(("127.0.0.1", 0), Handler) as server:
        server.sends, server.sent = [], []
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize(
    ("sends", "state"),
    [
        pytest.param([LOST], ended(1, "zkboot: nothing was done, because the request arrived 3 s too late\n"), id="a late copy"),
        pytest.param([LOST] * 3, RUNS, id="all answers are lost"),
        pytest.param([LOST, "InvalidInstanceId"], RUNS, id="the agent ends after the first copy"),
        pytest.param([], ended(1), id="the agent's worker crashes"),
        pytest.param([], ended(255, "zkboot: a warning\nfailed to run commands: exit status 255"), id="zkboot is killed"),
        pytest.param([], {"Status": "TimedOut", "StatusDetails": "DeliveryTimedOut", "ResponseCode": -1}, id="timed out"),
        pytest.param([], RUNS, id="the instance or its agent is dead"),
    ],
)
def test_the_outcome_is_unknown(ssm: Ssm, sends: list[str], state: dict[str, Any]) -> None:
    ssm.sends, ssm.state = sends, lambda level: state
    with pytest.raises(UnknownFact, match=r"^the outcome on i-1 is unknown: .*`zkboot logs ") as raised:
        ssm.run()
    assert "nothing was done" not in str(raised.value) and raised.value.exit_code == 3


def test_a_command_that_ssm_gives_up_is_named_with_the_reason(ssm: Ssm) -> None:
    ssm.state = lambda level: {"Status": "Failed", "StatusDetails": "Undeliverable", "ResponseCode": -1}
    with pytest.raises(UnknownFact, match="Run Command ended with Undeliverable"):
        ssm.run()


def test_a_look_gives_up_on_a_dead_agent_long_before_a_change_would(ssm: Ssm) -> None:
    polls: list[str] = []
    ssm.state = lambda level: polls.append(level) or RUNS
    with pytest.raises(UnknownFact, match=r"does not answer.*; it changes nothing, so you can run it again"):
        ssm.run("look")
    assert len(polls) <= run_command.READ_ONLY_TIMEOUT_SECONDS


def test_a_request_is_not_repeated_for_ever(ssm: Ssm) -> None:
    ssm.sends, ssm.state = ["ThrottlingException"] * 50, lambda level: ended(0)
    with pytest.raises(UnknownFact, match="ThrottlingException"):
        ssm.run()
    assert len(ssm.sent) == run_command.MAX_ATTEMPTS


def test_a_refused_look_at_the_result_ends_the_wait_at_once(ssm: Ssm) -> None:
    looks: list[str] = []
    ssm.state = lambda level: looks.append(level) or {"__type": "AccessDeniedException"}
    with pytest.raises(UnknownFact, match="ssm:GetCommandInvocation"):
        ssm.run()
    assert len(looks) == 1


def test_a_long_command_is_waited_for_while_its_agent_answers(ssm: Ssm) -> None:
    ssm.sends = ["ThrottlingException", LOST]
    ssm.state = lambda level: ended(0) if level == "look" else RUNS if ssm.sent.count("look") < 5 else ended(0, output="done")
    assert ssm.run() == (0, "done", "")


def test_a_refusal_of_the_only_copy_has_done_nothing(ssm: Ssm) -> None:
    ssm.sends = ["ThrottlingException", "InvalidInstanceId"]
    with pytest.raises(RequestUndeliverable, match="30 minutes, or a reboot"):
        ssm.run()


def test_only_a_look_goes_to_the_next_member_after_an_unknown_outcome(ssm: Ssm) -> None:
    ssm.state = lambda level: RUNS
    members = [GroupInstance(f"i-{number}", "a", "InService") for number in range(3)]

    def run(member: GroupInstance) -> tuple[int, str]:
        if member.id == "i-0":
            raise RequestUndeliverable("no agent")
        return (ssm.run("look").exit_code if member.id == "i-1" else 0), ""

    assert request_sender._try_members_in_order(members, run, True, print)[0].id == "i-2"
    with pytest.raises(UnknownFact):
        request_sender._try_members_in_order(members, run, False, print)
