"""The example logs in docs/booting.md contain only lines that zkboot really writes."""

from pathlib import Path

from tests.image.cloudinit.in_vain import FULL, third_missing
from tests.image.cloudinit.members import joined_beside
from tests.image.cloudinit.story import BEGINS, hold, says
from tests.lab.manual import code_blocks

PAGE = Path(__file__).resolve().parents[3] / "docs/booting.md"


def logs() -> list[list[str]]:
    """Return each block of lines with times."""
    blocks = [block for block in code_blocks(PAGE.read_text(), "text") if block.startswith("20")]
    return [[line.strip() for line in block.splitlines()] for block in blocks]


def test_each_line_is_one_that_zkboot_says() -> None:
    joined, in_vain = logs()
    hold(joined, says(BEGINS), *joined_beside("i-0b2", 3))
    both = r"i-0a1 \(10\.0\.1\.4\), i-0b2 \(10\.0\.2\.4\)"
    hold(in_vain, says(BEGINS), *third_missing(both, rf"; the group's activity log says: {FULL}"))
