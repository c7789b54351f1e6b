"""Runs a command on a member as one step of a longer command on the operator's machine."""

import io
import json
from argparse import Namespace
from contextlib import redirect_stderr, redirect_stdout, suppress
from typing import Any

from zkboot.cli import request_sender
from zkboot.cli.command import MemberExecution
from zkboot.errors import EXIT_DONE, EndedBySignal, ZkbootError


def call_member(options: Namespace, argv: list[str], execution: MemberExecution, instance: str = "") -> list[dict[str, Any]]:
    """Run a command on a member of --cluster, print nothing, and return the JSON objects of its output.

    The member's question counts as answered, so the caller must have asked the operator. A failure is raised as ZkbootError, with
    the member's message and exit code.
    """
    target = instance or getattr(options, "instance", None)
    step_options = Namespace(**vars(options) | {"command": argv[0], "instance": target, "json": True, "confirm": options.cluster})
    with redirect_stdout(io.StringIO()) as output, redirect_stderr(io.StringIO()) as errors:
        try:
            exit_code = request_sender.run_command_on_member(step_options, [*argv, "--json"], execution)
        except EndedBySignal as ended:
            # The step's own advice, such as "nothing was done", is not true of the whole command.
            raise EndedBySignal(ended.signal_number) from None
    if exit_code != EXIT_DONE:
        raise _parse_failure(output.getvalue() + errors.getvalue(), exit_code)
    return _parse_objects(output.getvalue())


def _parse_objects(text: str) -> list[dict[str, Any]]:
    objects = []
    for line in text.splitlines():
        with suppress(ValueError):
            objects.append(json.loads(line))
    return objects


def _parse_failure(text: str, exit_code: int) -> ZkbootError:
    """Return the member's error. A member answers in plain text only if it fails before it has understood the command line."""
    if fields := next((fields for fields in _parse_objects(text) if "error" in fields), None):
        next_step = fields.get("next_step") or ""
        failure = ZkbootError(fields["error"].removesuffix(next_step).rstrip("; "), next_step)
    else:
        last_line = text.strip().rpartition("\n")[2].removeprefix("zkboot: ")
        failure = ZkbootError(f"the member answers: {last_line}", "its image may be older than zkboot on this machine")
    failure.exit_code = exit_code
    return failure
