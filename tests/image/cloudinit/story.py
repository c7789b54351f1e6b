"""A check of zkboot's lines in cloud-init's log during a boot, line by line."""

import re
from collections.abc import Iterator
from datetime import datetime
from typing import NamedTuple

from tests.lab.machines import Machine
from zkboot import __version__
from zkboot.loop.cycle_log import REPEAT_INTERVAL_SECONDS

STAMP = re.compile(r"(?P<at>\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ) (?P<sentence>.*?)(?P<again> \(for \d+ s\))?")
# A real cloud-init also writes these lines.
CLOUD_INIT = re.compile(r"$|Cloud-init v\.|ci-info: |\S+ \S+ - \w+\.py\[WARNING\]: ")
BEGINS = rf"zkboot {re.escape(__version__)} sets up this instance for cluster [\w-]+"
END = re.compile(r"; recovery every|`zkboot config` names each problem")
COMPLAINT = re.compile(r"(?P<at>)zkboot: (?P<sentence>.*)(?P<again>)")
# `bootstrap` is another process after `wait`, and may have to repeat these sentences.
OF_BOTH = re.compile(
    r"waiting: (\d+ of \d+ instances registered|no quorum seen, and it is unknown|an ensemble serves, but it is)"
)


class Said(NamedTuple):
    at: float  # seconds since 1970; 0 for an error message
    sentence: str
    again: bool  # a repeated sentence, now with its duration


class Line(NamedTuple):
    """An expected line. The regular expression must match the whole sentence."""

    pattern: str
    may_miss: bool = False
    may_repeat: bool = False  # more lines may match the same pattern, with other words


def says(pattern: str) -> Line:
    return Line(pattern)


def may(pattern: str) -> Line:
    """Return a line that may be missing, depending on which node was faster."""
    return Line(pattern, may_miss=True)


def any_of(*patterns: str) -> Line:
    """Return a line that matches any number of these."""
    return Line("|".join(patterns), may_miss=True, may_repeat=True)


def log_of(machine: Machine) -> list[str]:
    """Return zkboot's lines in the log. On a machine without cloud-init, these are all lines."""
    path = machine.root / "cloud-init-output.log"
    text = path.read_text(errors="replace") if path.exists() else ""
    assert "Traceback" not in text, text
    others = CLOUD_INIT if text.startswith("Cloud-init") else None
    return [line for line in text.splitlines() if not (others and others.match(line))]


def ended(machine: Machine) -> bool:
    """Return whether the boot has written its last line."""
    return any(END.search(line) for line in log_of(machine)[-1:])


def told(lines: list[str]) -> Iterator[Said]:
    for line in lines:
        match = STAMP.fullmatch(line) or COMPLAINT.fullmatch(line)
        assert match, f"neither a sentence nor a complaint: {line}"
        at = datetime.fromisoformat(match["at"]).timestamp() if match["at"] else 0.0
        yield Said(at, match["sentence"], bool(match["again"]))


def hold_to(machine: Machine, *story: Line) -> None:
    """Check the machine's boot log against the expected lines.

    The log begins with zkboot's version, unless the settings cannot be read.
    """
    lines = log_of(machine)
    hold(lines, *([] if COMPLAINT.fullmatch(lines[0]) else [says(BEGINS)]), *story)


def hold(lines: list[str], *story: Line) -> None:
    """Check that each line is the next expected one or a repeated one.

    No expected line may be missing, and no line may repeat within half a minute.
    """
    shown = "\n".join(lines)
    before: dict[str, list[float]] = {}
    rest = list(story)
    for said in told(lines):
        times = before.setdefault(said.sentence, [])
        recent = [at for at in times if said.at - at < REPEAT_INTERVAL_SECONDS - 1]  # the log has whole seconds
        assert len(recent) <= bool(OF_BOTH.match(said.sentence)), f"{said.sentence!r} is said twice:\n{shown}"
        assert times or not said.again, f"{said.sentence!r} is new, and said as if it lasted:\n{shown}"
        times.append(said.at)
        if len(times) > 1:
            continue
        while rest and not re.fullmatch(rest[0].pattern, said.sentence):
            assert rest[0].may_miss, f"{said.sentence!r} stands where the story says {rest[0].pattern!r}:\n{shown}"
            rest.pop(0)
        assert rest, f"{said.sentence!r} is not in the story:\n{shown}"
        if not rest[0].may_repeat:
            rest.pop(0)
    missing = [line.pattern for line in rest if not line.may_miss]
    assert not missing, f"the story goes on with {missing}:\n{shown}"
