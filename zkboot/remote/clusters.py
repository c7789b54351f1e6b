"""`zkboot clusters`: the list of all clusters of a region. No call is for a single cluster, so a hundred need only five calls."""

from itertools import product
from typing import NamedTuple

from zkboot.aws.session import get_shared_clients, translate_aws_errors
from zkboot.monitoring.metrics import CLUSTER_DIMENSION, NAMESPACE
from zkboot.remote import discovery, verdict
from zkboot.remote.facts import FRESH, Dispensable, describe, members_of, versions_of
from zkboot.settings.keys import Aws

# The CloudWatch statistic that combines the values of all members in one minute.
STATISTICS = {"Quorum": "Maximum", "Tolerance": "Minimum", "Voters": "Maximum", "Halted": "Maximum", "BackupAge": "Minimum"}
STATISTICS |= {"RestartDue": "Maximum"}
MOST_QUERIES = 500  # in one GetMetricData


class Cluster(NamedTuple):
    name: str
    health: verdict.Health
    tolerance: int | None
    in_service: int
    desired: int
    versions: tuple[str, ...]  # of the instances' images
    backup_age: float | None  # seconds
    changes: tuple[str, ...]


def of_region(aws: Aws) -> tuple[list[Cluster], list[str]]:
    """Return a summary of each cluster, and the reasons why some of their versions are unknown."""
    groups, now = discovery.groups(aws)
    metrics = _metrics(aws, list(groups), now)
    optional = Dispensable(strict=True)
    instances = describe(aws, [], [member for own in groups.values() for member in members_of(own)], optional)
    versions = versions_of(aws, {image for _, image in instances.values()}, optional)
    found = []
    for name, own in sorted(groups.items()):
        members = list(members_of(own))
        desired = sum(group["DesiredCapacity"] for group in own)
        told = metrics[name]
        in_service = sum(member.lifecycle == "InService" for member in members)
        health = verdict.health_of(told, desired, in_service)
        tolerance = int(told["Tolerance"]) if "Tolerance" in told and told.get("Quorum") else None
        images = tuple(sorted({versions[instances[member.id][1]] for member in members if member.id in instances}))
        changes = tuple(verdict.group_changes(members, desired))
        if "RestartDue" in told:
            changes += ("rolling restart",)
        found.append(Cluster(name, health, tolerance, in_service, desired, images, told.get("BackupAge"), changes))
    return found, optional.failures


def _metrics(aws: Aws, names: list[str], now: float) -> dict[str, dict[str, float]]:
    """Return the newest value of each fresh metric, for each cluster.

    The newest minute may still lack the values of some members. So a halt also counts from the minute before.
    """
    asked = {f"m{number}": pair for number, pair in enumerate(product(names, STATISTICS))}
    queries = []
    for key, (name, metric) in asked.items():
        which = {"Namespace": NAMESPACE, "MetricName": metric, "Dimensions": [{"Name": CLUSTER_DIMENSION, "Value": name}]}
        queries.append({"Id": key, "MetricStat": {"Metric": which, "Period": 60, "Stat": STATISTICS[metric]}})
    found: dict[str, dict[str, float]] = {name: {} for name in names}
    with translate_aws_errors("cloudwatch:GetMetricData", aws.region):
        paginator = get_shared_clients(aws).get_client("cloudwatch").get_paginator("get_metric_data")
        for first in range(0, len(queries), MOST_QUERIES):
            some = queries[first : first + MOST_QUERIES]
            start = int(now - FRESH) // 60 * 60 + 60  # AWS would round it down
            pages = paginator.paginate(
                MetricDataQueries=some, StartTime=start, EndTime=int(now) + 60, ScanBy="TimestampDescending"
            )
            for result in pages.search("MetricDataResults[?Values]"):
                name, metric = asked[result["Id"]]
                found[name].setdefault(metric, max(result["Values"][: 2 if metric == "Halted" else 1]))
    return found
