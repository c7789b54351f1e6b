"""Reads the code blocks of the manual, so that tests can run what the manual shows."""

import re
from textwrap import dedent

FENCED_BLOCK_PATTERN = re.compile(r"^( *)```(\w*)\n(.*?)^\1```$", re.MULTILINE | re.DOTALL)


def code_blocks(markdown: str, *languages: str) -> list[str]:
    """Return the fenced blocks of a page, without their indentation. If languages are given, only the blocks in these count."""
    return [
        dedent(code) for _, language, code in FENCED_BLOCK_PATTERN.findall(markdown) if not languages or language in languages
    ]


def code_lines(markdown: str, *languages: str) -> list[str]:
    return [line for block in code_blocks(markdown, *languages) for line in block.splitlines() if line.strip()]
