#!/usr/bin/env python3
"""Generates the reference in README.md, the checks of the objects' keys, and the *.json files from zkboot's settings.

`make docs` runs it. With --check it writes nothing, and fails if a file is outdated.
"""

import json
import re
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import hcl2

from zkboot.settings import keys, server_properties, string_formats
from zkboot.settings.contradictions import list_contradiction_rules as contradiction_table
from zkboot.settings.tls_properties import MANAGED_PROPERTY_NAMES as BY_TLS
from zkboot.settings.tls_properties import TLS_NEUTRAL_PROPERTIES

HERE = Path(__file__).resolve().parent
README = HERE / "README.md"
SETTINGS = HERE / "settings.json"
OBJECTS = HERE / "objects/variables.tf"
GENERATED = "# Written by reference.py from objects/variables.tf: change it there.\n"
BEGIN = "<!-- Written by reference.py from variables.tf and outputs.tf: change it there. -->"
END = "<!-- End of what reference.py writes. -->"
TOPICS = {
    "The ensemble": "cluster ami settings initial_size desired_capacity min_size max_size observers adopting recovering_state",
    "Network": "subnet_ids min_zones clients load_balancer load_balancer_addresses dns security_group_ids egress_cidrs dns_cidrs "
    "vpc_endpoints http_proxy",
    "Instances": "instance_type root_volume data_volume log_volume spot spread instance_refresh launch_timeout "
    "termination_timeout",
    "Storage and access": "bucket bucket_owners read_backups kms_key_arn role session_manager key_name",
}


def blocks(kind: str, *paths: Path) -> dict[str, Mapping[str, Any]]:
    """The named blocks of that kind in these files, such as variables by name."""
    options = hcl2.SerializationOptions(with_comments=False, explicit_blocks=False, strip_string_quotes=True)
    found: dict[str, Mapping[str, Any]] = {}
    for path in paths:
        with path.open(encoding="utf-8") as file:
            for block in hcl2.load(file, serialization_options=options).get(kind, ()):
                found.update(block)
    return found


def keys_of(name: str, variable: Mapping[str, Any]) -> dict[str, bool]:
    """The keys of an object, and whether each is required. Raises ValueError for a type whose keys could not all be checked."""
    written = of_type(variable["type"])
    if not written.startswith("object(") or written.count("object(") > 1:
        raise ValueError(f"{OBJECTS}: {name} must be an object without another object in it")
    return {key: not optional for key, optional in re.findall(r"(\w+) = (optional\()?", written)}


def untyped(name: str, variable: Mapping[str, Any]) -> str:
    """The variable that takes this object as it was written, and refuses another type, unknown keys and a missing one."""
    known = keys_of(name, variable)
    unknown = f"setsubtract(try(keys(var.{name}), []), {json.dumps(list(known))})"
    # A key's name is no secret, also if the object is sensitive.
    named = f'${{join(", ", nonsensitive(sensitive({unknown})))}}'
    its_keys = f"Its keys are {', '.join(known)}."
    refusals = {
        f"var.{name} == null || can(keys(var.{name}))": f"{name} must be an object: write {name} = {{ KEY = VALUE }}. {its_keys}",
        f"length({unknown}) == 0": f"{name} has no key {named}. {its_keys}",
    }
    for key in (key for key, required in known.items() if required):
        refusals[f'var.{name} == null ? true : try(lookup(var.{name}, "{key}", null) != null, true)'] = (
            f"{name}.{key} is required."
        )
    lines = [
        f'variable "{name}" {{',
        f'  description = "{variable["description"]}"',
        "  type        = any",
        f"  default     = {json.dumps(variable['default'])}",
        *(["  nullable    = false"] if variable.get("nullable") is False else []),
    ]
    for condition, message in refusals.items():
        lines += ["", "  validation {", f"    condition     = {condition}", f'    error_message = "{message}"', "  }"]
    return "\n".join([*lines, "}\n"])


def objects() -> dict[Path, str]:
    """The texts of the files that lead the objects into the module `objects`, and out again."""
    found = blocks("variable", OBJECTS)
    outputs = (f'output "{name}" {{\n  value = var.{name}\n}}\n' for name in found)
    return {
        HERE / "objects.tf": "\n".join([GENERATED, *(untyped(name, variable) for name, variable in found.items())]),
        OBJECTS.with_name("outputs.tf"): "\n".join([GENERATED, *outputs]),
    }


