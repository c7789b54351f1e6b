"""Reads the code blocks and the headings of the manual, so that tests can run what the manual shows."""

import re
from pathlib import Path
from textwrap import dedent

FENCED_BLOCK_PATTERN = re.compile(r"^( *)```(\w*)\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)


def code_blocks(markdown: str, *languages: str) -> list[str]:
    """Return the fenced blocks of a page, without their indentation. If languages are given, only the blocks in these count."""
    return [
        dedent(code) for _, language, code in FENCED_BLOCK_PATTERN.findall(markdown) if not languages or language in languages
    ]


def code_lines(markdown: str, *languages: str) -> list[str]:
    return [line for block in code_blocks(markdown, *languages) for line in block.splitlines() if line.strip()]


def read_headings(page: Path) -> dict[str, str]:
    """Return the headings of a page in their order, by the names that GitHub gives them in links."""
    found = re.findall(r"^#+ (.*)$", FENCED_BLOCK_PATTERN.sub("", page.read_text(encoding="utf-8")), re.MULTILINE)
    return {_name_in_links(text): text for text in found}


def read_section(page: Path, name: str) -> str:
    """Return the section that a link with this name leads to, with its subsections. Without a name, return the whole page."""
    text = page.read_text(encoding="utf-8")
    if not name:
        return text
    heading = re.escape(read_headings(page)[name])
    level, rest = re.split(rf"^(#+) {heading}$", text, maxsplit=1, flags=re.MULTILINE)[1:]
    return re.split(rf"^#{{2,{len(level)}}} ", rest, maxsplit=1, flags=re.MULTILINE)[0]


def _name_in_links(heading: str) -> str:
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")
