"""The parser of the command line, its help, and the handling of errors and signals. `command` says how to define a command."""

import argparse
import errno
import os
import signal
import sys
import textwrap
import traceback
from collections.abc import Callable
from difflib import get_close_matches
from shutil import get_terminal_size
from types import FrameType
from typing import Any, NoReturn

from zkboot.cli import backup_commands, bucket, history_commands, look, maintain, migrate, places, repair, services
from zkboot.cli.command import Command, Document, Group, command, option
from zkboot.cli.completion import script
from zkboot.cli.hints import place_of
from zkboot.cli.shared import error_line
from zkboot.errors import EXIT_DONE, EXIT_FAILED, EndedBySignal, UsageError, ZkbootError
from zkboot.loop import cycle_log
from zkboot.settings import redaction

EXIT_CODES = """\
exit codes:
  0  done, or healthy
  1  failed
  2  the command line, the settings or your AWS credentials cannot be used
  3  waiting, or a fact is unknown: try again later
  4  halted: an operator must decide
  128+N  ended by signal N (130: Ctrl-C)"""
REPEATED = ("bootstrap", "recover")


@command(Group.LOOK, "zkboot completion bash", option("shell bash|zsh", "your shell", choices=["bash", "zsh"]))
def completion(options: argparse.Namespace) -> int:
    """Print the script for completion with the Tab key.

    Add this line to ~/.bashrc, or with zsh to ~/.zshrc: eval "$(zkboot completion bash)"
    """
    offers = {}
    for name, one in COMMANDS.items():
        actions = _with_options(Parser(), one)._actions
        offers[name] = [word for action in actions for word in action.option_strings or action.choices or ()]
    print(script(options.shell, offers))
    return EXIT_DONE


@command(
    Group.SYSTEMD,
    "zkboot answer look REQUEST",
    option("document DOCUMENT", "look, operate or rescue: it limits what the request may do", choices=[*map(str, Document)]),
    option("request REQUEST", "as a command with --cluster has sent it"),
)
def answer(options: argparse.Namespace) -> int:
    """Carry out a command that has come through SSM Run Command."""
    from zkboot.cli import answering

    return answering.answer(options, parse)


MODULES = (look, repair, maintain, backup_commands, history_commands, bucket, migrate, services, sys.modules[__name__])
COMMANDS = {value.name: value for module in MODULES for value in vars(module).values() if isinstance(value, Command)}


def run(argv: list[str]) -> int:
    """Parse a command line, execute it, and return the exit code."""
    return guarded(lambda: _dispatch(parse(argv), argv), argv)


def guarded(work: Callable[[], int], argv: list[str]) -> int:
    """Do the work and return its exit code. A signal, an expected error or a bug becomes one message on standard error."""
    if sys.stdout is None:  # the caller has closed standard output
        sys.stdout = os.fdopen(os.open(os.devnull, os.O_WRONLY), "w")
    numbers = [signal.SIGINT, signal.SIGTERM]
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # nohup ignores SIGHUP, so that the command outlives its terminal
        numbers.append(signal.SIGHUP)
    before = {number: signal.signal(number, _end) for number in numbers}
    try:
        code = work()
        print(end="", flush=True)  # fails here if standard output is closed
        return code
    except EndedBySignal as ended:
        failure = ZkbootError(f"ended by {signal.Signals(ended.signal_number).name}", ended.remaining_work or _what_is_left(argv))
        failure.exit_code = 128 + ended.signal_number
        return _complain(failure, argv)
    except BrokenPipeError:  # the reader of the output has ended (`zkboot status | head`)
        cycle_log.redirect_to_devnull(sys.stdout)
        return EXIT_FAILED
    except ZkbootError as error:
        return _complain(error, argv)
    except Exception as error:
        if isinstance(error, OSError) and error.errno == errno.ENOSPC:
            cycle_log.redirect_to_devnull(sys.stdout)
            return _complain(ZkbootError(f"{error.filename or 'standard output'}: {error.strerror}"), argv)
        advice = "" if "--debug" in argv else "please report it with the output of the same command and --debug"
        return _complain(ZkbootError(f"this is a bug in zkboot: {type(error).__name__}: {error}", advice), argv)
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _what_is_left(argv: list[str]) -> str:
    """Return the next step after a signal has ended a command that gave no advice of its own."""
    typed = next((word for word in argv if word in COMMANDS), "recover")  # the former tool's commands have no such word
    return "the next turn goes on from here" if typed in REPEATED else "run the command again"


