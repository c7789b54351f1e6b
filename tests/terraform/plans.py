"""Plans of the module with a mocked provider, for the cluster `orders`."""

import json
from collections import defaultdict
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from tests.lab.terraform import Stack

TEST_FILE_TEMPLATE = """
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

  {overrides}
}}
"""


class PlanOutcome(NamedTuple):
    errors: list[Any]  # Terraform's diagnostics
    resources: dict[str, Any]  # the planned values by address, with -verbose
    outputs: dict[str, Any]  # those that the plan knows, with -verbose


def plan_cases(stack: Stack, folder: str, cases: Mapping[str, tuple[str, str]], *flags: str) -> dict[str, PlanOutcome]:
    """Plan each case: its variables, and what overrides AWS's answers. Terraform starts only once, because that takes seconds."""
    (stack.folder / folder).mkdir()
    for case, (variables, overrides) in cases.items():
        (stack.folder / folder / f"{case}.tftest.hcl").write_text(
            TEST_FILE_TEMPLATE.format(variables=variables, overrides=overrides)
        )
    outcomes: dict[str, PlanOutcome] = defaultdict(lambda: PlanOutcome([], {}, {}))
    for event in map(json.loads, stack.run("test", "-json", f"-test-directory={folder}", *flags).stdout.splitlines()):
        outcome = outcomes[Path(event.get("@testfile", "")).name.removesuffix(".tftest.hcl")]
        if event["type"] == "diagnostic":
            outcome.errors.append(event["diagnostic"])
        if event["type"] == "test_plan":
            outcome.resources.update({one["address"]: one["change"]["after"] for one in event["test_plan"]["resource_changes"]})
            outcome.outputs.update({name: one.get("after") for name, one in event["test_plan"].get("output_changes", {}).items()})
    return outcomes
