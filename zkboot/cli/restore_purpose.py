"""The question whether a restore from another cluster of the same name is a rehearsal, or takes over that cluster's clients."""

import sys
from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager

from zkboot.cli.command_support import prompt_operator
from zkboot.errors import UsageError

# A member's question has this in place of a plan's digest if the operator must first state the purpose.
PURPOSE_QUESTION = "purpose"
PURPOSE_MISSING = "nothing was done, because it is not known what this restore is for"
PURPOSE_ADVICE = "add --rehearsal if the other cluster keeps its clients, or --clients-stay-here if they will use this cluster"


def ask_for_purpose(options: Namespace, effect: str) -> str:
    """Ask at the terminal, set the answer's flag in `options`, and return it. Raises UsageError without a clear answer."""
    question = (
        f"`zkboot restore` {effect}. What is this restore for?\n"
        "  rehearsal          The other cluster keeps its clients and its DNS records. Nothing changes for it.\n"
        "  clients-stay-here  The clients will use this cluster. The other cluster is marked as moved.\n"
        "Type one of the two: "
    )
    answer = prompt_operator(question).strip().lower().removeprefix("--") if sys.stdin.isatty() else ""
    if answer not in ("rehearsal", "clients-stay-here"):
        raise UsageError(PURPOSE_MISSING, PURPOSE_ADVICE)
    options.rehearsal = answer == "rehearsal"
    options.clients_stay_here = not options.rehearsal
    return f"--{answer}"


@contextmanager
def keep_rehearsal_in_advice(options: Namespace) -> Iterator[None]:
    """A failed confirmation suggests `--confirm`, which also skips the question. So the advice must carry the answer."""
    try:
        yield
    except UsageError as error:
        if getattr(options, "rehearsal", False):
            raise UsageError(error.problem, f"{error.next_step} --rehearsal") from error
        raise
