"""A second Auto Scaling group, whose instances are observers."""

import pytest

from tests.lab import ensemble
from tests.lab.region import Region
from tests.lab.story import LONG, created_once, every_write_kept, launched, record, wait_whole


@pytest.mark.long
def test_observers_join_and_never_vote(region: Region) -> None:
    far = region.group(2, name="zk.observers", cluster="zk")
    zk = region.group(3)
    wait_whole(zk, far, 3, 2)
    assert record(zk)["seed"] in zk.machines
    with every_write_kept(zk):
        region.lose(zk.leader())
        wait_whole(zk, far, 3, 2)
        new = launched(far, 2)
        for machine in far.living:
            region.lose(machine)
        zk.wait_until(new, "two observers are launched in their place")
        wait_whole(zk, far, 3, 2)
        far.scale(1)
        wait_whole(zk, far, 3, 1)
    created_once(zk)


@pytest.mark.slow
def test_an_observer_keeps_the_data_when_all_voters_are_lost(region: Region) -> None:
    """The observer begins the next generation with its data. It votes until the new instances of the voters' group do."""
    zk, far = region.group(3), region.group(1, name="zk.observers", cluster="zk")
    wait_whole(zk, far, 3, 1)
    (observer,) = far.living
    with ensemble.client(observer.address) as client:
        client.create("/kept", b"by the observer")
    for machine in zk.living:
        region.lose(machine)
    zk.wait_until(lambda: record(zk)["seed"] == observer.instance_id, "the observer begins a generation", LONG)
    wait_whole(zk, far, 3, 1)
    created_once(zk, 2)
    with ensemble.client(zk.living[0].address) as client:
        assert client.get("/kept")[0] == b"by the observer"
