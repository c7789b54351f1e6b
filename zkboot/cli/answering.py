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
from zkboot.cli.command import Command, Document
from zkboot.cli.shared import error_line, settings_of
from zkboot.errors import EXIT_DONE, UsageError, ZkbootError
from zkboot.loop import cycle_log
from zkboot.monitoring import metrics_collector
from zkboot.monitoring.logs.journal import INFO_PRIORITY
from zkboot.record import store as records
from zkboot.remote.request import AGAIN, QUESTION, Answer, Question, Request, decoded, once
from zkboot.settings.keys import Settings
from zkboot.text import escape_unprintable

LONGEST = 23_000  # bytes of output; Run Command drops what follows the first 24,000


class Asks(BaseException):
    """The command has reached its confirmation prompt and ends there. The exception's argument is the question to send back."""


class Operator(io.StringIO):
    """The operator on another machine, as a command sees them: an output buffer, and the plan that they have confirmed."""

    def __init__(self, request: Request, settings: Settings, document: Document) -> None:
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
        if self._document is not Document.LOOK:
            self._to_log_group(text)

    def log_request(self) -> None:
        """Log the request with the sender's own claim of who it is, and with the id of the SSM command.

        The SSM agent names the command's id, not the sender. CloudTrail has the true caller for that id.
        """
        command = f"SSM command {os.environ.get('SSM_COMMAND_ID') or 'unknown'}"
        caller = f"the sender says it is {self._request.caller}" if self._request.caller else "the sender gives no name"
        self._to_log_group(f"{self._request.heading} ({escape_unprintable(f'{caller}; {command}')})")

    def _to_log_group(self, text: str) -> None:
        if self._settings.aws.log_group:
            for line in filter(None, text.splitlines()):
                metrics_collector.send_to_journal(escape_unprintable(line), "zkboot", INFO_PRIORITY)

    def confirm(self, effect: str, plan: str, last: int | None) -> None:
        """Raise `ConfirmationNeeded` in the first run. In the second run, require the plan that the operator has confirmed."""
        digest = hashlib.sha256(plan.encode()).hexdigest()
        if not self._request.plan:
            raise Asks(Question(effect, digest, "" if last is None else hex(last + 1)))
        if digest != self._request.plan:
            raise ZkbootError("nothing was done, because the effect is no longer the one that you have confirmed", AGAIN)
        self.expect_same_generation()
        self.truncate(self.seek(0))  # the operator has read all this before the question

    def expect_same_generation(self) -> None:
        stored = records.read_record(S3Store(self._settings), self._settings.cluster)
        generation = stored[0].generation if stored else 0
        if generation != self._request.generation:
            raise ZkbootError(
                f"nothing was done, because generation {generation} has begun since you typed the command", "see `zkboot status`"
            )


def answer(given: Namespace, parse: Callable[[list[str]], Namespace]) -> int:
    request = decoded(given.request)
    settings = settings_of(given)
    document = Document(given.document)
    options = parse(request.argv)
    definition: Command = options.definition
    way = definition.on_member
    if way is None or way.document is not document:
        raise UsageError(f"the document {document} does not run `zkboot {options.command}`")
    way.expect_allowed(request.argv)
    options.config = given.config
    options.set = given.set
    options.operator = Operator(request, settings, document)
    if request.before and getattr(options, "before", None):
        options.before = request.before
    elif request.before:  # unlike --before, `end` includes the log tails that members uploaded at shutdown
        options.end = request.before
    carry_out = partial(_carry_out, options)
    try:
        told = carry_out() if document is Document.LOOK else once(request, settings.node.run_dir, time.time(), carry_out)
    except ZkbootError as error:
        told = _failed(options, error)
    sys.stdout.write(told.output)
    sys.stderr.write(told.errors)
    return told.code


def _carry_out(options: Namespace) -> Answer:
    operator: Operator = options.operator
    operator.log_request()
    try:
        with redirect_stdout(operator):
            code = int(options.definition(options))
    except Asks as asks:
        return Answer(EXIT_DONE, _output(options), f"{QUESTION}{json.dumps(asks.args[0]._asdict())}\n")
    except ZkbootError as error:
        return _failed(options, error)
    except BaseException:  # a signal or a bug: the operator still needs what was done until then
        sys.stdout.write(_output(options))
        raise
    return Answer(code, _output(options), "")


def _failed(options: Namespace, error: ZkbootError) -> Answer:
    options.operator.log(error_line(error, as_json=False))
    return Answer(error.exit_code, _output(options), f"{error_line(error, options.json)}\n")


def _output(options: Namespace) -> str:
    return shortened(options.operator.getvalue(), options.json)


def shortened(output: str, as_json: bool) -> str:
    """Keep only the first and the last lines if Run Command would cut the output off. The last lines have the result."""
    whole = output.encode(errors="replace")
    if len(whole) <= LONGEST:
        return output
    first = whole[: whole.rfind(b"\n", 0, LONGEST // 2) + 1]
    last = whole[-LONGEST // 2 :].partition(b"\n")[2]
    note = "lines are left out here, because Run Command carries only 24,000 characters"
    return f"{first.decode()}{(cycle_log.format_json_line if as_json else cycle_log.format_text_line)(time.time(), note, {})}\n{last.decode()}"
