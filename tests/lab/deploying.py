"""IAM for those who build the image and apply the stack: users with the shipped policies, and what IAM checks in their calls.

tests.lab.iam names the resources of a node's calls. This module names those of Packer's and Terraform's calls, by the Service
Authorization Reference. It also knows the permissions that a call needs beside its own, such as that to tag what it creates.
"""

import json
import re
import uuid
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl

from moto.ec2.models import ec2_backends
from moto.iam.models import iam_backends

from tests.lab.iam import ACCOUNT, ADMIN_KEY, PARTITION, ApiCall

TERRAFORM_DIR = Path(__file__).resolve().parents[2] / "terraform"
BUILD_POLICIES = (TERRAFORM_DIR / "policies/build.json",)
APPLY_POLICIES = (TERRAFORM_DIR / "policies/apply.json", TERRAFORM_DIR / "policies/apply-network.json")
NEW_VPC_POLICIES = (*APPLY_POLICIES, TERRAFORM_DIR / "examples/new-vpc/policy.json")

Fields = Mapping[str, Any]


def create_deployer(iam: Any, *policies: Path) -> dict[str, str]:
    """Create a user with only these policies, through this client of IAM. Return the environment with the user's key."""
    name = f"deployer-{uuid.uuid4().hex[:8]}"
    iam.create_user(UserName=name)
    for number, path in enumerate(policies):
        created = iam.create_policy(PolicyName=f"{name}-{number}", PolicyDocument=path.read_text())
        iam.attach_user_policy(UserName=name, PolicyArn=created["Policy"]["Arn"])
    key = iam.create_access_key(UserName=name)["AccessKey"]
    return {"AWS_ACCESS_KEY_ID": key["AccessKeyId"], "AWS_SECRET_ACCESS_KEY": key["SecretAccessKey"]}


def required_permissions(call: ApiCall, environ: Mapping[str, Any], body: bytes) -> list[ApiCall]:
    """Return all that IAM must allow for this request."""
    if call.key == ADMIN_KEY:
        return [call]
    service, _, action = call.action.partition(":")
    if call.action == "sts:GetCallerIdentity":  # it needs no permission
        return []
    if call.action == "s3:Unknown":
        return [_resolve_bucket_action(call, environ)]
    if call.action == "route53:Unknown":
        return [_resolve_hosted_zone_action(call, environ)]
    if service not in RESOURCE_RESOLVERS and service != "ec2":
        return [call]
    fields = json.loads(body or b"{}") if call.protocol == "json" else dict(parse_qsl(body.decode()))
    if service == "ec2":
        return [call] if action.startswith("Describe") else list(_ec2_permissions(call, action, fields))
    if names := RESOURCE_RESOLVERS[service](action, fields):
        arn_prefix = f"arn:{PARTITION}:{service}:{'' if service == 'iam' or 'Dashboard' in action else call.region}:{ACCOUNT}:"
        call = call._replace(resources=tuple(name if name.startswith("arn:") else arn_prefix + name for name in names))
    return [call, *_dependent_permissions(call, service, action, fields)]


# --- resources by name

TAGGING_ACTIONS = {
    "iam:CreateRole": "TagRole",
    "iam:CreateInstanceProfile": "TagInstanceProfile",
    "logs:CreateLogGroup": "TagResource",
    "ssm:PutParameter": "AddTagsToResource",
    "ssm:CreateDocument": "AddTagsToResource",
    "sns:CreateTopic": "TagResource",
    "cloudwatch:PutMetricAlarm": "TagResource",
    **{f"elasticloadbalancing:Create{kind}": "AddTags" for kind in ("LoadBalancer", "TargetGroup", "Listener")},
}


def _dependent_permissions(call: ApiCall, service: str, action: str, fields: Fields) -> Iterator[ApiCall]:
    if call.action in TAGGING_ACTIONS and any(name.lower().startswith("tags") for name in fields):
        yield call._replace(action=f"{service}:{TAGGING_ACTIONS[call.action]}")
    if action == "AddRoleToInstanceProfile":
        role = f"arn:{PARTITION}:iam::{ACCOUNT}:{_iam_name_with_path('role', fields['RoleName'], fields)}"
        yield call._replace(action="iam:PassRole", resources=(role,), context={"iam:PassedToService": "ec2.amazonaws.com"})
    if action == "CreateAutoScalingGroup":  # Auto Scaling tries the launch template with the caller's permissions
        yield call._replace(action="ec2:RunInstances", resources=("*",))
        yield call._replace(action="ec2:CreateTags", resources=("*",), context={"ec2:CreateAction": "RunInstances"})


def _matching_values(fields: Fields, pattern: str) -> list[str]:
    return [value for name, value in fields.items() if re.fullmatch(pattern, name)]


def _iam_name_with_path(kind: str, name: str, fields: Fields) -> str:
    backend = iam_backends[ACCOUNT][PARTITION]
    known = backend.roles if kind == "role" else backend.instance_profiles
    path = next((one.path for one in list(known.values()) if one.name == name), fields.get("Path", "/"))
    return f"{kind}{path}{name}"


def _iam_resources(action: str, fields: Fields) -> list[str]:
    if "InstanceProfileName" in fields:
        return [_iam_name_with_path("instance-profile", fields["InstanceProfileName"], fields)]
    return [_iam_name_with_path("role", name, fields) for name in _matching_values(fields, "RoleName")]


def _ssm_resources(action: str, fields: Fields) -> list[str]:
    if "ResourceId" in fields:
        return [f"{fields['ResourceType'].lower()}/{fields['ResourceId'].lstrip('/')}"]
    return [f"document/{name}" for name in _matching_values(fields, "Name") if "Document" in action]


def _logs_resources(action: str, fields: Fields) -> list[str]:
    return _matching_values(fields, "resourceArn")


