"""The user data that Terraform makes of cloudinit/user-data.yaml.tftpl, without Terraform. A test compares both, byte by byte."""

import base64
import json
import re
import tomllib
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import yaml

TEMPLATE = Path(__file__).resolve().parents[2] / "cloudinit/user-data.yaml.tftpl"
SETTINGS_EXPRESSION_PATTERN = re.compile(r"\$\{base64encode\(.*?\n    \)\), .*?\)\)\}", re.DOTALL)
# Characters that Go's JSON encoder escapes and Python's does not.
GO_JSON_ESCAPES = str.maketrans({character: f"\\u{ord(character):04x}" for character in "<>&\u2028\u2029"})


def render_user_data(settings: Mapping[str, Any]) -> str:
    """Return the user data of an instance with these settings (nested as in zkboot.toml)."""
    content = base64.b64encode(render_zkboot_toml(settings).encode()).decode()
    text, count = SETTINGS_EXPRESSION_PATTERN.subn(content, TEMPLATE.read_text())
    assert count == 1, f"{TEMPLATE} has changed its form"
    return text


def settings_from_user_data(user_data: str) -> dict[str, Any]:
    """Return the settings that an instance with this user data finds in its zkboot.toml."""
    (file,) = yaml.safe_load(user_data)["write_files"]
    return tomllib.loads(base64.b64decode(file["content"]).decode())


def runcmd_script() -> str:
    """Return the shell script that cloud-init makes of the commands in the user data."""
    return "\n".join(yaml.safe_load(render_user_data({}))["runcmd"])


def render_zkboot_toml(settings: Mapping[str, Any]) -> str:
    """Return the file that the user data writes to /etc/zkboot/zkboot.toml."""
    lines = [f"{key} = {terraform_jsonencode(value)}" for key, value in scalar_items(settings)]
    for section, values in table_items(settings):
        lines += ["", f"[{section}]", *(f"{key} = {terraform_jsonencode(value)}" for key, value in scalar_items(values))]
        for table, entries in table_items(values):
            lines += [
                "",
                f"[{section}.{table}]",
                *(f"{terraform_jsonencode(key)} = {terraform_jsonencode(value)}" for key, value in scalar_items(entries)),
            ]
    return "\n".join([*lines, ""]).replace("\x7f", "\\u007f")


def scalar_items(values: Mapping[str, Any]) -> Iterator[tuple[str, Any]]:
    return ((key, value) for key, value in sorted(values.items()) if value is not None and not isinstance(value, Mapping))


def table_items(values: Mapping[str, Any]) -> Iterator[tuple[str, Mapping[str, Any]]]:
    return ((key, value) for key, value in sorted(values.items()) if isinstance(value, Mapping))


def terraform_jsonencode(value: Any) -> str:
    """Encode a value like Terraform's jsonencode. Terraform has no difference between 1 and 1.0."""
    whole = int(value) if isinstance(value, float) and value.is_integer() else value
    return json.dumps(whole, ensure_ascii=False, separators=(",", ":")).translate(GO_JSON_ESCAPES)
