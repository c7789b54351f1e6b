"""The node's policy, enforced. It allows all that zkboot does, has no unnecessary permission, and denies everything else."""

import json
import time
from collections.abc import Callable, Iterator
from string import Template
from typing import Any

import pytest
from botocore.exceptions import ClientError
from moto.iam.models import iam_backends

from tests.lab.aws import BUCKET, CLUSTER, REGION, AwsNode, open_aws_node
from tests.lab.iam import ACCOUNT, PARTITION
from tests.lab.region import NODE_POLICY_TEMPLATE
from zkboot.aws import session
from zkboot.aws.auto_scaling import create_metadata_client
from zkboot.aws.backup_bucket import S3BackupStore
from zkboot.aws.backup_locations import VersionedBucket
from zkboot.aws.cloudwatch_logs import LogGroup
from zkboot.errors import UnknownFact
from zkboot.monitoring.logs.batches import LogEvent
from zkboot.record import store as record

WORDS = {
    "partition": PARTITION,
    "account": ACCOUNT,
    "region": REGION,
    "bucket": BUCKET,
    "cluster": CLUSTER,
    "group": "zk",
    "backups": f"backups/{CLUSTER}/",
    "streams": f"streams/{CLUSTER}/",
}
WHOLE: dict[str, Any] = json.loads(Template(NODE_POLICY_TEMPLATE.read_text()).substitute(WORDS))
STATEMENTS: dict[str, dict[str, Any]] = {statement["Sid"]: statement for statement in WHOLE["Statement"]}
DENIED = r"AccessDenied|UnauthorizedOperation"
LOG_GROUP = f"/zkboot/{CLUSTER}"


@pytest.fixture(scope="module")
def shared() -> Iterator[AwsNode]:
    with open_aws_node(region=REGION) as found:
        for group in (LOG_GROUP, "/zkboot/other"):
            found.region.client("logs").create_log_group(logGroupName=group)
        yield found


@pytest.fixture
def found(shared: AwsNode) -> Iterator[AwsNode]:
    """A node with the whole policy, before and after each test."""
    yield shared
    enforce(shared, WHOLE["Statement"])


def enforce(found: AwsNode, statements: list[dict[str, Any]], name: str = "node") -> None:
    document = json.dumps({"Version": WHOLE["Version"], "Statement": statements})
    iam_backends[ACCOUNT][PARTITION].put_role_policy(role_of(found), name, document)


def role_of(found: AwsNode) -> str:
    return f"zkboot-{found.group.plan.key}"


def actions(statement: dict[str, Any]) -> list[str]:
    return statement["Action"] if isinstance(statement["Action"], list) else [statement["Action"]]


# --- what zkboot does, by the statement that allows it


def keeps_record_and_reports(found: AwsNode) -> None:
    for key in (record.record_key(CLUSTER), record.report_key(CLUSTER, found.machine.instance_id)):
        stored = found.store.get(key)
        found.store.put(key, b"{}", stored.etag if stored else None)
        assert found.store.get(key)


def forgets_who_is_gone(found: AwsNode) -> None:
    key = record.report_key(CLUSTER, f"i-{time.monotonic_ns():x}")
    found.store.put(key, b"{}", None)
    found.store.delete(key)
    assert found.store.get(key) is None


def sees_what_is_there_and_what_is_not(found: AwsNode) -> None:
    assert found.store.get(record.report_key(CLUSTER, "i-never-was")) is None
    found.store.list(f"control/{CLUSTER}/reports/")
    found.store.list(f"backups/{CLUSTER}/")
    VersionedBucket(found.settings).has_readable_version(f"backups/{CLUSTER}/")


def backs_up(found: AwsNode) -> None:
    copies_into(S3BackupStore(found.settings), f"backups/{CLUSTER}/{time.monotonic_ns()}")


def copies_into(store: S3BackupStore, key: str) -> None:
    """Make a backup, read it, mark it and delete it, as copy, verification, drill, restore and prune do."""
    upload = store.upload(key, 1)
    upload.send(b"x")
    upload.complete()
    assert b"".join(store.read(key)) == b"x"
    version = store._s3_client.head_object(Bucket=store.bucket, Key=key).get("VersionId", "null")
    store._s3_client.get_object(Bucket=store.bucket, Key=key, VersionId=version)
    store.upload(key, 1).abort()
    store.delete(key)


def aborts_what_was_left(found: AwsNode) -> None:
    aborts_in(S3BackupStore(found.settings), f"backups/{CLUSTER}/")


def aborts_in(store: S3BackupStore, prefix: str) -> None:
    store.upload(f"{prefix}20261122T000000Z.tar.gz", 1)
    assert store.abort_unfinished(f"{prefix}20261122T000000Z.tar.gz") >= 1


def writes_its_secrets_once(found: AwsNode) -> None:
    name = f"/zkboot/{CLUSTER}/{time.monotonic_ns()}"
    assert found.store.create_secret(name, "first")
    assert not found.store.create_secret(name, "second")
    assert found.store.get_secret(name) == "first"


