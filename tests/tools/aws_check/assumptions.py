"""What zkboot assumes about AWS, and only AWS can answer. Each assumption is looked at, and its verdict is in the report.

README.md lists the same sentences.
"""

import json
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from itertools import chain
from typing import NamedTuple

import boto3
from botocore.exceptions import BotoCoreError, ClientError

from tests.tools.aws_check.ageing import PROMISED_GROWTH_SECONDS
from tests.tools.aws_check.errors import CheckError
from tests.tools.aws_check.group_watch import judge_cancellation, judge_scale_in, judge_termination_hook
from tests.tools.aws_check.laptop import OPERATOR, VIEWER
from tests.tools.aws_check.leftovers import Item
from tests.tools.aws_check.scene import Scene
from zkboot.errors import EXIT_HALTED
from zkboot.monitoring import metrics
from zkboot.policy.dead_hosts import LAST_STEPS_SECONDS, MARKING_SECONDS
from zkboot.record.store import report_key

METADATA = "http://169.254.169.254/latest"
TARGET_STATE = (
    f"token=$(curl --silent --request PUT --header 'X-aws-ec2-metadata-token-ttl-seconds: 60' {METADATA}/api/token); "
    f'curl --silent --header "X-aws-ec2-metadata-token: $token" {METADATA}/meta-data/autoscaling/target-lifecycle-state'
)
REFUSED = "the instance role needs"  # zkboot says so of each call that a policy refuses
WELL = "done"
# cloud-init is still busy for a moment after the server serves. "degraded done" and the warnings are only in the long form.
BOOTED = (
    "systemctl --failed --plain --no-legend | cut --delimiter=' ' --fields=1; "
    "cloud-init status --wait --long | "  # before version 23.4 it has no extended status
    r"sed --quiet '/^\(extended_\)\?status: /h; /^\(recoverable_\)\?errors:$/,$H; ${x; s/^[a-z_]*: //p}'"
)
CLOCK = "chronyc -n sources | grep '^\\^\\*' || echo 'no time source is selected'"
VOLUME = "findmnt --noheadings --output=SOURCE /var/lib/zookeeper || echo 'no volume of its own'"
LONGEST_WAIT, MOST_TIMEOUTS = 172_800, 100


class Finding(NamedTuple):
    """One row of the report. If it was not looked at, `holds` is None, and `found` says why."""

    name: str
    expected: str
    found: str
    holds: bool | None


class Assumption(NamedTuple):
    """`look` returns what was found, and whether this is as expected."""

    name: str
    expected: str
    look: Callable[[Scene], tuple[str, bool | None]]


def conditional_write(scene: Scene) -> tuple[str, bool]:
    codes = []
    for _ in range(2):
        try:
            scene.s3.put_object(Bucket=scene.bucket, Key="check/once", Body=b"", IfNoneMatch="*")
            codes.append("accepted")
        except ClientError as error:
            codes.append(str(error.response["Error"]["Code"]))
    return ", then ".join(codes), codes == ["accepted", "PreconditionFailed"]


def second_plan(scene: Scene) -> tuple[str, bool]:
    changes = scene.stack.changes()
    return changes or "no changes", not changes


def booted(scene: Scene) -> tuple[str, bool]:
    told = each(scene, BOOTED)
    return told, told == WELL


def clock(scene: Scene) -> tuple[str, bool | None]:
    if scene.stack.emulated:
        return "an emulated region has no time service", None
    told = each(scene, CLOCK)
    return told, "169.254.169.123" in told and "no time source" not in told


def volume(scene: Scene) -> tuple[str, bool]:
    told = each(scene, VOLUME)
    return told, "/dev/" in told and "no volume" not in told


def target_state(scene: Scene) -> tuple[str, bool]:
    told = each(scene, TARGET_STATE)
    return told, told == "InService"


def longest_wait(scene: Scene) -> tuple[str, bool]:
    hooks = scene.autoscaling.describe_lifecycle_hooks(AutoScalingGroupName=scene.group_name)["LifecycleHooks"]
    told = {hook["LifecycleHookName"]: (hook["GlobalTimeout"], hook["HeartbeatTimeout"]) for hook in hooks}
    as_expected = all(longest == min(LONGEST_WAIT, MOST_TIMEOUTS * timeout) for longest, timeout in told.values())
    return "; ".join(f"{name}: {longest} s" for name, (longest, _) in sorted(told.items())), bool(told) and as_expected


