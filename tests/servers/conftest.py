"""An emulated AWS. A file that needs another one has its own fixture of the same name."""

from collections.abc import Iterator

import pytest

from tests.lab.aws import AwsNode, open_aws_node
from tests.lab.region import Region


@pytest.fixture(scope="module")
def aws() -> Iterator[AwsNode]:
    with open_aws_node() as found:
        yield found


@pytest.fixture
def region() -> Iterator[Region]:
    with Region() as found:
        yield found
