"""The command line: its commands and options, and how errors and signals end it.

`commands` and `bucket` carry the commands out.
"""

import argparse
import errno
import json
import os
import re
import signal
import socket
import sys
import traceback
from collections.abc import Callable
from keyword import iskeyword
from types import FrameType
from typing import NoReturn

from zkboot.cli.help import COMMANDS, EXIT_CODES
from zkboot.errors import FAILED, Ended, UsageError, ZkbootError
from zkboot.loop import say
from zkboot.settings import secrets
from zkboot.text import SECONDS

RECORDED = ("reseed", "restore", "create")  # the record keeps these commands until they are done or canceled
REPEATED = ("bootstrap", "recover")  # the timer goes on with what these have begun


def run(argv: list[str]) -> int:
    """Parse a command line and carry it out. Returns the exit code."""
    return guarded(lambda: _dispatch(parse(argv)), argv)


def guarded(work: Callable[[], int], argv: list[str]) -> int:
    """Do the work and return its exit code. A signal, an expected error or a bug becomes one message on standard error."""
    if sys.stdout is None:  # the caller has closed it
        sys.stdout = os.fdopen(os.open(os.devnull, os.O_WRONLY), "w")
    numbers = [signal.SIGINT, signal.SIGTERM]
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # nohup ignores it: the command outlives its terminal
        numbers.append(signal.SIGHUP)
    before = {number: signal.signal(number, _end) for number in numbers}
    try:
        code = work()
        print(end="", flush=True)  # fails here if standard output is closed
        return code
    except Ended as ended:
        code = 128 + ended.number
        _complain(f"ended by {signal.Signals(ended.number).name}; {ended.left or _what_is_left(argv)}", code, argv)
        return code
    except BrokenPipeError:  # the reader of the output has ended (`zkboot status | head`)
        say.mute(sys.stdout)
        return FAILED
    except ZkbootError as error:
        _complain(str(error), error.exit_code, argv)
        return error.exit_code
    except Exception as error:
        if isinstance(error, OSError) and error.errno == errno.ENOSPC:
            say.mute(sys.stdout)
            _complain(f"{error.filename or 'standard output'}: {error.strerror}", FAILED, argv)
            return FAILED
        advice = "" if "--debug" in argv else "; please report it with the output of the same command and --debug"
        _complain(f"this is a bug in zkboot: {type(error).__name__}: {error}{advice}", FAILED, argv)
        return FAILED
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def _what_is_left(argv: list[str]) -> str:
    """What is left to do after a command that ended early and did not say it."""
    typed = next((word for word in argv if word in COMMANDS), "recover")  # the former tool's commands have no such word
    return "the next turn goes on from here" if typed in REPEATED else "run the command again"


def parse(argv: list[str]) -> argparse.Namespace:
    """The parsed command line: command, config, set (a dict), json, debug and the command's options. Raises UsageError."""
    options, rest = _parser().parse_known_args(argv)
    if rest:
        unknown = secrets.without(" ".join(rest))
        raise UsageError(f"zkboot {options.command} does not know {unknown}; see zkboot {options.command} --help")
    options.set = dict(_override(text) for text in (*options.set_before, *options.set_after))
    return options


def _dispatch(options: argparse.Namespace) -> int:
    from zkboot.cli import bucket, commands

    name = function_of(options.command)
    run_command: Callable[[argparse.Namespace], int] = getattr(bucket if hasattr(bucket, name) else commands, name)
    return run_command(options)


def function_of(command: str) -> str:
    """The name of the function in `commands` or `bucket`: Python does not allow `import`."""
    return f"{command}_" if iskeyword(command) else command


def _end(number: int, frame: FrameType | None) -> NoReturn:
    raise Ended(number)


def _complain(message: str, code: int, argv: list[str]) -> None:
    if "--debug" in argv:
        traceback.print_exc()
    print(json.dumps({"error": message, "exit_code": code}) if "--json" in argv else f"zkboot: {message}", file=sys.stderr)


class Parser(argparse.ArgumentParser):
    def error(self, message: str) -> NoReturn:
        raise UsageError(f"{message}; see {self.prog} --help")


