"""Programs besides Python that the tests here need. If a program is missing, the test is skipped, and the skip names it."""

import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PACKER = ROOT / "packer"


def require_program(program: str) -> str:
    """Return the program's path. If it is not on the PATH, skip the test and name the program."""
    path = shutil.which(program)
    if path is None:
        pytest.skip(f"the program {program} is not on the PATH")
    return path


def run_program(*command: str | Path, **options: object) -> "subprocess.CompletedProcess[str]":
    """Run a command, with both output streams in `stdout`. A failing command raises no error."""
    return subprocess.run(  # type: ignore[call-overload, no-any-return]
        [str(part) for part in command],
        check=False,
        text=True,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        **options,
    )


def run_in_image(image: Path, *command: str) -> "subprocess.CompletedProcess[str]":
    """Run a command of the image inside the image.

    The image stays unchanged: written files go into folders that are removed after the command.
    """
    script = (
        "mount -t proc proc $0/proc; for folder in run tmp; do mount -t tmpfs tmpfs $0/$folder; done; exec chroot $0 " + '"$@"'
    )
    return run_program("unshare", "--mount", "sh", "-euc", script, image, *command)
