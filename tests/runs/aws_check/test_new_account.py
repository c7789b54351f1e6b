"""The check in a new account: what the account forbids is no failure, and the report's times and leftovers are true."""

import json
import os
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import boto3
import pytest
from botocore.exceptions import ClientError, CredentialRetrievalError
from moto import mock_aws

from packer.login import from_login
from tests.lab import interrupts
from tests.lab.narrator import Narrator
from tests.tools.aws_check import before, stack, stories
from tests.tools.aws_check.check import EMPTY, Asked, Check
from tests.tools.aws_check.errors import CommandFailed
from tests.tools.aws_check.leftovers import DESCRIBED_BY, TAG, Region
from tests.tools.aws_check.report import Played
from tests.tools.aws_check.restrictions import find_restriction
from tests.tools.aws_check.scene import Scene

NAME, REGION = "check-20261223-0a1b2c", "eu-west-1"
PLACE = {"account": "123456789012", "region": REGION, "endpoint": ""}
NO_BALANCER = "OperationNotPermitted: This AWS account currently does not\nsupport creating load balancers."
SCP = "User: ann is not authorized to perform: ec2:DescribeAvailabilityZones with an explicit deny in a service control policy"


@pytest.fixture(autouse=True)
def own_machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stack, "CHECKS", tmp_path / "checks")
    monkeypatch.setattr(interrupts, "catch", lambda: None)
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_DEFAULT_REGION", REGION)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.delenv("AWS_ENDPOINT_URL", raising=False)


@pytest.fixture
def aws() -> Iterator[None]:
    with mock_aws():
        yield


def write_program(path: Path, script: str) -> None:
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


def new_check(narrator: Narrator, ami: str = "") -> Check:
    return Check(narrator, stack.Stack.create(NAME, PLACE), Asked("", ami, "t3.small", [], True, {}, None))


@pytest.mark.parametrize(
    ("error", "lost", "outcome"),
    [
        (NO_BALANCER, set(), "Every story that was played ended well, and this account forbids 1 more."),
        (NO_BALANCER, {7}, "The check did not end well."),
        ("ValidationError: the name is too long", set(), "The check did not end well."),
    ],
)
def test_a_forbidden_load_balancer_is_not_played(error: str, lost: set[int], outcome: str, tmp_path: Path) -> None:
    write_program(tmp_path / "terraform", f"[ $1 = init ] || {{ echo 'Error: {error}'; exit 1; }}")
    with Narrator(4) as narrator:
        check = new_check(narrator)
        check.told(Played(EMPTY, 1.0))
        check.tell(stories.choose("balancer"), cast(Scene, SimpleNamespace(stack=check.stack, lost=lambda: lost)))
    page = check.page.read_text()
    assert ("load balancer: This account may not create load balancers yet" in page) == (error == NO_BALANCER)
    assert ("did not end well" in page) == ("did not end well" in outcome)
    assert check.report.outcome() == outcome


@pytest.mark.parametrize(
    ("error", "advice"),
    [
        ("This account cannot run burstable instances with Unlimited enabled.", "TYPE=c7i-flex.large"),
        ("InvalidParameterCombination: The specified instance type is not eligible for Free Tier.", "on the Free plan"),
        ("VcpuLimitExceeded: You have requested more vCPU capacity", "Running On-Demand Standard instances"),
        (SCP, "another AWS_REGION"),
    ],
)
def test_each_restriction_has_its_advice(error: str, advice: str) -> None:
    assert advice in (find_restriction(CommandFailed(f"packer build ended with 1:\n{error}")) or "")


@pytest.mark.slow
def test_a_forbidden_launch_plays_nothing_and_proves_nothing(aws: None, tmp_path: Path) -> None:
    write_program(tmp_path / "terraform", "[ $1 = init ] || { echo 'Error: VcpuLimitExceeded'; exit 1; }")
    with Narrator(4) as narrator:
        check = new_check(narrator, boto3.client("ec2", REGION).register_image(Name="ours")["ImageId"])
        assert not check.run(stories.choose("kill"))
    page = check.page.read_text()
    assert "Not played, because the account forbids it" in page and "quota of vCPUs" in page and "did not end well" not in page


def test_a_forbidden_region_is_named() -> None:
    error = ClientError({"Error": {"Code": "UnauthorizedOperation", "Message": SCP}}, "DescribeAvailabilityZones")
    assert "set AWS_REGION to the region that the console shows" in before.refusal(error, REGION)


