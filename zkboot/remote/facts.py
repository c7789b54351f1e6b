"""The facts about a cluster that are visible from outside: its groups, its record, and the metrics that members log each minute.

Times are seconds since 1970 by AWS's clock, never by this machine's clock.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, nullcontext, suppress
from typing import Any, NamedTuple

from zkboot.aws.auto_scaling import format_template_id_and_version
from zkboot.aws.cloudwatch_logs import LogGroup
from zkboot.aws.imds import OBSERVER_GROUP_SUFFIX
from zkboot.aws.s3_store import S3Store
from zkboot.aws.session import get_shared_clients, translate_aws_errors
from zkboot.errors import UnknownFact
from zkboot.loop import pause
from zkboot.loop.pause import Pause
from zkboot.model import ClusterRecord
from zkboot.monitoring.logs.journal import METRICS_STREAM
from zkboot.record import store as records
from zkboot.remote import discovery
from zkboot.remote.reasons import Reason, of_metrics
from zkboot.settings.keys import Aws, Settings
from zkboot.text import escape_unprintable
from zkboot.tls import stage_selection
from zkboot.tls.status import TlsStatus
from zkboot.tls.tls_stages import STAGE_BY_TLS_SETTING

FRESH = 180.0  # older metrics count as unknown, unless timing.recover_interval is longer than a minute
MUTE = 600.0  # this long after its launch, an instance that reaches AWS has sent a log message
BOOT = 60.0  # this long after its launch, the console of an instance without metrics is read
# A line of zkboot among the console's, after the prefix of the kernel or cloud-init: a log message, or an error.
ON_CONSOLE = re.compile(r"(?:^|\]: )((?:\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ|zkboot:) [^\r\n]+)", re.MULTILINE)
CONSOLE_LINES = 2  # a boot that has failed ends with the cause, and then a line about recovery


class Member(NamedTuple):
    """An instance in one of the cluster's Auto Scaling groups."""

    id: str
    zone: str
    lifecycle: str
    outdated: bool = False  # the instance was not launched from the group's present launch template
    observer: bool = False  # the instance is in the observers' group
    metrics: Mapping[str, Any] = {}  # the newest metrics, with "Time"; empty unless they are fresh
    reasons: tuple[Reason, ...] = ()  # why it was not healthy, for each of its fresh metrics, the newest last
    state: str = "unknown"  # as EC2 says, such as running
    group: str = ""  # the group's name
    image: str = ""  # the AMI's id, if EC2 has reported it
    console: str = ""  # set only if the instance is launching, and its metrics are overdue

    @property
    def is_launching(self) -> bool:
        return self.lifecycle.startswith("Pending")

    @property
    def serves(self) -> bool:
        return "Znodes" in self.metrics and self.metrics.get("Quorum") == 1


class Activity(NamedTuple):
    """A launch or a termination by Auto Scaling. `time` is the activity's end, or its start while it lasts."""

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
    record: ClusterRecord | None = None
    pause: Pause | None = None
    refreshes: tuple[Refresh, ...] = ()
    activities: tuple[Activity, ...] = ()  # the newest first
    mute: tuple[str, ...] = ()  # instances that are launching for long, and have never sent a log message
    tls_steps: int = 0  # how often the servers must still restart until they use TLS as the settings ask
    tls_holdouts: tuple[str, ...] = ()  # members that will not do that by themselves
    recorded: float = 0.0  # when the record was last written
    rebalances: bool = True  # Auto Scaling may move instances of the voters' group to other zones
    versions: tuple[str, ...] = ()  # of the members' images
    unknown: tuple[str, ...] = ()  # the calls that have failed, and whose facts are missing here

    def launching_for(self, member: Member) -> float:
        """Return the seconds since the launch of an instance that is not in service yet, or 0 for any other instance."""
        launch = next((one for one in self.activities if member.id in one.description), None)
        return self.now - launch.time if launch and member.is_launching else 0.0


class Dispensable:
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


def for_command(settings: Settings, choosing: bool, acting: bool) -> Facts:
    """Gather the few facts that are needed to send a command to a member. Raises UnknownFact, UsageError.

    The group is always needed, and the record if `record_required` is set. EC2 and the metrics only help to choose a member.
    """
    found, now = discovery.groups(settings.aws, settings.cluster)
    members = list(members_of(found[settings.cluster]))
    optional = Dispensable(strict=False)
    record = None
    if choosing:
        members = _living(settings, members, now, optional)
    with nullcontext() if acting else optional():
        record, _ = records.read_record(S3Store(settings), settings.cluster) or (None, "")
    desired = sum(group["DesiredCapacity"] for group in found[settings.cluster])
    return Facts(settings.cluster, now, desired, tuple(sorted(members)), record, unknown=tuple(optional.failures))


