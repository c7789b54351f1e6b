"""What is looked at before anything is made: credentials, region, rights and quotas. Each problem has its own sentence."""

import os
import shutil
from collections.abc import Iterator
from typing import Any, NamedTuple

import boto3
from botocore.exceptions import BotoCoreError, ClientError, EndpointConnectionError, NoCredentialsError, NoRegionError

from tests.tools.aws_check import credentials
from tests.tools.aws_check.errors import CheckError
from tests.tools.aws_check.estimate import duration, instances
from tests.tools.aws_check.stories import Story

STANDARD_VCPUS = ("ec2", "L-1216C47A")
VPCS = ("vpc", "L-F678F1CE")
STANDARD = "acdhimrtz"  # the first letters of the instance types that share this quota
ACTIONS = (
    *("ec2:RunInstances", "ec2:CreateVpc", "ec2:CreateInternetGateway", "ec2:CreateLaunchTemplate", "ec2:TerminateInstances"),
    *("ec2:RebootInstances", "ec2:StopInstances", "ec2:StartInstances", "ec2:DeregisterImage", "ec2:DeleteSnapshot"),
    *("ec2:ModifyNetworkInterfaceAttribute", "ec2:DescribeVolumes"),
    *("autoscaling:CreateAutoScalingGroup", "autoscaling:StartInstanceRefresh"),
    *("iam:CreateRole", "iam:PutRolePolicy", "iam:CreateInstanceProfile", "iam:PassRole"),
    *("s3:CreateBucket", "s3:DeleteBucket", "s3:PutBucketVersioning", "logs:CreateLogGroup", "logs:DeleteLogGroup"),
    *("ssm:SendCommand", "ssm:GetCommandInvocation", "ssm:DeleteParameters", "ssm:CreateDocument"),
    *("route53:CreateHostedZone", "route53:DeleteHostedZone", "route53:ListHostedZones"),
    *("elasticloadbalancing:DescribeLoadBalancers", "elasticloadbalancing:DescribeTargetGroups"),
)
NO_CREDENTIALS = "There are no AWS credentials here: run `aws login` or `aws sso login`, or set AWS_PROFILE. Nothing was made."
EXPIRED = "Your AWS credentials have expired: log in again (`aws login`, `aws sso login`). Nothing was made."
SPARE_MINUTES = 10  # the credentials must outlast the estimate by so much
NO_REGION = "No AWS region is chosen: set AWS_REGION, for example AWS_REGION=eu-central-1. Nothing was made."


class Account(NamedTuple):
    number: str
    arn: str  # of the caller
    region: str

    def place(self) -> dict[str, str]:
        """Return what tells this region of this account from all others, also from emulated ones."""
        return {"account": self.number, "region": self.region, "endpoint": os.environ.get("AWS_ENDPOINT_URL", "")}


class Room(NamedTuple):
    """What the quotas still allow. None is unknown."""

    vcpus: float | None
    vpcs: float | None


def tools(build: bool) -> None:
    """Raises CheckError if Terraform is missing, or Packer, which builds the image."""
    missing = [tool for tool in ("terraform", *(["packer"] if build else [])) if not shutil.which(tool)]
    if missing:
        raise CheckError(f"The check needs {' and '.join(missing)}: install it, and run this again. Nothing was made.")


def account() -> Account:
    """Return who asks, and where. Raises CheckError."""
    region = os.environ.get("AWS_REGION") or boto3.Session().region_name
    if not region:
        raise CheckError(NO_REGION)
    os.environ["AWS_DEFAULT_REGION"] = region  # boto3 does not know AWS_REGION, which the AWS CLI and Terraform prefer
    session = boto3.Session()
    try:
        told = session.client("sts").get_caller_identity()
        session.client("ec2").describe_availability_zones()
    except NoCredentialsError:
        raise CheckError(NO_CREDENTIALS) from None
    except RuntimeError:  # botocore has no class for an AWS_CREDENTIAL_EXPIRATION that is over
        raise CheckError(EXPIRED) from None
    except (EndpointConnectionError, NoRegionError, ValueError):
        raise CheckError(
            f"AWS does not answer in the region {region}: correct AWS_REGION, or check that this machine is online. "
            "Nothing was made."
        ) from None
    except ClientError as error:
        raise CheckError(refusal(error, region)) from None
    except BotoCoreError as error:
        raise CheckError(f"AWS could not be asked: {error}. Nothing was made.") from None
    return Account(told["Account"], told["Arn"], region)


def refusal(error: ClientError, region: str) -> str:
    """Say what to do if AWS refuses even the first questions."""
    code = error.response["Error"]["Code"]
    if credentials.expired(error):
        return EXPIRED
    if code in ("InvalidClientTokenId", "SignatureDoesNotMatch", "UnrecognizedClientException"):
        return f"AWS does not accept your credentials ({code}): correct them, or AWS_PROFILE. Nothing was made."
    if code in ("AuthFailure", "OptInRequired"):
        return f"Your account cannot use the region {region} ({code}): enable it, or choose another AWS_REGION. Nothing was made."
    if "service control policy" in str(error):
        return (
            f"A service control policy forbids EC2 in {region}. Many accounts may use only some regions, and those of AWS's new "
            "sign-up only one: set AWS_REGION to the region that the console shows. Nothing was made."
        )
    return f"AWS refuses the first question ({code}: {error.response['Error'].get('Message', '')}). Nothing was made."