def test_the_tags_of_deleted_resources_are_no_leftovers(aws: None, monkeypatch: pytest.MonkeyPatch) -> None:
    region = Region(REGION)
    ec2 = region.ec2
    vpc = ec2.create_vpc(CidrBlock="10.0.0.0/16")["Vpc"]["VpcId"]
    subnet = ec2.create_subnet(VpcId=vpc, CidrBlock="10.0.0.0/24")["Subnet"]["SubnetId"]
    group = ec2.create_security_group(GroupName="members", Description="members", VpcId=vpc)["GroupId"]
    volume = ec2.create_volume(AvailabilityZone=f"{REGION}a", Size=1)["VolumeId"]
    rule = {"IpProtocol": "tcp", "FromPort": 1, "ToPort": 1, "IpRanges": [{"CidrIp": "10.0.0.0/16"}]}
    template = ec2.create_launch_template(LaunchTemplateName="members", LaunchTemplateData={"InstanceType": "t3.small"})
    rules = ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[rule])["SecurityGroupRules"]
    created = {
        "launch-template": template["LaunchTemplate"]["LaunchTemplateId"],
        "image": ec2.register_image(Name="ours")["ImageId"],
        "snapshot": ec2.create_snapshot(VolumeId=volume)["SnapshotId"],
        "volume": volume,
        "key-pair": ec2.create_key_pair(KeyName="builder")["KeyPairId"],
        "network-interface": ec2.create_network_interface(SubnetId=subnet)["NetworkInterface"]["NetworkInterfaceId"],
        "security-group-rule": rules[0]["SecurityGroupRuleId"],
        "security-group": group,
        "subnet": subnet,
        "internet-gateway": ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"],
        "route-table": ec2.create_route_table(VpcId=vpc)["RouteTable"]["RouteTableId"],
        "vpc": vpc,
    }
    assert created.keys() == DESCRIBED_BY.keys()
    tags = [{"Key": TAG, "Value": NAME, "ResourceType": kind, "ResourceId": resource} for kind, resource in created.items()]
    monkeypatch.setattr(ec2, "describe_tags", lambda **_: {"Tags": tags})  # they stay after the deletion
    found = region.find()
    assert {item.kind: item.id for item in found} == created
    ec2.delete_key_pair(KeyName="builder")  # moto cannot delete it by its id
    region.remove([item for item in found if item.kind != "key-pair"], print)
    assert region.find() == []


@pytest.fixture
def login(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A profile of `aws login`, and an AWS CLI that prints the file `answer` and counts its starts."""
    (tmp_path / "config").write_text("[default]\nlogin_session = arn:aws:iam::123456789012:root\n")
    write_program(tmp_path / "aws", f"echo >>{tmp_path}/starts; cat {tmp_path}/answer")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", os.devnull)
    for name in ("AWS_PROFILE", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        monkeypatch.delenv(name, raising=False)


def log_in(folder: Path, key: str, minutes: int) -> None:
    expiration = (datetime.now(UTC) + timedelta(minutes=minutes)).isoformat()
    answer = {"Version": 1, "AccessKeyId": key, "SecretAccessKey": "secret", "SessionToken": "token", "Expiration": expiration}
    (folder / "answer").write_text(json.dumps(answer))


def test_the_aws_cli_is_started_only_to_renew_a_login(login: None, tmp_path: Path) -> None:
    """Each start takes seconds, which would count as the ensemble's time to heal."""
    log_in(tmp_path, "ending", minutes=3)
    with from_login():
        credentials = boto3.Session().get_credentials()
        log_in(tmp_path, "renewed", minutes=14)
        assert {credentials.get_frozen_credentials().access_key for _ in range(3)} == {"renewed"}
        assert boto3.Session().get_credentials().access_key == "renewed"
        folder = Path(os.environ["AWS_CONFIG_FILE"]).parent
        assert (tmp_path / "starts").read_text() == "\n" * 2
        assert folder.stat().st_mode & 0o077 == 0
    assert not folder.exists()


def test_a_login_that_has_ended_is_reported_in_the_words_of_the_aws_cli(login: None, tmp_path: Path) -> None:
    write_program(tmp_path / "aws", "echo 'Your session has expired' >&2; exit 255")
    with from_login(), pytest.raises(CredentialRetrievalError, match="Your session has expired"):
        boto3.Session().get_credentials()
