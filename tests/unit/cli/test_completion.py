"""Completion with the Tab key, in a real bash."""

import subprocess

import pytest

from zkboot.cli import parser


@pytest.mark.parametrize(
    ("typed", "offered"),
    [("rese", "reseed"), ("--json status --w", "--watch --wait"), ("authority r", "renew replace"), ("backup", "backup backups")],
)
def test_bash_offers(typed: str, offered: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert parser.run_command_line(["completion", "bash"]) == 0
    tab = f'COMP_WORDS=(zkboot {typed}); COMP_CWORD={len(typed.split())}; _zkboot; echo "${{COMPREPLY[@]}}"'
    done = subprocess.run(["bash", "-c", capsys.readouterr().out + tab], capture_output=True, text=True, check=True)
    assert done.stdout.split() == offered.split()