def with_launches(settings: Settings, facts: Facts) -> Facts:
    """Add the scaling activities and the console summaries of new instances that have sent no metrics."""
    groups = sorted({member.group for member in facts.members if member.is_launching and not member.metrics})
    with suppress(UnknownFact):  # the command does not depend on the activities
        facts = facts._replace(activities=tuple(activity for group in groups for activity in _activities(settings, group)))
    return _with_consoles(settings.aws, facts)


def gather(settings: Settings) -> Facts:
    """Gather all facts about the cluster. Raises UnknownFact, and UsageError if there is no such cluster."""
    cluster = settings.cluster
    store = S3Store(settings)
    logs = LogGroup(settings.aws, settings.aws.log_group)
    found, now = discovery.groups(settings.aws, cluster)
    names = [group["AutoScalingGroupName"] for group in found[cluster]]
    optional = Dispensable(strict=True)
    members = {member.id: member for member in _living(settings, list(members_of(found[cluster])), now, optional)}
    record, _ = records.read_record(store, cluster) or (None, "")
    levels = {number: claim.tls for number, claim in record.members.items() if claim.instance_id in members} if record else {}
    tls = TlsStatus(levels, stage_selection.resolve_tls_setting(settings.zookeeper, levels.values()), None)
    reports = records.read_reports(store, cluster) if tls.remaining_rolling_restarts else {}
    facts = Facts(
        cluster,
        now,
        desired=sum(group["DesiredCapacity"] for group in found[cluster]),
        members=tuple(sorted(members.values())),
        record=record,
        pause=pause.read_pause(store, cluster),
        refreshes=tuple(refresh for name in names for refresh in _refresh(settings, name)),
        activities=_fetch_activities_newest_first(settings, names),
        tls_steps=tls.remaining_rolling_restarts,
        tls_holdouts=tuple(
            i
            for i, report in reports.items()
            if i in members and report.desired_tls_stage != STAGE_BY_TLS_SETTING[tls.desired_mode]
        ),
        rebalances=not any(
            process["ProcessName"] == "AZRebalance" and not group["AutoScalingGroupName"].endswith(OBSERVER_GROUP_SUFFIX)
            for group in found[cluster]
            for process in group.get("SuspendedProcesses", ())
        ),
        recorded=max((entry.modified for entry in store.list(records.record_key(cluster))), default=0.0),
    )
    facts = _with_consoles(settings.aws, facts)
    late = (member for member in facts.members if not member.metrics and facts.launching_for(member) > MUTE)
    with optional():
        without_logs = []
        for instance in late:
            launched_ms = int((now - facts.launching_for(instance)) * 1000)
            if not any(logs.read_events(launched_ms, None, instance.id)):
                without_logs.append(instance.id)
        facts = facts._replace(mute=tuple(without_logs))
    images = {member.image for member in facts.members if member.image}
    versions = versions_of(
        settings.aws, images, Dispensable(strict=False)
    )  # if the call fails, the images' ids are shown instead
    return facts._replace(versions=tuple(sorted(map(versions.__getitem__, images))), unknown=tuple(optional.failures))


def _fetch_activities_newest_first(settings: Settings, group_names: Sequence[str]) -> tuple[Activity, ...]:
    activities = (activity for name in group_names for activity in _activities(settings, name))
    return tuple(sorted(activities, key=lambda activity: -activity.time))


def _with_consoles(aws: Aws, facts: Facts) -> Facts:
    def with_console(member: Member) -> Member:
        is_overdue = not member.metrics and facts.launching_for(member) > BOOT
        return member._replace(console=_read_console(aws, member.id)) if is_overdue else member

    return facts._replace(members=tuple(map(with_console, facts.members)))


def _read_console(aws: Aws, instance: str) -> str:
    """Quote zkboot's last lines on the instance's console, or say why there are none."""
    try:
        with translate_aws_errors("ec2:GetConsoleOutput", instance):
            output = (
                get_shared_clients(aws).get_client("ec2").get_console_output(InstanceId=instance, Latest=True).get("Output", "")
            )
    except UnknownFact as error:
        return f"the cause is unknown, because its console cannot be read ({error.problem})"
    if lines := ON_CONSOLE.findall(output)[-CONSOLE_LINES:]:
        return f"its console ends with: {escape_unprintable(' | '.join(lines))}"
    return "the cause is unknown, because its console has no line of zkboot"


def members_of(groups: Sequence[Any]) -> Iterator[Member]:
    for group in groups:
        wanted = format_template_id_and_version(group)
        name = group["AutoScalingGroupName"]
        observer = name.endswith(OBSERVER_GROUP_SUFFIX)
        for one in group["Instances"]:
            outdated = bool(wanted) and format_template_id_and_version(one) != wanted
            yield Member(one["InstanceId"], one["AvailabilityZone"], one["LifecycleState"], outdated, observer, group=name)


