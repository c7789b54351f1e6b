"""`zkboot answer`: a member executes a command line that has come through SSM Run Command.

The member trusts nothing in the request. `request_sender` is the other end, on the operator's machine.
"""

import hashlib
import io
import json
import os
import sys
import time
from argparse import Namespace
from collections.abc import Callable
from contextlib import redirect_stdout
from functools import partial

from zkboot.aws.s3_store import S3Store
from zkboot.cli.command import Command, SsmDocument
from zkboot.cli.command_support import format_error_line, load_command_settings
from zkboot.errors import EXIT_DONE, UsageError, ZkbootError
from zkboot.loop import cycle_log
from zkboot.monitoring import metrics_collector
from zkboot.monitoring.logs.journal import INFO_PRIORITY
from zkboot.record import store as records
from zkboot.remote.request import (
    QUESTION_PREFIX,
    RETRY_ADVICE,
    CommandResult,
    ConfirmationQuestion,
    Request,
    decode_request,
    execute_at_most_once,
)
from zkboot.settings.keys import Settings
from zkboot.text import escape_unprintable

MAX_OUTPUT_BYTES = 23_000  # bytes of output; Run Command drops what follows the first 24,000


class ConfirmationNeeded(BaseException):
    """The command has reached its confirmation prompt and ends there. The exception's argument is the question to send back."""


class RemoteOperatorSession(io.StringIO):
    """The operator on another machine, as a command sees them: an output buffer, and the plan that they have confirmed."""

    def __init__(self, request: Request, settings: Settings, document: SsmDocument) -> None:
        super().__init__()
        self._request = request
        self._settings = settings
        self._document = document

    @property
    def agreed(self) -> bool:
        return bool(self._request.plan)

    def write(self, text: str) -> int:
        self.log(text)
        return super().write(text)

    def log(self, text: str) -> None:
        """Send the output of a command that changes something to the log group.

        Run Command shows the output only at the end. The log group gets the output at once, and keeps it.
        """
        if self._document is not SsmDocument.LOOK:
            self._write_to_log_group(text)

    def log_request(self) -> None:
        """Log the request with the sender's own claim of who it is, and with the id of the SSM command.

        The SSM agent names the command's id, not the sender. CloudTrail has the true caller for that id.
        """
        command = f"SSM command {os.environ.get('SSM_COMMAND_ID') or 'unknown'}"
        caller = f"the sender says it is {self._request.caller}" if self._request.caller else "the sender gives no name"
        self._write_to_log_group(f"{self._request.log_heading} ({escape_unprintable(f'{caller}; {command}')})")

    def _write_to_log_group(self, text: str) -> None:
        if self._settings.aws.log_group:
            for line in filter(None, text.splitlines()):
                metrics_collector.send_to_journal(escape_unprintable(line), "zkboot", INFO_PRIORITY)

    def confirm(self, effect: str, plan: str, last_zxid: int | None) -> None:
        """Raise `ConfirmationNeeded` in the first run. In the second run, require the plan that the operator has confirmed."""
        digest = hashlib.sha256(plan.encode()).hexdigest()
        if not self._request.plan:
            raise ConfirmationNeeded(ConfirmationQuestion(effect, digest, "" if last_zxid is None else hex(last_zxid + 1)))
        if digest != self._request.plan:
            raise ZkbootError("nothing was done, because the effect is no longer the one that you have confirmed", RETRY_ADVICE)
        self.expect_same_generation()
        self.truncate(self.seek(0))  # the operator has read all this before the question

    def expect_same_generation(self) -> None:
        stored = records.read_record(S3Store(self._settings), self._settings.cluster)
        generation = stored[0].generation if stored else 0
        if generation != self._request.generation:
            raise ZkbootError(
                f"nothing was done, because generation {generation} has begun since you typed the command", "see `zkboot status`"
            )


def handle_request(answer_options: Namespace, parse: Callable[[list[str]], Namespace]) -> int:
    request = decode_request(answer_options.request)
    settings = load_command_settings(answer_options)
    document = SsmDocument(answer_options.document)
    options = parse(request.argv)
    definition: Command = options.definition
    member_execution = definition.on_member
    if member_execution is None or member_execution.for_arguments(request.argv).document is not document:
        raise UsageError(f"the document {document} does not run `zkboot {options.command}`")
    member_execution.require_allowed_flags(request.argv)
    options.config = answer_options.config
    options.set = answer_options.set
    options.operator = RemoteOperatorSession(request, settings, document)
    if request.before and getattr(options, "before", None):
        options.before = request.before
    elif request.before:  # unlike --before, `end` includes the log tails that members uploaded at shutdown
        options.end = request.before
    execute = partial(_execute_command, options)
    try:
        answer = (
            execute()
            if document is SsmDocument.LOOK
            else execute_at_most_once(request, settings.node.run_dir, time.time(), execute)
        )
    except ZkbootError as error:
        answer = _answer_with_error(options, error)
    sys.stdout.write(answer.output)
    sys.stderr.write(answer.errors)
    return answer.exit_code


def _execute_command(options: Namespace) -> CommandResult:
    operator: RemoteOperatorSession = options.operator
    operator.log_request()
    try:
        with redirect_stdout(operator):
            exit_code = int(options.definition(options))
    except ConfirmationNeeded as confirmation:
        return CommandResult(
            EXIT_DONE, _captured_output(options), f"{QUESTION_PREFIX}{json.dumps(confirmation.args[0]._asdict())}\n"
        )
    except ZkbootError as error:
        return _answer_with_error(options, error)
    except BaseException:  # a signal or a bug: the operator still needs what was done until then
        sys.stdout.write(_captured_output(options))
        raise
    return CommandResult(exit_code, _captured_output(options), "")


def _answer_with_error(options: Namespace, error: ZkbootError) -> CommandResult:
    options.operator.log(format_error_line(error, as_json=False))
    return CommandResult(error.exit_code, _captured_output(options), f"{format_error_line(error, options.json)}\n")


def _captured_output(options: Namespace) -> str:
    return truncate_output(options.operator.getvalue(), options.json)


def truncate_output(output: str, as_json: bool) -> str:
    """Keep only the first and the last lines if Run Command would cut the output off. The last lines have the result."""
    encoded = output.encode(errors="replace")
    if len(encoded) <= MAX_OUTPUT_BYTES:
        return output
    first = encoded[: encoded.rfind(b"\n", 0, MAX_OUTPUT_BYTES // 2) + 1]
    last = encoded[-MAX_OUTPUT_BYTES // 2 :].partition(b"\n")[2]
    note = "lines are left out here, because Run Command carries only 24,000 characters"
    format_line = cycle_log.format_json_line if as_json else cycle_log.format_text_line
    return f"{first.decode()}{format_line(time.time(), note, {})}\n{last.decode()}"
