"""Provide a directed simulation to each test that asks for it."""

from collections.abc import Iterator

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.simulation import Simulation


@pytest.fixture
def directed() -> Iterator[Director]:
    sim = Simulation(1)
    yield Director(sim)
    sim.close()
