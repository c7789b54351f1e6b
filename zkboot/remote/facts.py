"""What is known of a cluster from outside: its groups, its record, and the metrics that each member logs every minute.

Times are seconds since 1970 by AWS's clock, never by this machine's.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from zkboot.aws.group import template_of
from zkboot.aws.imds import OBSERVERS
from zkboot.aws.logs import LogGroup
from zkboot.aws.s3 import S3Store
from zkboot.aws.session import asking, clients
from zkboot.loop import pause
from zkboot.loop.pause import Pause
from zkboot.model import Record
from zkboot.monitoring.logs.journal import METRICS
from zkboot.record import store as records
from zkboot.remote import discovery
from zkboot.settings.keys import Settings
from zkboot.tls import wish
from zkboot.tls.levels import WANTED_LEVEL
from zkboot.tls.status import TlsStatus

FRESH = 180.0  # seconds: older metrics are unknown, unless timing.recover_interval is longer than a minute
MUTE = 600.0  # seconds after its launch by which an instance has sent a log message, if it reaches AWS


class Member(NamedTuple):
    """An instance of the cluster's groups."""

    id: str
    zone: str
    lifecycle: str
    outdated: bool = False  # it was not launched from the group's present launch template
    observer: bool = False  # it is in the observers' group
    metrics: Mapping[str, Any] = {}  # its newest, with "Time"; empty unless they are fresh
    reasons: tuple[str, ...] = ()  # why it was not healthy, for each of its fresh metrics, the newest last

    @property
    def serves(self) -> bool:
        return "Znodes" in self.metrics and self.metrics.get("Quorum") == 1


class Activity(NamedTuple):
    """A launch or a termination. `time` is its end, or its start while it lasts."""

    description: str
    status: str
    message: str
    time: float


class Refresh(NamedTuple):
    """The newest instance refresh of a group."""

    status: str
    percent: int
    reason: str
    began: float


class Facts(NamedTuple):
    cluster: str
    now: float
    desired: int
    members: tuple[Member, ...]
    record: Record | None = None
    pause: Pause | None = None
    refreshes: tuple[Refresh, ...] = ()
    activities: tuple[Activity, ...] = ()  # the newest first
    mute: tuple[str, ...] = ()  # instances that are launching for long, and have never sent a log message
    tls_steps: int = 0  # how often the servers must still restart until they use TLS as the settings ask
    tls_holdouts: tuple[str, ...] = ()  # members that will not do that by themselves
    recorded: float = 0.0  # when the record was last written

    def launching_for(self, member: Member) -> float:
        """Seconds since the launch of an instance that is not in service yet; else 0."""
        launch = next((one for one in self.activities if member.id in one.description), None)
        return self.now - launch.time if launch and member.lifecycle.startswith("Pending") else 0.0


def gather(settings: Settings) -> Facts:
    """Raises UnknownFact, and UsageError if there is no such cluster."""
    cluster, store, logs = settings.cluster, S3Store(settings), LogGroup(settings.aws, settings.aws.log_group)
    found, now = discovery.groups(settings.aws, cluster)
    names = [group["AutoScalingGroupName"] for group in found[cluster]]
    metrics = _metrics(logs, now - max(FRESH, 3 * settings.timing.recover_interval))
    members = {member.id: member for member in _living(settings, list(members_of(found[cluster])), metrics)}
    record, _ = records.read(store, cluster) or (None, "")
    levels = {number: claim.tls for number, claim in record.members.items() if claim.instance_id in members} if record else {}
    tls = TlsStatus(levels, wish.named(settings.zookeeper, levels.values()), None)
    reports = records.read_reports(store, cluster) if tls.refreshes else {}
    facts = Facts(
        cluster,
        now,
        desired=sum(group["DesiredCapacity"] for group in found[cluster]),
        members=tuple(sorted(members.values())),
        record=record,
        pause=pause.read(store, cluster),
        refreshes=tuple(one for name in names for one in _refresh(settings, name)),
        activities=tuple(sorted((one for name in names for one in _activities(settings, name)), key=lambda one: -one.time)),
        tls_steps=tls.refreshes,
        tls_holdouts=tuple(i for i, report in reports.items() if i in members and report.tls_wish != WANTED_LEVEL[tls.wish]),
        recorded=max((entry.modified for entry in store.list(records.record_key(cluster))), default=0.0),
    )
    late = (member for member in facts.members if not member.metrics and facts.launching_for(member) > MUTE)
    mute = (one.id for one in late if not any(logs.read(int((now - facts.launching_for(one)) * 1000), None, one.id)))
    return facts._replace(mute=tuple(mute))


def members_of(groups: Sequence[Any]) -> Iterator[Member]:
    for group in groups:
        wanted, observer = template_of(group), group["AutoScalingGroupName"].endswith(OBSERVERS)
        for one in group["Instances"]:
            outdated = bool(wanted) and template_of(one) != wanted
            yield Member(one["InstanceId"], one["AvailabilityZone"], one["LifecycleState"], outdated, observer)


def _living(settings: Settings, members: list[Member], metrics: Mapping[str, list[dict[str, Any]]]) -> Iterator[Member]:
    """The members that EC2 has not terminated, with their metrics if they run.

    A group notices only after minutes that an instance has ended, and then lists it until its termination hook has ended.
    """
    with asking("ec2:DescribeInstances", settings.cluster):
        paginator = clients(settings.aws).client("ec2").get_paginator("describe_instances")
        pages = paginator.paginate(Filters=[{"Name": f"tag:{discovery.TAG}", "Values": [settings.cluster]}])
        states = dict(pages.search("Reservations[].Instances[].[InstanceId, State.Name]"))
    for member in members:
        state, told = states.get(member.id, "running"), metrics.get(member.id)
        if told and state == "running":
            yield member._replace(metrics=told[-1], reasons=tuple(str(one.get("Reason", "")) for one in told))
        elif state != "terminated":
            yield member


def _metrics(logs: LogGroup, since: float) -> dict[str, list[dict[str, Any]]]:
    """The metrics of each instance, the newest last."""
    found: dict[str, list[dict[str, Any]]] = {}
    for event in logs.read(int(since * 1000), None, "", pattern='"CloudWatchMetrics"'):
        instance, _, unit = event.stream.partition("/")
        with suppress(ValueError, TypeError):  # any program on the instance can write into its journal
            if unit == METRICS:
                found.setdefault(instance, []).append(json.loads(event.message) | {"Time": event.time / 1000})
    return found


def _refresh(settings: Settings, group: str) -> Iterator[Refresh]:
    with asking("autoscaling:DescribeInstanceRefreshes", group):
        answer = clients(settings.aws).client("autoscaling").describe_instance_refreshes(AutoScalingGroupName=group, MaxRecords=1)
        for one in answer["InstanceRefreshes"][:1]:
            began = one["StartTime"].timestamp() if "StartTime" in one else float("inf")  # it is still pending
            yield Refresh(one["Status"], one.get("PercentageComplete", 0), one.get("StatusReason", ""), began)


def _activities(settings: Settings, group: str) -> Iterator[Activity]:
    with asking("autoscaling:DescribeScalingActivities", group):
        for one in (
            clients(settings.aws).client("autoscaling").describe_scaling_activities(AutoScalingGroupName=group)["Activities"]
        ):
            time = one.get("EndTime", one["StartTime"]).timestamp()
            yield Activity(one.get("Description", ""), one["StatusCode"], one.get("StatusMessage", "").rstrip(". "), time)
