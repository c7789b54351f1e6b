"""IAM in the lab: the API calls that a request makes, and whether the caller's policies allow them.

moto's own enforcement knows no resources (except S3's, every resource is `*`) and no conditions, so it would refuse a
least-privilege policy completely. This module evaluates the identity policies kept in moto's IAM by the rules of the IAM User
Guide, "Policy evaluation logic": an explicit Deny wins; otherwise an Allow counts; otherwise the call is denied.
A bucket's policy counts too. A caller of another account needs an Allow in both ("Cross-account policy evaluation logic").
It knows the services that a node uses. It refuses, with a clear error, an action that it cannot name and a condition that it does
not know. It checks access keys and session tokens, but no signatures.
"""

import fnmatch
import json
import re
from collections.abc import Iterable, Mapping
from typing import Any, NamedTuple
from urllib.parse import parse_qs, unquote

from moto.autoscaling.models import autoscaling_backends
from moto.ec2.models import ec2_backends
from moto.iam.access_control import CreateAccessKeyFailure, create_access_key
from moto.iam.models import Policy
from moto.s3.models import s3_backends

ACCOUNT = "123456789012"
PARTITION = "aws"
ADMIN_KEY = "AKIALABADMINISTRATOR"  # the region's own administrator, who may do everything
ADMIN_SECRET = "lab"
OTHER_ACCOUNT = "210987654321"  # it has only buckets
OTHER_ADMIN_KEY = "AKIALABOTHERACCOUNT0"

FOR_ALL_VALUES = "ForAllValues:"  # before a condition's operator: it must hold for each value of the key
NEGATED_OPERATORS = {"StringNotEquals": "StringEquals", "StringNotLike": "StringLike"}
INSTANCE_ACTIONS = ("RebootInstances", "StartInstances", "StopInstances", "TerminateInstances")
IAM_PREFIX = {"monitoring": "cloudwatch"}  # signing name -> the prefix of its actions, if they differ


class ApiCall(NamedTuple):
    """One API call as IAM sees it."""

    key: str  # the caller's access key id
    token: str
    region: str
    action: str  # s3:GetObject
    resources: tuple[str, ...]
    context: Mapping[str, str]  # condition keys
    protocol: str  # s3, ec2, query or json: the format of errors
    instances: tuple[str, ...] = ()  # the ids that a call to EC2 names


def parse_call(environ: Mapping[str, Any], body: bytes) -> ApiCall:
    """Read the call from a request. Raises ValueError if the request has no signature of version 4."""
    instances: tuple[str, ...] = ()
    key, _, region, service, _ = environ.get("HTTP_AUTHORIZATION", "").partition("Credential=")[2].split(",")[0].split("/")
    query = {name: values[0] for name, values in parse_qs(environ.get("QUERY_STRING", ""), keep_blank_values=True).items()}
    if service == "route53":
        action, resources, context = _parse_route53_call(environ, body)
        protocol = "query"
    elif service == "s3":
        action, resources, context = _parse_s3_call(environ, query)
        context |= {key: environ[header] for header, key in S3_HEADER_CONDITION_KEYS.items() if header in environ}
        if environ["REQUEST_METHOD"] == "POST" and "delete" in query:  # S3 checks the right to delete each object
            keys = re.findall(r"<Key>([^<]*)</Key>", body.decode())
            action = "DeleteObjectVersion" if b"<VersionId>" in body else "DeleteObject"
            resources = tuple(f"{resources[0]}/{key}" for key in keys)
        if action == "PutObject" and any(name.startswith("HTTP_X_AMZ_OBJECT_LOCK_") for name in environ):
            action = "PutObjectRetention"
        protocol = "s3"
    elif target := environ.get("HTTP_X_AMZ_TARGET"):
        action, protocol = target.rpartition(".")[2], "json"
        resources, context = _resources_and_context(service, action, region, json.loads(body or b"{}"))
    else:
        form = {name: values[0] for name, values in parse_qs(body.decode(), keep_blank_values=True).items()} or query
        action, protocol = form.get("Action", "Unknown"), "ec2" if service == "ec2" else "query"
        resources, context = _resources_and_context(service, action, region, form)
        instances = tuple(value for name, value in form.items() if name.startswith("InstanceId."))
    name = f"{IAM_PREFIX.get(service, service)}:{action}"
    return ApiCall(key, environ.get("HTTP_X_AMZ_SECURITY_TOKEN", ""), region, name, resources, context, protocol, instances)


