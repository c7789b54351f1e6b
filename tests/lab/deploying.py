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

from tests.lab.iam import ACCOUNT, ADMIN_KEY, PARTITION, Call

TERRAFORM = Path(__file__).resolve().parents[2] / "terraform"
BUILD = (TERRAFORM / "policies/build.json",)
APPLY = (TERRAFORM / "policies/apply.json", TERRAFORM / "policies/apply-network.json")
NEW_VPC = (*APPLY, TERRAFORM / "examples/new-vpc/policy.json")

Fields = Mapping[str, Any]


def user(iam: Any, *policies: Path) -> dict[str, str]:
    """Create a user with only these policies, through this client of IAM. Return the environment with the user's key."""
    name = f"deployer-{uuid.uuid4().hex[:8]}"
    iam.create_user(UserName=name)
    for number, path in enumerate(policies):
        made = iam.create_policy(PolicyName=f"{name}-{number}", PolicyDocument=path.read_text())
        iam.attach_user_policy(UserName=name, PolicyArn=made["Policy"]["Arn"])
    key = iam.create_access_key(UserName=name)["AccessKey"]
    return {"AWS_ACCESS_KEY_ID": key["AccessKeyId"], "AWS_SECRET_ACCESS_KEY": key["SecretAccessKey"]}


def checks(call: Call, environ: Mapping[str, Any], body: bytes) -> list[Call]:
    """Return all that IAM must allow for this request."""
    if call.key == ADMIN_KEY:
        return [call]
    service, _, action = call.action.partition(":")
    if call.action == "sts:GetCallerIdentity":  # it needs no permission
        return []
    if call.action == "s3:Unknown":
        return [_of_bucket(call, environ)]
    if call.action == "route53:Unknown":
        return [_of_zone(call, environ)]
    if service not in RESOURCES and service != "ec2":
        return [call]
    fields = json.loads(body or b"{}") if call.protocol == "json" else dict(parse_qsl(body.decode()))
    if service == "ec2":
        return [call] if action.startswith("Describe") else list(_in_ec2(call, action, fields))
    if names := RESOURCES[service](action, fields):
        place = f"arn:{PARTITION}:{service}:{'' if service == 'iam' or 'Dashboard' in action else call.region}:{ACCOUNT}:"
        call = call._replace(resources=tuple(name if name.startswith("arn:") else place + name for name in names))
    return [call, *_beside(call, service, action, fields)]


# --- resources by name

TAGGING = {
    "iam:CreateRole": "TagRole",
    "iam:CreateInstanceProfile": "TagInstanceProfile",
    "logs:CreateLogGroup": "TagResource",
    "ssm:PutParameter": "AddTagsToResource",
    "ssm:CreateDocument": "AddTagsToResource",
    "sns:CreateTopic": "TagResource",
    "cloudwatch:PutMetricAlarm": "TagResource",
    **{f"elasticloadbalancing:Create{kind}": "AddTags" for kind in ("LoadBalancer", "TargetGroup", "Listener")},
}


def _beside(call: Call, service: str, action: str, fields: Fields) -> Iterator[Call]:
    if call.action in TAGGING and any(name.lower().startswith("tags") for name in fields):
        yield call._replace(action=f"{service}:{TAGGING[call.action]}")
    if action == "AddRoleToInstanceProfile":
        role = f"arn:{PARTITION}:iam::{ACCOUNT}:{_with_path('role', fields['RoleName'], fields)}"
        yield call._replace(action="iam:PassRole", resources=(role,), context={"iam:PassedToService": "ec2.amazonaws.com"})
    if action == "CreateAutoScalingGroup":  # Auto Scaling tries the launch template with the caller's permissions
        yield call._replace(action="ec2:RunInstances", resources=("*",))
        yield call._replace(action="ec2:CreateTags", resources=("*",), context={"ec2:CreateAction": "RunInstances"})


def _values(fields: Fields, pattern: str) -> list[str]:
    return [value for name, value in fields.items() if re.fullmatch(pattern, name)]


def _with_path(kind: str, name: str, fields: Fields) -> str:
    backend = iam_backends[ACCOUNT][PARTITION]
    known = backend.roles if kind == "role" else backend.instance_profiles
    path = next((one.path for one in list(known.values()) if one.name == name), fields.get("Path", "/"))
    return f"{kind}{path}{name}"


def _of_iam(action: str, fields: Fields) -> list[str]:
    if "InstanceProfileName" in fields:
        return [_with_path("instance-profile", fields["InstanceProfileName"], fields)]
    return [_with_path("role", name, fields) for name in _values(fields, "RoleName")]


def _of_ssm(action: str, fields: Fields) -> list[str]:
    if "ResourceId" in fields:
        return [f"{fields['ResourceType'].lower()}/{fields['ResourceId'].lstrip('/')}"]
    return [f"document/{name}" for name in _values(fields, "Name") if "Document" in action]


