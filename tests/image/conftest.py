"""The built image, as the files with which an instance boots."""

import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.lab.errors import NotPossibleHere
from tests.lab.full.ec2 import Image
from tests.lab.full.image import ensure_image
from tests.lab.isolation import download
from tests.lab.machines import CHECKOUT


@pytest.fixture(scope="session")
def golden() -> Image:
    """The image of this checkout. Packer builds it if it is not in the cache, which takes minutes."""
    done = download([CHECKOUT / "tests/setup/lab"])
    if done.returncode:
        why = (done.stderr.strip().splitlines() or ["tests/setup/lab failed without a word"])[-1]
        pytest.skip(f"SKIPPED, NOT PROVED: {why}")
    try:
        return ensure_image(print)
    except NotPossibleHere as error:
        pytest.skip(f"SKIPPED, NOT PROVED: {error}")


@pytest.fixture(scope="session")
def image(golden: Image) -> Iterator[Path]:
    """The root folder of this checkout's image, read-only."""
    with mounted(golden.layers) as root:
        yield root


@contextmanager
def mounted(layers: Sequence[Path]) -> Iterator[Path]:
    """Mount the layers of a disk as one folder. The lowest layer comes first."""
    with tempfile.TemporaryDirectory(prefix="zkboot-image-") as name:
        lower = ":".join(str(layer) for layer in reversed(layers))
        subprocess.run(["mount", "-t", "overlay", "-o", f"ro,lowerdir={lower}", "overlay", name], check=True)
        try:
            yield Path(name)
        finally:
            subprocess.run(["umount", name], check=True)
