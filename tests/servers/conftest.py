"""An emulated AWS. A file that needs another one has its own fixture of the same name."""

from collections.abc import Iterator

import pytest

from tests.lab.aws import Node, node
from tests.lab.region import Region


@pytest.fixture(scope="module")
def aws() -> Iterator[Node]:
    with node() as found:
        yield found


@pytest.fixture
def region() -> Iterator[Region]:
    with Region() as found:
        yield found
