"""Finding clusters and their settings in an account, without any server."""

import gc
import json
import time
from collections.abc import Iterator

import pytest

from tests.lab.laptop import CLUSTER, LOG_GROUP, StackRegion, open_stack_region, run_zkboot_cli
from tests.lab.region import BUCKET
from tests.lab.sample_cycle import DATA, IDENTITY, RECORD
from tests.lab.schema import parse_and_validate
from zkboot.aws.cloudwatch_logs import LogGroup, StoredLogEvent
from zkboot.cli import request_handler
from zkboot.cli.command import SsmDocument
from zkboot.cli.parser import parse_command_line
from zkboot.cli.request_handler import RemoteOperatorSession
from zkboot.errors import ZkbootError
from zkboot.model import Report, ReportedState
from zkboot.monitoring import metrics_collector
from zkboot.record import store
from zkboot.remote import cluster_facts, console, discovery, fact_types, instance_facts, recovery_facts, rollout_wait
from zkboot.remote.request import Request
from zkboot.settings.keys import Settings
from zkboot.tls.tls_stages import TlsStage


@pytest.fixture(scope="module")
def region() -> Iterator[StackRegion]:
    with open_stack_region() as region:
        region.no_capacity("a", "b", "c")
        region.cluster(3)
        region.group(0, name="of-another-team")
        yield region


def test_settings_come_from_the_stack_but_not_the_programs_and_the_proxy(region: StackRegion) -> None:
    told = {"aws": {"bucket": BUCKET, "proxy": "http://127.0.0.1:9"}, "backup": {"prefix": "old/"}, "node": {"java": "/opt/java"}}
    region.client("ssm").put_parameter(Name="/zkboot/own/stack", Value=json.dumps(told), Type="String")
    found = discovery.load_cluster_settings("own", None, {})
    assert (found.aws.bucket, found.backup.prefix, found.node.java, found.aws.proxy) == (BUCKET, "old/", "java", "")


def test_the_parameter_of_a_stack_is_enough(region: StackRegion) -> None:
    timing = {"recover_interval": 90, "start_limit": 120}
    told = {"aws": {"bucket": "theirs"}, "backup": {"prefix": None, "of_a_later_version": 1}, "timing": timing}
    region.client("ssm").put_parameter(Name="/zkboot/new/stack", Value=json.dumps(told), Type="String")
    found = discovery.load_cluster_settings("new", None, {})
    assert (found.backup.bucket, found.backup.prefix, found.timing.recover_interval) == ("theirs", "backups/new/", 90)
    assert found.timing.start_limit == 120


def test_a_stack_without_its_parameter_needs_an_apply_or_the_bucket(region: StackRegion) -> None:
    ssm, name = region.client("ssm"), f"/zkboot/{CLUSTER}/stack"
    stack = ssm.get_parameter(Name=name)["Parameter"]["Value"]
    ssm.delete_parameter(Name=name)
    refused, with_bucket = run_zkboot_cli("backups"), run_zkboot_cli("backups", "--set", f"aws.bucket={BUCKET}")
    ssm.put_parameter(Name=name, Value=stack, Type="String")
    assert (refused.code, with_bucket.code) == (2, 0)
    assert f"{name} is missing" in refused.err and "terraform apply" in refused.err and "--set aws.bucket=" in refused.err


def test_the_backups_of_a_stack_that_is_gone_need_only_the_bucket(region: StackRegion) -> None:
    assert (
        "`zkboot clusters --region eu-west-1` lists the clusters"
        in run_zkboot_cli("backups", "--region", "eu-west-1", cluster="gone").err
    )
    assert run_zkboot_cli("backups", "--set", f"aws.bucket={BUCKET}", cluster="gone").code == 0


def test_a_zone_in_place_of_a_region_is_named(region: StackRegion) -> None:
    typed = run_zkboot_cli("status", "--region", "eu-west-1a")
    assert typed.code == 2 and "eu-west-1a is not a region such as eu-west-1" in typed.err


