"""Machines without data become an ensemble."""

import pytest

from tests.lab.region import Region
from tests.lab.scenario_helpers import StepFaults, assert_generation_created, assert_no_write_lost, read_cluster_record


@pytest.mark.slow
def test_five_create_in_the_same_instant(region: Region) -> None:
    zk = region.group(5, environment=StepFaults(dict.fromkeys(range(5), "before:create:pause")))
    region.wait_until(lambda: sum(m.stopped_at_step for m in zk.living) == 5, "all five are about to create")
    assert read_cluster_record(zk) == {}
    for machine in zk.living:
        machine.thaw_zkboot()
    with assert_no_write_lost(zk):
        zk.wait_serving(5)
    assert_generation_created(zk)
    assert [m.id for m in zk.voters()] == [1, 2, 3, 4, 5]
    assert sum(bool(m.said("this node is the seed")) for m in zk.living) == 1


@pytest.mark.long
def test_a_seed_whose_joiners_are_late_is_not_given_up_by_the_group(region: Region) -> None:
    zk = region.group(3, environment=StepFaults(dict.fromkeys(range(3), "before:reconfigure:pause")))
    region.wait_until(lambda: any(m.stopped_at_step for m in zk.living), "a joiner is about to enter")
    (seed,) = [machine for machine in zk.living if machine.said("this node is the seed")]
    left = [region.autoscaling.remaining(seed.instance_id, "zkboot-launch")]

    def begins_anew() -> bool:
        left.append(region.autoscaling.remaining(seed.instance_id, "zkboot-launch"))
        return left[-1] > left[-2]

    region.wait_until(begins_anew, "the launch hook's time begins anew")
    assert region.lifecycle(seed) == "Pending:Wait"

    def all_serve() -> bool:
        for machine in zk.living:  # one machine may reach its step only after another has let it join
            machine.thaw_zkboot()
        return zk.in_service(3) and zk.serving(3)

    with assert_no_write_lost(zk):
        zk.wait_until(all_serve, "three members serve and are in service")
    assert_generation_created(zk)
