"""Reads and writes the JSON documents that zkboot stores. Each document states the version of its format in the field `schema`.

Readers skip unknown fields. So a format needs a new schema only if an older zkboot would misunderstand the document.
"""

import json
from collections.abc import Mapping
from typing import Any

from zkboot.errors import NewerSchema

FIRST_SCHEMA = 1


def dump(fields: Mapping[str, object], schema: int = FIRST_SCHEMA, *, multiline: bool = False) -> str:
    """Return the text of a document. Equal fields always give the same text."""
    document = {**fields, "schema": schema}
    return json.dumps(document, sort_keys=True, indent=1) + "\n" if multiline else json.dumps(document, sort_keys=True)


def parse(body: bytes | str, source: str, newest_schema: int = FIRST_SCHEMA) -> dict[str, Any]:
    """Return the fields of a document. A document that states no schema has the first schema.

    Raises ValueError if `body` is no such document, and NewerSchema, which names `source`, if a newer zkboot wrote it.
    """
    try:
        fields = json.loads(body)
    except (ValueError, RecursionError) as error:
        raise ValueError(f"the document must be JSON: {error} ({len(body)} bytes)") from error
    if not isinstance(fields, dict):
        raise ValueError(f"the document must be an object, not {json.dumps(fields)[:80]}")
    schema = fields.get("schema", FIRST_SCHEMA)
    # `isinstance` would accept JSON's true as 1, because bool is a subclass of int.
    if type(schema) is not int or schema < FIRST_SCHEMA:
        raise ValueError(f"schema must be a whole number from {FIRST_SCHEMA} on, not {json.dumps(schema)[:80]}")
    if schema > newest_schema:
        raise NewerSchema(f"{source} has schema {schema}, newer than this zkboot understands:", "upgrade zkboot on this node")
    return fields


def parse_or_empty(body: bytes | str | None, newest_schema: int = FIRST_SCHEMA) -> dict[str, Any]:
    """Return the fields of a document that zkboot can do without; {} if it is missing, damaged or of a newer schema."""
    try:
        return {name: value for name, value in parse(body or "", "", newest_schema).items() if name != "schema"}
    except (ValueError, NewerSchema):
        return {}
