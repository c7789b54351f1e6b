"""A command line on its way to a member, and the guards that the member applies to it.

A command that asks for the cluster's name is sent twice. The first time, the member stops at its question and sends it back.
The second request has the question that the operator has agreed to. The member goes on only if it comes to the same plan.
"""

import base64
import json
import os
import re
from typing import NamedTuple

from zkboot import files
from zkboot.errors import UsageError, ZkbootError

LIFE = 120  # seconds for which a request is valid
QUESTION = "zkboot asks: "  # begins the last line on standard error, if the member has a question
AGAIN = "run the command again"


class Question(NamedTuple):
    effect: str  # for the operator
    plan: str  # a digest of what would be done
    before: str = ""  # replaces --before, so that "the newest moment" or "10m ago" stays the same transaction


class Request(NamedTuple):
    id: str
    expires: int  # seconds since 1970
    generation: int  # of the record that the operator saw; 0 without a record
    argv: list[str]
    plan: str = ""  # these two are from the question that the operator has agreed to
    before: str = ""

    def encoded(self) -> str:
        """Text without any character that means something to a shell."""
        return base64.urlsafe_b64encode(json.dumps(self._asdict()).encode()).decode()


def decoded(text: str) -> Request:
    """Raises UsageError."""
    try:
        request = Request(**json.loads(base64.urlsafe_b64decode(text)))
        typed = [*map(type, request)] == [str, int, int, list, str, str] and {*map(type, request.argv)} == {str}
    except (ValueError, TypeError):
        typed = False
    if not typed or not re.fullmatch("[0-9a-f]{32}", request.id):
        raise UsageError("the request cannot be read", "send it with `zkboot COMMAND --cluster NAME`, of the image's version")
    return request


def accept_once(request: Request, run_dir: str, now: float) -> None:
    """Raises ZkbootError if the request is late, or was here before."""
    if now > request.expires:
        raise ZkbootError(f"nothing was done, because the request arrived {now - request.expires:.0f} s too late", AGAIN)
    with files.unknown_on_error():
        try:
            os.makedirs(f"{run_dir}/requests/{request.id}")
        except FileExistsError:
            raise ZkbootError("nothing was done, because this request has arrived before") from None