def sees_the_group(found: AwsNode) -> None:
    assert found.autoscaling.describe_group(frozenset()).desired == 1
    assert found.autoscaling.get_launch_failure_reason() == ""
    assert found.autoscaling.get_hook_wait_period("zkboot-launch")
    assert create_metadata_client(found.settings)._find_group_name(found.machine.instance_id) == "zk"


def completes_its_hooks(found: AwsNode) -> None:
    found.autoscaling.send_hook_heartbeat("zkboot-launch")
    found.autoscaling.complete_hook("zkboot-launch")


def sets_its_health(found: AwsNode) -> None:
    """Healthy, because the other tests need this instance."""
    found.client("autoscaling").set_instance_health(InstanceId=found.machine.instance_id, HealthStatus="Healthy")


def writes_its_log_and_reads_it(found: AwsNode) -> None:
    stream = f"{found.machine.instance_id}/{time.monotonic_ns()}"
    group, now = LogGroup(found.settings.aws, LOG_GROUP), int(time.time() * 1000)
    assert group.put_events(stream, [LogEvent(now, "healthy")]) == 0
    assert stream in [told.stream for told in group.read_events(now, None, stream)]


def cannot_overwrite_its_secret(found: AwsNode) -> None:
    name = f"/zkboot/{CLUSTER}/{time.monotonic_ns()}"
    assert found.store.create_secret(name, "first")
    with pytest.raises(ClientError, match=DENIED):
        found.client("ssm").put_parameter(Name=name, Value="second", Type="SecureString", Overwrite=True)


DONE: dict[str, Callable[[AwsNode], None]] = {
    "OwnRecordAndReports": keeps_record_and_reports,
    "ReportsOfTheGone": forgets_who_is_gone,
    "OwnBackups": backs_up,
    "SeeOwnUnfinishedBackups": aborts_what_was_left,
    "SeeOwnObjects": sees_what_is_there_and_what_is_not,
    "OwnParameters": writes_its_secrets_once,
    "ParametersAreWrittenOnce": cannot_overwrite_its_secret,
    "SeeGroupAndInstances": sees_the_group,
    "OwnLifecycleHooks": completes_its_hooks,
    "OwnReplacement": sets_its_health,
    "OwnLogs": writes_its_log_and_reads_it,
}


def test_each_statement_has_its_use() -> None:
    assert DONE.keys() == STATEMENTS.keys()


@pytest.mark.parametrize("statement", DONE)
def test_what_zkboot_does_works_with_exactly_this_policy(found: AwsNode, statement: str) -> None:
    DONE[statement](found)


@pytest.mark.parametrize(
    ("statement", "action"), [(name, action) for name, statement in STATEMENTS.items() for action in actions(statement)]
)
def test_no_action_is_superfluous(found: AwsNode, statement: str, action: str) -> None:
    others = [name for name in actions(STATEMENTS[statement]) if name != action]
    less = [{**s, "Action": others} if s["Sid"] == statement else s for s in STATEMENTS.values()]
    enforce(found, [s for s in less if s["Action"]])
    with pytest.raises((UnknownFact, ClientError, pytest.fail.Exception), match=rf"{DENIED}|DID NOT RAISE"):
        DONE[statement](found)


# --- copies in a second bucket; Terraform adds a separate policy for them

COPIES, PREFIX = "copies", "backups/orders/"  # from the planned stack
ELSEWHERE = (
    "s3:GetObject",
    "s3:GetObjectVersion",
    "s3:PutObject",
    "s3:DeleteObject",
    "s3:AbortMultipartUpload",
    "s3:ListBucket",
    "s3:ListBucketVersions",
    "s3:ListBucketMultipartUploads",
)


@pytest.fixture
def elsewhere(found: AwsNode, planned: dict[str, dict[str, Any]]) -> Iterator[list[dict[str, Any]]]:
    """The statements of this separate policy, enforced."""
    s3 = found.region.client("s3")
    if COPIES not in [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]:
        s3.create_bucket(Bucket=COPIES, CreateBucketConfiguration={"LocationConstraint": REGION})
    whole = json.loads(planned['aws_iam_role_policy.node["node"]']["policy"])["Statement"]
    statements = [statement for statement in whole if statement.get("Sid", "").endswith("Elsewhere")]
    enforce(found, statements, "backups")
    yield statements
    iam_backends[ACCOUNT][PARTITION].delete_role_policy(role_of(found), "backups")


def keeps_copies(found: AwsNode) -> None:
    second = S3BackupStore.for_copy_bucket(found.settings._replace(backup=found.settings.backup._replace(copy_bucket=COPIES)))
    assert second is not None
    copies_into(second, f"{PREFIX}{time.monotonic_ns()}")
    second.list(PREFIX)
    second._s3_client.list_object_versions(Bucket=COPIES, Prefix=PREFIX)
    aborts_in(second, PREFIX)