def denied(who: Account) -> list[str] | None:
    """Return the actions that the caller's policies deny, or None if AWS cannot tell.

    IAM's simulator denies everything under a service control policy with a condition, such as one that limits the regions.
    It also denies what depends on facts that it was not given, such as MFA or tags. Neither proves that the real call fails.
    """
    iam = boto3.client("iam")
    region = {"ContextKeyName": "aws:RequestedRegion", "ContextKeyType": "string", "ContextKeyValues": [who.region]}
    worldwide = [action for action in ACTIONS if action.startswith(("iam:", "route53:"))]
    try:
        arn = iam.get_role(RoleName=who.arn.split("/")[1])["Role"]["Arn"] if ":assumed-role/" in who.arn else who.arn
        simulate = iam.get_paginator("simulate_principal_policy").paginate
        # The calls of IAM and Route 53 go to another region.
        pages = [
            *simulate(PolicySourceArn=arn, ActionNames=[one for one in ACTIONS if one not in worldwide], ContextEntries=[region]),
            *simulate(PolicySourceArn=arn, ActionNames=worldwide),
        ]
    except (BotoCoreError, ClientError):
        return None
    refused = [result for page in pages for result in page["EvaluationResults"] if result["EvalDecision"] != "allowed"]
    certain = [
        result["EvalActionName"]
        for result in refused
        if result.get("OrganizationsDecisionDetail", {}).get("AllowedByOrganizations", True)
        and not result.get("MissingContextValues")
    ]
    return None if refused and not certain else certain


def time_enough(lasting: float | None, stories: list[Story], build: bool) -> None:
    """Raises CheckError if credentials that last so many minutes could expire before everything is removed again."""

    def needed(chosen: list[Story]) -> int:
        return duration((story.minutes for story in chosen), build) + SPARE_MINUTES

    if lasting is None or needed(stories) <= lasting:
        return
    fewer = list(stories)
    while fewer and (needed(fewer) > lasting or fewer[-1].name == "grow"):  # grow needs shrink
        fewer.pop()
    lines = [
        f"The check needs up to {needed(stories)} minutes. Your temporary credentials may expire within {lasting:.0f} minutes, "
        "and the check could then not remove what it made. Choose one:",
        "  Use a profile that renews its credentials: `aws login` or `aws sso login`, and AWS_PROFILE.",
        *([f"  Play fewer stories: ONLY={','.join(story.name for story in fewer)}"] if fewer else []),
        f"  If your credentials last longer, say until when: {credentials.EXPIRATION}=YYYY-MM-DDThh:mm:ssZ",
        "Nothing was made.",
    ]
    raise CheckError("\n".join(lines))


def room() -> Room:
    """Ask for the quotas, and for what is in use."""
    ec2 = boto3.client("ec2")
    running = [{"Name": "instance-state-name", "Values": ["pending", "running"]}]
    pages = ec2.get_paginator("describe_instances").paginate(Filters=running)
    used = sum(vcpus(found) for page in pages for part in page["Reservations"] for found in part["Instances"])
    return Room(left(STANDARD_VCPUS, used), left(VPCS, len(ec2.describe_vpcs()["Vpcs"])))


def vcpus(instance: dict[str, Any]) -> int:
    options = instance.get("CpuOptions", {})
    return options.get("CoreCount", 0) * options.get("ThreadsPerCore", 1) if instance["InstanceType"][0] in STANDARD else 0


def left(quota: tuple[str, str], used: float) -> float | None:
    try:
        told = boto3.client("service-quotas").get_service_quota(ServiceCode=quota[0], QuotaCode=quota[1])
    except (BotoCoreError, ClientError):
        return None
    return float(told["Quota"]["Value"]) - used


def vcpus_of(instance_type: str) -> int:
    """Return the vCPUs of one instance, or those of the usual types if EC2 does not tell."""
    try:
        (told,) = boto3.client("ec2").describe_instance_types(InstanceTypes=[instance_type])["InstanceTypes"]
    except (BotoCoreError, ClientError):
        return 2
    return int(told["VCpuInfo"]["DefaultVCpus"])


def problems(who: Account, missing: list[str] | None, free: Room, stories: list[Story], each: int) -> Iterator[str]:
    """Yield a sentence for each reason why the check would fail later. `each` instance has so many vCPUs."""
    if missing:
        yield f"{who.arn} may not do this: {', '.join(missing)}. Use credentials of an administrator, or allow these actions."
    if free.vcpus is not None and free.vcpus < (needed := each * instances(stories)):
        fitting = ",".join(story.name for story in stories if each * instances([story]) <= free.vcpus)
        service, code = STANDARD_VCPUS
        yield (
            f"The check needs {needed} vCPUs, and the quota of this account leaves {free.vcpus:g} in {who.region}. "
            + (f"These stories fit: ONLY={fitting}. Or raise" if fitting else "Raise")
            + f' the quota "Running On-Demand Standard instances" by {needed - free.vcpus:g} or more:\n'
            f"  aws service-quotas request-service-quota-increase --region {who.region} --service-code {service} "
            f"--quota-code {code} --desired-value NEW-QUOTA"
        )
    if free.vpcs is not None and free.vpcs < 1:
        yield (
            f"The check needs a VPC of its own, and your account may have no more in {who.region}: delete one, raise the quota"
            ' "VPCs per Region", or choose another AWS_REGION.'
        )