def _parse_s3_call(environ: Mapping[str, Any], query: Mapping[str, str]) -> tuple[str, tuple[str, ...], dict[str, str]]:
    bucket, _, key = unquote(environ["PATH_INFO"]).lstrip("/").partition("/")
    arn = f"arn:{PARTITION}:s3:::{bucket}"
    method = environ["REQUEST_METHOD"]
    if key:
        actions = {"GET": "GetObject", "HEAD": "GetObject", "PUT": "PutObject", "POST": "PutObject", "DELETE": "DeleteObject"}
        action = actions.get(method, "Unknown")
        if "versionId" in query and method != "PUT":
            action += "Version"
        if method == "DELETE" and "uploadId" in query:
            action = "AbortMultipartUpload"
        if any(
            name in query for name in ("acl", "tagging", "retention", "legal-hold", "attributes", "select", "restore", "torrent")
        ):
            action = "Unknown"
        return action, (f"{arn}/{key}",), {}
    if method in ("GET", "HEAD") and not query.keys() - LIST_PARAMETERS:
        return "ListBucket", (arn,), {"s3:prefix": query["prefix"]} if "prefix" in query else {}
    if method == "GET" and "versions" in query:
        return "ListBucketVersions", (arn,), {"s3:prefix": query["prefix"]} if "prefix" in query else {}
    if method == "GET" and "uploads" in query:
        return "ListBucketMultipartUploads", (arn,), {}  # S3 has no condition key for the prefix of this call
    return "Unknown", (arn,), {}


S3_HEADER_CONDITION_KEYS = {"HTTP_X_AMZ_SERVER_SIDE_ENCRYPTION": "s3:x-amz-server-side-encryption"}
LIST_PARAMETERS = {
    "list-type",
    "prefix",
    "delimiter",
    "max-keys",
    "continuation-token",
    "start-after",
    "encoding-type",
    "marker",
    "fetch-owner",
}


def _parse_route53_call(environ: Mapping[str, Any], body: bytes) -> tuple[str, tuple[str, ...], dict[str, str]]:
    """Return the action, the resources and the condition keys of a call that reads a hosted zone, or changes its records.

    The values of a multivalued condition key are joined with commas.
    """
    zone = re.fullmatch(r"/[\d-]+/hostedzone/(\w+)(/rrset)?/?", environ["PATH_INFO"])
    if zone is None or not (zone[2] or environ["REQUEST_METHOD"] == "GET"):
        return "Unknown", ("*",), {}
    arn = f"arn:{PARTITION}:route53:::hostedzone/{zone[1]}"
    if environ["REQUEST_METHOD"] == "GET":
        return "ListResourceRecordSets" if zone[2] else "GetHostedZone", (arn,), {}
    text = body.decode()
    patterns = {"NormalizedRecordNames": r"<Name>(.*?)\.?</Name>", "RecordTypes": r"<Type>(.*?)</Type>"}
    context = {f"route53:ChangeResourceRecordSets{key}": ",".join(re.findall(form, text)) for key, form in patterns.items()}
    return "ChangeResourceRecordSets", (arn,), context