def _living(settings: Settings, members: list[Member], now: float, optional: Dispensable) -> list[Member]:
    """Return the instances that EC2 is not known to have terminated, with their metrics unless they have stopped.

    A group notices only after minutes that an instance has ended, and then lists the instance until its termination hook has
    ended.
    """
    instances = describe(settings.aws, [settings.cluster], members, optional)
    metrics: dict[str, list[dict[str, Any]]] = {}
    with optional():
        since = now - max(FRESH, 3 * settings.timing.recover_interval)
        metrics = _metrics(LogGroup(settings.aws, settings.aws.log_group), since)
    living = []
    for member in members:
        state, image = instances.get(member.id, ("unknown", ""))
        told = metrics.get(member.id, []) if state in ("running", "unknown") else []
        reasons = tuple(map(of_metrics, told))
        if state != "terminated":
            living.append(member._replace(state=state, image=image, metrics=told[-1] if told else {}, reasons=reasons))
    return living


def describe(aws: Aws, clusters: list[str], members: Sequence[Member], optional: Dispensable) -> dict[str, tuple[str, str]]:
    """Return the state and the image of each instance that EC2 lists. An empty `clusters` stands for all clusters.

    While a zone is disrupted, EC2 answers only calls that name instances of other zones ("DescribeInstances" in its API
    reference). So after a failure, each zone is asked separately.
    """

    def ask(subject: str, **which: object) -> dict[str, tuple[str, str]]:
        with translate_aws_errors("ec2:DescribeInstances", subject):
            pages = get_shared_clients(aws).get_client("ec2").get_paginator("describe_instances").paginate(**which)
            found = pages.search("Reservations[].Instances[].[InstanceId, State.Name, ImageId]")
            return {instance: (state, image) for instance, state, image in found}

    tagged = {"Name": f"tag:{discovery.TAG}", "Values": clusters} if clusters else {"Name": "tag-key", "Values": [discovery.TAG]}
    with optional():
        try:
            return ask(aws.region, Filters=[tagged])
        except UnknownFact as error:
            if error.is_permanent or not members:
                raise
        by_zones: dict[str, tuple[str, str]] = {}
        for zone in sorted({member.zone for member in members}):
            with optional():
                by_zones |= ask(zone, InstanceIds=[member.id for member in members if member.zone == zone])
        return by_zones
    return {}


def versions_of(aws: Aws, images: set[str], optional: Dispensable) -> dict[str, str]:
    """Return, for each image, a text with its versions of zkboot, ZooKeeper and Java, and its id.

    The versions are tags, which only the image's owner sees.
    """
    named = {image: image for image in images}
    with optional(), translate_aws_errors("ec2:DescribeImages", aws.region):
        wanted = [{"Name": "tag-key", "Values": ["zkboot:version"]}]
        for image in get_shared_clients(aws).get_client("ec2").describe_images(Owners=["self"], Filters=wanted)["Images"]:
            tags = discovery.tags_of(image)
            own = image["ImageId"]
            parts = f"ZooKeeper {tags.get('zkboot:zookeeper', '?')}, Java {tags.get('zkboot:java', '?')}, {own}"
            named[own] = f"{tags['zkboot:version']} ({parts})"
    return named


def _metrics(logs: LogGroup, since: float) -> dict[str, list[dict[str, Any]]]:
    """Return the metrics that each instance has logged, the newest last."""
    found: dict[str, list[dict[str, Any]]] = {}
    for event in logs.read_events(int(since * 1000), None, "", filter_pattern='"CloudWatchMetrics"'):
        instance, _, unit = event.stream.partition("/")
        with suppress(ValueError, TypeError):  # any program on the instance can write into its journal
            if unit == METRICS_STREAM:
                found.setdefault(instance, []).append(json.loads(event.message) | {"Time": event.timestamp_ms / 1000})
    return found


def _refresh(settings: Settings, group: str) -> Iterator[Refresh]:
    with translate_aws_errors("autoscaling:DescribeInstanceRefreshes", group):
        answer = (
            get_shared_clients(settings.aws)
            .get_client("autoscaling")
            .describe_instance_refreshes(AutoScalingGroupName=group, MaxRecords=1)
        )
        for one in answer["InstanceRefreshes"][:1]:
            began = one["StartTime"].timestamp() if "StartTime" in one else float("inf")  # the refresh is still pending
            yield Refresh(one["Status"], one.get("PercentageComplete", 0), one.get("StatusReason", ""), began)


def _activities(settings: Settings, group: str) -> Iterator[Activity]:
    with translate_aws_errors("autoscaling:DescribeScalingActivities", group):
        answer = (
            get_shared_clients(settings.aws).get_client("autoscaling").describe_scaling_activities(AutoScalingGroupName=group)
        )
        for one in answer["Activities"]:
            time = one.get("EndTime", one["StartTime"]).timestamp()
            yield Activity(one.get("Description", ""), one["StatusCode"], one.get("StatusMessage", "").rstrip(". "), time)
