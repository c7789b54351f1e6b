"""Takes the code of a former release from the checkout's history, so that lab machines can run it."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab.machines import CHECKOUT


def unpack_former_node(commit: str, folder: Path) -> tuple[str, ...]:
    """Unpack that commit's zkboot and lab into the folder, and return the command with which a machine runs them."""
    archive = subprocess.run(["git", "archive", commit, "zkboot", "tests"], cwd=CHECKOUT, capture_output=True, check=False)
    if archive.returncode:
        pytest.skip(f"SKIPPED, NOT PROVED: this checkout does not have the commit {commit}")
    subprocess.run(["tar", "-x"], cwd=folder, input=archive.stdout, check=True)
    return "/usr/bin/env", f"PYTHONPATH={folder}", sys.executable, "-P", "-m", "tests.lab.node"
