import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.lab.region import Region
from tests.lab.watched import Lines, Watched


@pytest.fixture
def watched(region: Region) -> Iterator[Watched]:
    with tempfile.TemporaryDirectory() as folder, closing(Lines(Path(folder) / "journal")) as lines:
        yield Watched(region, lines)
