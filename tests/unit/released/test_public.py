"""What the newest release made public still works."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from tests.unit.released.public import RELEASED_LIST, ROOT, lost, public

# What was changed or removed since that release, each with the words in which the changelog tells users what to do.
ANNOUNCED_CHANGES: dict[str, str] = {}


def test_nothing_public_was_lost():
    changelog = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8")
    announced = {change for change, words in ANNOUNCED_CHANGES.items() if words in changelog}
    assert set(lost(json.loads(RELEASED_LIST.read_text(encoding="utf-8")), public())) == announced


@pytest.mark.parametrize("name", ["zkboot", "zk-bootstrap", "zk-recovery"])
def test_each_installed_command_starts(name):
    done = subprocess.run([Path(sys.executable).with_name(name), "--help"], capture_output=True, text=True, check=True)
    assert done.stdout.startswith(f"usage: {name} ")


@pytest.mark.parametrize(("module", "loaded"), [("zkboot", set()), ("zkboot.host.blank", {"zkboot.host", "zkboot.host.blank"})])
def test_an_import_loads_only_what_it_names(module, loaded):
    program = f"import sys, {module}; print(*sys.modules)"
    modules = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()
    assert {name for name in modules if name.startswith(("zkboot.", "boto"))} == loaded
