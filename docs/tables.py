"""Tables of docs/ that follow from the code: they stand between two marks in a page that is otherwise written by hand."""

import json
import re
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any

from zkboot.monitoring.metrics import METRICS
from zkboot.settings.keys import KEYS, SECTIONS, Key, Rule
from zkboot.settings.properties import rows

HERE = Path(__file__).resolve().parent
MARKED = re.compile(r"(<!-- table (\w+), written by `make docs` -->\n).*?(<!-- end of table -->)", re.DOTALL)
KINDS: Mapping[Any, str] = {
    bool: "true or false",
    int: "whole number",
    float: "number",
    str: "text",
    tuple: "list of texts",
    Mapping: "table",
}


def page(name: str) -> str:
    """The page of that name, with each table as the code has it."""
    text = (HERE / name).read_text(encoding="utf-8")
    return MARKED.sub(lambda found: f"{found[1]}\n{TABLES[found[2]]()}\n{found[3]}", text)


def settings() -> str:
    """Every key of zkboot.toml, by section."""
    parts = [[key for name, key in KEYS.items() if name.startswith(f"{section}.")] for section in SECTIONS]
    return "\n".join(
        f"### {section}\n\n{table(('key', 'what it is', 'default', 'allowed'), map(setting, keys))}"
        for section, keys in zip(SECTIONS, parts, strict=True)
    )


def setting(key: Key) -> tuple[str, ...]:
    default = "required" if key.default is None else f"`{json.dumps(key.default)}`"
    return f"`{key.name.partition('.')[2]}`", key.rule.help, default, allowed(key.type, key.rule)


def allowed(kind: Any, rule: Rule) -> str:
    if kind not in (int, float):
        return rule.form.words if rule.form else KINDS[kind]
    low = f"0, or from {rule.least:g}" if rule.least else f"from {rule.low:g}"
    return f"{KINDS[kind]} {low}" + (f" to {rule.high:.0f}" if rule.high != float("inf") else "")


def properties() -> str:
    """The properties of ZooKeeper that zkboot does not simply pass on. Those with the same treatment share a row."""
    names: dict[tuple[str, str], list[str]] = {}
    for row in rows():
        if row.why or row.does != "passed on":
            names.setdefault((row.does, row.why), []).append(f"`{row.name}`")
    return table(("property", "zkboot", ""), ((", ".join(same), *treatment) for treatment, same in names.items()))


def metrics() -> str:
    def one(name: str) -> tuple[str, ...]:
        metric = METRICS[name]
        unit = "" if metric.unit == "None" else metric.unit.lower()
        return f"`{name}`", metric.help, unit, "each" if metric.each else ""

    return table(("metric", "what it is", "unit", ""), map(one, METRICS))


def table(header: tuple[str, ...], lines: Iterable[tuple[str, ...]]) -> str:
    cells = [header, ("---",) * len(header), *lines]
    return "".join(f"| {' | '.join(map(escaped, row))} |\n" for row in cells)


def escaped(cell: str) -> str:
    """Markdown would end the cell at `|`, and take `<cluster>` for HTML."""
    return re.sub(r"([|<])", r"\\\1", cell)


TABLES: Mapping[str, Callable[[], str]] = {"settings": settings, "properties": properties, "metrics": metrics}
