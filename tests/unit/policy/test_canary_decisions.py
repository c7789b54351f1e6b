"""When a canary stays or goes, and where DNS leads meanwhile."""

import pytest

from tests.lab.sample_cycle import CONFIGURATION, INSTANCES, RECORD, SERVERS, SERVING_OBSERVATION
from zkboot import policy
from zkboot.model import Action, ConditionAge, Disk, DiskState, Group, Mode, Observation, Quorum, ServerProcess, Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terminating import members_to_publish_in_dns
from zkboot.policy.terms import CONDITION_CANARY_SUPERSEDED

OLD, NEW, ROLLED_BACK = "lt-1:1", "lt-1:2", "lt-1:3"


def observe_canary(desired: int, wanted: str, old_lifecycles: dict[str, str]) -> Observation:
    """Return what the canary i-1 sees an hour later. It votes together with i-3, which leads, and i-4 is an observer."""
    instances = {i: INSTANCES[i]._replace(lifecycle=lifecycle, template=OLD) for i, lifecycle in old_lifecycles.items()}
    instances["i-1"] = INSTANCES["i-1"]._replace(lifecycle="Pending:Wait", template=NEW)
    servers = tuple(server for server in SERVERS if f"i-{server.id}" in instances)
    return SERVING_OBSERVATION._replace(
        group=Group(desired, instances, True, 1000.0, wanted),
        record=RECORD._replace(members={server.id: RECORD.members[server.id] for server in servers}),
        server=ServerProcess(True, 3600.0, Mode.FOLLOWER),
        quorum=Quorum(3, 3, CONFIGURATION._replace(servers=servers), frozenset(s.id for s in servers), frozenset(), True),
        condition_ages={CONDITION_CANARY_SUPERSEDED: ConditionAge(3600.0, 0.0)},
    )


@pytest.mark.parametrize(
    ("lifecycle", "action"),
    [
        pytest.param("Terminating:Wait", Action.COMPLETE_LAUNCH_HOOK, id="the group is complete"),
        pytest.param("InService", Action.WAIT, id="the group is too large"),
    ],
)
def test_a_superseded_voter_goes_into_service_only_if_no_old_member_must_go_for_it(lifecycle: str, action: Action) -> None:
    seen = observe_canary(2, ROLLED_BACK, {"i-3": "InService", "i-4": lifecycle})
    seen = seen._replace(quorum=seen.quorum._replace(serving=frozenset({1, 3})))
    assert policy.plan_cycle(seen).action is action


def observe_instance_without_quorum(seen: Observation, disk_state: DiskState) -> Observation:
    record = RECORD._replace(members={}, seed="i-3")
    return seen._replace(record=record, disk=Disk(disk_state), server=ServerProcess(), may_have_served=False, quorum=None)


@pytest.mark.parametrize(("wanted", "goes"), [(NEW, False), (ROLLED_BACK, True)], ids=["the change stands", "a rollback"])
def test_a_voters_group_at_zero_does_not_supersede_a_canary_of_the_observers(wanted: str, goes: bool) -> None:
    seen = observe_instance_without_quorum(observe_canary(0, wanted, {"i-4": "InService"}), DiskState.EMPTY)
    decision = policy.plan_cycle(seen._replace(group=seen.group._replace(observers=frozenset({"i-1", "i-4"}))))
    assert (decision.action is Action.ABANDON_LAUNCH) is goes
    assert ("the group has another one" in decision.reason) is goes


@pytest.mark.parametrize(("disk_state", "goes"), [(DiskState.EMPTY, True), (DiskState.UNKNOWN, False)])
def test_without_a_known_quorum_a_canary_goes_only_if_its_disk_is_known_to_be_empty(disk_state: DiskState, goes: bool) -> None:
    seen = observe_instance_without_quorum(observe_canary(1, ROLLED_BACK, {"i-3": "InService"}), disk_state)
    decision = policy.plan_cycle(seen._replace(record=Unknown("access denied"), quorum=Unknown("no session")))
    assert (decision.action is Action.ABANDON_LAUNCH) is goes


@pytest.mark.parametrize(
    ("lifecycle", "observers", "published"),
    [
        pytest.param("Terminating:Wait", (), {1, 3, 4}, id="all old members stay for the canary"),
        pytest.param("InService", (), {1, 4}, id="an old member is in service"),
        pytest.param("InService", ("i-4",), {1, 3, 4}, id="only the observers' group has one in service"),
        pytest.param("Terminating:Wait", ("i-4",), {1, 3}, id="the observers' group stays for no canary"),
    ],
)
def test_dns_leads_to_the_terminating_members_that_stay_for_a_canary(
    lifecycle: str, observers: tuple[str, ...], published: set[int]
) -> None:
    seen = observe_canary(1, NEW, {"i-3": "Terminating:Wait", "i-4": lifecycle})
    view = ClusterView(seen._replace(group=seen.group._replace(observers=frozenset(observers))))
    assert {server.id for server in members_to_publish_in_dns(view)} == published
