"""The stack, checked by Terraform itself: formatted, valid, and with its own tests, which use a mocked provider."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab.programs import require_program
from tests.lab.terraform import (
    EXAMPLES,
    MODULE_DIR,
    OBJECTS_DIR,
    Stack,
    as_text,
    hcl_blocks,
    hcl_resources,
    local_values,
    read_hcl,
)

MARKS = {"new-vpc": pytest.mark.slow, "small": pytest.mark.long}  # the typed tutorial applies `small`
BESIDE = [path for path in EXAMPLES if path.name != "pipeline"]  # test_pipeline.py has the example with a git URL


def test_every_file_is_formatted() -> None:
    command = [require_program("terraform"), "fmt", "-check", "-recursive", "-diff", str(MODULE_DIR)]
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (0, "")


def passes_its_tests(stack: Stack, folder: str = ".") -> None:
    """`terraform test` validates too. All files share one start of Terraform, which takes as long as three plans."""
    done = stack.run("test", folder=folder)
    assert done.returncode == 0 and "Warning" not in done.stdout + done.stderr, done.stdout + done.stderr
    assert " 0 passed" not in done.stdout


@pytest.mark.slow
def test_the_module_passes_its_tests_without_a_warning(stack: Stack) -> None:
    passes_its_tests(stack)


@pytest.mark.parametrize("example", [pytest.param(path.name, marks=MARKS.get(path.name, ())) for path in BESIDE])
def test_the_example_is_valid_and_plans(stack: Stack, example: str) -> None:
    folder = f"examples/{example}"
    initialised = stack.init(folder)
    assert initialised.returncode == 0, initialised.stderr
    passes_its_tests(stack, folder)


@pytest.mark.slow
def test_a_destroy_of_the_new_vpc_keeps_the_route_to_s3_until_the_members_have_ended(stack: Stack) -> None:
    assert stack.init("examples/new-vpc").returncode == 0
    edges = re.findall(r'"([^"]+)" -> "([^"]+)"', stack.run("graph", folder="examples/new-vpc").stdout)
    destroyed_later = {"module.zookeeper.aws_autoscaling_group.this"}
    while more := {needed for resource, needed in edges if resource in destroyed_later} - destroyed_later:
        destroyed_later |= more
    assert {"aws_route_table_association.this", "module.zookeeper.aws_vpc_endpoint.s3"} <= destroyed_later


def test_the_module_for_copies(stack: Stack) -> None:
    assert stack.init("copy").returncode == 0
    passes_its_tests(stack, "copy")


@pytest.mark.long
def test_the_archive_of_a_release_plans_by_itself(stack: Stack, tmp_path: Path) -> None:
    archive, folder = tmp_path / "module.tar.gz", tmp_path / "alone"
    subprocess.run([sys.executable, MODULE_DIR / "archive.py", archive], check=True)
    folder.mkdir()
    subprocess.run(["tar", "-xf", archive, "-C", folder], check=True)
    shutil.copytree(MODULE_DIR / "tests", folder / "tests")
    unpacked = stack._replace(folder=folder)
    assert unpacked.init().returncode == 0
    done = unpacked.run("test", "-filter=tests/made_together.tftest.hcl")
    assert "1 passed" in done.stdout, done.stdout + done.stderr


# --- every validation and condition is tested


def runs(folder: Path = MODULE_DIR) -> list[dict[str, object]]:
    return [body for path in folder.glob("tests/*.tftest.hcl") for run in read_hcl(path)["run"] for body in run.values()]


@pytest.mark.parametrize("folder", [MODULE_DIR, OBJECTS_DIR], ids=lambda path: path.name)
def test_each_validation_has_a_value_that_it_refuses(folder: Path) -> None:
    """test_objects.py has the cases for the generated validations of objects.tf."""
    variables = [one for block in read_hcl(folder / "variables.tf")["variable"] for one in block.items()]
    wanted = {name: len(variable["validation"]) for name, variable in variables if "validation" in variable}
    refused = re.findall(r"var\.(\w+)", as_text([run.get("expect_failures", ()) for run in runs(folder)]))
    assert {name: count for name, count in wanted.items() if refused.count(name) < count} == {}


def test_each_condition_of_a_resource_is_asserted() -> None:
    """A conditional resource is tested in at least two runs: one with the resource, and one without."""
    conditional = [address for address, body in hcl_resources().items() if {"count", "for_each"} & body.keys()]
    asserted = [as_text(run.get("assert", ())) for run in runs()]
    assert conditional
    assert [address for address in conditional if sum(address in text for text in asserted) < 2] == []


def test_each_check_and_condition_has_a_run_that_breaks_it() -> None:
    conditions = [f"check.{name}" for name, _ in hcl_blocks("check")]
    conditions += [address for address, body in hcl_resources().items() if "precondition" in as_text(body.get("lifecycle", ()))]
    conditions += [
        f"data.{kind}.{name}"
        for kind, named in hcl_blocks("data")
        for name, body in named.items()
        if "postcondition" in as_text(body.get("lifecycle", ()))
    ]
    broken = as_text([run.get("expect_failures", ()) for run in runs()])
    assert conditions
    assert [condition for condition in conditions if condition not in broken] == []


# --- what the module must not contain


def test_the_module_has_no_provider_block_and_downloads_no_module() -> None:
    assert list(hcl_blocks("provider")) == []
    assert [body["source"] for _, body in hcl_blocks("module")] == ["./objects", "./preflight"]


@pytest.mark.parametrize("folder", [MODULE_DIR, *EXAMPLES], ids=lambda path: path.name)
def test_there_is_one_provider(folder: Path) -> None:
    settings = [block for path in folder.glob("*.tf") for block in read_hcl(path).get("terraform", ())]
    providers = [provider for block in settings for provider in block["required_providers"]]
    assert providers == [{"aws": {"source": "hashicorp/aws", "version": "~> 6.40"}}]


def test_no_arn_names_its_partition() -> None:
    resources_and_policies = [
        as_text(hcl_resources()),
        as_text(local_values()),
        *(p.read_text() for p in MODULE_DIR.glob("policies/*")),
    ]
    assert [found for text in resources_and_policies for found in re.findall(r"\barn:aws[a-z-]*:[^ ]*", text)] == []


def test_the_examples_use_the_module_beside_them() -> None:
    sources = [body["source"] for example in BESIDE for _, body in hcl_blocks("module", example)]
    assert sources == ["../.."] * len(BESIDE)