def _resources_and_context(
    service: str, action: str, region: str, fields: Mapping[str, Any]
) -> tuple[tuple[str, ...], dict[str, str]]:
    here = f"{region}:{ACCOUNT}"
    if (service, action) == ("ssm", "SendCommand"):  # conditions see the tags of the first instance
        ids = fields.get("InstanceIds", [])
        tags = ec2_backends[ACCOUNT][region].tags.get(ids[0], {}) if ids else {}
        document = f"arn:{PARTITION}:ssm:{here}:document/{fields['DocumentName']}"
        instances = (f"arn:{PARTITION}:ec2:{here}:instance/{instance_id}" for instance_id in ids)
        return (document, *instances), {f"ssm:resourceTag/{key}": value for key, value in tags.items()}
    if service == "ssm":
        names = [fields["Name"]] if "Name" in fields else fields.get("Names", [])
        context = {"ssm:Overwrite": str(fields["Overwrite"]).lower()} if "Overwrite" in fields else {}
        paths = (name.lstrip("/").partition(":")[0] for name in names)  # a version is no part of the ARN
        return tuple(f"arn:{PARTITION}:ssm:{here}:parameter/{path}" for path in paths) or ("*",), context
    if service == "logs" and "logGroupName" in fields:
        stream = fields.get("logStreamName", "")
        return (f"arn:{PARTITION}:logs:{here}:log-group:{fields['logGroupName']}:log-stream:{stream}",), {}
    if service == "monitoring":
        return ("*",), {"cloudwatch:namespace": fields["Namespace"]} if "Namespace" in fields else {}
    if service == "autoscaling" and "AutoScalingGroupName" in fields and not action.startswith("Describe"):
        group = autoscaling_backends[ACCOUNT][region].autoscaling_groups.get(fields["AutoScalingGroupName"])
        if group is None:
            return (f"arn:{PARTITION}:autoscaling:{here}:autoScalingGroup:none",), {}
        return (group.arn,), {f"aws:ResourceTag/{tag['Key']}": tag["Value"] for tag in group.tags}
    if service == "ec2" and action in INSTANCE_ACTIONS:
        instance_id = fields["InstanceId.1"]
        tags = ec2_backends[ACCOUNT][region].tags.get(instance_id, {})
        return (f"arn:{PARTITION}:ec2:{here}:instance/{instance_id}",), {f"aws:ResourceTag/{key}": tags[key] for key in tags}
    if service == "autoscaling" and "InstanceId" in fields:  # the resource is the instance's group
        for group in list(autoscaling_backends[ACCOUNT][region].autoscaling_groups.values()):
            if any(state.instance.id == fields["InstanceId"] for state in list(group.instance_states)):
                return (group.arn,), {f"aws:ResourceTag/{tag['Key']}": tag["Value"] for tag in group.tags}
    return ("*",), {}


class Refused(Exception):
    """The caller may not make this call. The message is AWS's own."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(message)
        self.code = code


class Caller(NamedTuple):
    """The caller of an API: the session's name (a machine's instance id), the ARN and the policies.

    An `admin` may do everything.
    """

    name: str
    arn: str
    policies: tuple[Any, ...]

    @property
    def account(self) -> str:
        return self.arn.split(":")[4]

    @property
    def principal(self) -> str:
        """The value of aws:PrincipalArn. For an assumed-role session, this is the role's ARN."""
        return re.sub(r":sts:(.*):assumed-role/([^/]+)/.*", r":iam:\1:role/\2", self.arn)


ADMIN = Caller(
    "admin", f"arn:{PARTITION}:iam::{ACCOUNT}:user/admin", ('{"Statement": {"Effect": "Allow", "Action": "*", "Resource": "*"}}',)
)


def authenticate(call: ApiCall) -> Caller:
    """Return the caller. Raises Refused if the lab never issued these credentials."""
    if call.key == ADMIN_KEY:
        return ADMIN
    if call.key == OTHER_ADMIN_KEY:
        return ADMIN._replace(arn=ADMIN.arn.replace(ACCOUNT, OTHER_ACCOUNT))
    try:
        key = create_access_key(ACCOUNT, PARTITION, call.key, {"X-Amz-Security-Token": call.token} if call.token else {})
    except CreateAccessKeyFailure:
        raise Refused("InvalidClientTokenId", "The security token included in the request is invalid.") from None
    return Caller(key.arn.rpartition("/")[2], key.arn, tuple(key.collect_policies()))


def authorize(call: ApiCall, caller: Caller) -> None:
    """Check the call. Raises Refused if the caller's policies do not allow it."""
    if not is_permitted(call, caller):
        message = f"User: {caller.arn} is not authorized to perform: {call.action} on resource: {' '.join(call.resources)}"
        raise Refused("AccessDenied", message)


def may_list_bucket(call: ApiCall, caller: Caller) -> bool:
    """Return whether S3 may tell this caller that an object does not exist (404) instead of 403.

    Such a request has no `s3:prefix`.
    """
    bucket = call.resources[0].partition("/")[0]
    return is_permitted(call._replace(action="s3:ListBucket", resources=(bucket,), context={}), caller)


