"""The lines that docs/clients.md gives for a dead host are those of the programs that are measured."""

import pytest

from tests.lab.machines import CHECKOUT
from tests.lab.manual import code_blocks

APPS = CHECKOUT / "tests/tools/apps"


@pytest.mark.parametrize(
    ("holding", "program"),
    [
        ("Impatient.connect", "programs/curator/Connect.java"),
        ("impatient.create_client", "libraries.py"),
        ("zk.WithDialer", "programs/go/client.go"),
    ],
)
def test_the_manual_has_the_lines_that_are_measured(holding: str, program: str) -> None:
    blocks = code_blocks((CHECKOUT / "docs/clients.md").read_text())
    lines = [line.strip() for block in blocks if holding in block for line in block.splitlines()]
    source = (APPS / program).read_text()
    assert lines, f"docs/clients.md has no block with {holding}"
    assert not [line for line in lines if line not in source]
