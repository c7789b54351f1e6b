"""The report of a check: one page that anybody may read. Each step writes it again, so that a crash leaves one too."""

import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from tests.tools.aws_check.assumptions import Finding
from zkboot import __version__

EMULATED = (
    "All instances were containers on one machine, and an emulator answered instead of AWS. So the times are that "
    "machine's, with shorter timers than in production, and what is said of AWS is only true of the emulation."
)
VERDICTS = {False: "**did not hold**", None: "not looked at", True: "held"}  # in the report's order
LOST = "Acknowledged writes can be lost only if most or all disks are lost at once, or an operator goes back in time."
HIDDEN = "…"
PUBLIC = f"You can publish this page. `{HIDDEN}` stands for an id, an address, or another word that may be private."
# Nobody can list all that AWS, Terraform or a base image may say. So this lists what a quoted text may keep.
HARMLESS = re.compile(
    r"""
      (?=.{1,32}$) [A-Za-z][a-z]* (?: (?:[A-Z]{1,3}|['-][A-Za-z]) [a-z]* ){0,5}   # words, and codes such as AccessDenied
    | [A-Z]{2,5} | S3 | EC2 | x86_64 | arm64 | (?:recoverable_)?errors
    | \d{1,6} (?:\.\d{1,3}){0,2}                                                  # figures and versions
    | (?:s3|ec2|ssm|iam|sts|kms|logs|autoscaling|route53) : [A-Z][A-Za-z]+        # actions of IAM
    | [a-z]{2} (?:-[a-z]+)+ -\d[a-z]?                                             # regions and zones
    | [a-z-]+ \. (?:service|mount|timer|path|socket)                              # units of systemd
    | (?:module\.[a-z]+\.)* (?:data\.)? (?:aws_|terraform_)\w+ \. [a-z_]+ (?:\[\d+)?  # resources of Terraform
    | (?:Pending|Terminating) : (?:Wait|Proceed)                                  # lifecycle states
    | --[a-z-]+ | /dev/[a-z0-9]+ | 169\.254\.169\.\d+
    """,
    re.VERBOSE | re.ASCII,
)
WORD = re.compile(r"""([(`"'^*]*)(\S+?)([])`"'.,:;]*)(?=\s|$)""")


class Played(NamedTuple):
    """The result of one story. `gap` and `lost` are None if there was no client yet."""

    title: str
    seconds: float
    gap: float | None = None  # seconds, the longest time without an acknowledged write
    lost: int | None = None
    may_lose: bool = False  # see LOST

    @property
    def well(self) -> bool:
        return not self.lost or self.may_lose

    def cells(self) -> tuple[str, str, str, str]:
        gap = "" if self.gap is None else f"{self.gap:.1f} s"
        return self.title, f"{self.seconds:.0f} s", gap, "" if self.lost is None else str(self.lost)


class Failure(NamedTuple):
    """Why a step did not end well. The report has the first line of `why`: the others are the output of commands."""

    step: str
    why: str


class NotPlayed(NamedTuple):
    """A step that the account forbids. `why` is the check's own sentence, so it has nothing private."""

    step: str
    why: str


class Report(NamedTuple):
    day: str
    region: str
    instance_type: str
    emulated: bool
    played: list[Played]
    findings: list[Finding]
    failures: list[Failure]
    times: dict[str, float]  # seconds of the steps that are no story
    image: str = ""  # its description in EC2
    evidence: str = ""  # refused calls and failed units
    not_played: tuple[NotPlayed, ...] = ()

    @property
    def whole(self) -> bool:
        """Whether every story that was played ended well. A wrong assumption is a finding, and no failure."""
        return not self.failures and all(played.well for played in self.played)

    def outcome(self) -> str:
        """Return in one sentence how the check ended."""
        if not self.whole:
            return "The check did not end well."
        if not self.played:
            return "No story was played."
        if self.not_played:
            return f"Every story that was played ended well, and this account forbids {len(self.not_played)} more."
        return "Every story ended well."

    def assumptions(self) -> str:
        """Return in one sentence how many assumptions held."""
        held, unseen = ([finding.holds for finding in self.findings].count(holds) for holds in (True, None))
        more = f", and {unseen} {'was' if unseen == 1 else 'were'} not looked at" if unseen else ""
        return f"{held} of {len(self.findings)} assumptions held{more}."

    def write(self, page: Path) -> None:
        page.write_text("\n".join(self._lines()) + "\n", encoding="utf-8")

    def _lines(self) -> Iterator[str]:
        yield f"# zkboot {__version__} in {'an emulated region' if self.emulated else 'AWS'}, {self.day}"
        yield f"\n{EMULATED if self.emulated else f'All instances were {self.instance_type} in {self.region}.'}"
        if self.image:
            yield f"The image: {public(self.image)}."
        yield f"\n{PUBLIC}"
        if not self.whole:
            yield "\n**The check did not end well.**\n"
            yield from (f"- {step}: {public(why.strip().partition(chr(10))[0])}" for step, why in self.failures)
            yield from (f"- Acknowledged writes were lost: {one.title}." for one in self.played if not one.well)
        if self.not_played:
            yield "\n**Not played, because the account forbids it:**\n"
            yield from (f"- {step}: {why}" for step, why in self.not_played)
        if self.evidence:
            yield f"\n{public(self.evidence)}"
        yield "\n## Times\n"
        yield from table(
            ("what happens", "until all is healed", "longest time without a write", "acknowledged writes lost"),
            map(Played.cells, self.played),
        )
        if any(one.may_lose for one in self.played):
            yield f"\n{LOST}"
        if self.times:
            yield "\n" + " ".join(f"{step} took {seconds:.0f} s." for step, seconds in self.times.items())
        yield "\n## What zkboot assumes about AWS\n"
        yield f"{self.assumptions()}\n"
        ordered = (one for holds in VERDICTS for one in self.findings if one.holds is holds)
        yield from table(
            ("verdict", "expected", "found"), ((VERDICTS[one.holds], one.expected, public(one.found)) for one in ordered)
        )


def public(text: str) -> str:
    """Return the text without the words that may be private."""
    return WORD.sub(lambda word: word[0] if HARMLESS.fullmatch(word[2]) else f"{word[1]}{HIDDEN}{word[3].lstrip(']')}", text)


def table(names: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> Iterator[str]:
    for row in (names, ("---",) * len(names), *rows):
        yield f"| {' | '.join(' '.join(cell.split()) for cell in row)} |"
