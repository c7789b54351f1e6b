"""Whose silence makes a new instance suspect the network."""

import pytest

from tests.lab.sample_cycle import INSTANCES, SERVING_OBSERVATION
from zkboot.model import ConditionAge, Group
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.join_blockers import list_unreachable_member_addresses
from zkboot.policy.terms import CONDITION_NO_QUORUM


@pytest.mark.parametrize(("dead", "addresses"), [((), ["10.0.0.3", "10.0.0.4"]), (("i-3",), ["10.0.0.4"]), (("i-3", "i-4"), [])])
def test_a_dead_host_is_not_blamed_on_the_security_groups(dead: tuple[str, ...], addresses: list[str]) -> None:
    instances = {name: instance._replace(unhealthy=name in dead) for name, instance in INSTANCES.items()}
    instances["i-1"] = instances["i-1"]._replace(lifecycle="Pending:Wait")
    seen = SERVING_OBSERVATION._replace(
        quorum=None,
        group=Group(3, instances, True, 1000.0),
        condition_ages={CONDITION_NO_QUORUM: ConditionAge(3600.0, 0.0)},
    )
    assert list_unreachable_member_addresses(ClusterView(seen)) == addresses
