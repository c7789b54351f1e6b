"""The sentences and names that the manual in docs/ quotes: zkboot says them, and the stack has them."""

import ast
import re
from functools import cache
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).parents[2]
QUOTING = {"operations.md": "## Log messages that last", "backup-and-recovery.md": "## Special cases"}


@cache
def said() -> str:
    """Return every text in the code. A value that is inserted at run time is written as `…`."""
    texts = []
    for path in (CHECKOUT / "zkboot").rglob("*.py"):
        for node in ast.walk(ast.parse(path.read_text(encoding="utf-8"))):
            if isinstance(node, ast.JoinedStr):
                texts.append("".join(str(part.value) if isinstance(part, ast.Constant) else "…" for part in node.values))
            elif isinstance(node, ast.Constant) and isinstance(node.value, str):
                texts.append(node.value)
    return "\n".join(texts)


@pytest.mark.parametrize("page", QUOTING)
def test_each_quoted_sentence_is_said(page: str) -> None:
    table = (CHECKOUT / "docs" / page).read_text(encoding="utf-8").partition(QUOTING[page])[2].partition("\n## ")[0]
    quotes = [quote for row in re.findall(r"^\| (`.*?) \|", table, re.MULTILINE) for quote in re.findall("`(.+?)`", row)]
    assert quotes
    parts = [part.strip() for quote in quotes for part in quote.split("…") if part.strip()]
    assert [part for part in parts if part not in said()] == []


def test_each_alarm_is_explained() -> None:
    stack = (CHECKOUT / "terraform/alarms.tf").read_text(encoding="utf-8")
    made = {
        *re.findall(r"^      ([a-z-]+) = \{$", stack, re.MULTILINE),
        *re.findall(r'alarm_name .*"\$\{local\.name\}-([a-z-]+)"', stack),
    }
    table = (CHECKOUT / "docs/operations.md").read_text(encoding="utf-8").partition("## Alarms")[2].partition("\n## ")[0]
    assert made == set(re.findall(r"^\| `([a-z-]+)` \|", table, re.MULTILINE))
