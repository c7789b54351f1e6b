"""The stage of booted instances: one region and one ensemble of three, which all tests here share."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.lab.errors import NotPossibleHere
from tests.lab.full.apply import ExampleStack
from tests.lab.full.ec2 import Image
from tests.lab.full.region import FullRegion
from tests.lab.group import Group
from tests.lab.settings import LONG_TIMEOUTS, deep_merge

FRESH = 240.0  # seconds


@pytest.fixture(scope="package")
def full_region(golden: Image) -> Iterator[FullRegion]:
    with FullRegion(golden) as region:
        yield region


@pytest.fixture(scope="package")
def ensemble(full_region: FullRegion) -> Group:
    # test_boot_log_booted.py reads each line of their boots, so a busy machine must not drop a follower or restart a server.
    # These servers end before the optimizing compiler pays. Those of the tutorial's test run with it.
    zookeeper = {"metrics_port": 700, "jvm_flags": ["-XX:TieredStopAtLevel=1"]}
    group = full_region.group(3, settings=deep_merge(LONG_TIMEOUTS, {"zookeeper": zookeeper}))
    group.wait_serving(3, FRESH)
    group.wait_until(lambda: all(machine.said("finished at") for machine in group.living), "cloud-init has ended", FRESH)
    return group


@pytest.fixture
def zk(ensemble: Group) -> Group:
    """An ensemble of three that serves. The story must leave it healthy."""
    ensemble.wait_serving(3, FRESH)
    return ensemble


@pytest.fixture
def stack(full_region: FullRegion, tmp_path: Path) -> Callable[[str], ExampleStack]:
    """Return a function that prepares the stack of a cluster without applying it.

    Each test uses another cluster name, because `destroy` leaves some objects behind.
    """

    def copied(cluster: str) -> ExampleStack:
        try:
            applied = ExampleStack(full_region, tmp_path, cluster)
        except NotPossibleHere as error:
            pytest.skip(f"SKIPPED, NOT PROVED: {error}")
        applied.change(dns=None, session_manager=False)  # `make lab` plays the example with both
        return applied

    return copied