def _parser() -> argparse.ArgumentParser:
    parser = Parser(
        prog="zkboot",
        description="ZooKeeper ensembles on EC2 that build and repair themselves.",
        epilog=f"{EXIT_CODES}\n\n`zkboot COMMAND --help` tells more, with an example.",
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    _add_common(parser, "set_before", config=None, switch=False)
    commands = parser.add_subparsers(dest="command", metavar="COMMAND", required=True, parser_class=Parser)
    for name, about in COMMANDS.items():
        command = commands.add_parser(
            name,
            help=about.what,
            description="\n\n".join(filter(None, (about.what[0].upper() + about.what[1:] + ".", about.more))),
            epilog=f"example:\n  {about.example}\n\n{EXIT_CODES}",
            formatter_class=argparse.RawDescriptionHelpFormatter,
            allow_abbrev=False,
        )
        _add_own(command, name)
        # An option given before the command's name must not be overwritten by a default after it.
        _add_common(command, "set_after", config=argparse.SUPPRESS, switch=argparse.SUPPRESS)
    return parser


def _add_own(parser: argparse.ArgumentParser, name: str) -> None:
    """The options that only some commands have."""
    if name == "recover":
        parser.add_argument("--quiet", action="store_true", help="print nothing if the node is healthy (used by the timer)")
    if name == "status":
        parser.add_argument(
            "--watch",
            metavar="SECONDS",
            nargs="?",
            type=_pause,
            const=5.0,
            help="show it again every 5 seconds, or every SECONDS, until Ctrl-C",
        )
    if name == "plan":
        parser.add_argument("--why", action="store_true", help="show for every earlier row of the policy why it does not apply")
    if name == "backup":
        parser.add_argument(
            "--scheduled", action="store_true", help="only if a backup is due and it is this node's turn (used by the timer)"
        )
    if name == "prune":
        parser.add_argument(
            "--dry-run", action="store_true", help="show what would be deleted, what kept, and why; delete nothing"
        )
    if name in ("history", "show"):
        parser.add_argument("path", metavar="PATH", help="the znode, such as /configs/app")
    if name == "history":
        parser.add_argument("--below", action="store_true", help="also tell of all znodes below it")
    if name == "show":
        which = parser.add_mutually_exclusive_group()
        which.add_argument("--at", metavar="TIME|ZXID", help="right after that time or transaction")
        which.add_argument("--before", metavar="TIME|ZXID", help="right before that time or transaction")
        parser.add_argument("--raw", action="store_true", help="write only the data, byte for byte")
    if name in ("backups", "verify", "history", "show"):
        parser.add_argument("--copies", action="store_true", help="use the copies in the second bucket (backup.copy_bucket)")
    if name == "verify":
        which = parser.add_mutually_exclusive_group()
        which.add_argument("name", metavar="NAME", nargs="?", help="as zkboot backups lists it")
        which.add_argument("--latest", action="store_true", help="the newest one, as without a name")
        parser.add_argument(
            "--drill", action="store_true", help="also start a separate server from the backup and compare the whole tree"
        )
        parser.add_argument(
            "--scheduled",
            action="store_true",
            help="with --drill: only if a drill is due and it is this node's turn (used by the timer)",
        )
    if name == "import":
        parser.add_argument("path", metavar="FOLDER|ARCHIVE", help="a server's dataDir, or an archive of it")
        parser.add_argument("--data-log-dir", metavar="FOLDER", help="the server's dataLogDir, if it has one")
    if name == "restore":
        which = parser.add_mutually_exclusive_group()
        which.add_argument("name", metavar="NAME", nargs="?", help="as zkboot backups lists it")
        which.add_argument("--latest", action="store_true", help="the last moment, as without a name")
        which.add_argument(
            "--before",
            metavar="TIME|ZXID",
            help="the last moment before that time or transaction, such as 2026-11-22T10:47:00Z or 0x100000a31",
        )
        parser.add_argument("--adopt-cluster-id", action="store_true", help="allow the backup of another cluster")
        parser.add_argument(
            "--path", metavar="PATH", help="bring only this znode back, and everything below it, while the ensemble serves"
        )
        parser.add_argument("--delete-newer", action="store_true", help="with --path: delete the znodes that came later")
        parser.add_argument("--dry-run", action="store_true", help="with --path: show what would be written; write nothing")
    if name == "pause":
        how_long = "how long, from 1m to 1d; default: 1h"
        parser.add_argument("--for", metavar="TIME", dest="seconds", type=_duration, default=3600.0, help=how_long)
    if name == "authority":
        parser.add_argument("task", choices=["renew"], help="what to do")
        _add_where(parser)
    if name == "logs":
        _add_logs(parser)
    if name not in (*RECORDED, "adopt"):
        return
    parser.add_argument(
        "--confirm", metavar="CLUSTER", default="", help="the cluster's name; the command then does not ask for it"
    )
    if name == "adopt":
        member = "a serving member of an ensemble that was built without zkboot"
        parser.add_argument("--through", metavar="ADDRESS", type=_host, help=member)
        return
    parser.add_argument(
        "--replace-live",
        action="store_true",
        help="go on even if an ensemble serves, or may serve unseen; its members are stopped",
    )
    parser.add_argument("--abort", action="store_true", help="cancel the command that is in progress")
    if name == "create":
        parser.add_argument("--accept-data-loss", action="store_true", help="required: confirms that all data may be lost")


def _host(text: str) -> str:
    """A host, but no shortened IPv4 address. The system's resolver would read 1.2.3 as 1.2.0.3, and 010.0.0.1 as 8.0.0.1."""
    try:
        whole = socket.inet_ntoa(socket.inet_aton(text)) == text
    except OSError:  # a name or an IPv6 address
        whole = not set(text) <= set("0123456789.")
    if not whole or text.count(":") == 1:
        raise argparse.ArgumentTypeError(f"{text}: write a name or a whole IP address without a port, such as 10.0.1.4")
    return text


def _duration(text: str) -> float:
    """The seconds of a duration such as 90m."""
    found = re.fullmatch(r"(\d{1,5})([smhd])", text)
    seconds = float(found[1]) * SECONDS[found[2]] if found else 0.0
    if not 60 <= seconds <= 86400:
        raise argparse.ArgumentTypeError(f"{text}: write a time from 1m to 1d, such as 90m or 2h")
    return seconds


def _add_logs(parser: argparse.ArgumentParser) -> None:
    when = "how long ago (90s, 30m, 2h, 3d), or an instant (2026-11-22T07:16:02Z)"
    parser.add_argument("--since", metavar="WHEN", default="1h", help=f"{when}; default: 1h")
    parser.add_argument("--until", metavar="WHEN", help=f"{when}; default: now")
    parser.add_argument("--all", action="store_true", help="show all lines, not only decisions and problems")
    parser.add_argument("--unit", metavar="UNIT", help="show all lines of this unit only")
    parser.add_argument("--instance", metavar="ID", help="show only this instance; the beginning of its id is enough")
    parser.add_argument(
        "--follow", action="store_true", help="go on with new lines, which may come up to 5 minutes late, until Ctrl-C"
    )
    _add_where(parser)
    parser.add_argument("--log-group", metavar="NAME", help="the log group; default: that of the settings, else /zkboot/CLUSTER")


def _add_where(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--cluster", metavar="NAME", help="the cluster; needed on a machine without its settings")
    parser.add_argument(
        "--region", metavar="REGION", help="the cluster's region; needed if neither the settings nor the environment name it"
    )


def _add_common(parser: argparse.ArgumentParser, overrides: str, config: object, switch: object) -> None:
    """The options of every command. `overrides` is the attribute that keeps the --set options; the others are defaults."""
    settings = "the settings file; default: $ZKBOOT_CONFIG, else /etc/zkboot/zkboot.toml"
    parser.add_argument("--config", metavar="FILE", default=config, help=settings)
    one = "override one setting, such as zookeeper.tick_time=1000; can be repeated"
    parser.add_argument("--set", metavar="KEY=VALUE", action="append", default=[], dest=overrides, help=one)
    parser.add_argument("--json", action="store_true", default=switch, help="print JSON, one object per line")
    parser.add_argument("--debug", action="store_true", default=switch, help="print a traceback with each error")


def _pause(text: str) -> float:
    """Seconds between two looks at the ensemble. Each look asks AWS, which limits how often one may ask."""
    try:
        seconds = float(text)
    except ValueError:
        seconds = 0.0
    if not 1 <= seconds <= 86_400:
        raise argparse.ArgumentTypeError(f"{text}: write a number of seconds from 1 to 86400, such as 5")
    return seconds


def _override(text: str) -> tuple[str, str]:
    key, equals, value = text.partition("=")
    if not equals:
        raise UsageError(f"--set {secrets.without(text)}: write KEY=VALUE, such as zookeeper.tick_time=1000")
    return key.strip(), value
