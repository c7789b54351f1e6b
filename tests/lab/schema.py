"""Validation of a command's --json output against docs/json.schema.json."""

import json
from pathlib import Path
from typing import Any

from jsonschema import Draft202012Validator

SCHEMA = json.loads((Path(__file__).parents[2] / "docs/json.schema.json").read_text(encoding="utf-8"))


def parse_and_validate(output: str, kind: str, schema: dict[str, Any] = SCHEMA) -> list[Any]:
    """Return the documents of the output, one for each line. Each must be of this kind: a name in the schema's $defs."""
    documents = [json.loads(line) for line in output.splitlines()]
    for document in documents:
        Draft202012Validator({"$defs": schema["$defs"], "$ref": f"#/$defs/{kind}"}).validate(document)
    return documents


# The published schema allows further keys, for later versions. This version may print none that it does not list.
STRICT_SCHEMA = {"$defs": {name: kind | {"additionalProperties": False} for name, kind in SCHEMA["$defs"].items()}}