def parse(argv: list[str]) -> argparse.Namespace:
    """Parse the command line into command, config, set (a dict), json, debug and the command's options. Raises UsageError."""
    options, rest = _parser().parse_known_args(_command_first(argv))
    if rest:
        unknown = redaction.redact_text(" ".join(rest))
        raise UsageError(f"zkboot {options.command} does not know {unknown}", f"see zkboot {options.command} --help")
    options.set = dict(map(_override, options.set))
    return options


def _command_first(argv: list[str]) -> list[str]:
    """Return the command line with the command's name in front, so that options may also stand before the name."""
    for place, word in enumerate(argv):
        if word.startswith("-") or (place and argv[place - 1] in ("--config", "--set", "--cluster", "--region")):
            continue
        if word == "help":
            return _command_first([*argv[:place], *argv[place + 1 :], "--help"])
        if word not in COMMANDS:
            guess = "".join(f" (did you mean {name}?)" for name in get_close_matches(word, COMMANDS, 1))
            raise UsageError(f"there is no command {redaction.redact_text(word)}{guess}", "see zkboot --help")
        return [word, *argv[:place], *argv[place + 1 :]]
    return ["version"] if argv == ["--version"] else argv


def _dispatch(options: argparse.Namespace, argv: list[str]) -> int:
    chosen = COMMANDS[options.command]
    if getattr(options, "cluster", None) is None and chosen is not look.clusters and not places.needs_no_cluster(options):
        return chosen(options)

    from zkboot.aws import operator_mode

    with operator_mode.enter_operator_mode(), place_of(options).in_errors():
        if chosen.on_member and options.cluster is not None and chosen.on_member.when(options):
            from zkboot.cli import sending

            return sending.send(options, argv, chosen.on_member)
        return chosen(options)


def _end(number: int, frame: FrameType | None) -> NoReturn:
    raise EndedBySignal(number)


def _complain(error: ZkbootError, argv: list[str]) -> int:
    if "--debug" in argv:
        traceback.print_exc()
    print(error_line(error, "--json" in argv), file=sys.stderr)
    return error.exit_code


class Parser(argparse.ArgumentParser):
    """An argument parser that accepts no abbreviations, and raises UsageError instead of exiting."""

    def __init__(self, *given: Any, **more: Any) -> None:
        super().__init__(*given, **{"formatter_class": argparse.RawDescriptionHelpFormatter, "allow_abbrev": False, **more})

    def error(self, message: str) -> NoReturn:
        raise UsageError(redaction.redact_text(message), f"see {self.prog} --help")


def _parser() -> argparse.ArgumentParser:
    parser = Parser(
        prog="zkboot",
        usage="zkboot COMMAND [OPTIONS]",
        description="\n\n".join(["ZooKeeper ensembles on EC2 that build and repair themselves.", *map(_overview, Group)]),
        epilog=f"{EXIT_CODES}\n\n`zkboot COMMAND --help` tells more, with an example.",
    )
    _add_common(parser)
    commands = parser.add_subparsers(prog="zkboot", dest="command", metavar="COMMAND", required=True, help=argparse.SUPPRESS)
    wrap = textwrap.TextWrapper(max(get_terminal_size().columns - 2, 40), break_on_hyphens=False).fill
    for name, one in COMMANDS.items():
        description = "\n\n".join(map(wrap, [one.what, *one.more.splitlines()]))
        epilog = f"example:\n  {one.example}\n\n{EXIT_CODES}"
        _with_options(commands.add_parser(name, description=description, epilog=epilog), one)
    return parser


def _with_options(parser: Parser, definition: Command) -> Parser:
    parser.set_defaults(definition=definition)
    for add in definition.options:
        add(parser)
    _add_common(parser)
    return parser


def _overview(group: Group) -> str:
    return "\n".join([f"{group}:", *(f"  {one.name:10}  {one.what}" for one in COMMANDS.values() if one.group is group)])


def _add_common(parser: argparse.ArgumentParser) -> None:
    """Add the options that every command takes."""
    settings = "the settings file; default: $ZKBOOT_CONFIG, else /etc/zkboot/zkboot.toml"
    parser.add_argument("--config", metavar="FILE", help=settings)
    one = "override one setting, such as zookeeper.tick_time=1000; can be repeated"
    parser.add_argument("--set", metavar="KEY=VALUE", action="append", default=[], help=one)
    parser.add_argument("--json", action="store_true", help="print JSON, one object per line")
    parser.add_argument("--debug", action="store_true", help="print a traceback with each error")


def _override(text: str) -> tuple[str, str]:
    key, equals, value = text.partition("=")
    if not equals:
        raise UsageError(f"--set {redaction.redact_text(text)}:", "write KEY=VALUE, such as zookeeper.tick_time=1000")
    return key.strip(), value
