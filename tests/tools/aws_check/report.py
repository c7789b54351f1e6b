"""The report of a check: Markdown for people, JSON for programs. Each step writes it again, so that a crash leaves one too."""

import json
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from tests.tools.aws_check.assumptions import Finding

EMULATED = (
    "All instances were containers on one machine, launched from {}. {} answered instead of AWS. So the times are that "
    "machine's, with shorter timers than in production, and what is said of AWS is only true of the emulation."
)
VERDICTS = {False: "**OTHERWISE**", None: "not looked at", True: "as expected"}  # in the report's order
LOST = "Acknowledged writes can be lost only if most or all disks are lost at once, or an operator goes back in time."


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


class Report(NamedTuple):
    name: str
    region: str
    instance_type: str
    image: str
    played: list[Played]
    findings: list[Finding]
    failure: list[str]  # why the check did not end well, or []
    emulated: str = ""  # the address of the emulated region; "" is AWS

    @property
    def whole(self) -> bool:
        """Whether every story ended well. A wrong assumption is a finding, and no failure."""
        return not self.failure and all(played.well for played in self.played)

    def assumptions(self) -> str:
        """Return in one sentence how many assumptions held."""
        held, unseen = ([finding.holds for finding in self.findings].count(holds) for holds in (True, None))
        more = f", and {unseen} {'was' if unseen == 1 else 'were'} not looked at" if unseen else ""
        return f"{held} of {len(self.findings)} assumptions are as expected{more}."

    def write(self, folder: Path) -> Path:
        """Write both files, and return the one for people."""
        told = self._asdict() | {
            "played": [one._asdict() for one in self.played],
            "findings": [one._asdict() for one in self.findings],
        }
        (folder / f"{self.name}.json").write_text(json.dumps({**told, "whole": self.whole}, indent=1) + "\n")
        page = folder / f"{self.name}.md"
        page.write_text("\n".join(self._lines()) + "\n")
        return page

    def _lines(self) -> Iterator[str]:
        yield f"# zkboot in {'an emulated region' if self.emulated else 'AWS'}: {self.name}"
        aws = f"All instances were {self.instance_type} in {self.region}, launched from {self.image}."
        yield f"\n{EMULATED.format(self.image, self.emulated) if self.emulated else aws}"
        if self.failure:
            yield "\n**The check did not end well:**\n"
            yield from (f"    {line}" for text in self.failure for line in text.splitlines())
        yield "\n## Stories\n"
        yield from table(
            ("what happens", "until all is healed", "longest time without a write", "acknowledged writes lost"),
            map(Played.cells, self.played),
        )
        if any(one.may_lose for one in self.played):
            yield f"\n{LOST}"
        yield "\n## What zkboot assumes about AWS\n"
        yield f"{self.assumptions()}\n"
        rows = [(VERDICTS[holds], one.expected, one.found) for holds in VERDICTS for one in self.findings if one.holds is holds]
        yield from table(("verdict", "expected", "found"), rows)


def table(names: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> Iterator[str]:
    for row in (names, ("---",) * len(names), *rows):
        yield f"| {' | '.join(' '.join(cell.split()).replace('|', chr(92) + '|') for cell in row)} |"
