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
PURPOSE_ADVICE = (
    "it takes the data of another cluster of the same name. Add --rehearsal if that cluster keeps its clients, "
    "--clients-stay-here if the clients will use this cluster, or --planned-move if you have also scaled that cluster to zero "
    "(docs/rehearsals-and-moves.md)"
)


def ask_for_purpose(options: Namespace, effect: str) -> str:
    """Ask at the terminal, set the answer's flag in `options`, and return it. Raises UsageError without a clear answer.

    With `--confirm` nobody is asked, because a script must not wait for an answer.
    """
    question = (
        f"`zkboot restore` {effect}. What is this restore for?\n"
        "  rehearsal          The other cluster keeps its clients and its DNS records. Nothing changes for it.\n"
        "  clients-stay-here  The clients will use this cluster. The other cluster is marked as moved.\n"
        "Type one of the two: "
    )
    can_ask = sys.stdin.isatty() and not options.confirm
    answer = prompt_operator(question).strip().lower().removeprefix("--") if can_ask else ""
    if answer not in ("rehearsal", "clients-stay-here"):
        raise UsageError(PURPOSE_MISSING, PURPOSE_ADVICE)
    options.rehearsal = answer == "rehearsal"
    options.clients_stay_here = not options.rehearsal
    options.answered_purpose = f"--{answer}"
    return f"--{answer}"


@contextmanager
def keep_purpose_in_advice(options: Namespace) -> Iterator[None]:
    """A failed confirmation suggests `--confirm`, which needs the purpose as a flag. So the advice carries the answer."""
    try:
        yield
    except UsageError as error:
        if answer := getattr(options, "answered_purpose", ""):
            raise UsageError(error.problem, f"{error.next_step} {answer}") from error
        raise