def test_only_a_living_member_with_other_settings_holds_up_tls(region: StackRegion, monkeypatch: pytest.MonkeyPatch) -> None:
    living = [fact_types.GroupInstance(name, "a", "InService") for name in ("i-1", "i-2")]
    stages = {"i-1": TlsStage.TLS_ONLY, "i-2": TlsStage.PLAIN, "i-3": TlsStage.PLAIN}
    reports = {
        name: Report(name, "", ReportedState.DATA, IDENTITY, 1, 1, DATA, (), desired_tls_stage=stage)
        for name, stage in stages.items()
    }
    monkeypatch.setattr(cluster_facts, "load_living_instances", lambda *_: living)
    monkeypatch.setattr(store, "read_record", lambda *_: (RECORD, ""))
    monkeypatch.setattr(store, "read_reports", lambda *_: reports)
    facts = cluster_facts.gather_cluster_facts(discovery.load_cluster_settings(CLUSTER, None, {"zookeeper.tls": "on"}))
    assert (facts.tls_stages_left, facts.tls_holdouts) == (TlsStage.TLS_ONLY, ("i-2",))


def test_a_launch_that_aws_refuses_ends_the_wait(region: StackRegion, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rollout_wait, "LAUNCH_REFUSAL_GRACE_SECONDS", 0)
    typed = run_zkboot_cli("status", "--wait", "--timeout", "1m")
    assert typed.code == 1 and "AWS refuses to launch an instance: " in typed.err and "capacity" in typed.err


def test_suspended_launches_end_the_wait_with_their_group(region: StackRegion) -> None:
    aws = discovery.build_aws_settings(None)
    group = discovery.find_auto_scaling_groups(aws, CLUSTER)[0][CLUSTER][0]["AutoScalingGroupName"]
    region.client("autoscaling").suspend_processes(AutoScalingGroupName=group, ScalingProcesses=["Launch"])
    typed = run_zkboot_cli("status", "--wait", "--timeout", "1m")
    region.client("autoscaling").resume_processes(AutoScalingGroupName=group, ScalingProcesses=["Launch"])
    assert typed.code == 1 and f"Launch is suspended in the group {group}" in typed.err


def test_a_confirmed_restore_is_under_way_until_it_writes_the_record_or_fails(
    region: StackRegion, monkeypatch: pytest.MonkeyPatch
) -> None:
    now, stream = time.time(), {"logGroupName": LOG_GROUP, "logStreamName": "i-1/zkboot-request-1"}
    aws = discovery.build_aws_settings(None)._replace(log_group=LOG_GROUP)

    def log(message: str, *_: object) -> None:
        region.client("logs").put_log_events(**stream, logEvents=[{"timestamp": int(now * 1000), "message": message}])

    def under_way(record_written_at: float = 0.0) -> list[str]:
        commands = recovery_facts.find_commands_in_preparation(LogGroup(aws, LOG_GROUP), {"i-1"}, record_written_at, now)
        return list(map(str, commands))

    def run_on_member(argv: list[str], plan: str) -> list[list[str]]:
        """Return what is under way while the command runs, without and with a later record."""
        seen = []

        def fail(_: object) -> int:
            seen.extend([under_way(), under_way(record_written_at=now + 1)])
            raise ZkbootError("nothing was done")

        options = parse_command_line(argv)
        options.definition = fail
        options.operator = RemoteOperatorSession(Request("", 0, 1, argv, plan), Settings("orders", aws), SsmDocument.RESCUE)
        request_handler._execute_command(options)
        return seen

    region.client("logs").create_log_stream(**stream)
    monkeypatch.setattr(metrics_collector, "send_to_journal", log)
    assert run_on_member(["restore", "--replace-live"], plan="") == run_on_member(["restore"], "agreed") == [[], []]
    assert run_on_member(["restore", "--replace-live"], "agreed") == [["restore on i-1"], []]
    assert under_way() == []


def test_an_instance_without_logs_leads_to_its_console(region: StackRegion) -> None:
    assert "get-console-output --latest --output text --instance-id i-723d`" in run_zkboot_cli("logs", "--instance", "i-723d").err


