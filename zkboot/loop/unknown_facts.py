"""This module turns a failed read into the value `Unknown`, so that a cycle can decide with the facts that it has."""

from collections.abc import Callable
from typing import TypeVar

from zkboot.errors import UnknownFact
from zkboot.model import (
    Unknown,
)

T = TypeVar("T")


def read_or_unknown(read: Callable[[], T]) -> T | Unknown:
    """Return the result of `read`. If it raises UnknownFact, return an `Unknown` with the reason."""
    try:
        return read()
    except UnknownFact as error:
        return Unknown(str(error))
