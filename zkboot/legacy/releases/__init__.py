"""Reads the lists of the kept Python names, `VERSION.json` in this folder. The list of a release never changes.

A list has the `names` of each module and the `members` of each class, with their parameters in that release, as
`NAME(required optional= * keyword_only)`. Only the tests read the other releases' lists, in `tests/unit/released/python_names`.
"""

import json
from functools import cache
from pathlib import Path

FOLDER = Path(__file__).parent
# Between these two releases, most parameters got another name and kept their position.
BEFORE_RENAMING = "0.10.0"
AFTER_RENAMING = "0.11.0"


@cache
def read_list(version: str, part: str) -> dict[str, dict[str, list[str]]]:
    """Return the "names" or the "members" of a release: by their module or class, each with the names of its parameters."""
    listed = json.loads((FOLDER / f"{version}.json").read_text(encoding="utf-8"))[part]
    return {owner: dict(map(_parse_entry, entries)) for owner, entries in listed.items()}


def _parse_entry(entry: str) -> tuple[str, list[str]]:
    name, _, parameters = entry.rstrip(")").partition("(")
    return name, [word.rstrip("=") for word in parameters.split() if word != "*"]


def read_kept_names() -> dict[str, dict[str, list[str]]]:
    """Return the kept names by their module. Each list since 0.8.0 has all of them, because no newer name is kept."""
    return read_list(AFTER_RENAMING, "names")


def match_by_position(former: list[str], present: list[str]) -> dict[str, str]:
    """Return the former name of each renamed parameter, by its present name."""
    return {new: old for old, new in zip(former, present, strict=False) if old != new}
