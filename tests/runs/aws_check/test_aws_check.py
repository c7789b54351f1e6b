"""The parts of `make aws-check` that need no booted instance: what it says before, how it judges, and what it finds to remove."""

import json
import os
import re
import shlex
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import boto3
import pytest
from moto import mock_aws

from tests.lab import interrupts
from tests.lab.full.embedded_metrics import extract_embedded_metrics
from tests.lab.full.tags import patch_moto_tag_removal
from tests.lab.narrator import Narrator
from tests.lab.region import Region as LabRegion
from tests.lab.settings import WITH_TLS
from tests.tools.apps.lab import hosted
from tests.tools.aws_check import assumptions, before, client, estimate, evidence, operating, scene, stack, stories
from tests.tools.aws_check.assumptions import Finding
from tests.tools.aws_check.before import Account, Room
from tests.tools.aws_check.check import EMPTY, Asked, Check
from tests.tools.aws_check.client import longest_gap, missing
from tests.tools.aws_check.errors import CheckError, CommandFailed
from tests.tools.aws_check.leftovers import TAG, Item, Region
from tests.tools.aws_check.report import Played, Report, public
from tests.tools.aws_check.scene import DeadHosts, Instance, Scene, Told, healed
from tests.tools.aws_check.shell import Shell
from zkboot.monitoring import metrics
from zkboot.tls import ca_parameters

HERE = "eu-west-1"
WHO = Account("123456789012", "arn:aws:iam::123456789012:user/ann", HERE)
NAME = "check-20261223-0a1b2c"


# The client


@pytest.mark.parametrize(
    ("times", "since", "gap"),
    [
        ([1.0, 2.0, 5.0, 9.0], 0.0, 4.0),
        ([1.0, 2.0, 5.0, 9.0], 4.0, 4.0),  # the gap before the fifth second had begun earlier
        ([1.0, 2.0, 5.0, 9.0], 6.0, 4.0),
        ([1.0, 2.0], 1.5, 8.0),  # it still lasts
        ([], 3.0, 7.0),
    ],
)
def test_the_longest_gap_may_begin_before_and_may_still_last(times: list[float], since: float, gap: float) -> None:
    assert longest_gap(times, since, 10.0) == gap


def test_only_acknowledged_writes_can_be_missing() -> None:
    assert missing([1, 2, 4, 6, 7, 8], [1, 3, 4]) == [[2, 2], [6, 8]]


@pytest.mark.slow
def test_the_client_finds_the_voters_of_an_ensemble_with_dns_records(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client, "CERTIFICATE", tmp_path / "client.pem")
    monkeypatch.setattr(client, "HOSTS", tmp_path / "hosts")
    with LabRegion() as region:
        zk = region.group(1, settings={**WITH_TLS, "dns": hosted(region)})
        zk.wait_serving(1)
        address = zk.leader().address
        client.fetch(region.client("ssm"), "/zkboot/zk/client", client.CERTIFICATE)
        client.HOSTS.write_text(f"{address}:{client.PORT}")
        assert client.voters() == [address]