def settings() -> str:
    """The text of settings.json.

    It has each setting's type, default (null if the setting is required), bounds or pattern, and line of help. It also lists the
    properties that are not passed on to ZooKeeper, in lower case, with the reasons.
    """
    table = {
        name: {"type": key.type.__name__, "default": key.default, **bounds(key), **form(key.rule.form), "help": key.rule.help}
        for name, key in keys.KEYS.items()
    }
    for key, refused in (
        (keys.EXTRA_PROPERTIES_KEY, server_properties.build_property_restrictions()),
        (keys.JVM_FLAGS_KEY, server_properties.build_jvm_flag_restrictions()),
    ):
        table[key]["refused"] = {name: {k: v for k, v in why._asdict().items() if v} for name, why in refused.items()}
    table[keys.EXTRA_PROPERTIES_KEY] |= {
        "known": server_properties.list_known_properties(),
        "names": form(string_formats.PROPERTY_NAME),
        "values": form(string_formats.PROPERTY_VALUE),
    }
    table["zookeeper.tls"]["written"] = {name.lower(): TLS_NEUTRAL_PROPERTIES.get(name.lower()) for name in sorted(BY_TLS)}
    return json.dumps(table, indent=2) + "\n"


def bounds(key: keys.Key) -> dict[str, float]:
    if key.type not in (int, float):
        return {}
    found = {"low": key.rule.low, "high": key.rule.high, "least": key.rule.least or float("inf")}
    return {name: bound for name, bound in found.items() if bound != float("inf")}


def form(form: string_formats.StringFormat | None) -> dict[str, str]:
    """Raises ValueError for a form that Terraform could not check."""
    if form is None:
        return {}
    if not form.pattern:
        raise ValueError(f"the form `{form.description}` has no pattern: give it one in zkboot/settings/string_formats.py")
    return {
        "form": form.description,
        "pattern": f"^({form.pattern})$",
        **({"never": f"^({form.forbidden_pattern})$"} if form.forbidden_pattern else {}),
    }


def contradictions() -> str:
    """The text of contradictions.json, a line for each row."""
    rows = (json.dumps(row._replace(keys=row.keys or (row.a, row.b))._asdict()) for row in contradiction_table())
    return "[\n" + ",\n".join(rows) + "\n]\n"


def reference() -> str:
    declaring = sorted(path for path in HERE.glob("*.tf") if path.name != "objects.tf")
    variables = blocks("variable", *declaring, OBJECTS)
    grouped = {name for names in TOPICS.values() for name in names.split()}
    lines = []
    for topic, names in {**TOPICS, "Other arguments": " ".join(name for name in variables if name not in grouped)}.items():
        lines += [f"### {topic}", "", "| argument | default | what it is |", "|---|---|---|"]
        lines += [*(argument(name, variables[name]) for name in names.split()), ""]
    lines += ["### Outputs", "", "| output | what it is |", "|---|---|"]
    for name, output in blocks("output", *declaring).items():
        lines.append(f"| `{name}` | {output['description']} |")
    return "\n".join(lines) + "\n"


def argument(name: str, variable: Mapping[str, Any]) -> str:
    """A row of the reference. An object's keys follow its description."""
    default = f"`{json.dumps(variable['default'])}`" if "default" in variable else "required"
    written, keys = of_type(variable["type"]), []
    if written.startswith("object("):
        defaults = dict(re.findall(r'(\w+) = optional\(\w+(?:\(\w+\))?, (\[.*?\]|".*?"|[^)]+)\)', written))
        for key, required in keys_of(name, variable).items():
            keys.append(f"**`{key}`**" if required else f"`{key}`" + (f" (`{defaults[key]}`)" if key in defaults else ""))
    return f"| `{name}` | {default} | {variable['description']}{' Keys: ' + ', '.join(keys) + '.' if keys else ''} |"


def of_type(written: str) -> str:
    return written.removeprefix("${").removesuffix("}") if written.startswith("${") else written


def readme() -> str:
    """The README with the present reference. Raises ValueError if its two marks are missing."""
    before, _, rest = README.read_text(encoding="utf-8").partition(BEGIN)
    _, mark, after = rest.partition(END)
    if not mark:
        raise ValueError(f"{README}: put these two lines where the reference belongs:\n{BEGIN}\n{END}")
    return f"{before}{BEGIN}\n\n{reference()}\n{END}{after}"


def main(arguments: list[str]) -> int:
    texts = {README: readme(), SETTINGS: settings(), HERE / "contradictions.json": contradictions(), **objects()}
    stale = [(path, text) for path, text in texts.items() if not is_so(path, text)]
    if arguments == ["--check"]:
        for path, _ in stale:
            print(f"{path} is outdated: run `make docs`", file=sys.stderr)
        return 1 if stale else 0
    for path, text in stale:
        path.write_text(text, encoding="utf-8")
        print(f"written: {path}")
    return 0


def is_so(path: Path, text: str) -> bool:
    return path.exists() and path.read_text(encoding="utf-8") == text


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
