"""A refusal by IAM names the policy that the typed command needs."""

import pytest
from botocore.exceptions import ClientError

from zkboot.aws.session import translate_aws_errors
from zkboot.cli import parser, request_sender
from zkboot.cli.command import Command

COMMAND_LINES = {
    "`viewer`": ["status", "status --wait", "backups", "logs", "client list"],
    "`operator`": ["status --live", "plan", "pause", "resume", "backup", "verify", "prune", "restart", "restart --wait"],
    "`rescuer`": [
        *("history /a", "show /a", "top", "restore", "restore --to data", "reseed", "create", "delete /a", "prune --of c1"),
        *("restart --new-password", "client issue kafka"),
    ],
    "an administrator": ["cleanup"],
}


@pytest.mark.parametrize(("needed", "line"), [(needed, line) for needed, lines in COMMAND_LINES.items() for line in lines])
def test_a_refusal_names_the_policy_of_the_command(needed, line, monkeypatch, capsys):
    def call_aws(*_):
        with translate_aws_errors("ssm:GetParameter", "the stack"):
            raise ClientError({"Error": {"Code": "AccessDeniedException"}}, "")

    monkeypatch.setattr(Command, "__call__", call_aws)
    monkeypatch.setattr(request_sender, "run_command_on_member", call_aws)
    assert parser.run_command_line([*line.split(), "--cluster", "orders"]) == 2
    error = capsys.readouterr().err
    assert [policy for policy in COMMAND_LINES if policy in error] == [needed]