def _of_logs(action: str, fields: Fields) -> list[str]:
    return _values(fields, "resourceArn")


def _of_cloudwatch(action: str, fields: Fields) -> list[str]:
    alarms, dashboards = (_values(fields, rf"{kind}Name(s\.member\.\d+)?") for kind in ("Alarm", "Dashboard"))
    return [*(f"alarm:{name}" for name in alarms), *(f"dashboard/{name}" for name in dashboards), *_values(fields, "ResourceARN")]


def _of_autoscaling(action: str, fields: Fields) -> list[str]:
    names = _values(fields, "AutoScalingGroupName" if action == "CreateAutoScalingGroup" else r"Tags\.member\.\d+\.ResourceId")
    return [f"autoScalingGroup:new:autoScalingGroupName/{name}" for name in names]


def _of_load_balancing(action: str, fields: Fields) -> list[str]:
    if action in ("CreateLoadBalancer", "CreateTargetGroup"):
        return [f"{'targetgroup' if 'Target' in action else 'loadbalancer/net'}/{fields['Name']}/new"]
    return [] if action.startswith("Describe") else _values(fields, r"\w+Arn(s\.member\.\d+)?")


RESOURCES: Mapping[str, Callable[[str, Fields], list[str]]] = {
    "iam": _of_iam,
    "ssm": _of_ssm,
    "logs": _of_logs,
    "cloudwatch": _of_cloudwatch,
    "autoscaling": _of_autoscaling,
    "elasticloadbalancing": _of_load_balancing,
    "sns": lambda action, fields: _values(fields, r"Name|(Topic|Subscription|Resource)Arn"),
}


# --- EC2, whose resources are told apart by their tags

KINDS = {
    "ami": "image",
    "i": "instance",
    "lt": "launch-template",
    "rtb": "route-table",
    "sg": "security-group",
    "sgr": "security-group-rule",
    "snap": "snapshot",
    "subnet": "subnet",
    "vpce": "vpc-endpoint",
}


def _in_ec2(call: Call, action: str, fields: Fields) -> Iterator[Call]:
    backend, place = ec2_backends[ACCOUNT][call.region], f"arn:{PARTITION}:ec2:{call.region}:{ACCOUNT}:"
    ids = _values(fields, r"\w+Id(\.\d+)?")
    named = {f"{KINDS.get(one.partition('-')[0], 'other')}/{one}": backend.tags.get(one, {}) for one in ids}
    if action.endswith("KeyPair"):
        key = next((name for name, key in list(backend.key_pairs.items()) if key.id in ids), fields.get("KeyName"))
        named = {f"key-pair/{key}": {}}
    created = [f"{kind}/*" for kind in _values(fields, r"TagSpecification\.\d+\.ResourceType")]
    if not action.endswith("KeyPair"):
        named |= {name: {} for name in created}
    for name, tags in (named or {"other/*": {}}).items():
        yield call._replace(resources=(place + name,), context={f"aws:ResourceTag/{key}": tags[key] for key in list(tags)})
    for name in created:
        yield call._replace(action="ec2:CreateTags", resources=(place + name,), context={"ec2:CreateAction": action})


# --- S3 and Route 53, whose actions follow from method and path

OF_BUCKET = {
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
OF_ZONE = {
    r"POST hostedzone": "CreateHostedZone",
    r"GET hostedzone": "ListHostedZones",
    r"GET hostedzone/\w+": "GetHostedZone",
    r"POST hostedzone/\w+": "UpdateHostedZoneComment",
    r"DELETE hostedzone/\w+": "DeleteHostedZone",
    r"GET hostedzone/\w+/dnssec": "GetDNSSEC",
    r"GET change/\w+": "GetChange",
    r"GET tags/.*": "ListTagsForResource",
    r"POST tags/.*": "ChangeTagsForResource",
}


def _of_bucket(call: Call, environ: Mapping[str, Any]) -> Call:
    verb, query = environ["REQUEST_METHOD"].title(), environ.get("QUERY_STRING", "")
    part = query.partition("=")[0]
    if "/" in call.resources[0]:  # an object
        return call
    if not query and verb in ("Put", "Delete"):
        return call._replace(action="s3:CreateBucket" if verb == "Put" else "s3:DeleteBucket")
    if verb == "Delete" and part != "policy":  # the permission to write a configuration also lets one remove it
        verb = "Put"
    return call._replace(action=f"s3:{verb}{OF_BUCKET[part]}") if part in OF_BUCKET else call


def _of_zone(call: Call, environ: Mapping[str, Any]) -> Call:
    request = f"{environ['REQUEST_METHOD']} {environ['PATH_INFO'].strip('/').partition('/')[2]}"
    action = next((action for pattern, action in OF_ZONE.items() if re.fullmatch(pattern, request)), "Unknown")
    return call._replace(action=f"route53:{action}")
