"""`zkboot clusters`: all clusters of a region. It makes no call for a single cluster, so a hundred need only five calls."""

from itertools import product
from typing import NamedTuple

from zkboot.aws.session import asking, clients
from zkboot.monitoring.metrics import DIMENSION, NAMESPACE
from zkboot.remote import discovery, verdict
from zkboot.remote.facts import FRESH, members_of
from zkboot.settings.keys import Aws

# How the values of all members in one minute become one.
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


def of_region(aws: Aws) -> list[Cluster]:
    groups, now = discovery.groups(aws)
    metrics, versions = _metrics(aws, list(groups), now), _versions(aws)
    found = []
    for name, own in sorted(groups.items()):
        members, desired, told = list(members_of(own)), sum(group["DesiredCapacity"] for group in own), metrics[name]
        in_service = sum(member.lifecycle == "InService" for member in members)
        health = verdict.health_of(told, desired, in_service)
        tolerance = int(told["Tolerance"]) if "Tolerance" in told and told.get("Quorum") else None
        images = tuple(sorted({versions[member.id] for member in members if member.id in versions}))
        changes = (*verdict.group_changes(members, desired), *["rolling restart"] * ("RestartDue" in told))
        found.append(Cluster(name, health, tolerance, in_service, desired, images, told.get("BackupAge"), changes))
    return found


def _metrics(aws: Aws, names: list[str], now: float) -> dict[str, dict[str, float]]:
    """The fresh metrics of each cluster: the newest value of each.

    The newest minute may lack members yet. So a halt also counts from the minute before.
    """
    asked = {f"m{number}": pair for number, pair in enumerate(product(names, STATISTICS))}
    queries = []
    for key, (name, metric) in asked.items():
        which = {"Namespace": NAMESPACE, "MetricName": metric, "Dimensions": [{"Name": DIMENSION, "Value": name}]}
        queries.append({"Id": key, "MetricStat": {"Metric": which, "Period": 60, "Stat": STATISTICS[metric]}})
    found: dict[str, dict[str, float]] = {name: {} for name in names}
    with asking("cloudwatch:GetMetricData", aws.region):
        paginator = clients(aws).client("cloudwatch").get_paginator("get_metric_data")
        for first in range(0, len(queries), MOST_QUERIES):
            some, start = queries[first : first + MOST_QUERIES], int(now - FRESH) // 60 * 60 + 60  # AWS would round it down
            pages = paginator.paginate(
                MetricDataQueries=some, StartTime=start, EndTime=int(now) + 60, ScanBy="TimestampDescending"
            )
            for result in pages.search("MetricDataResults[?Values]"):
                name, metric = asked[result["Id"]]
                found[name].setdefault(metric, max(result["Values"][: 2 if metric == "Halted" else 1]))
    return found


def _versions(aws: Aws) -> dict[str, str]:
    """The versions of zkboot and ZooKeeper by instance id. For an image without these tags, or of another account: its id."""
    with asking("ec2:DescribeInstances", aws.region):
        ec2 = clients(aws).client("ec2")
        pages = ec2.get_paginator("describe_instances").paginate(Filters=[{"Name": "tag-key", "Values": [discovery.TAG]}])
        images: dict[str, str] = dict(pages.search("Reservations[].Instances[].[InstanceId, ImageId]"))
    with asking("ec2:DescribeImages", aws.region):
        own = ec2.describe_images(Owners=["self"], Filters=[{"Name": "tag-key", "Values": ["zkboot:version"]}])["Images"]
    tags = {image["ImageId"]: discovery.tags_of(image) for image in own}
    named = {image: f"{of['zkboot:version']} (ZooKeeper {of.get('zkboot:zookeeper', '?')})" for image, of in tags.items()}
    return {instance: named.get(image, image) for instance, image in images.items()}
