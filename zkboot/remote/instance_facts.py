"""Describes the instances of Auto Scaling groups from outside: their state in EC2, their images, and the metrics that they log.

Times are seconds since 1970 by AWS's clock, never by this machine's clock.
"""

import json
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from zkboot.aws.auto_scaling import format_template_id_and_version
from zkboot.aws.cloudwatch_logs import LogGroup, StoredLogEvent
from zkboot.aws.imds import OBSERVER_GROUP_SUFFIX
from zkboot.aws.instance_search import CLUSTER_TAG
from zkboot.aws.session import get_shared_clients, translate_aws_errors
from zkboot.errors import UnknownFact
from zkboot.monitoring.logs.journal import METRICS_STREAM
from zkboot.monitoring.metrics import compute_window_start_ms
from zkboot.policy.dead_hosts import may_still_boot
from zkboot.remote import current_metrics, discovery
from zkboot.remote.current_metrics import MAX_METRICS_AGE_SECONDS
from zkboot.remote.fact_types import (
    Ec2Description,
    GroupInstance,
)
from zkboot.remote.health_reasons import parse_reason_from_metrics
from zkboot.settings.keys import Aws, Settings


class BestEffortCalls:
    """A context for AWS calls that a command can do without. It swallows their errors, and keeps the reasons in `failures`.

    If `strict` is set, a permanent error is raised all the same.
    """

    def __init__(self, strict: bool) -> None:
        self.failures: list[str] = []
        self._strict = strict

    @contextmanager
    def __call__(self) -> Iterator[None]:
        try:
            yield
        except UnknownFact as error:
            if self._strict and error.is_permanent:
                raise
            self.failures.append(error.problem)


def list_group_instances(groups: Sequence[Any]) -> Iterator[GroupInstance]:
    for group in groups:
        group_template = format_template_id_and_version(group)
        name = group["AutoScalingGroupName"]
        observer = name.endswith(OBSERVER_GROUP_SUFFIX)
        for instance in group["Instances"]:
            outdated = bool(group_template) and format_template_id_and_version(instance) != group_template
            yield GroupInstance(
                instance["InstanceId"],
                instance["AvailabilityZone"],
                instance["LifecycleState"],
                outdated,
                observer,
                group=name,
                unhealthy=instance.get("HealthStatus", "").lower() == "unhealthy",
            )


def load_living_instances(
    settings: Settings, members: list[GroupInstance], now: float, best_effort: BestEffortCalls
) -> list[GroupInstance]:
    """Return the instances that EC2 is not known to have terminated, with their metrics unless they have stopped.

    A group notices only after minutes that an instance has ended, and then lists the instance until its termination hook has
    ended.
    """
    instances = fetch_ec2_descriptions(settings.aws, [settings.cluster], members, best_effort)
    described = ((member, *instances.get(member.id, Ec2Description())) for member in members)
    limit = settings.timing.start_limit
    living = [
        member._replace(state=state, image=image, booting_since=started_at if may_still_boot(started_at, now, limit) else None)
        for member, state, image, started_at in described
        if state != "terminated"
    ]
    with best_effort():
        interval = settings.timing.recover_interval
        since_ms = compute_window_start_ms(now, interval, MAX_METRICS_AGE_SECONDS)
        logs = LogGroup(settings.aws, settings.aws.log_group)
        return add_metrics(living, logs.read_events(since_ms, None, "", filter_pattern='"CloudWatchMetrics"'), now, interval)
    return living


