import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.gray.watched import Lines, Watched
from tests.lab.region import Region


@pytest.fixture
def region() -> Iterator[Region]:
    with Region() as found:
        yield found


@pytest.fixture
def watched(region: Region) -> Iterator[Watched]:
    with tempfile.TemporaryDirectory() as folder, closing(Lines(Path(folder) / "journal")) as lines:
        yield Watched(region, lines)
