"""Every command that the manual shows can be typed: it has these flags, targets and outputs."""

import json
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import botocore.session
import jmespath
import pytest
from botocore import xform_name
from botocore.exceptions import UnknownServiceError
from botocore.utils import ArgumentGenerator

from tests.lab.manual import code_lines
from zkboot.cli.parser import COMMANDS, parse_command_line
from zkboot.settings.keys import KEYS, SECTIONS

CHECKOUT = Path(__file__).parents[3]
PAGES = sorted((*CHECKOUT.glob("*.md"), *(CHECKOUT / "docs").glob("*.md"), *CHECKOUT.glob("[!.]*/README.md")))
pages = pytest.mark.parametrize("page", PAGES, ids=lambda path: str(path.relative_to(CHECKOUT)))
# Names that look like settings: a unit, a file, a Terraform variable, Kafka's setting, and Datadog's metrics.
OTHERS = {
    "zookeeper.connect",
    "zookeeper.service",
    "zookeeper.jsa",
    "dns.create_zone",
    "zookeeper.fsynctime",
    "zookeeper.avg_fsynctime",
}
# Options of the AWS CLI itself, not of an operation.
OF_THE_CLI = {"region", "query", "output", "profile", "no-cli-pager"}
SESSION = botocore.session.Session()


def shown(page: Path) -> Iterator[str]:
    """Yield each command of the page: the lines of code blocks, and what stands in the text between backticks."""
    text = page.read_text(encoding="utf-8").replace("\\\n", " ")
    yield from (line.strip() for line in code_lines(text, "sh"))
    yield from re.findall(r"`([^`\n]+)`", text)


def typed(page: Path, program: str) -> Iterator[str]:
    """Yield the arguments of each command of the page that starts this program, as text."""
    for command in shown(page):
        for part in re.split(r"&&|;|\|(?![^`]*`)|\(umask 077", command):
            found = re.match(rf"\s*(?:sudo )?(?:\S*/)?{program} (.*)", part)
            if found:
                yield found[1].partition("  #")[0].rstrip(")")


@pages
def test_each_command_of_zkboot_parses(page: Path) -> None:
    for arguments in map(shlex.split, typed(page, "zkboot")):
        if arguments[1:] in ([], ["--help"]):  # the text may name a command without its arguments
            assert arguments[0] in {*COMMANDS, "COMMAND", "--help"}
        elif arguments[0] != "COMMAND":
            parse_command_line([word for word in arguments if word != "…"])


@pages
def test_each_target_of_make_exists(page: Path) -> None:
    targets = set(re.findall(r"^([a-z-]+):", (CHECKOUT / "Makefile").read_text(encoding="utf-8"), re.MULTILINE))
    assert {arguments.split()[0] for arguments in typed(page, "make")} <= targets


@pages
def test_each_call_of_aws_has_an_operation_with_these_options_and_a_query_that_fits(page: Path) -> None:
    for arguments in map(shlex.split, typed(page, "aws")):
        service, operation = (*arguments, "", "")[:2]
        if service in ("s3", "configure", "login", "sso") or not operation or operation.startswith("-"):
            continue
        try:
            model = SESSION.get_service_model(service.removesuffix("api"))
        except UnknownServiceError:
            pytest.fail(f"there is no service {service}: {arguments}")
        operations = {xform_name(name, "-"): name for name in model.operation_names}
        if operation == "wait":  # a waiter takes the options of the operation that it repeats
            waiters = SESSION.get_waiter_model(service)
            operations = {xform_name(name, "-"): waiters.get_waiter(name).operation for name in waiters.waiter_names}
            operation = arguments[2]
        assert operation in operations, arguments
        shape = model.operation_model(operations[operation]).input_shape
        members = {xform_name(name, "-") for name in shape.members} if shape else set()
        options = {word[2:].removeprefix("no-") for word in arguments if word.startswith("--")} - OF_THE_CLI
        assert options <= members, arguments
        if "--query" in arguments:
            output = model.operation_model(operations[operation]).output_shape
            answer = json.loads(json.dumps(ArgumentGenerator(use_member_names=True).generate_skeleton(output), default=str))
            query = arguments[arguments.index("--query") + 1]
            result = jmespath.search(query, answer)
            # This answer's decimal numbers are 0.0, and a filter finds nothing in it.
            assert result or isinstance(result, float) or "[?" in query, arguments


@pages
def test_each_setting_exists(page: Path) -> None:
    named = re.findall(rf"`((?:{'|'.join(SECTIONS)})\.[a-z_]+)`", page.read_text(encoding="utf-8"))
    assert {name for name in named if name not in KEYS} <= OTHERS


@pages
def test_each_output_exists(page: Path) -> None:
    commands = (CHECKOUT / "terraform/outputs.tf").read_text(encoding="utf-8")
    named = re.findall(r"`commands\.([a-z_]+)`", page.read_text(encoding="utf-8"))
    assert [name for name in named if not re.search(rf"^ +{name} += ", commands, re.MULTILINE)] == []
