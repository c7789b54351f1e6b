"""A command line on its way to a member, and the guards that the member applies to it.

A command that asks for the cluster's name is sent twice. The first time, the member stops at its question and sends it back.
The second request has the question that the operator has agreed to. The member goes on only if it comes to the same plan.
"""

import base64
import fcntl
import json
import os
import re
import shlex
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from zkboot import files
from zkboot.errors import UnknownFact, UsageError, ZkbootError
from zkboot.text import readable

LIFE = 120  # seconds for which a request is valid
QUESTION = "zkboot asks: "  # begins the last line on standard error, if the member has a question
AGAIN = "run the command again"
UNREADABLE = "the request cannot be read"
BEGUN = b"begun\n"  # in the file of a request; the answer follows


class Question(NamedTuple):
    effect: str  # for the operator
    plan: str  # a digest of what would be done
    before: str = ""  # replaces --before, so that "the newest moment" or "10m ago" stays the same transaction


class Answer(NamedTuple):
    code: int
    output: str
    errors: str


class Request(NamedTuple):
    id: str
    expires: int  # seconds since 1970
    generation: int  # of the record that the operator saw; 0 without a record
    argv: list[str]
    plan: str = ""  # these two are from the question that the operator has agreed to
    before: str = ""
    caller: str = ""  # the sender's ARN in its own words, which prove nothing

    @property
    def heading(self) -> str:
        """The beginning of the member's first log message."""
        return f"{'confirmed' if self.plan else 'requested'}: zkboot {readable(shlex.join(self.argv))}"

    def encoded(self) -> str:
        """Text without any character that means something to a shell. Images up to 0.9.0 refuse the key `caller`."""
        fields = {key: value for key, value in self._asdict().items() if value or key != "caller"}
        return base64.urlsafe_b64encode(json.dumps(fields).encode()).decode()


def decoded(text: str) -> Request:
    """Raises UsageError."""
    try:
        request = Request(**json.loads(base64.urlsafe_b64decode(text)))
        typed = [*map(type, request)] == [str, int, int, list, str, str, str] and {*map(type, request.argv)} == {str}
    except (ValueError, TypeError):
        typed = False
    if not typed or not re.fullmatch("[0-9a-f]{32}", request.id):
        raise UsageError(UNREADABLE, "send it with `zkboot COMMAND --cluster NAME`, of the image's version")
    return request


def once(request: Request, run_dir: str, now: float, carry_out: Callable[[], Answer]) -> Answer:
    """Carry a request out, if it is in time. A further copy of it waits for the first, and gets the same answer."""
    with files.unknown_on_error():
        os.makedirs(f"{run_dir}/requests", exist_ok=True)
        kept = os.fdopen(os.open(f"{run_dir}/requests/{request.id}", os.O_RDWR | os.O_CREAT, 0o600), "r+b", buffering=0)
    with kept:
        with files.unknown_on_error():
            fcntl.flock(kept, fcntl.LOCK_EX)
            if stored := kept.read():
                return _of_first_copy(stored)
            if now > request.expires:
                raise ZkbootError(f"nothing was done, because the request arrived {now - request.expires:.0f} s too late", AGAIN)
            kept.write(BEGUN)
        answer = carry_out()
        with suppress(OSError):  # then a further copy says that the outcome is unknown
            kept.write(json.dumps(answer).encode())
        return answer


def _of_first_copy(stored: bytes) -> Answer:
    try:
        return Answer(*json.loads(stored.removeprefix(BEGUN)))
    except ValueError:
        problem = "the outcome is unknown: the request was sent twice, and the first copy has ended without an answer"
        raise UnknownFact(problem, "see `zkboot logs` and `zkboot status`") from None
