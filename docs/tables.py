"""Tables of docs/ that follow from the code: they stand between two marks in a page that is otherwise written by hand."""

import json
import re
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from zkboot.monitoring.metrics import METRICS
from zkboot.settings import string_formats
from zkboot.settings.keys import KEYS, SECTIONS, Key
from zkboot.settings.server_properties import CORRECT_NAME_BY_MISNOMER, SETTING_BY_PROPERTY, build_documentation_rows

HERE = Path(__file__).resolve().parent
MARKED = re.compile(r"(<!-- table (\w+), written by `make docs` -->\n).*?(<!-- end of table -->)", re.DOTALL)
# A setting's name and help imply these forms, and a wrong value is refused with their words.
PLAIN = (
    string_formats.SINGLE_WORD,
    string_formats.SINGLE_LINE,
    string_formats.ABSOLUTE_PATH,
    string_formats.URL,
    string_formats.BUCKET_NAME,
    string_formats.METADATA_ENDPOINT,
    string_formats.SERVICE_MANAGER,
    string_formats.JVM_FLAG,
    string_formats.BACKUP_MODE,
    string_formats.SSE_ALGORITHM,
)
# For each treatment of a property: its heading, and the sentence that introduces its list.
TREATMENTS = {
    "zkboot writes it": (
        "Set by zkboot",
        "`zkboot` sets these properties itself. It refuses another value, except where the note allows one.",
    ),
    "restricted": (
        "Restricted",
        "These properties may have only ZooKeeper's default, or the value that the note names. The note gives the reason.",
    ),
    "refused": ("Refused", "Do not set these properties. The note says why `zkboot` refuses them."),
    "passed on": (
        "Passed on",
        "You may set these properties. The note gives a condition, or a default that differs from ZooKeeper's.",
    ),
}


def page(name: str) -> str:
    """The page of that name, with each table as the code has it."""
    text = (HERE / name).read_text(encoding="utf-8")
    return MARKED.sub(lambda found: f"{found[1]}\n{TABLES[found[2]]()}\n{found[3]}", text)


def settings() -> str:
    """Every key of zkboot.toml, by section."""
    parts = [[key for name, key in KEYS.items() if name.startswith(f"{section}.")] for section in SECTIONS]
    return "\n".join(
        f"### {section}\n\n{table(('key', 'default', 'what it is'), map(setting, keys))}"
        for section, keys in zip(SECTIONS, parts, strict=True)
    )


def setting(key: Key) -> tuple[str, ...]:
    default = "required" if key.default is None else f"`{json.dumps(key.default)}`"
    limits = allowed(key)
    return f"`{key.name.partition('.')[2]}`", default, f"{key.rule.help} ({limits})" if limits else key.rule.help


def allowed(key: Key) -> str:
    """The limits of a setting, unless they go without saying."""
    rule = key.rule
    if key.type not in (int, float):
        words = rule.form.description.removeprefix('"" or ') if rule.form else ""
        return "" if words in {form.description for form in PLAIN} else words
    if rule.least:
        return f"0, or at least {rule.least:g}" if rule.high == float("inf") else f"0, or {rule.least:g} to {rule.high:.0f}"
    if rule.high != float("inf"):
        return f"{rule.low:g} to {rule.high:.0f}"
    return f"at least {rule.low:g}" if rule.low else ""


def properties() -> str:
    """The properties of ZooKeeper that zkboot does not simply pass on, by their treatment. Those with one reason share a line."""
    names: dict[str, dict[str, list[str]]] = {does: {} for does in TREATMENTS}
    for row in build_documentation_rows():
        if (
            row.name not in SETTING_BY_PROPERTY
            and row.name not in CORRECT_NAME_BY_MISNOMER
            and (row.note or row.treatment != "passed on")
        ):
            names[row.treatment].setdefault(row.note, []).append(f"`{row.name}`")
    lines = [
        "If a property has a key above, such as `tickTime`, `zkboot` refuses the property and names the key to use.",
        "`zkboot` also refuses some names that ZooKeeper would ignore, such as `requestThrottleLimit`, and gives the right name.",
    ]
    for does, reasons in names.items():
        heading, introduction = TREATMENTS[does]
        lines += ["", f"### {heading}", "", introduction, ""]
        lines += [f"- {', '.join(same)}: {escaped(why)}" for why, same in reasons.items()]
    return "\n".join(lines) + "\n"


def metrics() -> str:
    def one(name: str) -> tuple[str, ...]:
        metric = METRICS[name]
        unit = "" if metric.unit in ("None", "Count") else f" ({metric.unit.lower()})"
        return f"`{name}`{unit}", metric.help

    whole, each = ([name for name, metric in METRICS.items() if metric.per_instance == wanted] for wanted in (False, True))
    header = ("metric", "what it is")
    between = "The next metrics also have the dimension `Instance`, so you can look at each member by itself:"
    return f"{table(header, map(one, whole))}\n{between}\n\n{table(header, map(one, each))}"


def table(header: tuple[str, ...], lines: Iterable[tuple[str, ...]]) -> str:
    first, *others = (f"| {' | '.join(map(escaped, row))} |\n" for row in (header, *lines))
    return "".join([first, "|---" * len(header) + "|\n", *others])


def escaped(cell: str) -> str:
    """Markdown would end the cell at `|`, and take `<cluster>` for HTML."""
    return re.sub(r"([|<])", r"\\\1", cell)


TABLES: Mapping[str, Callable[[], str]] = {"settings": settings, "properties": properties, "metrics": metrics}
