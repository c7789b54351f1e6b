"""How a command is defined: a function with `@command` above it. Its docstring is the help, and it returns the exit code.

Every start of zkboot reads all definitions. So a command imports slow modules inside its function.
"""

from argparse import ArgumentParser, Namespace
from collections.abc import Callable
from enum import StrEnum
from typing import Any, NamedTuple

Run = Callable[[Namespace], int]
Option = Callable[[Any], object]  # adds itself to a parser, or to a group of its arguments


class Group(StrEnum):
    """The headings in `zkboot --help`."""

    LOOK = "look"
    REPAIR = "repair"
    BACKUPS = "backups"
    SYSTEMD = "run by systemd"


class Command(NamedTuple):
    name: str
    group: Group
    what: str  # one sentence
    more: str  # paragraphs, one on each line
    example: str
    options: tuple[Option, ...]
    run: Run

    def __call__(self, options: Namespace) -> int:
        return self.run(options)


def command(group: Group, example: str, *options: Option) -> Callable[[Run], Command]:
    def define(run: Run) -> Command:
        what, *more = (" ".join(paragraph.split()) for paragraph in (run.__doc__ or "").split("\n\n"))
        return Command(run.__name__.rstrip("_"), group, what, "\n".join(more), example, options, run)

    return define


def option(usage: str, about: str, **more: Any) -> Option:
    """A switch ("--why"), an option with a value ("--since WHEN"), or an argument ("path PATH"). `more` is for argparse."""
    name, _, value = usage.partition(" ")
    kind = {"metavar": value} if value else {"action": "store_true"}
    return lambda parser: parser.add_argument(name, help=about, **kind, **more)


def one_of(*options: Option) -> Option:
    """Options that exclude each other."""

    def add(parser: ArgumentParser) -> None:
        group = parser.add_mutually_exclusive_group()
        for each in options:
            each(group)

    return add


CONFIRM = option("--confirm CLUSTER", "the cluster's name; without this the command asks for it", default="")
FROM_ANYWHERE = (
    option("--cluster NAME", "the cluster; needed on a machine without its settings"),
    option("--region REGION", "the cluster's region; needed if neither the settings nor the environment name it"),
)
