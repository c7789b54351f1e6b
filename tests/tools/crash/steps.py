"""The named steps, read from zkboot's source, so that no step can be forgotten."""

import ast
from collections.abc import Iterator
from functools import cache
from pathlib import Path

from tests.lab.machines import CHECKOUT
from zkboot.model import ReportedState

# These functions pass on a step's name from their callers. The number is the position of this argument.
NAMED_BY_CALLER = {"replace_observed_record": 2, "update_record_with_retry": 2}


class Nameless(AssertionError):
    """The source does not show the name of a step. Write the name there, or add the function to NAMED_BY_CALLER."""


@cache
def steps_in_code() -> frozenset[str]:
    """Return the name of every step in zkboot. Raises Nameless."""
    files = (CHECKOUT / "zkboot").rglob("*.py")
    return frozenset(name for file in files for name in steps_of(file))


def steps_of(file: Path) -> Iterator[str]:
    tree = ast.parse(file.read_text())
    passed_on = {
        id(call)
        for function in ast.walk(tree)
        if isinstance(function, ast.FunctionDef) and function.name in NAMED_BY_CALLER
        for call in ast.walk(function)
    }
    for call in ast.walk(tree):
        if isinstance(call, ast.Call) and isinstance(call.func, ast.Name) and id(call) not in passed_on:
            if call.func.id == "step":
                yield from names(call.args[0], f"{file}:{call.lineno}")
            elif call.func.id in NAMED_BY_CALLER:
                yield from names(call.args[NAMED_BY_CALLER[call.func.id]], f"{file}:{call.lineno}")


def names(argument: ast.expr, where: str) -> Iterator[str]:
    """Yield the possible names of a step: the name itself, or one name for each value that a report can have in it."""
    if isinstance(argument, ast.Constant):
        yield str(argument.value)
    elif isinstance(argument, ast.JoinedStr):
        fixed = "".join(str(part.value) for part in argument.values if isinstance(part, ast.Constant))
        yield from (fixed + holds for holds in ReportedState)
    else:
        raise Nameless(where)