def test_copies_are_kept_with_the_policy_that_is_there_for_them(found: AwsNode, elsewhere: list[dict[str, Any]]) -> None:
    assert {action for statement in elsewhere for action in actions(statement)} == set(ELSEWHERE)
    keeps_copies(found)
    with pytest.raises(ClientError, match=DENIED):
        found.client("s3").put_object(Bucket=COPIES, Key="backups/other/x", Body=b"")


@pytest.mark.parametrize("action", ELSEWHERE)
def test_no_action_on_copies_is_superfluous(found: AwsNode, elsewhere: list[dict[str, Any]], action: str) -> None:
    less = [{**s, "Action": [name for name in actions(s) if name != action]} for s in elsewhere]
    enforce(found, less, "backups")
    with pytest.raises((UnknownFact, ClientError), match=DENIED):
        keeps_copies(found)


# --- calls that are forbidden on a node

FORBIDDEN: dict[str, tuple[str, str, dict[str, Any]]] = {
    "delete the record": ("s3", "delete_object", {"Key": f"control/{CLUSTER}/record.json"}),
    "delete a version of the record": ("s3", "delete_object", {"Key": f"control/{CLUSTER}/record.json", "VersionId": "1"}),
    "delete a version of a report": ("s3", "delete_object", {"Key": f"control/{CLUSTER}/reports/i-1.json", "VersionId": "1"}),
    "delete a version of a backup": ("s3", "delete_object", {"Key": f"backups/{CLUSTER}/x.tar.gz", "VersionId": "1"}),
    "delete another cluster's backup": ("s3", "delete_object", {"Key": "backups/other/x.tar.gz"}),
    "read another cluster's backup": ("s3", "get_object", {"Key": "backups/other/x.tar.gz"}),
    "write another cluster's backup": ("s3", "put_object", {"Key": "backups/other/x.tar.gz", "Body": b""}),
    "read another cluster's record": ("s3", "get_object", {"Key": "control/other/record.json"}),
    "write another cluster's record": ("s3", "put_object", {"Key": "control/other/record.json", "Body": b""}),
    "list another cluster's reports": ("s3", "list_objects_v2", {"Prefix": "control/other/"}),
    "list a prefix that its own name begins": ("s3", "list_objects_v2", {"Prefix": f"control/{CLUSTER}-2/"}),
    "write outside the prefixes": ("s3", "put_object", {"Key": "elsewhere", "Body": b""}),
    "suspend versioning": ("s3", "put_bucket_versioning", {"VersioningConfiguration": {"Status": "Suspended"}}),
    "delete the bucket": ("s3", "delete_bucket", {}),
    "read another cluster's secret": ("ssm", "get_parameter", {"Name": "/zkboot/other/super"}),
    "delete its secret": ("ssm", "delete_parameter", {"Name": f"/zkboot/{CLUSTER}/super"}),
    "read every secret": ("ssm", "get_parameters_by_path", {"Path": "/zkboot/"}),
    "terminate an instance": ("ec2", "terminate_instances", {"InstanceIds": ["i-1"]}),
    "launch an instance": ("ec2", "run_instances", {"MinCount": 1, "MaxCount": 1}),
    "scale the group": ("autoscaling", "set_desired_capacity", {"DesiredCapacity": 0}),
    "change the group": ("autoscaling", "update_auto_scaling_group", {"MinSize": 0}),
    "delete the group": ("autoscaling", "delete_auto_scaling_group", {}),
    "remove a hook": ("autoscaling", "delete_lifecycle_hook", {"LifecycleHookName": "zkboot-launch"}),
    "write another cluster's log": ("logs", "create_log_stream", {"logGroupName": "/zkboot/other", "logStreamName": "x"}),
    "read another cluster's log": ("logs", "filter_log_events", {"logGroupName": "/zkboot/other"}),
    "delete its log": ("logs", "delete_log_group", {"logGroupName": LOG_GROUP}),
    "send a metric": ("cloudwatch", "put_metric_data", {"Namespace": "zkboot", "MetricData": []}),
    "change its own policy": ("iam", "delete_role_policy", {"RoleName": "zkboot-eu-west-1-zk", "PolicyName": "node"}),
}


@pytest.mark.parametrize("deed", FORBIDDEN)
def test_what_is_forbidden_is_denied(found: AwsNode, deed: str) -> None:
    service, call, parameters = FORBIDDEN[deed]
    whom = {"s3": {"Bucket": BUCKET}, "autoscaling": {"AutoScalingGroupName": "zk"}}.get(service, {})
    with pytest.raises(ClientError, match=DENIED):
        getattr(session.ClientCache(found.settings.aws).get_client(service), call)(**whom, **parameters)


def test_the_hooks_of_another_group_are_not_completed(found: AwsNode) -> None:
    found.region.group(0, name="other", cluster="other")
    hook = {"AutoScalingGroupName": "other", "LifecycleHookName": "zkboot-launch", "InstanceId": found.machine.instance_id}
    with pytest.raises(ClientError, match=DENIED):
        found.client("autoscaling").complete_lifecycle_action(**hook, LifecycleActionResult="ABANDON")
