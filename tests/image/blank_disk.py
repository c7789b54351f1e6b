"""A disk for the tests of the scripts that prepare and enlarge volumes."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.lab.errors import NotPossibleHere
from tests.lab.full import loop
from tests.lab.programs import run_program


@contextmanager
def attach_blank_disk(file: Path, size: int) -> Iterator[str]:
    """Yield a device that keeps its content in this new file. The test skips if this machine has no loop devices."""
    file.touch()
    os.truncate(file, size)
    try:
        device, held = loop.attach(file)
    except NotPossibleHere as reason:
        pytest.skip(f"SKIPPED, NOT PROVED: {reason}")
    try:
        yield device
    finally:
        os.close(held)
        file.unlink()


@contextmanager
def attach_xfs_disk(file: Path, size: int, table: str) -> Iterator[tuple[str, str]]:
    """Yield a disk with this table of sfdisk, and the device with XFS: partition 1, or without a table the whole disk."""
    with attach_blank_disk(file, size) as device:
        try:
            if table:
                subprocess.run(["sfdisk", "--quiet", file], input=table, text=True, check=True)
                subprocess.run(["partx", "--update", device], check=True)
            root = f"{device}p1" if table else device
            subprocess.run(["mkfs.xfs", "-q", root], check=True)
            yield device, root
        finally:
            run_program("partx", "--delete", device)
