"""The rewriting of the commands that messages suggest, so that each command works as printed.

Messages are written for an operator on an instance: "`zkboot resume` ends this". On the operator's own machine, such a command
needs the options that say where the cluster is. This module adds those options, also to the messages of a member of any version.
"""

import json
import re
from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from zkboot.errors import EndedBySignal, ZkbootError
from zkboot.settings import redaction
from zkboot.text import quote_for_shell

ON_MEMBER = (
    *("plan", "config", "leave", "reseed", "create", "restart", "reload"),
    *("backup", "verify", "prune", "restore", "adopt", "import"),
)
HERE = ("status", "logs", "pause", "resume", "authority", "client", "backups", "history", "show", "top")
OF_PAST = ("history", "show", "top")
OF_BUCKET = ("backups", "verify", *OF_PAST)  # these commands accept --copies

_WORD = r"""(?:\$?'[^']*'|"'"|[^\s`'";()])+(?<![.,:])"""
_VALUED = "--cluster|--region|--instance|--confirm|--set|--unit|--to|--from|--as-of|--of|issue|revoke"
_ARGUMENT = rf"(?:{_VALUED}) {_WORD}|--[a-z-]+|(?:renew|list)\b|(?=[/'$0-9]|[A-Z]{{2}}){_WORD}"
# What follows a command may say where to type it: `zkboot reseed` on i-0a1, `zkboot adopt` here.
ZKBOOT = re.compile(
    rf"(?P<sudo>sudo )?\bzkboot (?P<name>{'|'.join((*ON_MEMBER, *HERE, 'clusters'))})\b(?! in )"
    rf"(?P<arguments>(?: (?:{_ARGUMENT}))*)"
    r"(?=` on (?P<on>i-[0-9a-f]+)|` (?P<where>t?here)\b|)"
)
# The rest of the line is a message of the matched instance.
QUOTED = re.compile(r"(?:^|[;:] )(i-[0-9a-f]+)(?: cannot join| does not serve)?: ")
INSTANCE = re.compile(r"\bi-[0-9a-f]+\b")
AWS = re.compile(r"\baws (?:ec2|autoscaling|ssm|s3api) [a-z-]+(?![a-z-]| --region)")
SENTENCES = ("message", "error", "next_step")  # the other keys hold data, which must not be rewritten


class Hints(NamedTuple):
    """The options by which the operator has located the cluster and its backups, to be added to suggested commands.

    `region` is "" if the environment names the region.
    """

    cluster: str = ""
    region: str = ""
    overrides: tuple[str, ...] = ()  # KEY=VALUE
    copies: bool = False
    reading: tuple[tuple[str, str], ...] = ()  # --from, --as-of and --of, with their values

    def text(self, text: str, speaker: str = "") -> str:
        """Return the text with the missing options added to its commands.

        `origin_instance` is the instance that wrote the text.
        """
        if self.cluster or self.reading:
            text = ZKBOOT.sub(lambda found: self._command(found, speaker), text)
        return AWS.sub(lambda found: f"{found[0]} --region {quote_for_shell(self.region)}", text) if self.region else text

    def output(self, output: str, speaker: str) -> str:
        """Rewrite a command's output like `rewrite_text`, line by line. A line may be JSON."""
        return "\n".join(self._line(line, speaker) for line in output.split("\n"))

    def _line(self, line: str, speaker: str) -> str:
        if not line.startswith("{"):
            return self.text(line, speaker)
        try:
            told = json.loads(line)
        except ValueError:  # Run Command has cut the line off
            return line
        return json.dumps(told | {key: self.text(told[key], speaker) for key in SENTENCES if isinstance(told.get(key), str)})

    def _command(self, found: re.Match[str], speaker: str) -> str:
        given = found["arguments"].split()
        if found["sudo"] or "--help" in given:
            return found[0]
        if "--through" in given:  # adopting a server works only on its own machine
            return f"sudo {found[0]}"
        return " ".join([found[0], *self._missing(found, speaker)])

    def _missing(self, found: re.Match[str], speaker: str) -> Iterator[str]:
        name = found["name"]
        given = found["arguments"].split()
        instance = _meant_instance(found, speaker)
        wanted = [("--cluster", self.cluster if name != "clusters" else ""), ("--region", self.region)]
        wanted += [("--instance", instance if name in (*ON_MEMBER, "status") else "")]
        sent = name in ON_MEMBER or (name == "status" and (instance or {"--live", "--instance"} & {*given}))
        wanted += [("--set", one) for one in self.overrides if not sent and name != "clusters"]
        reads = name in OF_BUCKET or (name == "restore" and not {"--abort", "--path", "--clients-stay-here"} & {*given})
        if reads and "--from" not in given:
            # Only the history commands get --of: `backups` exists to show the cluster ids, and a backup's name gives its cluster.
            wanted += [(flag, value) for flag, value in self.reading if flag != "--of" or name in OF_PAST]
        yield from (f"{flag} {quote_for_shell(value)}" for flag, value in wanted if value and flag not in given)
        if self.copies and name in OF_BUCKET and not {"--copies", "--from"} & {*given}:
            yield "--copies"

    def error(self, error: ZkbootError) -> ZkbootError:
        """Rewrite the error's texts in place, and return the error."""
        error.args = (self.text(str(error)),)
        error.problem = self.text(error.problem)
        error.next_step = self.text(error.next_step)
        return error

    @contextmanager
    def in_errors(self) -> Iterator[None]:
        try:
            yield
        except ZkbootError as error:
            self.error(error)
            raise
        except EndedBySignal as ended:
            ended.remaining_work = self.text(ended.remaining_work)
            raise


def _meant_instance(command: re.Match[str], speaker: str) -> str:
    """Return the instance on which a message wants this command to run, or "" for any instance."""
    before = command.string[: command.start()].rpartition("\n")[2]
    if command["where"] == "there":  # members up to 0.10.0 say this of the instance that they have just named
        return "".join(INSTANCE.findall(before)[-1:])
    if command["on"]:
        return command["on"]
    if not command["where"] and command["name"] != "plan":
        return ""
    return speaker or "".join(_quoted_before(command)[-1:])


def _quoted_before(command: re.Match[str]) -> list[str]:
    """Return the instances that are quoted before the command. The indented lines of a list belong to the line above them."""
    return QUOTED.findall(re.split(r"\n(?! )", command.string[: command.start()])[-1])


AS_SAID = Hints()  # on an instance, the commands work as they are written


def place_of(options: Namespace) -> Hints:
    flags = {"--from": "place", "--as-of": "as_of", "--of": "of"}
    reading = tuple((flag, value) for flag, name in flags.items() if (value := getattr(options, name, None)))
    if not getattr(options, "cluster", None):
        return Hints(reading=reading)
    overrides = tuple(redaction.redact_text(f"{key}={value}") for key, value in options.set.items())
    return Hints(options.cluster, options.region or "", overrides, getattr(options, "copies", False), reading)