def add_metrics(
    members: Sequence[GroupInstance], events: Iterable[StoredLogEvent], now: float, recover_interval: float
) -> list[GroupInstance]:
    """Return the instances with the metrics that they have logged in these events."""
    histories = _parse_metrics(events)
    overdue_before = now - current_metrics.compute_overdue_seconds(recover_interval)
    running = {member.id for member in members if member.state in ("running", "unknown")}
    launching = {member.id for member in members if member.is_launching}
    current = current_metrics.select_current_metrics(histories, running, launching, overdue_before)

    def with_metrics(member: GroupInstance) -> GroupInstance:
        history = histories.get(member.id, [])
        return member.with_sign_of_life(history[-1]["Time"] if history else 0.0)._replace(
            metrics=current.get(member.id, {}),
            reasons=tuple(map(parse_reason_from_metrics, history)) if member.id in running else (),
            last_metrics_at=history[-1]["Time"] if history else None,
            is_overdue=not history or history[-1]["Time"] < overdue_before,
        )

    return list(map(with_metrics, members))


def fetch_ec2_descriptions(
    aws: Aws, clusters: list[str], members: Sequence[GroupInstance], best_effort: BestEffortCalls
) -> dict[str, Ec2Description]:
    """Describe each instance that EC2 lists. An empty `clusters` stands for all clusters.

    While a zone is disrupted, EC2 answers only calls that name instances of other zones ("DescribeInstances" in its API
    reference). So after a failure, each zone is asked separately.
    """

    def describe_instances(subject: str, **parameters: object) -> dict[str, Ec2Description]:
        with translate_aws_errors("ec2:DescribeInstances", subject):
            pages = get_shared_clients(aws).get_client("ec2").get_paginator("describe_instances").paginate(**parameters)
            rows = pages.search("Reservations[].Instances[].[InstanceId, State.Name, ImageId, LaunchTime]")
            return {instance: Ec2Description(state, image, start.timestamp()) for instance, state, image, start in rows}

    tag_filter = {"Name": f"tag:{CLUSTER_TAG}", "Values": clusters} if clusters else {"Name": "tag-key", "Values": [CLUSTER_TAG]}
    with best_effort():
        try:
            return describe_instances(aws.region, Filters=[tag_filter])
        except UnknownFact as error:
            if error.is_permanent or not members:
                raise
        by_zones: dict[str, Ec2Description] = {}
        for zone in sorted({member.zone for member in members}):
            with best_effort():
                by_zones |= describe_instances(zone, InstanceIds=[member.id for member in members if member.zone == zone])
        return by_zones
    return {}


def fetch_image_versions(aws: Aws, images: set[str], best_effort: BestEffortCalls) -> dict[str, str]:
    """Return, for each image, a text with its versions of zkboot, ZooKeeper and Java, and its id.

    The versions are tags, which only the image's owner sees.
    """
    descriptions = {image: image for image in images}
    with best_effort(), translate_aws_errors("ec2:DescribeImages", aws.region):
        filters = [{"Name": "tag-key", "Values": ["zkboot:version"]}]
        for image in get_shared_clients(aws).get_client("ec2").describe_images(Owners=["self"], Filters=filters)["Images"]:
            tags = discovery.parse_tags(image)
            image_id = image["ImageId"]
            parts = f"ZooKeeper {tags.get('zkboot:zookeeper', '?')}, Java {tags.get('zkboot:java', '?')}, {image_id}"
            descriptions[image_id] = f"{tags['zkboot:version']} ({parts})"
    return descriptions


def _parse_metrics(events: Iterable[StoredLogEvent]) -> dict[str, list[dict[str, Any]]]:
    """Return the metrics that each instance has logged, the newest last. A clock that is ahead does not keep them young."""
    metrics: dict[str, list[dict[str, Any]]] = {}
    for event in events:
        instance, _, unit = event.stream.partition("/")
        time = min(event.timestamp_ms, event.ingested_ms or event.timestamp_ms) / 1000
        with suppress(ValueError, TypeError):  # any program on the instance can write into its journal
            if unit == METRICS_STREAM:
                document = json.loads(event.message) | {"Time": time}
                metrics.setdefault(instance, []).append(document)
    return {instance: sorted(history, key=lambda document: document["Time"]) for instance, history in metrics.items()}
