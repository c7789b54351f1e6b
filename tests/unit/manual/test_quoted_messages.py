"""The sentences and names that the manual in docs/ quotes: zkboot says them, and the stack has them."""

import ast
import re
from functools import cache
from pathlib import Path

from tests.lab.alarm_names import read_alarm_names
from tests.lab.manual import read_section

CHECKOUT = Path(__file__).parents[3]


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


def test_each_quoted_sentence_is_said() -> None:
    table = read_section(CHECKOUT / "docs/troubleshooting.md", "log-messages-that-last")
    quotes = [quote for row in re.findall(r"^\| (`.*?) \|", table, re.MULTILINE) for quote in re.findall("`(.+?)`", row)]
    assert quotes
    parts = [part.strip() for quote in quotes for part in quote.split("…") if part.strip()]
    assert [part for part in parts if part not in said()] == []


def test_each_alarm_is_explained() -> None:
    alerts = set(re.findall(r"- alert: (.*)", (CHECKOUT / "docs/alerts.yml").read_text(encoding="utf-8")))
    assert read_alarm_names() - alerts == {"boot-failed", "cannot-leave", "volume-impaired"}, "only these use AWS's own metrics"
    assert read_alarm_names() | alerts == set(
        re.findall(r"^### `([a-z-]+)`", (CHECKOUT / "docs/alarms.md").read_text(encoding="utf-8"), re.MULTILINE)
    )
