"""What `status --wait` counts as a change under way, and which suspended process of Auto Scaling holds that change up."""

from typing import Any

import pytest

from zkboot.remote import cluster_health
from zkboot.remote.fact_types import ClusterFacts, GroupInstance, InstanceRefresh, SuspendedProcess

PROCESSES = ("Launch", "Terminate", "InstanceRefresh", "AZRebalance", "HealthCheck")
REFRESHING = {"refreshes": (InstanceRefresh("InProgress", 0, "", 0),)}


def instances(*lifecycles: str, outdated: bool = False) -> tuple[GroupInstance, ...]:
    return tuple(GroupInstance(f"i-{n}", "a", lifecycle, outdated, group="g") for n, lifecycle in enumerate(lifecycles))


@pytest.mark.parametrize(
    ("members", "desired", "changes"),
    [
        (instances("InService", "InService"), 2, []),
        (instances("InService", "Pending:Wait"), 5, ["3 to launch", "1 launching"]),
        (instances("InService", "InService", "Terminating:Wait"), 1, ["1 to terminate", "1 terminating"]),
        (instances("InService", "Terminating", outdated=True), 1, ["1 terminating", "1 to replace"]),
    ],
)
def test_each_pending_change_is_counted_once(members: tuple[GroupInstance, ...], desired: int, changes: list[str]) -> None:
    assert list(cluster_health.describe_pending_scaling(members, desired)) == changes


@pytest.mark.parametrize(
    ("members", "desired", "more", "needed"),
    [
        (instances("InService"), 1, {}, []),
        (instances("InService"), 2, {}, ["Launch"]),
        (instances("InService", "Pending"), 2, {}, []),
        (instances("InService", "InService"), 1, {}, ["Terminate"]),
        (instances("InService", outdated=True), 1, {}, []),
        (instances("InService"), 1, REFRESHING, []),
        (instances("InService", outdated=True), 1, REFRESHING, ["Launch", "Terminate", "InstanceRefresh"]),
    ],
)
def test_a_suspended_process_ends_a_wait_only_if_the_change_needs_it(
    members: tuple[GroupInstance, ...], desired: int, more: dict[str, Any], needed: list[str]
) -> None:
    suspended = (*(SuspendedProcess("g", name) for name in PROCESSES), SuspendedProcess("another group", "InstanceRefresh"))
    facts = ClusterFacts("orders", 0, desired, members, suspended_processes=suspended, **more)
    assert [process.name for process in cluster_health.find_blocking_suspensions(facts)] == needed


@pytest.mark.parametrize(
    ("voters", "tolerance", "serving", "health"),
    [(1, 0, 1, "healthy"), (4, 1, 4, "healthy"), (5, 2, 5, "healthy"), (5, 1, 5, "degraded"), (5, 2, 4, "degraded")],
)
def test_an_ensemble_is_healthy_only_with_its_full_tolerance(voters: int, tolerance: int, serving: int, health: str) -> None:
    metrics = {"Quorum": 1, "Voters": voters, "Tolerance": tolerance}
    assert cluster_health.classify_health(metrics, voters, serving) == health


def test_the_age_of_the_backup_is_the_youngest_that_a_member_knows_and_grows_after_its_metrics() -> None:
    reported = ({"Time": 950, "BackupAge": 100}, {"Time": 990, "BackupAge": 5000}, {})
    members = tuple(GroupInstance(f"i-{n}", "a", "InService", metrics=metrics) for n, metrics in enumerate(reported))
    assert cluster_health.derive_ensemble_metrics(ClusterFacts("orders", 1000, 3, members))["BackupAge"] == 150


@pytest.mark.parametrize("listed_age", [None, 500])
def test_the_time_without_a_backup_is_not_the_age_of_a_backup(listed_age: float | None) -> None:
    member = GroupInstance("i-1", "a", "InService", metrics={"Time": 1000, "BackupAge": 6, "NoBackup": True})
    facts = ClusterFacts("orders", 1000, 1, (member,), listed_backup_age=listed_age)
    assert cluster_health.derive_ensemble_metrics(facts)["BackupAge"] == listed_age
