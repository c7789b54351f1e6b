"""Provide a simulation, or a directed one, to each test that asks for it."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from tests.lab.sim.director import Director
from tests.lab.sim.simulation import Simulation


@pytest.fixture
def sim() -> Iterator[Simulation]:
    with closing(Simulation(1)) as made:
        yield made


@pytest.fixture
def directed(sim: Simulation) -> Director:
    return Director(sim)
