"""A disk for the tests of the scripts that prepare and enlarge volumes."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.lab.errors import NotPossibleHere
from tests.lab.full import loop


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
