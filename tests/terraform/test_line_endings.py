"""A colleague on Windows gets the same files and the same plan. Otherwise each change of colleague would replace all members."""

import json
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest

from tests.lab.terraform import CHECKOUT, Stack
from tests.terraform.plans import TEST_FILE_TEMPLATE
from tests.terraform.windows import copy_with_crlf

# These options use each template. With a zone's id and no load balancer, the plan knows all that the templates give.
OPTIONS = """
  session_manager = true
  dashboard       = true
  dns             = { name = "zk.orders.internal", zone_id = "Z0000000000000000001" }
  read_backups    = ["s3://former/backups/orders/"]
"""


def test_git_for_windows_checks_files_out_with_lf(tmp_path: Path) -> None:
    def git(*arguments: str) -> None:
        subprocess.run(["git", "-c", "core.autocrlf=true", *arguments], cwd=tmp_path, check=True, capture_output=True)

    shutil.copy(CHECKOUT / ".gitattributes", tmp_path)
    shutil.copytree(CHECKOUT / "packer/files", tmp_path / "files")
    git("init")
    git("add", ".")
    shutil.rmtree(tmp_path / "files")
    git("checkout", "--", "files")
    assert {b"\r" in path.read_bytes() for path in (tmp_path / "files").iterdir()} == {False}


def plan_of(stack: Stack) -> dict[str, Any]:
    """Return the planned values of all resources and outputs."""
    (stack.folder / "endings").mkdir(exist_ok=True)
    (stack.folder / "endings/plan.tftest.hcl").write_text(TEST_FILE_TEMPLATE.format(variables=OPTIONS, overrides=""))
    done = stack.run("test", "-json", "-verbose", "-test-directory=endings")
    assert done.returncode == 0, done.stdout[-3000:]
    (plan,) = (event["test_plan"] for event in map(json.loads, done.stdout.splitlines()) if event["type"] == "test_plan")
    changes = {resource["address"]: resource["change"] for resource in plan["resource_changes"]} | plan["output_changes"]
    return {name: change.get("after") for name, change in changes.items()}


@pytest.mark.slow
def test_files_with_crlf_give_the_same_plan(stack: Stack, tmp_path: Path) -> None:
    with_crlf, with_lf = plan_of(copy_with_crlf(stack, tmp_path)), plan_of(stack)
    assert with_lf["aws_launch_template.this"]["user_data"]
    assert [name for name in with_lf if with_crlf[name] != with_lf[name]] == []