def rights(scene: Scene) -> tuple[str, bool | None]:
    """Look in the journals of all members, also of those that have left."""
    told, arrived = journals(scene)
    if not arrived:
        return told, None
    asked = {"logGroupName": f"/zkboot/{scene.stack.name}", "filterPattern": f'"{REFUSED}"'}
    pages = scene.logs.get_paginator("filter_log_events").paginate(**asked)
    refused = sorted({event["message"] for page in pages for event in page["events"]})
    return "; ".join(refused) or "no call was refused", not refused


def policies(scene: Scene) -> tuple[str, bool | None]:
    """The stories have shown what the policies allow. These two commands only read."""
    if scene.laptop.not_assumed:
        return f"the commands ran with your own rights: {scene.laptop.not_assumed}", None
    tries = ((VIEWER, "config"), (OPERATOR, "restore", "--dry-run"))
    said = [scene.laptop.run(*one, codes=range(EXIT_HALTED + 1)) for one in tries]
    refused = sum("ssm:SendCommand" in text and "need this permission" in text for text in said)
    return f"{refused} of {len(tries)} were refused", refused == len(tries)


def journals(scene: Scene) -> tuple[str, bool]:
    pages = scene.logs.get_paginator("describe_log_streams").paginate(logGroupName=f"/zkboot/{scene.stack.name}")
    streams = [stream["logStreamName"] for page in pages for stream in page["logStreams"]]
    silent = [one.id for one in scene.instances() if not any(stream.startswith(f"{one.id}/") for stream in streams)]
    return f"nothing from {', '.join(silent)}" if silent else f"{len(streams)} streams", not silent


def figures(scene: Scene) -> tuple[str, bool]:
    """ListMetrics may know a new metric only after 15 minutes, and GetMetricStatistics at once."""
    now = datetime.now(UTC)
    told = scene.cloudwatch.get_metric_statistics(
        Namespace=metrics.NAMESPACE,
        MetricName="Quorum",
        Dimensions=[{"Name": metrics.CLUSTER_DIMENSION, "Value": scene.stack.name}],
        StartTime=now - timedelta(hours=2),
        EndTime=now + timedelta(minutes=1),
        Period=60,
        Statistics=["SampleCount"],
    )
    count = round(sum(point["SampleCount"] for point in told["Datapoints"]))
    return f"{count} values of Quorum", count > 0


def last_reports(scene: Scene) -> tuple[str, bool]:
    """The new members may have deleted these reports already. The bucket keeps their versions, the newest first."""

    def is_last(instance: str) -> bool:
        key = report_key(scene.stack.name, instance)
        newest = scene.s3.list_object_versions(Bucket=scene.bucket, Prefix=key).get("Versions", [])[:1]
        reports = (scene.s3.get_object(Bucket=scene.bucket, Key=key, VersionId=version["VersionId"]) for version in newest)
        return any(json.load(report["Body"]).get("last") for report in reports)

    sent = sum(map(is_last, scene.ended))
    return f"{sent} of {len(scene.ended)} sent it", sent == len(scene.ended)


def successor_first(scene: Scene) -> tuple[str, bool]:
    return f"never fewer than {scene.fewest} of 3 in service", scene.fewest >= 3


def spread(scene: Scene) -> tuple[str, bool]:
    zones = sorted(instance.zone for instance in scene.instances())
    return ", ".join(zones), len(set(zones)) == len(zones)


def names(scene: Scene) -> tuple[str, bool]:
    """The emulated region has no resolver, so there the records count."""
    name = f"zk.{scene.stack.name}.internal"
    if scene.stack.emulated:
        route53 = boto3.client("route53", region_name=scene.stack.region)
        (zone,) = (one for one in route53.list_hosted_zones()["HostedZones"] if f"zk.{one['Name']}" == f"{name}.")
        records = route53.list_resource_record_sets(HostedZoneId=zone["Id"])["ResourceRecordSets"]
        found = {value["Value"] for one in records if one["Name"] == f"{name}." for value in one["ResourceRecords"]}
    else:
        found = {line.split()[0] for line in scene.shell.run(scene.client, f"getent ahostsv4 {name} || true").splitlines()}
    return ", ".join(sorted(found)) or "no address", found == {instance.address for instance in scene.instances()}


