"""The module takes its arguments at their word: it refuses a misspelt key, and a null means the default."""

import json
import re
from typing import Any

import pytest

from tests.lab.terraform import MODULE_DIR, OBJECTS_DIR, Stack, hcl_blocks, read_hcl
from tests.terraform.plans import PlanOutcome, plan_cases

TYPED = {name: body for block in read_hcl(OBJECTS_DIR / "variables.tf")["variable"] for name, body in block.items()}
OFF_BY_NULL = {"alarms", "instance_refresh"}
OPTIONAL = [name for name, body in hcl_blocks("variable") if "default" in body and name not in OFF_BY_NULL]
REQUIRED_KEYS = {name: re.findall(r"(\w+) = (?!optional)", body["type"]) for name, body in TYPED.items()}
SECTIONS = {name.partition(".")[0] for name in json.loads((MODULE_DIR / "settings.json").read_text()) if "." in name}

CASES: dict[str, dict[str, Any]] = {
    "misspelt": {name: {f"{name}_typo": 1} for name in TYPED},
    "strings": dict.fromkeys(TYPED, "ami-0123456789abcdef0"),
    "missing": {name: dict.fromkeys(keys) for name, keys in REQUIRED_KEYS.items() if keys},
    "defaults": {},
    "nulls": dict.fromkeys(name for name in OPTIONAL if name != "advice"),  # an advice would fail the run
    "null-keys": {
        "settings": dict.fromkeys(SECTIONS),
        **{name: dict.fromkeys(re.findall(r"(\w+) = ", body["type"])) for name, body in TYPED.items() if body["default"] == {}},
    },
}


@pytest.fixture(scope="module")
def outcomes(stack: Stack) -> dict[str, PlanOutcome]:
    texts = {case: "\n".join(f"{name} = {json.dumps(value)}" for name, value in given.items()) for case, given in CASES.items()}
    return plan_cases(stack, "words", {case: (variables, "") for case, variables in texts.items()}, "-verbose")


def said(outcome: PlanOutcome) -> str:
    return "\n".join(error["detail"] for error in outcome.errors)


@pytest.mark.slow
def test_a_misspelt_key_of_any_object_is_refused_with_its_name(outcomes: dict[str, PlanOutcome]) -> None:
    text = said(outcomes["misspelt"])
    assert [name for name in TYPED if f"{name} has no key {name}_typo. Its keys are " not in text] == []


@pytest.mark.slow
def test_a_string_in_place_of_any_object_is_refused_with_the_objects_keys(outcomes: dict[str, PlanOutcome]) -> None:
    text = said(outcomes["strings"])
    assert [
        name for name in TYPED if f"{name} must be an object: write {name} = {{ KEY = VALUE }}. Its keys are " not in text
    ] == []


@pytest.mark.slow
def test_a_required_key_must_not_be_null(outcomes: dict[str, PlanOutcome]) -> None:
    text = said(outcomes["missing"])
    assert [(name, key) for name, keys in REQUIRED_KEYS.items() for key in keys if f"{name}.{key} is required" not in text] == []


@pytest.mark.slow
@pytest.mark.parametrize("case", ["nulls", "null-keys"])
def test_null_means_the_default(outcomes: dict[str, PlanOutcome], case: str) -> None:
    assert outcomes[case].resources, said(outcomes[case])
    assert outcomes[case].resources == outcomes["defaults"].resources


def test_no_argument_with_a_default_takes_null_for_a_value() -> None:
    nullable = {name for name, body in hcl_blocks("variable") if body.get("default") is not None and body.get("nullable", True)}
    assert nullable == OFF_BY_NULL, "add nullable = false"


def test_the_validations_of_the_objects(stack: Stack) -> None:
    done = stack.run("test", folder="objects")
    assert done.returncode == 0, done.stdout + done.stderr


def test_every_object_passes_the_check_of_its_keys_and_gets_its_type() -> None:
    assert [name for name, body in hcl_blocks("variable") if "object(" in body["type"]] == [], "move it to objects/variables.tf"
    given = dict(hcl_blocks("module"))["objects"]
    assert [name for name in TYPED if given.get(name) != f"${{var.{name}}}"] == []
    untyped = re.compile(rf"\bvar\.({'|'.join(TYPED)})\b")
    found = {
        path.name: untyped.findall(path.read_text()) for path in MODULE_DIR.glob("*.tf") if path.stem not in ("objects", "main")
    }
    assert {name: used for name, used in found.items() if used} == {}, "write module.objects.NAME"
