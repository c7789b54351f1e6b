"""The output of a command that is too long for Run Command. This module does no I/O.

Text loses its middle, and says so. JSON is read by programs, so a command whose JSON has lost lines fails.
"""

import json
import time

from zkboot.errors import EXIT_DONE, EXIT_FAILED, ZkbootError
from zkboot.loop import cycle_log
from zkboot.remote.request import QUESTION_PREFIX, CommandResult, Request
from zkboot.text import escape_unprintable, quote_for_shell

MAX_OUTPUT_BYTES = 23_000  # Run Command drops what follows the first 24,000 characters
LIMIT_REASON = "because Run Command carries only 24,000 characters"
CUT_NOTE = f"lines are left out here, {LIMIT_REASON}"
INCOMPLETE_JSON = f"the JSON output is incomplete, {LIMIT_REASON}"
LOGIN_PAGE = "docs/remote.md#getting-onto-an-instance"


def truncate_output(output: str, as_json: bool) -> str:
    """Keep only the first and the last lines if Run Command would cut the output off. The last lines have the result."""
    encoded = output.encode(errors="replace")
    if len(encoded) <= MAX_OUTPUT_BYTES:
        return output
    first = encoded[: encoded.rfind(b"\n", 0, MAX_OUTPUT_BYTES // 2) + 1]
    last = encoded[-MAX_OUTPUT_BYTES // 2 :].partition(b"\n")[2]
    format_line = cycle_log.format_json_line if as_json else cycle_log.format_text_line
    return f"{first.decode()}{format_line(time.time(), CUT_NOTE, {})}\n{last.decode()}"


def has_incomplete_json(result: CommandResult) -> bool:
    """Whether lines of JSON are left out. Inside a user's text, the quotes would be escaped."""
    return f'"message": "{CUT_NOTE}"' in result.output


def may_have_changed_something(result: CommandResult, request: Request, read_only: bool) -> bool:
    return not (read_only or "--dry-run" in request.argv or _is_question(result))


def fail_before_any_change(result: CommandResult, request: Request, instance: str) -> CommandResult:
    """Return the failure for a command that can be typed again. Its question is dropped, so that nobody confirms half a plan."""
    command = escape_unprintable(" ".join(map(quote_for_shell, request.argv)))
    error = ZkbootError(
        f"nothing was changed, and {INCOMPLETE_JSON}",
        f"leave out --json, or log in to {instance} ({LOGIN_PAGE}) and type: sudo zkboot {command}",
    )
    return _add_error(result._replace(errors="") if _is_question(result) else result, error)


def fail_after_command(result: CommandResult, instance: str, saved_path: str) -> CommandResult:
    """Return the failure for a command that has run. `saved_path` is the member's file with the whole output, if there is one."""
    outcome = "has succeeded, so do not repeat it. Only" if result.exit_code == EXIT_DONE else "has failed, and"
    advice = f"`zkboot logs --instance {instance}` shows what it has done"
    if saved_path:
        advice += f". For the whole output, log in to {instance} ({LOGIN_PAGE}) and type: sudo cat {quote_for_shell(saved_path)}"
    return _add_error(result, ZkbootError(f"the command on {instance} {outcome} {INCOMPLETE_JSON}", advice))


def _is_question(result: CommandResult) -> bool:
    return result.exit_code == EXIT_DONE and QUESTION_PREFIX in result.errors


def _add_error(result: CommandResult, error: ZkbootError) -> CommandResult:
    """A command that has failed keeps its own exit code and error."""
    error.exit_code = result.exit_code or EXIT_FAILED
    return CommandResult(error.exit_code, result.output, f"{result.errors}{json.dumps(error.json_fields)}\n")