def forgetting(scene: Scene) -> tuple[str, bool]:
    """If AWS has kept the connection, the story has passed without the fault that it is about."""
    return f"a connection without keep-alive probes was {scene.idle_connection}", scene.idle_connection == "forgotten"


def growth(scene: Scene) -> tuple[str, bool | None]:
    if scene.growth_seconds is None:
        return "the call was allowed, but an emulated instance's root file system is on no volume", None
    return f"{scene.growth_seconds:.0f} s after the call", scene.growth_seconds <= PROMISED_GROWTH_SECONDS


def termination_hook(scene: Scene) -> tuple[str, bool | None]:
    return judge_termination_hook(scene.samples, scene.ended[0])


def cancellation(scene: Scene) -> tuple[str, bool | None]:
    return judge_cancellation(scene.samples, scene.ended[0])


def scale_in(scene: Scene) -> tuple[str, bool | None]:
    return judge_scale_in(scene.samples)


NO_STATUS_CHECKS = "an emulated Auto Scaling does not notice a dead host"


def marking(scene: Scene) -> tuple[str, bool | None]:
    assert scene.dead_hosts is not None
    if scene.stack.emulated:
        return NO_STATUS_CHECKS, None
    return f"after {scene.dead_hosts.marking_seconds:.0f} s", scene.dead_hosts.marking_seconds <= MARKING_SECONDS


def one_at_a_time(scene: Scene) -> tuple[str, bool | None]:
    """zkboot works with either health status of the second host, so the report only names it."""
    assert scene.dead_hosts is not None
    if scene.stack.emulated:
        return NO_STATUS_CHECKS, None
    lifecycle = scene.dead_hosts.second_lifecycle
    return f"the second host was {lifecycle} and {scene.dead_hosts.second_health}", lifecycle == "InService"


def start_in_hook(scene: Scene) -> tuple[str, bool]:
    assert scene.dead_hosts is not None
    lifecycle = scene.dead_hosts.lifecycle_after_start
    return f"afterwards it was {lifecycle}", lifecycle == "Terminating:Wait"


def start_in_suspension(scene: Scene) -> tuple[str, bool]:
    assert scene.dead_hosts is not None
    lifecycle = scene.dead_hosts.lifecycle_after_rescue
    return f"after the rescue it was {lifecycle}", lifecycle == "InService"


def forced_termination(scene: Scene) -> tuple[str, bool]:
    assert scene.termination_seconds is not None
    return f"after {scene.termination_seconds:.0f} s", scene.termination_seconds <= LAST_STEPS_SECONDS


def needs_broken_hardware(scene: Scene) -> tuple[str, None]:
    return "only a real fault of a host can show that", None


