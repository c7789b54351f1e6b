"""A second Auto Scaling group, whose instances are observers."""

import pytest

from tests.lab import ensemble
from tests.lab.region import Region
from tests.lab.scenario_helpers import (
    LONG_TIMEOUT_SECONDS,
    assert_generation_created,
    assert_no_write_lost,
    read_cluster_record,
    wait_voters_and_observers,
    watch_launches,
)
from tests.lab.settings import ALLOW_LOSS


@pytest.mark.long
def test_observers_join_and_never_vote(region: Region) -> None:
    far = region.group(2, name="zk.observers", cluster="zk")
    zk = region.group(3)
    wait_voters_and_observers(zk, far, 3, 2)
    assert read_cluster_record(zk)["seed"] in zk.machines
    with assert_no_write_lost(zk):
        region.lose(zk.leader())
        wait_voters_and_observers(zk, far, 3, 2)
        new = watch_launches(far, 2)
        for machine in far.living:
            region.lose(machine)
        zk.wait_until(new, "two observers are launched in their place")
        wait_voters_and_observers(zk, far, 3, 2)
        far.scale(1)
        wait_voters_and_observers(zk, far, 3, 1)
    assert_generation_created(zk)


@pytest.mark.slow
def test_an_observer_keeps_the_data_when_all_voters_are_lost(region: Region) -> None:
    """The observer begins the next generation with its data. It votes until the new instances of the voters' group do."""
    zk, far = region.group(3, settings=ALLOW_LOSS), region.group(1, name="zk.observers", cluster="zk", settings=ALLOW_LOSS)
    wait_voters_and_observers(zk, far, 3, 1)
    (observer,) = far.living
    with ensemble.client(observer.address) as client:
        client.create("/kept", b"by the observer")
    for machine in zk.living:
        region.lose(machine)
    zk.wait_until(
        lambda: read_cluster_record(zk)["seed"] == observer.instance_id, "the observer begins a generation", LONG_TIMEOUT_SECONDS
    )
    wait_voters_and_observers(zk, far, 3, 1)
    assert_generation_created(zk, 2)
    with ensemble.client(zk.living[0].address) as client:
        assert client.get("/kept")[0] == b"by the observer"
