"""Collects everything that docs/compatibility.md calls public, from the code of this checkout.

A test compares it with `public.json`, the list of the newest release. At a release, `python -m tests.unit.released.public` writes
that list anew.
"""

import argparse
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import hcl2

from tests.lab.alarm_names import read_alarm_names
from zkboot import errors
from zkboot.cli import parser
from zkboot.monitoring.metrics import METRICS

ROOT = Path(__file__).resolve().parents[3]
RELEASED_LIST = Path(__file__).with_name("public.json")


def public() -> dict[str, Any]:
    terraform = blocks("terraform")
    settings = json.loads((ROOT / "terraform/settings.json").read_text())
    schema = json.loads((ROOT / "docs/json.schema.json").read_text())
    return {
        "commands": dict(commands()),
        "exit codes": {name: getattr(errors, f"EXIT_{name}") for name in ("DONE", "FAILED", "USAGE", "WAITING", "HALTED")},
        "settings": {name: {"type": s["type"], "default": s["default"]} for name, s in settings.items() if "type" in s},
        "terraform variables": variables(terraform),
        "terraform outputs": {name: commands_of(body) for name, body in terraform["output"].items()},
        "packer variables": variables(blocks("packer")),
        "units": sorted(
            path.name for path in (ROOT / "packer/files").iterdir() if path.suffix in (".service", ".timer", ".path")
        ),
        "metrics": sorted(METRICS),
        "alarms": sorted(read_alarm_names()),
        "json keys": sorted({key for kind in schema["$defs"].values() for key in kind.get("properties", ())}),
    }


def commands() -> Iterator[tuple[str, list[str]]]:
    """Each command with its options."""
    subparsers = next(a for a in parser._build_parser()._actions if isinstance(a, argparse._SubParsersAction))
    for name, command in subparsers.choices.items():
        yield name, sorted(option for action in command._actions for option in action.option_strings or [action.dest])


def blocks(folder: str) -> dict[str, dict[str, Any]]:
    """The named blocks of a folder's HCL files, by kind."""
    options = hcl2.SerializationOptions(with_comments=False, explicit_blocks=False, strip_string_quotes=True)
    found: dict[str, dict[str, Any]] = {}
    for path in sorted((ROOT / folder).glob("*.tf")) + sorted((ROOT / folder).glob("*.pkr.hcl")):
        with path.open(encoding="utf-8") as file:
            for kind, all_of_kind in hcl2.load(file, serialization_options=options).items():
                for block in all_of_kind if kind in ("variable", "output") else ():
                    found.setdefault(kind, {}).update(block)
    return found


def variables(found: dict[str, dict[str, Any]]) -> dict[str, dict[str, bool]]:
    return {name: {"required": "default" not in body} for name, body in found["variable"].items()}


def commands_of(output: dict[str, Any]) -> list[str]:
    """The keys of an output that is an object."""
    return sorted(output["value"]) if isinstance(output["value"], dict) else []


def lost(old: Any, new: Any, *path: str) -> Iterator[str]:
    """What `old` has and `new` lacks or has otherwise. New keys and list items are no loss."""
    if isinstance(old, dict):
        for key in old:
            yield from lost(old[key], new[key], *path, key) if key in new else [" ".join((*path, key))]
    elif isinstance(old, list):
        yield from (" ".join((*path, item)) for item in old if item not in new)
    elif old != new:
        yield f"{' '.join(path)}: {old!r}, now {new!r}"


def write_list(contents: dict[str, Any]) -> None:
    text = json.dumps(contents, indent=1, sort_keys=True)
    innermost = r'\[[^][{}]+\]|\{\s+"(default|required)": .*(\s+"type": .*)?\s+\}'  # each becomes one line
    RELEASED_LIST.write_text(re.sub(innermost, lambda match: re.sub(r"\s+", " ", match[0]), text) + "\n", encoding="utf-8")


if __name__ == "__main__":
    write_list(public())
