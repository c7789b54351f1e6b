"""A stage for each file. The cases of a file share an ensemble."""

from collections.abc import Iterator

import pytest

from tests.lab.settings import ALLOW_LOSS, WITH_TLS
from tests.lab.stage import Stage


@pytest.fixture(scope="module")
def stage() -> Iterator[Stage]:
    stage = Stage(WITH_TLS | ALLOW_LOSS)
    yield stage
    stage.close()
