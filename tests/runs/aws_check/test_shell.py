"""Commands on instances, by the lab's Run Command. The instance here is this machine."""

from collections.abc import Iterator
from typing import Any, cast

import boto3
import pytest
from moto import mock_aws

from tests.lab.full import commands
from tests.lab.full.machine import FullMachine
from tests.tools.aws_check import shell
from tests.tools.aws_check.errors import CommandFailed
from tests.tools.aws_check.shell import Shell

HERE = "i-0123456789abcdef0"


class ThisMachine:
    init = 1

    def inside(self, *command: str) -> list[str]:
        return list(command)


@pytest.fixture
def typed(monkeypatch: pytest.MonkeyPatch) -> Iterator[Shell]:
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "testing")
    monkeypatch.setattr(shell, "REGISTERS", 0.0)
    machines: dict[str, Any] = {HERE: ThisMachine()}
    with mock_aws():
        boto3.client("ec2", region_name="eu-west-1").run_instances(ImageId="ami-01234567", MinCount=1, MaxCount=1)  # another's
        with commands.patch_moto_run_command(lambda name: cast("FullMachine | None", machines.get(name))):
            yield Shell(boto3.client("ssm", region_name="eu-west-1"))


def test_a_script_answers_with_its_output_alone(typed: Shell) -> None:
    assert typed.run(HERE, "echo well\necho a warning >&2") == "well\n"


def test_a_script_fails_with_what_it_said(typed: Shell) -> None:
    with pytest.raises(CommandFailed, match="ended with Failed: no such thing"):
        typed.run(HERE, "echo no such thing >&2; exit 3")


def test_an_instance_without_the_agent(typed: Shell) -> None:
    with pytest.raises(CommandFailed, match="The agent of Systems Manager does not run on i-none"):
        typed.run("i-none", "true")
