"""The artifacts of a failure: excerpts of the machines' logs, and a copy of their folders in .lab/kept/."""

import os
import re
import shutil
import subprocess
from collections.abc import Callable
from itertools import accumulate
from pathlib import Path
from types import TracebackType

ARTIFACTS_DIR = Path(__file__).resolve().parents[2] / ".lab/kept"
MAX_COPY_BYTES = 256 << 20  # of one copy; of a larger folder, the largest files are left out
MAX_COPIES = 10

active_collectors: list["ArtifactCollector"] = []  # those of this process, whose machines exist now


class ArtifactCollector:
    """A context manager that collects the artifacts of the machines in one folder.

    If the block fails, the error gets a note with the artifacts. If a test fails inside the block, tests/conftest.py
    reports them.
    """

    def __init__(self, folder: Path, last_words: Callable[[], str]) -> None:
        self.folder = folder
        self.log_excerpt = last_words

    def __enter__(self) -> "ArtifactCollector":
        active_collectors.append(self)
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        active_collectors.remove(self)
        if isinstance(error, Exception):
            error.add_note(self.left())

    def left(self) -> str:
        """Return the excerpts of the machines' logs, and the path of a new copy of their folders."""
        words = text_or_error(self.log_excerpt)
        copy = text_or_error(lambda: self.keep(current_test_name() or self.folder.name))
        return f"{words}\nthe machines' folders: {copy}"

    def keep(self, name: str) -> str:
        """Copy the folder to .lab/kept/NAME, and return this path. Only the newest copies stay."""
        copy = ARTIFACTS_DIR / re.sub(r"[\W_]", "-", name)[:100]
        shutil.rmtree(copy, ignore_errors=True)
        copy.mkdir(parents=True)
        for old in sorted(ARTIFACTS_DIR.iterdir(), key=os.path.getmtime)[:-MAX_COPIES]:
            shutil.rmtree(old, ignore_errors=True)
        # The machines may run. A file that disappears meanwhile is left out. `images` are not the machines' own.
        find = ["find", ".", "-name", "images", "-prune", "-o", "-type", "f", "-printf", r"%b %p\0"]
        listed = subprocess.run(find, cwd=self.folder, capture_output=True, text=True, check=False).stdout.split("\0")
        sizes = sorted((512 * int(blocks), path) for blocks, _, path in (line.partition(" ") for line in listed if line))
        room = accumulate(size for size, _ in sizes)
        paths = [path for (_, path), total in zip(sizes, room, strict=True) if total <= MAX_COPY_BYTES]
        put = ["xargs", "--null", "cp", "--archive", "--parents", "--sparse=always", f"--target-directory={copy}"]
        subprocess.run(put, cwd=self.folder, input="\0".join(paths), capture_output=True, text=True, check=False)
        return str(copy.relative_to(ARTIFACTS_DIR.parents[1]))


def current_test_name() -> str:
    """Return the name of the test that pytest runs now, or ""."""
    return os.environ.get("PYTEST_CURRENT_TEST", "").rpartition("::")[2].rpartition(" (")[0]


def text_or_error(part: Callable[[], str]) -> str:
    """Return this part of a report, or why it is missing: a machine may hang, and its failure must be reported all the same."""
    try:
        return part()
    except Exception as error:
        return f"missing: {error!r}"