def _cloudwatch_resources(action: str, fields: Fields) -> list[str]:
    alarms, dashboards = (_matching_values(fields, rf"{kind}Name(s\.member\.\d+)?") for kind in ("Alarm", "Dashboard"))
    return [
        *(f"alarm:{name}" for name in alarms),
        *(f"dashboard/{name}" for name in dashboards),
        *_matching_values(fields, "ResourceARN"),
    ]


def _autoscaling_resources(action: str, fields: Fields) -> list[str]:
    names = _matching_values(
        fields, "AutoScalingGroupName" if action == "CreateAutoScalingGroup" else r"Tags\.member\.\d+\.ResourceId"
    )
    return [f"autoScalingGroup:new:autoScalingGroupName/{name}" for name in names]


def _load_balancing_resources(action: str, fields: Fields) -> list[str]:
    if action in ("CreateLoadBalancer", "CreateTargetGroup"):
        return [f"{'targetgroup' if 'Target' in action else 'loadbalancer/net'}/{fields['Name']}/new"]
    return [] if action.startswith("Describe") else _matching_values(fields, r"\w+Arn(s\.member\.\d+)?")


RESOURCE_RESOLVERS: Mapping[str, Callable[[str, Fields], list[str]]] = {
    "iam": _iam_resources,
    "ssm": _ssm_resources,
    "logs": _logs_resources,
    "cloudwatch": _cloudwatch_resources,
    "autoscaling": _autoscaling_resources,
    "elasticloadbalancing": _load_balancing_resources,
    "sns": lambda action, fields: _matching_values(fields, r"Name|(Topic|Subscription|Resource)Arn"),
}


# --- EC2, whose resources are told apart by their tags

EC2_RESOURCE_TYPES = {
    "ami": "image",
    "i": "instance",
    "lt": "launch-template",
    "rtb": "route-table",
    "sg": "security-group",
    "sgr": "security-group-rule",
    "snap": "snapshot",
    "subnet": "subnet",
    "vol": "volume",
    "vpce": "vpc-endpoint",
}


def _ec2_permissions(call: ApiCall, action: str, fields: Fields) -> Iterator[ApiCall]:
    backend, arn_prefix = ec2_backends[ACCOUNT][call.region], f"arn:{PARTITION}:ec2:{call.region}:{ACCOUNT}:"
    ids = _matching_values(fields, r"\w+Id(\.\d+)?")
    named = {
        f"{EC2_RESOURCE_TYPES.get(resource_id.partition('-')[0], 'other')}/{resource_id}": backend.tags.get(resource_id, {})
        for resource_id in ids
    }
    if action.endswith("KeyPair"):
        key = next((name for name, key in list(backend.key_pairs.items()) if key.id in ids), fields.get("KeyName"))
        named = {f"key-pair/{key}": {}}
    created = [f"{kind}/*" for kind in _matching_values(fields, r"TagSpecification\.\d+\.ResourceType")]
    if not action.endswith("KeyPair"):
        named |= {name: {} for name in created}
    for name, tags in (named or {"other/*": {}}).items():
        yield call._replace(resources=(arn_prefix + name,), context={f"aws:ResourceTag/{key}": tags[key] for key in list(tags)})
    for name in created:
        yield call._replace(action="ec2:CreateTags", resources=(arn_prefix + name,), context={"ec2:CreateAction": action})


# --- S3 and Route 53, whose actions follow from method and path

BUCKET_SUBRESOURCES = {
    "accelerate": "AccelerateConfiguration",
    "cors": "BucketCORS",
    "encryption": "EncryptionConfiguration",
    "lifecycle": "LifecycleConfiguration",
    "object-lock": "BucketObjectLockConfiguration",
    "replication": "ReplicationConfiguration",
    "ownershipControls": "BucketOwnershipControls",
    "publicAccessBlock": "BucketPublicAccessBlock",
    "requestPayment": "BucketRequestPayment",
    **{part: f"Bucket{part.title()}" for part in ("acl", "logging", "policy", "tagging", "versioning", "website")},
}
HOSTED_ZONE_ACTIONS = {
    r"POST hostedzone": "CreateHostedZone",
    r"GET hostedzone": "ListHostedZones",
    r"POST hostedzone/\w+": "UpdateHostedZoneComment",
    r"DELETE hostedzone/\w+": "DeleteHostedZone",
    r"GET hostedzone/\w+/dnssec": "GetDNSSEC",
    r"GET change/\w+": "GetChange",
    r"GET tags/.*": "ListTagsForResource",
    r"POST tags/.*": "ChangeTagsForResource",
}


def _resolve_bucket_action(call: ApiCall, environ: Mapping[str, Any]) -> ApiCall:
    verb, query = environ["REQUEST_METHOD"].title(), environ.get("QUERY_STRING", "")
    part = query.partition("=")[0]
    if "/" in call.resources[0]:  # an object
        return call
    if not query and verb in ("Put", "Delete"):
        return call._replace(action="s3:CreateBucket" if verb == "Put" else "s3:DeleteBucket")
    if verb == "Delete" and part != "policy":  # the permission to write a configuration also lets one remove it
        verb = "Put"
    return call._replace(action=f"s3:{verb}{BUCKET_SUBRESOURCES[part]}") if part in BUCKET_SUBRESOURCES else call


def _resolve_hosted_zone_action(call: ApiCall, environ: Mapping[str, Any]) -> ApiCall:
    request = f"{environ['REQUEST_METHOD']} {environ['PATH_INFO'].strip('/').partition('/')[2]}"
    action = next((action for pattern, action in HOSTED_ZONE_ACTIONS.items() if re.fullmatch(pattern, request)), "Unknown")
    return call._replace(action=f"route53:{action}")