def is_permitted(call: ApiCall, caller: Caller) -> bool:
    """Return whether the caller's policies allow the call, and the bucket's policy if it goes to a bucket."""
    if call.protocol != "s3":
        return policies_allow(call, caller.policies)
    owner, bucket_statements = _bucket_owner_and_statements(call.resources[0].partition(":::")[2].partition("/")[0], caller)
    known = {"s3:ResourceAccount": owner, "aws:PrincipalArn": caller.principal, "aws:PrincipalAccount": caller.account}
    call = call._replace(context={**call.context, **known, "aws:SecureTransport": "true"})  # plain HTTP stands for TLS here
    policy = json.dumps({"Statement": bucket_statements})
    if owner == caller.account:
        return policies_allow(call, (*caller.policies, policy)) and policies_allow(call, caller.policies)
    return policies_allow(call, caller.policies) and policies_allow(call, [policy])


def _bucket_owner_and_statements(name: str, caller: Caller) -> tuple[str, list[dict[str, Any]]]:
    """Return the bucket's owner, and the statements of its policy that name the caller."""
    for account in (ACCOUNT, OTHER_ACCOUNT):
        if (bucket := s3_backends[account][PARTITION].buckets.get(name)) is not None:
            statements = _as_list(json.loads(bucket.policy)["Statement"]) if bucket.policy else []
            return account, [statement for statement in statements if _principal_matches(statement.pop("Principal"), caller)]
    return caller.account, []


def _principal_matches(principal: Any, caller: Caller) -> bool:
    named = {"*"} if principal == "*" else set(_as_list(principal.get("AWS", [])))
    return bool(named & {"*", caller.principal, caller.account, f"arn:{PARTITION}:iam::{caller.account}:root"})


def policies_allow(call: ApiCall, policies: Iterable[Any]) -> bool:
    statements = [statement for policy in policies for statement in _policy_statements(policy)]
    return all(_statements_allow(statements, call, resource) for resource in call.resources)


def _policy_statements(policy: Any) -> list[dict[str, Any]]:
    if isinstance(policy, Policy):
        text = next(version.document for version in policy.versions if version.is_default)
    else:
        text = policy if isinstance(policy, str) else policy["policy_document"]
    return list(_as_list(json.loads(text)["Statement"]))


def _statements_allow(statements: list[dict[str, Any]], call: ApiCall, resource: str) -> bool:
    effects = {statement["Effect"] for statement in statements if _statement_applies(statement, call, resource)}
    return "Allow" in effects and "Deny" not in effects


def _statement_applies(statement: Mapping[str, Any], call: ApiCall, resource: str) -> bool:
    unknown = statement.keys() - {"Sid", "Effect", "Action", "Resource", "Condition"}
    if unknown:
        raise ValueError(f"the lab's IAM does not know {sorted(unknown)} in a policy's statement: add it to tests/lab/iam.py")
    return (
        _matches_any([action.lower() for action in _as_list(statement["Action"])], call.action.lower())
        and _matches_any(statement["Resource"], resource)
        and all(_condition_holds(operator, tests, call.context) for operator, tests in statement.get("Condition", {}).items())
    )


def _condition_holds(operator: str, tests: Mapping[str, Any], context: Mapping[str, str]) -> bool:
    several = operator.startswith(FOR_ALL_VALUES)
    base = operator.removeprefix(FOR_ALL_VALUES).removesuffix("IfExists")
    if base in NEGATED_OPERATORS:
        return not any(_condition_holds(NEGATED_OPERATORS[base], {key: patterns}, context) for key, patterns in tests.items())
    if base not in ("StringEquals", "StringLike", "ArnEquals", "Bool"):
        raise ValueError(f"the lab's IAM does not know the condition {operator}: add it to tests/lab/iam.py")
    for key, patterns in tests.items():
        if key not in context:
            held = operator != base
        elif several:
            held = all(_matches_any(patterns, value) for value in context[key].split(","))
        elif base == "StringLike":
            held = _matches_any(patterns, context[key])
        else:
            held = context[key] in _as_list(patterns)
        if not held:
            return False
    return True


def _matches_any(patterns: Any, text: str) -> bool:
    return any(fnmatch.fnmatchcase(text, pattern) for pattern in _as_list(patterns))


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]
