"""The question whether a restore from another cluster of the same name is a rehearsal, or takes over that cluster's clients."""

import sys

from zkboot.cli.command_support import prompt_operator
from zkboot.errors import UsageError

# A member's question has this in place of a plan's digest if the operator must first state the purpose.
PURPOSE_QUESTION = "purpose"
FLAGS_BY_ANSWER = {"rehearsal": "--rehearsal", "clients-stay-here": "--clients-stay-here"}
PURPOSE_MISSING = "nothing was done, because it is not known what this restore is for"
PURPOSE_ADVICE = "add --rehearsal if the other cluster keeps its clients, or --clients-stay-here if they will use this cluster"


def ask_for_purpose(effect: str) -> str:
    """Ask at the terminal, and return the flag that the answer stands for. Raises UsageError without a clear answer."""
    question = (
        f"`zkboot restore` {effect}. What is this restore for?\n"
        "  rehearsal          The other cluster keeps its clients and its DNS records. Nothing changes for it.\n"
        "  clients-stay-here  The clients will use this cluster. The other cluster is marked as moved.\n"
        "Type one of the two: "
    )
    answer = prompt_operator(question).strip().lower().removeprefix("--") if sys.stdin.isatty() else ""
    if answer not in FLAGS_BY_ANSWER:
        raise UsageError(PURPOSE_MISSING, PURPOSE_ADVICE)
    return FLAGS_BY_ANSWER[answer]
