"""What a released version made public still works."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.unit.released.public import PYTHON_NAMES, RELEASES, ROOT, lost, public

# Defaults that a release has changed, each with the words in which the changelog tells how to keep the former behaviour.
CHANGED_DEFAULTS = {
    "settings ensemble.auto_restore default: 0, now 3600": "`ensemble.auto_restore = 0`",
    "settings zookeeper.snap_count default: 100000, now 0": "`zookeeper.snap_count = 100000`",
}


def test_each_release_has_its_list():
    assert {"0.1.0", "0.7.0", "0.8.0", "0.9.0", "0.10.0", "0.11.0", "0.12.0"} <= RELEASES.keys() == PYTHON_NAMES.keys()


def test_nothing_public_was_lost():
    present, changelog = public(), (ROOT / "CHANGELOG.md").read_text(encoding="utf-8")
    announced = {change for change, words in CHANGED_DEFAULTS.items() if words in changelog}
    losses = {version: set(lost(listed, present)) for version, listed in RELEASES.items()}
    assert [f"{version}: {loss}" for version in losses for loss in sorted(losses[version] - announced)] == []


def run_python(*arguments):
    """Run Python as a user does, without the variable that switches the former names off."""
    environment = os.environ | {"ZKBOOT_FORMER_NAMES": ""}
    return subprocess.run([sys.executable, *arguments], env=environment, cwd=ROOT, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("file", ["test_former_names.py", "test_former_calls.py"])
def test_the_former_names_work_in_another_program(file):
    """The former names change zkboot's classes, so their tests get a process of their own."""
    done = run_python("-m", "pytest", "-vv", "--noconftest", "-p", "no:cacheprovider", str(Path(__file__).with_name(file)))
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(
    "command",
    [
        (str(Path(sys.executable).with_name("zkboot")), "--help"),
        (str(Path(sys.executable).with_name("zk-recovery")), "--help"),
        ("-m", "zkboot", "status", "--help"),
        ("-m", "zkboot.host.blank", __file__),
    ],
    ids=["command", "former command", "package", "module of a unit"],
)
def test_zkboots_own_processes_load_no_former_names(command):
    imported = set(re.findall(r"\| +(zkboot\S*)", run_python("-X", "importtime", *command).stderr))
    assert "zkboot" in imported
    assert {name for name in imported if name.startswith("zkboot.legacy.")} <= {"zkboot.legacy.commands"}


def test_the_other_tests_run_without_the_former_names():
    assert "zkboot.legacy.importer" not in sys.modules
