"""A check of zkboot's lines in cloud-init's log during a boot, line by line."""

import re
from collections.abc import Iterator
from datetime import datetime
from typing import NamedTuple

from tests.lab.machines import Machine
from zkboot import __version__
from zkboot.loop.cycle_log import REPEAT_INTERVAL_SECONDS

TIMESTAMPED_LINE_PATTERN = re.compile(r"(?P<at>\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ) (?P<sentence>.*?)(?P<again> \(for \d+ s\))?")
# A real cloud-init also writes these lines.
CLOUD_INIT_LINE_PATTERN = re.compile(r"$|Cloud-init v\.|ci-info: |\S+ \S+ - \w+\.py\[WARNING\]: ")
FIRST_LINE_PATTERN = rf"zkboot {re.escape(__version__)} sets up this instance for cluster [\w-]+"
LAST_LINE_PATTERN = re.compile(r"; recovery every|`zkboot config` names each problem")
ERROR_LINE_PATTERN = re.compile(r"(?P<at>)zkboot: (?P<sentence>.*)(?P<again>)")
# `bootstrap` is another process after `wait`, and may have to repeat these sentences.
REPEATABLE_LINE_PATTERN = re.compile(r"waiting: (\d+ of \d+ instances registered|it is unknown|an ensemble serves, but it is)")


class LoggedLine(NamedTuple):
    at: float  # seconds since 1970; 0 for an error message
    sentence: str
    again: bool  # a repeated sentence, now with its duration


class ExpectedLine(NamedTuple):
    """An expected line. The regular expression must match the whole sentence."""

    pattern: str
    may_miss: bool = False
    may_repeat: bool = False  # more lines may match the same pattern, with other words


def required_line(pattern: str) -> ExpectedLine:
    return ExpectedLine(pattern)


def optional_line(pattern: str) -> ExpectedLine:
    """Return a line that may be missing, depending on which node was faster."""
    return ExpectedLine(pattern, may_miss=True)


def any_of(*patterns: str) -> ExpectedLine:
    """Return a line that matches any number of these."""
    return ExpectedLine("|".join(patterns), may_miss=True, may_repeat=True)


def read_boot_log(machine: Machine) -> list[str]:
    """Return zkboot's lines in the log. On a machine without cloud-init, these are all lines."""
    path = machine.root / "cloud-init-output.log"
    text = path.read_text(errors="replace") if path.exists() else ""
    assert "Traceback" not in text, text
    others = CLOUD_INIT_LINE_PATTERN if text.startswith("Cloud-init") else None
    return [line for line in text.splitlines() if not (others and others.match(line))]


def has_boot_ended(machine: Machine) -> bool:
    """Return whether the boot has written its last line."""
    return any(LAST_LINE_PATTERN.search(line) for line in read_boot_log(machine)[-1:])


def parse_lines(lines: list[str]) -> Iterator[LoggedLine]:
    for line in lines:
        match = TIMESTAMPED_LINE_PATTERN.fullmatch(line) or ERROR_LINE_PATTERN.fullmatch(line)
        assert match, f"neither a sentence nor a complaint: {line}"
        at = datetime.fromisoformat(match["at"]).timestamp() if match["at"] else 0.0
        yield LoggedLine(at, match["sentence"], bool(match["again"]))


def assert_boot_log(machine: Machine, *expected: ExpectedLine) -> None:
    """Check the machine's boot log against the expected lines.

    The log begins with zkboot's version, unless the settings cannot be read.
    """
    lines = read_boot_log(machine)
    assert_lines_match(lines, *([] if ERROR_LINE_PATTERN.fullmatch(lines[0]) else [required_line(FIRST_LINE_PATTERN)]), *expected)


def assert_lines_match(lines: list[str], *expected: ExpectedLine) -> None:
    """Check that each line is the next expected one or a repeated one.

    No expected line may be missing, and no line may repeat within half a minute.
    """
    shown = "\n".join(lines)
    before: dict[str, list[float]] = {}
    remaining = list(expected)
    for logged in parse_lines(lines):
        times = before.setdefault(logged.sentence, [])
        recent = [at for at in times if logged.at - at < REPEAT_INTERVAL_SECONDS - 1]  # the log has whole seconds
        assert len(recent) <= bool(REPEATABLE_LINE_PATTERN.match(logged.sentence)), f"{logged.sentence!r} is said twice:\n{shown}"
        assert times or not logged.again, f"{logged.sentence!r} is new, and said as if it lasted:\n{shown}"
        times.append(logged.at)
        if len(times) > 1:
            continue
        while remaining and not re.fullmatch(remaining[0].pattern, logged.sentence):
            assert remaining[0].may_miss, f"{logged.sentence!r} stands where the story says {remaining[0].pattern!r}:\n{shown}"
            remaining.pop(0)
        assert remaining, f"{logged.sentence!r} is not in the story:\n{shown}"
        if not remaining[0].may_repeat:
            remaining.pop(0)
    missing = [line.pattern for line in remaining if not line.may_miss]
    assert not missing, f"the story goes on with {missing}:\n{shown}"
