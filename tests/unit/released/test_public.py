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
    assert {"0.1.0", "0.19.1", *(f"0.{minor}.0" for minor in range(7, 21))} <= RELEASES.keys() == PYTHON_NAMES.keys()


def test_nothing_public_was_lost():
    present, changelog = public(), (ROOT / "CHANGELOG.md").read_text(encoding="utf-8")
    announced = {change for change, words in CHANGED_DEFAULTS.items() if words in changelog}
    losses = {version: set(lost(listed, present)) for version, listed in RELEASES.items()}
    assert [f"{version}: {loss}" for version in losses for loss in sorted(losses[version] - announced)] == []


def run_python(*arguments, former_names=""):
    """Run Python as a user does, without the variable that switches the former names off."""
    environment = os.environ | {"ZKBOOT_FORMER_NAMES": former_names}
    return subprocess.run([sys.executable, *arguments], env=environment, cwd=ROOT, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("file", ["test_former_names.py", "test_former_calls.py"])
def test_the_former_names_work_in_another_program(file):
    """The former names change zkboot's classes, so their tests get a process of their own."""
    done = run_python("-m", "pytest", "-vv", "--noconftest", "-p", "no:cacheprovider", str(Path(__file__).with_name(file)))
    assert done.returncode == 0, done.stdout + done.stderr


def list_imported_modules(*arguments, former_names=""):
    done = run_python("-X", "importtime", *arguments, former_names=former_names)
    assert "Traceback" not in done.stderr
    return set(re.findall(r"\| +(\S+)", done.stderr))


@pytest.mark.parametrize(
    "command",
    [
        (str(Path(sys.executable).with_name("zkboot")), "--help"),
        (str(Path(sys.executable).with_name("zk-bootstrap")), "--help"),
        (str(Path(sys.executable).with_name("zk-recovery")), "--help"),
        ("-m", "zkboot", "status", "--help"),
    ],
    ids=["command", "zk-bootstrap", "zk-recovery", "package"],
)
def test_zkboots_own_commands_load_no_former_names(command):
    imported = list_imported_modules(*command)
    assert "zkboot.cli.parser" in imported
    assert {name for name in imported if name.startswith("zkboot.legacy.")} <= {"zkboot.legacy.commands"}


def test_the_modules_that_the_image_runs_load_no_former_names():
    files = [path for path in (ROOT / "packer/files").iterdir() if path.is_file() and b"python -m zkboot." in path.read_bytes()]
    assert len(files) >= 4
    assert [path.name for path in files if "ZKBOOT_FORMER_NAMES=0" not in path.read_text()] == []
    imported = list_imported_modules("-m", "zkboot.host.blank", __file__, former_names="0")
    assert {name for name in imported if name.startswith("zkboot.")} == {"zkboot.former_names", "zkboot.host"}


def test_another_program_loads_only_what_it_imports():
    def load(statement):
        return {name for name in list_imported_modules("-c", statement) if name.startswith(("zkboot.", "boto"))}

    assert load("import zkboot") == {"zkboot.former_names"}
    others = {name for name in load("from zkboot.model import Server") if not name.startswith(("zkboot.model", "zkboot.legacy"))}
    assert others <= {"zkboot.former_names", "zkboot.zxids", "zkboot.text", "zkboot.errors"}


@pytest.mark.parametrize("name", ["zkboot", "zk-bootstrap", "zk-recovery"])
def test_a_program_gets_the_former_names_whatever_its_file_is_called(name, tmp_path):
    (tmp_path / name).write_text("from zkboot.compat import zk_bootstrap\n")
    done = run_python(str(tmp_path / name))
    assert done.returncode == 0, done.stderr


def test_the_other_tests_run_without_the_former_names():
    assert "zkboot.legacy.importer" not in sys.modules