def test_many_clusters_need_the_calls_of_one_and_old_metrics_are_unknown(region: StackRegion) -> None:
    def listed() -> tuple[dict[str, str], int]:
        before = region.gateway.calls.total()
        found = parse_and_validate(run_zkboot_cli("clusters", "--json", cluster="").out, "cluster")
        return {one["cluster"]: one["health"] for one in found}, region.gateway.calls.total() - before

    _, calls = listed()
    serves = {"Quorum": 1, "Voters": 3, "Tolerance": 0}
    for name, age, metrics in (("a", 30, serves), ("b", 190, serves), ("c", 30, {"Quorum": 0}), ("d", 30, {"Halted": 1})):
        region.cluster(3, name)
        of = {"Dimensions": [{"Name": "Cluster", "Value": name}], "Timestamp": int(time.time()) - age}
        data = [{"MetricName": metric, "Value": value, **of} for metric, value in metrics.items()]
        region.client("cloudwatch").put_metric_data(Namespace="zkboot", MetricData=data)
    assert listed() == ({"a": "degraded", "b": "unknown", "c": "down", "d": "halted", CLUSTER: "unknown"}, calls)
    assert run_zkboot_cli("clusters", cluster="").out.splitlines()[1].split() == [
        "a",
        "degraded",
        "0",
        "0",
        "of",
        "3",
        "unknown",
        "3",
        "to",
        "launch",
    ]


def test_logs_collect_garbage_because_they_may_be_followed_for_days(region: StackRegion) -> None:
    gc.disable()
    try:
        assert run_zkboot_cli("logs").code == 0 and gc.isenabled()
    finally:
        gc.unfreeze()
        gc.enable()


def test_an_image_is_named_with_its_versions(region: StackRegion) -> None:
    ec2, versions = region.client("ec2"), {"version": "0.8.0", "zookeeper": "3.9.7", "java": "21"}
    image = ec2.register_image(Name="zkboot")["ImageId"]
    ec2.create_tags(Resources=[image], Tags=[{"Key": f"zkboot:{key}", "Value": value} for key, value in versions.items()])
    named = instance_facts.fetch_image_versions(
        discovery.build_aws_settings(None), {image, "ami-foreign"}, instance_facts.BestEffortCalls(strict=True)
    )
    assert named == {image: f"0.8.0 (ZooKeeper 3.9.7, Java 21, {image})", "ami-foreign": "ami-foreign"}


@pytest.mark.slow
def test_only_a_long_launch_without_any_log_message_is_called_silent(
    region: StackRegion, monkeypatch: pytest.MonkeyPatch
) -> None:
    now, ages = time.time(), {"i-silent": 900, "i-logs": 900, "i-young": 30, "i-reports": 900}
    launching = [
        fact_types.GroupInstance(name, "a", "Pending:Wait", metrics={"Time": now, "Quorum": 0} if name == "i-reports" else {})
        for name in ages
    ]
    launches = tuple(fact_types.ScalingActivity(f"Launching {name}", "InProgress", "", now - age) for name, age in ages.items())
    monkeypatch.setattr(cluster_facts, "load_living_instances", lambda *_: launching)
    monkeypatch.setattr(cluster_facts, "_fetch_activities_newest_first", lambda *_: launches)
    monkeypatch.setattr(console, "summarize_console", lambda _, instance: "its console")
    # The emulator ignores the prefix of a stream's name.
    logged = StoredLogEvent("1", "i-logs/zkboot-recover", int((now - 800) * 1000), "waiting")
    monkeypatch.setattr(
        LogGroup,
        "read_events",
        lambda _, since, __, prefix, **___: [logged] * (prefix == "i-logs" and since <= logged.timestamp_ms),
    )
    facts = cluster_facts.gather_cluster_facts(discovery.load_cluster_settings(CLUSTER, None, {}))
    assert facts.instances_without_logs == ("i-silent",)
    assert {member.id for member in facts.members if member.console_summary} == {"i-silent", "i-logs"}


def test_a_cleanup_without_a_dns_name_needs_no_route_53(region: StackRegion) -> None:
    region.gateway.calls.clear()
    assert "there is nothing to delete" in run_zkboot_cli("cleanup", "--dry-run", cluster="gone").out
    services = {action.partition(":")[0] for _, action in region.gateway.calls}
    assert "ssm" in services and "route53" not in services
