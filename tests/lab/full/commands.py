"""Systems Manager's Run Command in the lab: SendCommand runs a document's script in a booted instance. moto only records it."""

import json
import re
import subprocess
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch

from moto.core.exceptions import JsonRESTError
from moto.ssm.models import Command, SimpleSystemManagerBackend

from tests.lab.errors import LabError
from tests.lab.full.machine import FullMachine

DOCUMENT = "AWS-RunShellScript"
MAX_OUTPUT_CHARACTERS, MAX_ERROR_CHARACTERS = 24_000, 8_000  # characters that GetCommandInvocation returns
DEFAULT_TIMEOUT_SECONDS = 3600  # for a script, unless its document or its caller sets a limit


@contextmanager
def patch_moto_run_command(machine_of: Callable[[str], FullMachine | None]) -> Iterator[None]:
    """Carry out the commands that moto records, inside this block. The agent of an instance that is off refuses them."""
    send = SimpleSystemManagerBackend.send_command
    get = SimpleSystemManagerBackend.get_command_invocation
    asked: set[str] = set()

    def sent(backend: SimpleSystemManagerBackend, **arguments: Any) -> Command:
        machines = {name: machine_of(name) for name in arguments["instance_ids"]}
        script, seconds = render_script(backend, arguments["document_name"], arguments["parameters"] or {})
        if not all(machine and machine.init for machine in machines.values()):
            raise JsonRESTError("InvalidInstanceId", "Instances not in a valid state for account")
        command = send(backend, **arguments)
        # Without targets, moto takes every instance of the region.
        command.invocations = [invocation for invocation in command.invocations if invocation["InstanceId"] in machines]
        command.instance_ids = list(machines)
        for invocation in command.invocations:
            invocation |= {"Status": "InProgress", "StatusDetails": "InProgress", "ResponseCode": -1}
            machine = machines[invocation["InstanceId"]]
            threading.Thread(target=run_invocation, args=(machine, script, seconds, invocation), daemon=True).start()
        return command

    def got(backend: SimpleSystemManagerBackend, command_id: str, *more: Any, **named: Any) -> dict[str, Any]:
        if command_id not in asked:  # Run Command is eventually consistent
            asked.add(command_id)
            raise JsonRESTError("InvocationDoesNotExist", "")
        return get(backend, command_id, *more, **named)

    with patch.multiple(SimpleSystemManagerBackend, send_command=sent, get_command_invocation=got):
        yield


def render_script(backend: SimpleSystemManagerBackend, name: str, given: Mapping[str, list[str]]) -> tuple[str, float]:
    """Return the script of a document, and its limit in seconds. As in AWS, parameters are put in without any quoting."""
    if name == DOCUMENT:
        return "\n".join(given["commands"]), float(given.get("executionTimeout", [DEFAULT_TIMEOUT_SECONDS])[0])
    document = json.loads(backend._get_documents(name).get_default_version().content)
    rules = document.get("parameters", {})
    if given.keys() != rules.keys() or not all(is_parameter_allowed(given[key][0], rule) for key, rule in rules.items()):
        raise JsonRESTError("InvalidParameters", "")
    (step,) = document["mainSteps"]
    assert step["action"] == "aws:runShellScript", "the lab knows no other action"
    script = re.sub(r"\{\{ *(\w+) *\}\}", lambda match: given[match[1]][0], "\n".join(step["inputs"]["runCommand"]))
    return script, float(step["inputs"].get("timeoutSeconds", DEFAULT_TIMEOUT_SECONDS))


def is_parameter_allowed(value: str, rule: Mapping[str, Any]) -> bool:
    return bool(re.search(rule.get("allowedPattern", ""), value)) and len(value) <= rule.get("maxChars", len(value))


def run_invocation(machine: FullMachine, script: str, seconds: float, invocation: dict[str, Any]) -> None:
    """Run the script and write its end into the invocation."""
    result: dict[str, Any]
    try:
        shell = machine.inside("env", f"SSM_COMMAND_ID={invocation['CommandId']}", "sh", "-c", script)
        done = subprocess.run(
            shell, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace", timeout=seconds, check=False
        )
    except subprocess.TimeoutExpired:
        result = {"Status": "TimedOut", "StatusDetails": "Execution Timed Out"}
    except LabError as error:
        result = {"Status": "Failed", "StatusDetails": "Undeliverable", "StandardErrorContent": str(error)}
    else:
        status = "Failed" if done.returncode else "Success"
        result = {
            "Status": status,
            "StatusDetails": status,
            "ResponseCode": done.returncode,
            "StandardOutputContent": done.stdout[:MAX_OUTPUT_CHARACTERS],
            "StandardErrorContent": done.stderr[:MAX_ERROR_CHARACTERS],
        }
    invocation |= result
