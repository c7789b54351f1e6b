"""Collects everything that docs/compatibility.md calls public, from the code of this checkout.

The tests compare it with the lists of each release: `lists/VERSION.json` and `python_names/VERSION.json`. The two lists of Python
names that the package itself reads are in `zkboot/legacy/releases`. The names are those of 0.1.0 to 0.7.0, and none is added.

At a release, `ZKBOOT_FORMER_NAMES=1 python -m tests.unit.released.public` writes the new version's lists. An existing list never
changes.
"""

import argparse
import inspect
import json
import re
from collections.abc import Iterator
from contextlib import suppress
from enum import EnumType
from importlib import import_module
from inspect import Parameter
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

import hcl2

from tests.lab.alarm_names import read_alarm_names
from zkboot import __version__, errors
from zkboot.cli import parser
from zkboot.monitoring.metrics import METRICS

ROOT = Path(__file__).resolve().parents[3]
LISTS = Path(__file__).with_name("lists")
PYTHON_LISTS = Path(__file__).with_name("python_names")
PYTHON_NAMES = {
    path.stem: json.loads(path.read_text(encoding="utf-8"))
    for path in sorted((*PYTHON_LISTS.glob("*.json"), *ROOT.glob("zkboot/legacy/releases/*.json")))
}
RELEASES = {path.stem: json.loads(path.read_text(encoding="utf-8")) for path in sorted(LISTS.glob("*.json"))}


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


def kept_names() -> dict[str, list[str]]:
    """Each kept Python name with its present parameters, by module."""
    names: dict[str, set[str]] = {}
    for release in PYTHON_NAMES.values():
        for module, entries in release["names"].items():
            names.setdefault(module, set()).update(entry.partition("(")[0] for entry in entries)
    return {module: [describe(name, getattr(import_module(module), name)) for name in sorted(names[module])] for module in names}


def kept_members() -> dict[str, list[str]]:
    """The present members of each kept class, with their parameters, by the path of the class."""
    paths = {path for release in PYTHON_NAMES.values() for path in release["members"]}
    return {path: list(describe_members(resolve_name(":".join(path.rsplit(".", 1))))) for path in paths}


def describe_members(cls: type) -> Iterator[str]:
    for name in sorted(member_names(cls)):
        member = inspect.getattr_static(cls, name, None)
        function = getattr(member, "__func__", member)
        if inspect.isfunction(function):
            yield describe(name, function, bound=not isinstance(member, staticmethod))
        elif not hasattr(member, "present_name"):
            yield name


def member_names(cls: type) -> set[str]:
    """The public attributes of a class, and those that its constructor gives to an instance."""
    names = set(getattr(cls, "__members__", ()))
    for base in (base for base in cls.__mro__ if base.__module__.startswith("zkboot")):
        names.update(vars(base))
        with suppress(KeyError, OSError, TypeError):
            names.update(re.findall(r"\bself\.(\w+)", inspect.getsource(vars(base)["__init__"])))
    return {name for name in names if not name.startswith("_")}


def describe(name: str, target: Any, bound: bool = False) -> str:
    """A name with its parameters. It has none if it is no function or class of zkboot."""
    if not callable(target) or not getattr(target, "__module__", "").startswith("zkboot") or isinstance(target, EnumType):
        return name
    try:
        parameters = list(inspect.signature(target).parameters.values())[bound:]
    except ValueError:  # a class with the constructor of a built-in one
        return name

    def of_kind(*kinds: object) -> list[str]:
        return [each.name + "=" * (each.default is not each.empty) for each in parameters if each.kind in kinds]

    positional, keywords = of_kind(Parameter.POSITIONAL_OR_KEYWORD), of_kind(Parameter.KEYWORD_ONLY)
    return f"{name}({' '.join([*positional, '*', *keywords] if keywords else positional)})"


def write_list(folder: Path, contents: dict[str, Any]) -> None:
    text = json.dumps(contents, indent=1, sort_keys=True)
    innermost = r'\[[^][{}]+\]|\{\s+"(default|required)": .*(\s+"type": .*)?\s+\}'  # each becomes one line
    with (folder / f"{__version__}.json").open("x", encoding="utf-8") as file:
        file.write(re.sub(innermost, lambda match: re.sub(r"\s+", " ", match[0]), text) + "\n")


if __name__ == "__main__":
    write_list(PYTHON_LISTS, {"names": kept_names(), "members": kept_members()})
    write_list(LISTS, public())
