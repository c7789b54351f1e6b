"""The module takes its arguments at their word: it refuses a misspelt key, and a null means the default."""

import json
import re
from collections import defaultdict
from typing import Any

import pytest

from tests.lab.terraform import MODULE, OBJECTS, Stack, blocks, read

TYPED = {name: body for block in read(OBJECTS / "variables.tf")["variable"] for name, body in block.items()}
OFF_BY_NULL = {"alarms", "instance_refresh"}
OPTIONAL = [name for name, body in blocks("variable") if "default" in body and name not in OFF_BY_NULL]
REQUIRED_KEYS = {name: re.findall(r"(\w+) = (?!optional)", body["type"]) for name, body in TYPED.items()}
SECTIONS = {name.partition(".")[0] for name in json.loads((MODULE / "settings.json").read_text()) if "." in name}

CASES: dict[str, dict[str, Any]] = {
    "misspelt": {name: {f"{name}_typo": 1} for name in TYPED},
    "missing": {name: dict.fromkeys(keys) for name, keys in REQUIRED_KEYS.items() if keys},
    "defaults": {},
    "nulls": dict.fromkeys(name for name in OPTIONAL if name != "advice"),  # an advice would fail the run
    "null-keys": {
        "settings": dict.fromkeys(SECTIONS),
        **{name: dict.fromkeys(re.findall(r"(\w+) = ", body["type"])) for name, body in TYPED.items() if body["default"] == {}},
    },
}
FILE = """
mock_provider "aws" {{
  source = "./tests/mocks"
}}

variables {{
  advice     = false
  cluster    = "orders"
  subnet_ids = ["subnet-a", "subnet-b", "subnet-c"]
}}

run "case" {{
  command = plan

  variables {{
    {variables}
  }}
}}
"""


@pytest.fixture(scope="module")
def events(stack: Stack) -> dict[str, list[Any]]:
    """Return what Terraform says, by case. It runs only once for all of them."""
    folder = stack.folder / "words"
    folder.mkdir()
    for case, given in CASES.items():
        variables = "\n".join(f"{name} = {json.dumps(value)}" for name, value in given.items())
        (folder / f"{case}.tftest.hcl").write_text(FILE.format(variables=variables))
    found = defaultdict(list)
    for event in map(json.loads, stack.run("test", "-json", "-verbose", "-test-directory=words").stdout.splitlines()):
        found[event.get("@testfile", "").removeprefix("words/").removesuffix(".tftest.hcl")].append(event)
    return found


def said(events: list[Any]) -> str:
    return "\n".join(sorted(event["diagnostic"]["detail"] for event in events if event["type"] == "diagnostic"))


def plan(events: list[Any]) -> dict[str, Any]:
    plans = [event["test_plan"]["resource_changes"] for event in events if event["type"] == "test_plan"]
    assert plans, said(events)
    return {change["address"]: change["change"]["after"] for change in plans[0]}


def test_a_misspelt_key_of_any_object_is_refused_with_its_name(events: dict[str, list[Any]]) -> None:
    text = said(events["misspelt"])
    assert [name for name in TYPED if f"{name} has no key {name}_typo. Its keys are " not in text] == []


def test_a_required_key_must_not_be_null(events: dict[str, list[Any]]) -> None:
    text = said(events["missing"])
    assert [(name, key) for name, keys in REQUIRED_KEYS.items() for key in keys if f"{name}.{key} is required" not in text] == []


@pytest.mark.parametrize("case", ["nulls", "null-keys"])
def test_null_means_the_default(events: dict[str, list[Any]], case: str) -> None:
    assert plan(events[case]) == plan(events["defaults"])


def test_no_argument_with_a_default_takes_null_for_a_value() -> None:
    nullable = {name for name, body in blocks("variable") if body.get("default") is not None and body.get("nullable", True)}
    assert nullable == OFF_BY_NULL, "add nullable = false"


def test_the_validations_of_the_objects(stack: Stack) -> None:
    done = stack.run("test", folder="objects")
    assert done.returncode == 0, done.stdout + done.stderr


def test_every_object_passes_the_check_of_its_keys_and_gets_its_type() -> None:
    assert [name for name, body in blocks("variable") if "object(" in body["type"]] == [], "move it to objects/variables.tf"
    given = dict(blocks("module"))["objects"]
    assert [name for name in TYPED if given.get(name) != f"${{var.{name}}}"] == []
    untyped = re.compile(rf"\bvar\.({'|'.join(TYPED)})\b")
    found = {path.name: untyped.findall(path.read_text()) for path in MODULE.glob("*.tf") if path.stem not in ("objects", "main")}
    assert {name: used for name, used in found.items() if used} == {}, "write module.objects.NAME"