FRESH = (
    Assumption("second-plan", "A second `terraform plan` changes nothing.", second_plan),
    Assumption(
        "conditional-write",
        "S3 refuses a second write with `If-None-Match: *`, also in the first minutes after versioning was enabled.",
        conditional_write,
    ),
    Assumption("boot", "cloud-init ends without a warning, and no unit fails.", booted),
    Assumption("volume", "The data volume is found by the name that EC2 gives it, and is mounted.", volume),
    Assumption("clock", "The clock follows AWS's time service at 169.254.169.123.", clock),
    Assumption("target-state", "The metadata service tells an instance the lifecycle state that its group wants.", target_state),
    Assumption("longest-wait", "A lifecycle hook waits at most 100 times its timeout, and at most 48 hours.", longest_wait),
)
AT_THE_END = (
    Assumption("rights", "The policy that Terraform attaches is enough: no call of a member is refused.", rights),
    Assumption("policies", "IAM refuses a viewer the commands of an operator, and an operator those of a rescuer.", policies),
    Assumption("journals", "The journal of each member arrives in the log group.", journals),
    Assumption("figures", "CloudWatch extracts the metrics from the journals.", figures),
)
AFTER = {  # the story of this name
    "terminate": (
        Assumption(
            "hook-after-end",
            "The termination hook also waits for an instance that EC2 has already terminated. zkboot works either way.",
            termination_hook,
        ),
    ),
    "idle": (
        Assumption(
            "forgetting", "A security group forgets a connection that has been idle for its `TcpEstablishedTimeout`.", forgetting
        ),
    ),
    "disk": (
        Assumption("growth", "After `modify-volume`, the root file system grows within a minute, without a reboot.", growth),
    ),
    "shrink": (
        Assumption(
            "scale-in",
            "A group that shrinks by two terminates both instances at once. zkboot works either way.",
            scale_in,
        ),
    ),
    "dead": (
        Assumption(
            "marking", "Auto Scaling begins to terminate an instance at most five minutes after it stops responding.", marking
        ),
        Assumption(
            "one-at-a-time",
            "Auto Scaling takes a second dead host only when the first one's replacement is in service.",
            one_at_a_time,
        ),
        Assumption(
            "start-in-hook",
            "An instance that waits in its termination hook can be stopped and started, and the hook goes on waiting.",
            start_in_hook,
        ),
        Assumption(
            "start-in-suspension",
            "While `HealthCheck` and `ReplaceUnhealthy` are suspended, a dead host stays in service through a stop and a start.",
            start_in_suspension,
        ),
        Assumption(
            "other-host", "A stop and a start move an instance off a broken host, with its volumes.", needs_broken_hardware
        ),
        Assumption("force", "`--force` also ends a stop or a termination that hangs on a broken host.", needs_broken_hardware),
    ),
    "lost": (
        Assumption(
            "forced-termination",
            "`terminate-instances --force` ends an unresponsive instance within four minutes.",
            forced_termination,
        ),
    ),
    "restore": (
        Assumption(
            "last-report",
            "While EC2 terminates a member, time, network and credentials last until it has sent its last report.",
            last_reports,
        ),
    ),
    "change": (
        Assumption("successor-first", "An instance refresh takes no member before its successor serves.", successor_first),
        Assumption("zones", "After an instance refresh, Auto Scaling spreads three members over three zones.", spread),
        Assumption("names", "After an instance refresh, a client's resolver finds the new members, and no others.", names),
    ),
    "back": (
        Assumption(
            "hook-after-abandon",
            "The termination hook also runs after an abandoned launch. zkboot works either way.",
            termination_hook,
        ),
        Assumption(
            "cancellation",
            "A cancelled instance refresh ends only after the canary's hooks. zkboot works either way.",
            cancellation,
        ),
    ),
    "halt": (Assumption("last-report-at-stop", "While EC2 stops a member, it sends its last report too.", last_reports),),
}
DESTROYED = "`terraform destroy` leaves nothing but the image and the parameters in Systems Manager."


def look(assumptions: tuple[Assumption, ...], scene: Scene) -> Iterator[Finding]:
    """Look at each of them."""
    for name, expected, find in assumptions:
        try:
            found, holds = find(scene)
        except (CheckError, BotoCoreError, ClientError) as error:
            found, holds = str(error), None
        yield Finding(name, expected, found, holds)


def not_seen(findings: list[Finding], why: str) -> list[Finding]:
    """Return a finding for each assumption that has none."""
    every = {one.name: one.expected for one in chain(FRESH, *AFTER.values(), AT_THE_END)} | {"destroyed": DESTROYED}
    seen = {finding.name for finding in findings}
    return [Finding(name, expected, why, None) for name, expected in every.items() if name not in seen]


def destroyed(left: list[Item]) -> Finding:
    more = [f"{item.kind} {item.id}" for item in left if item.kind not in ("image", "snapshot", "parameter")]
    return Finding("destroyed", DESTROYED, "; ".join(more) or "nothing else", not more)


def each(scene: Scene, script: str) -> str:
    """Run a script on each member, and return the different answers in one line."""
    answers = {" ".join(scene.shell.run(instance.id, script).split()) for instance in scene.instances()}
    return "; ".join(sorted(answers - {""}))