def test_a_server_that_does_not_answer_is_soon_left_for_the_next(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """An instance that boots or ends does not answer. Waiting for it would look like an ensemble that takes no writes."""
    (tmp_path / "client.pem").write_text(
        ca_parameters.issue_client_bundle(ca_parameters.create_cluster_cas("orders", time.time()), time.time())
    )
    monkeypatch.setattr(client, "CERTIFICATE", tmp_path / "client.pem")
    monkeypatch.setattr(client, "HOSTS", tmp_path / "hosts")
    monkeypatch.setattr(client, "CONNECT", 0.1)
    with socket.create_server(("127.0.0.1", 0)) as silent, socket.create_server(("127.0.0.1", 0)) as following:
        client.HOSTS.write_text(",".join(f"127.0.0.1:{server.getsockname()[1]}" for server in (silent, following)))
        following.settimeout(8.0)  # less than a session timeout
        writer = client.client(randomize_hosts=False)
        writer.start_async()
        try:
            following.accept()[0].close()
        finally:
            writer.stop()
            writer.close()


def test_a_look_at_the_client_that_fails_is_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    """Also outside of a wait: at the beginning of a story, and where it looks for the leader during an election."""
    monkeypatch.setattr(scene, "LOOK_EVERY", 0.0)
    answers = [CommandFailed("Undeliverable"), {}, {"10.0.0.1": "leader"}]

    def run(instance: str, script: str, seconds: int) -> str:
        if isinstance(answer := answers.pop(0), CommandFailed):
            raise answer
        return json.dumps(WELL._replace(voters=answer)._asdict())

    here = object.__new__(Scene)
    here.client, here.shell = "i-client", cast(Shell, SimpleNamespace(run=run))
    monkeypatch.setattr(Scene, "instances", lambda self: GROUP)
    assert here.leader() == GROUP[1]


GROUP = [Instance(f"i-{number}", f"10.0.0.{number}", "InService") for number in range(3)]
WELL = Told(
    now=100.0, acknowledged=9, silent=0.1, gap=0.1, voters={"10.0.0.0": "follower", "10.0.0.1": "leader", "10.0.0.2": "follower"}
)


def test_healed() -> None:
    assert healed(3, GROUP, WELL)
    assert not healed(5, GROUP, WELL)


@pytest.mark.parametrize(
    ("group", "told"),
    [
        ([*GROUP, Instance("i-3", "10.0.0.3", "Terminating:Wait")], WELL),
        ([*GROUP[:2], Instance("i-2", "10.0.0.2", "Pending:Wait")], WELL),
        (GROUP, WELL._replace(silent=30.0)),
        (GROUP, WELL._replace(silent=None)),
        (GROUP, WELL._replace(voters={**WELL.voters, "10.0.0.2": ""})),
        (GROUP, WELL._replace(voters={**WELL.voters, "10.0.0.9": "follower"})),
        (GROUP, WELL._replace(voters={})),
    ],
)
def test_not_healed(group: list[Instance], told: Told) -> None:
    assert not healed(3, group, told)


# Before anything is made


ALL, SHORT = stories.choose(""), stories.choose("kill,restore,balancer")


def test_it_says_what_it_costs() -> None:
    usual = estimate.estimate("t3.small", ALL, build=True)
    assert usual.dollars is not None and usual.dollars < 1.0
    assert (
        estimate.estimate("t3.small", SHORT, build=True).sentence()
        == "It costs about 0.2 US dollars, and takes about 39 minutes."
    )
    assert estimate.estimate("t3.small", ALL, build=False).minutes < usual.minutes
    assert "price of this instance type is not known" in estimate.estimate("x9.huge", ALL, build=True).sentence()


def test_enough_rights_and_room_are_no_problem() -> None:
    assert not list(before.problems(WHO, [], Room(8, 4), SHORT, 2))
    assert not list(before.problems(WHO, None, Room(None, None), ALL, 2))


def test_each_problem_has_a_sentence() -> None:
    rights, vcpus, vpcs = before.problems(WHO, ["ec2:CreateVpc"], Room(8, 0), ALL, 2)
    assert "user/ann may not do this: ec2:CreateVpc" in rights
    assert "needs 12 vCPUs, and the quota of this account leaves 8 in eu-west-1" in vcpus and "--quota-code L-1216C47A" in vcpus
    assert not list(before.problems(WHO, [], Room(8, 1), stories.choose(vcpus.split("ONLY=")[1].split(".")[0]), 2))
    assert "VPCs per Region" in vpcs


def test_without_terraform(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(CheckError, match="The check needs terraform and packer: install it"):
        before.tools(build=True)


def test_without_region_and_credentials(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in ("AWS_REGION", "AWS_DEFAULT_REGION", "AWS_PROFILE", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.delenv(name, raising=False)
    for name in ("AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"):
        monkeypatch.setenv(name, str(tmp_path / "none"))
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    with pytest.raises(CheckError, match="No AWS region is chosen"):
        before.account()
    monkeypatch.setenv("AWS_DEFAULT_REGION", HERE)
    with pytest.raises(CheckError, match="There are no AWS credentials here"):
        before.account()


def test_stories_are_chosen_by_name() -> None:
    assert [story.name for story in stories.choose("reboot,kill")] == ["kill", "reboot"]
    assert stories.choose("") == list(stories.STORIES)
    for wrong in ("dance", "grow"):
        with pytest.raises(CheckError):
            stories.choose(wrong)


# The report


def new_report(*played: Played) -> Report:
    return Report("2026-12-23", HERE, "t3.small", False, list(played), [], [], {})


def test_the_report_tells_stories_and_wrong_assumptions_first(tmp_path: Path) -> None:
    report = new_report(Played("the leader is killed", 12.3, 1.25, 0))
    report.findings.extend([assumptions.destroyed([]), assumptions.destroyed([Item(NAME, "vpc", "vpc-1")])])
    report.write(tmp_path / "report.md")
    page = (tmp_path / "report.md").read_text()
    assert "| the leader is killed | 12 s | 1.2 s | 0 |" in page
    assert page.index("| **did not hold** |") < page.index("| held |")
    assert "1 of 2 assumptions held." in page and "did not end well" not in page


PRIVATE = (
    *(WHO.number, WHO.arn, "arn:aws:sts::123456789012:assumed-role/admin/ann@acme.com", "ann@acme.com"),
    *(
        "AKIAIOSFODNN7EXAMPLE",
        "ASIAIOSFODNNXEXAMPLE",
        "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY",
        "user:Secret",
    ),
    *("10.87.0.12", "10.87.0.12:2181", "203.0.113.9/32", "2001:db8::7", "fe:ab::cd", "ip-10-87-0-12", "time.acme.com"),
    *(f"zkboot-{NAME}-{WHO.number}-{HERE}", f"s3://zkboot-{NAME}/backups", "http://ann:secret@proxy:3128", "/home/ann/zkboot"),
    *("i-0123456789abcdef0", "ami-0123456789abcdef0", "Team=payments", 'aws_vpc_security_group_ingress_rule.cidr["10.1.0.0/16"]'),
)


@pytest.mark.parametrize("around", ["{}", "({}),", '"{}":', "`{}`.", "id={}", '{{"Account":"{}"}}', "a|{}"])
def test_a_word_that_may_be_private_is_hidden(around: str) -> None:
    assert [word for word in PRIVATE if re.search(r"\w", public(around.format(word)))] == []


@pytest.mark.parametrize(
    "found",
    [
        "accepted, then PreconditionFailed",
        "An error occurred (AccessDenied) when calling the PutObject operation: the instance role needs s3:PutObject",
        "module.zookeeper.aws_autoscaling_group.this will be updated in-place; aws_subnet.this[0] must be replaced",
        "zkboot-volume.service degraded done recoverable_errors: WARNING:",
        "ZooKeeper 3.9.7 with zkboot 0.8.0 on Ubuntu 24.04 LTS (x86_64)",
        "`zkboot status --wait` ended with 1: eu-west-1a, /dev/nvme1n1, 169.254.169.123, InService, 172800 s",
    ],
)
def test_what_explains_a_finding_stays(found: str) -> None:
    assert public(found) == found


def test_a_check_that_fails_leaves_one_report_to_publish(aws: None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Terraform says private things while it fails, and so does the finding. Only the log keeps them."""
    monkeypatch.setattr(stack, "CHECKS", tmp_path / "checks")
    monkeypatch.setattr(interrupts, "catch", lambda: None)
    monkeypatch.setenv("AWS_DEFAULT_REGION", HERE)
    monkeypatch.setenv("PATH", f"{program(tmp_path, 'terraform', f'echo {shlex.join(PRIVATE)} acme; exit 1')}:/bin")
    ami = boto3.client("ec2").register_image(Name="ours", Description="zkboot 0.8.0 on Debian 13")["ImageId"]
    with Narrator(4) as narrator:
        one = Check(narrator, stack.Stack.create(NAME, WHO.place()), Asked("", ami, "t3.small", [], True, {}, None))
        one.found([Finding("rights", "No call is refused.", f"AccessDenied: {' '.join(PRIVATE)}", False)])
        assert not one.run([])
    assert sorted(file.name for file in stack.CHECKS.iterdir()) == [f"{NAME}.evidence", f"{NAME}.log", f"{NAME}.md"]
    page, log = one.page.read_text(), one.stack.log.read_text()
    assert [word for word in (*PRIVATE, NAME, ami, "acme", str(tmp_path)) if word in page] == []
    assert f"AccessDenied: {' '.join(PRIVATE)}" in log and "# terraform init ended with 1" in log
    assert f"- {EMPTY}: terraform init ended with 1" in page and "The image: zkboot 0.8.0 on Debian 13." in page
    assert re.search(r"Removing everything took \d+ s. The whole check took \d+ s.", page)
    assert "| **did not hold** | No call is refused. | AccessDenied: … " in page
    assert "| not looked at | A second `terraform plan` changes nothing. | the check ended before |" in page
    assert len(re.findall(r"(?m)^\| (\*\*did not hold|not looked at)", page)) == len(assumptions.not_seen([], ""))


def test_a_source_that_hangs_or_is_refused_keeps_no_other_evidence_back(
    aws: None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stack, "CHECKS", tmp_path)
    monkeypatch.setattr(evidence, "SECONDS", 1.0)
    never = threading.Event()
    said = "s3:PutObject on orders/record: AccessDenied; the instance role needs the permission s3:PutObject"
    monkeypatch.setattr(evidence.Evidence, "_log_group", lambda _: [said])
    monkeypatch.setattr(evidence.Evidence, "_record", lambda _: [never.wait()])
    monkeypatch.setattr(evidence.Evidence, "_activities", lambda _: operating.expect(False, "AWS refuses"))
    monkeypatch.setattr(evidence.Evidence, "_instances", lambda _: [])
    saved = evidence.Evidence(stack.Stack.create(NAME, WHO.place())).save()
    never.set()
    assert public(saved.summary()) == "Refused calls: s3:PutObject. 2 files could not be saved."
    assert (
        said in (saved.folder / "refused-calls.txt").read_text() and "NOT SAVED" in (saved.folder / "activities.txt").read_text()
    )


@pytest.mark.parametrize(
    ("serves", "lasting", "told"), [(True, None, ["grow", "reboot"]), (False, None, ["grow"]), (True, 20.0, ["grow"])]
)
def test_after_a_failed_story_it_goes_on_only_if_the_ensemble_serves_and_time_is_left(
    serves: bool, lasting: float | None, told: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    played = []

    def fail_first(story: stories.Story, scene: Scene) -> Played:
        played.append(story.name)
        operating.expect(played[1:], "no capacity")
        return Played(story.title, 1.0)

    monkeypatch.setattr(stack, "CHECKS", tmp_path)
    monkeypatch.setattr(operating, "undo_failed_story", lambda _: operating.expect(serves, "no quorum"))
    with Narrator(4) as narrator, nullcontext() if told[1:] else pytest.raises(CheckError, match="were not played"):
        one = Check(narrator, stack.Stack.create(NAME, WHO.place()), Asked("", "", "t3.small", [], True, {}, None))
        one.lasting = lasting
        monkeypatch.setattr(one, "one", fail_first)
        monkeypatch.setattr(one, "save", lambda: None)
        one.tell(stories.choose("grow,shrink,reboot"), cast(Scene, SimpleNamespace(lost=set)))
    assert played == told and not one.report.whole


@pytest.mark.parametrize(("may_lose", "whole"), [(False, False), (True, True)])
def test_a_lost_write_fails_the_check_unless_the_disks_were_lost(may_lose: bool, whole: bool, tmp_path: Path) -> None:
    report = new_report(Played("a story", 1.0, 1.0, 2, may_lose))
    report.write(tmp_path / "report.md")
    assert report.whole == whole == ("did not end well" not in (tmp_path / "report.md").read_text())


def test_the_docs_list_each_assumption() -> None:
    listed = re.findall(r"(?m)^- (.*)", (Path(__file__).parents[2] / "tools/aws_check/README.md").read_text())
    assert listed == [finding.expected for finding in assumptions.not_seen([], "")]


@pytest.mark.parametrize(
    ("fewest", "zones", "named", "verdicts"), [(3, "aab", 3, [True, False, True]), (2, "abc", 2, [False, True, False])]
)
def test_an_instance_refresh_is_judged(fewest: int, zones: str, named: int, verdicts: list[bool]) -> None:
    group = [one._replace(zone=zone) for one, zone in zip(GROUP, zones, strict=True)]
    resolver = SimpleNamespace(run=lambda *_: "".join(f"{one.address}  STREAM zk\n" for one in group[:named]))
    applied = SimpleNamespace(name="check-1", emulated=False)
    here = cast(Scene, SimpleNamespace(fewest=fewest, instances=lambda: group, shell=resolver, client="i-c", stack=applied))
    assert [finding.holds for finding in assumptions.look(assumptions.AFTER["change"], here)] == verdicts


@pytest.mark.parametrize(
    ("seen", "holds"),
    [
        (DeadHosts(200.0, "InService", "Healthy", "Terminating:Wait", "InService"), True),
        (DeadHosts(900.0, "Terminating:Wait", "Unhealthy", "Terminating:Proceed", "Terminating:Wait"), False),
    ],
)
def test_what_aws_does_with_dead_hosts_is_judged(seen: DeadHosts, holds: bool) -> None:
    here = cast(Scene, SimpleNamespace(dead_hosts=seen, stack=SimpleNamespace(emulated=False)))
    here.termination_seconds = seen.marking_seconds
    assert [finding.holds for finding in assumptions.look(assumptions.AFTER["lost"], here)] == [holds]
    assert [finding.holds for finding in assumptions.look(assumptions.AFTER["dead"], here)] == [*[holds] * 4, None, None]


def test_what_a_failed_command_said_stays(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stack, "CHECKS", tmp_path)
    monkeypatch.setenv("PATH", f"{program(tmp_path, 'terraform', 'echo vpc: Still creating...; echo no such zone; exit 1')}:/bin")
    made = stack.Stack.create(NAME, WHO.place())
    with pytest.raises(CheckError, match=f"no such zone\nAll it said: {tmp_path}/{NAME}.log") as failed:
        made.apply(ami="ami-1")
    assert "Still" not in str(failed.value)
    made.forget()
    assert "no such zone" in (tmp_path / f"{NAME}.log").read_text()


def program(folder: Path, name: str, script: str) -> Path:
    """Write a program into the folder, and return the folder."""
    (folder / name).write_text(f"#!/bin/sh\n{script}\n")
    (folder / name).chmod(0o755)
    return folder


# What AWS is asked


@pytest.mark.parametrize(
    ("long", "found"),
    [
        ("status: done\nboot_status_code: enabled-by-generator\ndetail:\nDataSourceEc2Local", ("done", True)),
        ("status: done\nextended_status: done\nerrors: []\nrecoverable_errors: {}", ("done", True)),
        (
            "status: done\nextended_status: degraded done\nerrors: []\nrecoverable_errors:\nWARNING:\n\t- no such key",
            ("degraded done recoverable_errors: WARNING: - no such key", False),
        ),
    ],
)
def test_a_warning_of_cloud_init_is_found(long: str, found: tuple[str, bool], tmp_path: Path) -> None:
    program(tmp_path, "cloud-init", f"cat <<'END'\n....\n{long}\nEND\nexit 2")
    program(tmp_path, "systemctl", "")

    def run(instance: str, script: str) -> str:
        path = f"{tmp_path}:{os.environ['PATH']}"
        return subprocess.run(["sh", "-c", script], env={"PATH": path}, capture_output=True, text=True, check=True).stdout

    here = cast(Scene, SimpleNamespace(instances=lambda: GROUP, shell=SimpleNamespace(run=run)))
    assert assumptions.booted(here) == found


def test_a_refused_call_of_a_member_that_has_left_is_found(aws: None) -> None:
    logs = boto3.client("logs", region_name=HERE)
    here = cast(Scene, SimpleNamespace(logs=logs, stack=SimpleNamespace(name=NAME), instances=lambda: GROUP[:1]))
    logs.create_log_group(logGroupName=f"/zkboot/{NAME}")
    assert assumptions.rights(here) == ("nothing from i-0", None)
    said = "s3:PutObject on orders/record: AccessDenied; the instance role needs the permission s3:PutObject"
    for instance, message in (("i-0", "serving"), ("i-9", said)):
        stream = {"logGroupName": f"/zkboot/{NAME}", "logStreamName": f"{instance}/zkboot"}
        logs.create_log_stream(**stream)
        logs.put_log_events(**stream, logEvents=[{"timestamp": int(time.time() * 1000), "message": message}])
    assert assumptions.rights(here) == (said, False)


def test_a_last_report_is_found_also_after_it_was_deleted(aws: None) -> None:
    s3 = boto3.client("s3", region_name="us-east-1")
    s3.create_bucket(Bucket="check")
    s3.put_bucket_versioning(Bucket="check", VersioningConfiguration={"Status": "Enabled"})
    for instance, report in (("i-0", "{}"), ("i-1", "{}"), ("i-0", '{"last": true}')):
        s3.put_object(Bucket="check", Key=f"control/{NAME}/reports/{instance}.json", Body=report)
    s3.delete_object(Bucket="check", Key=f"control/{NAME}/reports/i-0.json")
    here = SimpleNamespace(s3=s3, bucket="check", stack=SimpleNamespace(name=NAME), ended=["i-0", "i-1", "i-2"])
    assert assumptions.last_reports(cast(Scene, here)) == ("1 of 3 sent it", False)


# What is left


@pytest.fixture
def aws(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.setenv(name, "testing")
    monkeypatch.delenv("AWS_ENDPOINT_URL", raising=False)
    with mock_aws(), patch_moto_tag_removal():
        yield


def launch_group(name: str, subnet: str, tags: list[dict[str, str]]) -> None:
    """Make a group with one instance, which never shrinks to none by itself."""
    ec2, autoscaling = (boto3.client(service, region_name=HERE) for service in ("ec2", "autoscaling"))
    data = {
        "ImageId": "ami-01234567",
        "InstanceType": "t3.small",
        "TagSpecifications": [{"ResourceType": "instance", "Tags": tags}],
    }
    given = [{"ResourceType": "launch-template", "Tags": tags}]
    ec2.create_launch_template(LaunchTemplateName=name, LaunchTemplateData=data, TagSpecifications=given)
    autoscaling.create_auto_scaling_group(
        AutoScalingGroupName=name,
        MinSize=1,
        MaxSize=1,
        LaunchTemplate={"LaunchTemplateName": name, "Version": "$Latest"},
        VPCZoneIdentifier=subnet,
        Tags=[{**tag, "PropagateAtLaunch": False} for tag in tags],
    )


def test_a_hosted_zone_is_removed_with_its_records_in_its_own_region_alone(aws: None) -> None:
    route53, zones = boto3.client("route53", region_name=HERE), []
    for place in (HERE, "us-west-2"):
        vpc = {"VPCRegion": place, "VPCId": boto3.client("ec2", place).create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]}
        made = route53.create_hosted_zone(
            Name="check-1.internal", CallerReference=place, VPC=vpc, HostedZoneConfig={"PrivateZone": True}
        )
        zones.append(zone := made["HostedZone"]["Id"].rpartition("/")[2])
        route53.change_tags_for_resource(ResourceType="hostedzone", ResourceId=zone, AddTags=[{"Key": TAG, "Value": "check-1"}])
        record = {"Name": "zk.check-1.internal", "Type": "A", "TTL": 30, "ResourceRecords": [{"Value": "10.0.0.4"}]}
        route53.change_resource_record_sets(
            HostedZoneId=zone, ChangeBatch={"Changes": [{"Action": "CREATE", "ResourceRecordSet": record}]}
        )
    region = Region(HERE)
    assert region.find() == [Item("check-1", "hosted-zone", zones[0])]
    region.remove(region.find(), print)
    assert [one["Id"].rpartition("/")[2] for one in route53.list_hosted_zones()["HostedZones"]] == zones[1:]


def test_leftovers_are_found_by_tag_and_nothing_else_is_removed(aws: None) -> None:
    ec2, s3, ssm, cloudwatch = (boto3.client(name, region_name=HERE) for name in ("ec2", "s3", "ssm", "cloudwatch"))
    elbv2, vpcs = boto3.client("elbv2", region_name=HERE), []
    for tags in ([{"Key": TAG, "Value": NAME}], [{"Key": "Name", "Value": "another's"}]):
        vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16", TagSpecifications=[{"ResourceType": "vpc", "Tags": tags}])["Vpc"]["VpcId"]
        told = ec2.create_subnet(VpcId=vpc, CidrBlock="10.0.0.0/24", TagSpecifications=[{"ResourceType": "subnet", "Tags": tags}])
        subnet = told["Subnet"]["SubnetId"]
        told = ec2.create_route_table(VpcId=vpc, TagSpecifications=[{"ResourceType": "route-table", "Tags": tags}])
        ec2.associate_route_table(RouteTableId=told["RouteTable"]["RouteTableId"], SubnetId=subnet)
        launch_group(f"zkboot-{tags[0]['Value'][:12]}", subnet, tags)
        gateway = ec2.create_internet_gateway(TagSpecifications=[{"ResourceType": "internet-gateway", "Tags": tags}])
        ec2.attach_internet_gateway(VpcId=vpc, InternetGatewayId=gateway["InternetGateway"]["InternetGatewayId"])
        vpcs.append(vpc)
        balanced = {"Name": f"zkboot-check-{len(vpcs)}", "Tags": tags}
        elbv2.create_load_balancer(**balanced, Type="network", Subnets=[subnet])
        elbv2.create_target_group(**balanced, Protocol="TCP", Port=2181, VpcId=vpc)
        bucket = f"zkboot-check-{len(vpcs)}"
        ssm.create_document(
            Name=f"{bucket}-look",
            Content='{"schemaVersion": "2.2", "mainSteps": []}',
            DocumentType="Command",
            DocumentFormat="JSON",
            Tags=tags,
        )
        s3.create_bucket(Bucket=bucket, CreateBucketConfiguration={"LocationConstraint": HERE})
        s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
        s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tags})
        for body in (b"old", b"new"):
            s3.put_object(Bucket=bucket, Key="control/record", Body=body)
    alarm = {
        "EvaluationPeriods": 1,
        "ComparisonOperator": "LessThanThreshold",
        "Threshold": 1.0,
        "Period": 60,
        "Statistic": "Sum",
    }
    for name in (NAME, "orders"):
        cloudwatch.put_metric_alarm(AlarmName=f"zkboot-{name}-no-quorum", MetricName="Quorum", Namespace="zkboot", **alarm)
        ssm.put_parameter(Name=f"/zkboot/{name}/super", Value="secret", Type="SecureString")
    tagged = {"ResourceType": "key-pair", "Tags": [{"Key": TAG, "Value": NAME}]}
    ec2.create_key_pair(KeyName="builder", TagSpecifications=[tagged])  # as Packer does
    ec2.delete_key_pair(KeyName="builder")
    region = Region(HERE)
    found = region.find()
    kinds = ["auto-scaling-group", "instance", "load-balancer", "target-group", "launch-template", "subnet", "internet-gateway"]
    assert [item.kind for item in found] == [*kinds, "route-table", "vpc", "bucket", "alarm", "parameter", "document"]
    assert {item.name for item in found} == {NAME}
    region.remove(found, print)
    assert region.find([NAME]) == []
    left = [vpc["VpcId"] for vpc in ec2.describe_vpcs()["Vpcs"]]
    assert vpcs[0] not in left and vpcs[1] in left
    assert [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]] == ["zkboot-check-2"]
    assert ssm.get_parameter(Name="/zkboot/orders/super")
    assert [alarm["AlarmName"] for alarm in cloudwatch.describe_alarms()["MetricAlarms"]] == ["zkboot-orders-no-quorum"]


def test_figures_are_found_as_soon_as_the_journal_has_arrived(aws: None) -> None:
    logs, cloudwatch = (boto3.client(name, region_name=HERE) for name in ("logs", "cloudwatch"))
    here = cast(Scene, SimpleNamespace(cloudwatch=cloudwatch, stack=SimpleNamespace(name=NAME)))
    assert assumptions.figures(here) == ("0 values of Quorum", False)
    stream = {"logGroupName": f"/zkboot/{NAME}", "logStreamName": "i-1/metrics"}
    logs.create_log_group(logGroupName=stream["logGroupName"])
    logs.create_log_stream(**stream)
    event = json.dumps(metrics.build_emf_document(NAME, "i-1", time.time(), {"Quorum": 1, "ZxidLag": 0}, {}))
    with extract_embedded_metrics():
        logs.put_log_events(**stream, logEvents=[{"timestamp": int(time.time() * 1000), "message": event}])
    assert assumptions.figures(here) == ("1 values of Quorum", True)
