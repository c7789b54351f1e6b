"""`zkboot answer`: a member carries out a command line that has come through Run Command. It trusts nothing in the request."""

import hashlib
import io
import json
import shlex
import sys
import time
from argparse import Namespace
from collections.abc import Callable
from contextlib import redirect_stdout

from zkboot.aws.s3 import S3Store
from zkboot.cli.command import Document
from zkboot.cli.shared import error_line, settings_of
from zkboot.errors import DONE, UsageError, ZkbootError
from zkboot.loop import say
from zkboot.monitoring import figures
from zkboot.monitoring.logs.journal import INFO
from zkboot.record import store as records
from zkboot.remote.request import AGAIN, QUESTION, Question, Request, accept_once, decoded
from zkboot.settings.keys import Settings
from zkboot.text import readable

LONGEST = 23_000  # bytes of output; Run Command drops what follows the first 24,000


class Asks(BaseException):
    """The command has come to its question, and ends there."""


class Operator(io.StringIO):
    """The operator on another machine: the output for them, and what they have agreed to."""

    def __init__(self, request: Request, settings: Settings, document: Document) -> None:
        super().__init__()
        self._request = request
        self._settings = settings
        self._document = document

    def write(self, text: str) -> int:
        self.log(text)
        return super().write(text)

    def log(self, text: str) -> None:
        """Run Command shows the output only at the end. The log group gets it at once, and keeps it."""
        if self._settings.aws.log_group and self._document is not Document.LOOK:
            for line in filter(None, text.splitlines()):
                figures.to_journal(readable(line), "zkboot", INFO)

    def confirm(self, effect: str, plan: str, last: int | None) -> None:
        digest = hashlib.sha256(plan.encode()).hexdigest()
        if not self._request.plan:
            raise Asks(Question(effect, digest, "" if last is None else hex(last + 1)))
        if digest != self._request.plan:
            raise ZkbootError("nothing was done, because the effect is no longer the one that you have confirmed", AGAIN)
        self.expect_same_generation()
        self.truncate(self.seek(0))  # the operator has read all this before the question

    def expect_same_generation(self) -> None:
        found = records.read(S3Store(self._settings), self._settings.cluster)
        if (now := found[0].generation if found else 0) != self._request.generation:
            raise ZkbootError(
                f"nothing was done, because generation {now} has begun since you typed the command", "see zkboot status"
            )


def answer(given: Namespace, parse: Callable[[list[str]], Namespace]) -> int:
    request, settings, document = decoded(given.request), settings_of(given), Document(given.document)
    options = parse(request.argv)
    way = options.definition.on_member
    if way is None or way.document is not document:
        raise UsageError(f"the document {document} does not run `zkboot {options.command}`")
    way.expect_allowed(request.argv)
    options.config, options.set = given.config, given.set
    options.operator = operator = Operator(request, settings, document)
    if request.before and getattr(options, "before", None):
        options.before = request.before
    elif request.before:  # unlike --before, the end includes what members sent when they shut down
        options.end = request.before
    try:
        if document is not Document.LOOK:
            accept_once(request, settings.node.run_dir, time.time())
        operator.log(f"{'confirmed' if request.plan else 'requested'}: zkboot {readable(shlex.join(request.argv))}")
        with redirect_stdout(operator):
            return int(options.definition(options))
    except Asks as asks:
        print(QUESTION + json.dumps(asks.args[0]._asdict()), file=sys.stderr)
        return DONE
    except ZkbootError as error:
        operator.log(error_line(error, as_json=False))
        print(error_line(error, options.json), file=sys.stderr)
        return error.exit_code
    finally:
        sys.stdout.write(shortened(operator.getvalue(), options.json))


def shortened(output: str, as_json: bool) -> str:
    """The first and the last lines, if Run Command would cut the output off. The last ones have the result."""
    whole = output.encode(errors="replace")
    if len(whole) <= LONGEST:
        return output
    first, last = whole[: whole.rfind(b"\n", 0, LONGEST // 2) + 1], whole[-LONGEST // 2 :].partition(b"\n")[2]
    note = "lines are left out here, because Run Command carries only 24,000 characters"
    return f"{first.decode()}{(say.as_json if as_json else say.as_text)(time.time(), note, {})}\n{last.decode()}"
