"""The policies for the build and the apply reach nothing that belongs to others. test_pipeline.py shows that they are enough."""

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.exceptions import ClientError

from tests.lab import deploying
from tests.lab.iam import ACCOUNT
from tests.lab.region import REGION, Region

LONGEST = 6144  # characters of a managed policy, without white space
OWN_TAGS = [{"Key": "zkboot:cluster", "Value": "orders"}, {"Key": "Name", "Value": "zkboot image builder"}]
Clients = Callable[[str], Any]


@pytest.fixture(scope="module")
def region() -> Iterator[Region]:
    with Region() as region:
        yield region


def signed_in(region: Region, policies: tuple[Path, ...]) -> Clients:
    key = {name.lower(): value for name, value in deploying.create_deployer(region.client("iam"), *policies).items()}
    return lambda service: boto3.client(service, REGION, endpoint_url=region.endpoint, **key)


def refused(call: Callable[..., Any], **arguments: Any) -> bool:
    try:
        call(**arguments)
    except ClientError as error:
        return "is not authorized" in str(error)
    return False


@pytest.mark.parametrize("path", [*deploying.BUILD_POLICIES, *deploying.NEW_VPC_POLICIES], ids=lambda path: path.name)
def test_each_file_fits_into_a_managed_policy(path: Path) -> None:
    assert len(re.sub(r"\s", "", path.read_text())) <= LONGEST


@pytest.mark.parametrize(
    "subject",
    ["account_attributes", "addresses", "availability_zones", "internet_gateways", "security_groups", "subnets", "vpcs"],
)
def test_an_apply_may_describe_what_aws_lists_for_creating_a_load_balancer(region: Region, subject: str) -> None:
    """Elastic Load Balancing makes these calls in its caller's name, which the emulator does not do."""
    assert not refused(getattr(signed_in(region, deploying.APPLY_POLICIES)("ec2"), f"describe_{subject}"))


@pytest.mark.parametrize("policies", [deploying.BUILD_POLICIES, deploying.APPLY_POLICIES], ids=["build", "apply"])
def test_in_ec2_only_the_own_tag_allows_a_change(region: Region, policies: tuple[Path, ...]) -> None:
    admin, ec2 = region.client("ec2"), signed_in(region, policies)("ec2")
    group = admin.create_security_group(GroupName="payments", Description="not zkboot's")["GroupId"]
    assert refused(ec2.delete_security_group, GroupId=group)
    assert refused(ec2.create_tags, Resources=[group], Tags=OWN_TAGS), "it cannot be made one's own"
    admin.create_tags(Resources=[group], Tags=OWN_TAGS)
    ec2.delete_security_group(GroupId=group)


@pytest.mark.parametrize("policies", [deploying.BUILD_POLICIES, deploying.APPLY_POLICIES], ids=["build", "apply"])
def test_other_names_and_the_ensembles_secrets_are_out_of_reach(region: Region, policies: tuple[Path, ...]) -> None:
    client = signed_in(region, policies)
    iam, ssm, s3 = client("iam"), client("ssm"), client("s3")
    topic = f"arn:aws:sns:{REGION}:{ACCOUNT}:payments"
    assert refused(iam.create_role, RoleName="payments", AssumeRolePolicyDocument=json.dumps({}))
    assert refused(iam.add_role_to_instance_profile, InstanceProfileName="zkboot-orders", RoleName="administrator")
    assert refused(s3.delete_bucket, Bucket="payments")
    assert refused(s3.get_object, Bucket="zkboot-orders", Key="backups/orders/one")
    assert refused(ssm.get_parameter, Name="/zkboot/orders/super")
    assert refused(ssm.delete_document, Name="payments")
    assert refused(client("logs").delete_log_group, logGroupName="/payments")
    assert refused(client("sns").delete_topic, TopicArn=topic)
