"""A member that has left keeps its instance until the clients' DNS caches have expired."""

import pytest

from tests.lab.sample_cycle import CONFIGURATION, INSTANCES, SCOPE, SERVERS, SERVING_OBSERVATION
from zkboot import policy
from zkboot.model import Action, ConditionAge, Limits, LocalNode, Mode, Observation, ServerProcess


def observe_former_member(lifecycle: str, condition_ages: dict[str, ConditionAge]) -> Observation:
    """Return what i-4 sees after it has left the ensemble and the DNS records."""
    serving = SERVING_OBSERVATION
    return serving._replace(
        me=LocalNode("i-4", "10.0.0.4", "eu-west-1a", SCOPE),
        disk=serving.disk._replace(server_id=4),
        server=ServerProcess(False, 0.0, Mode.NONE),
        quorum=serving.quorum._replace(configuration=CONFIGURATION._replace(servers=SERVERS[:3]), serving=frozenset({1, 2, 3})),
        group=serving.group._replace(instances=INSTANCES | {"i-4": INSTANCES["i-4"]._replace(lifecycle=lifecycle)}),
        terminating=True,
        listed_in_dns=False,
        limits=Limits(dns_drain_seconds=90),
        condition_ages=condition_ages,
    )


@pytest.mark.parametrize("lifecycle", ["Terminating", "Terminating:Wait"], ids=["a load balancer drains it", "in its hook"])
def test_the_hook_is_completed_90_seconds_after_the_member_has_left(lifecycle: str) -> None:
    first = policy.plan_cycle(observe_former_member(lifecycle, {}))
    later_ages = (dict.fromkeys(first.conditions, ConditionAge(seconds, since=0)) for seconds in (89, 91))
    later = (policy.plan_cycle(observe_former_member("Terminating:Wait", ages)) for ages in later_ages)
    assert [decision.action for decision in (first, *later)] == [Action.WAIT, Action.WAIT, Action.COMPLETE_TERMINATION_HOOK]
