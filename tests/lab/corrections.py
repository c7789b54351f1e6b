"""Corrections of moto. Each corrects a difference from AWS that Terraform would meet.

Each correction follows the API reference of its service. The test of the plan lists the differences that are not corrected.
"""

import json
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from typing import Any
from unittest.mock import patch

import xmltodict
from moto.autoscaling.models import FakeAutoScalingGroup, LifecycleHook
from moto.core.responses import ActionResult
from moto.core.types import Base64EncodedString
from moto.ec2.models.launch_templates import LaunchTemplate
from moto.ec2.models.security_groups import SecurityGroupRule
from moto.ec2.responses.elastic_block_store import ElasticBlockStore
from moto.iam.access_control import PermissionResult
from moto.iam.exceptions import NotFoundException
from moto.iam.models import IAMBackend
from moto.iam.responses import IamResponse
from moto.route53 import models as route53
from moto.s3.models import FakeBucket, FakeDeleteMarker
from moto.s3.responses import S3Response
from moto.servicequotas.responses import ServiceQuotasResponse


@contextmanager
def apply_moto_corrections() -> Iterator[None]:
    """Apply the corrections to moto inside this block."""
    hook, version = LifecycleHook.__init__, LaunchTemplate.create_version
    put_bucket, update = S3Response._bucket_response_put, FakeAutoScalingGroup.update

    def without_target(self: LifecycleHook, *arguments: Any) -> None:
        """A hook has no notification target unless the caller gave one."""
        hook(self, *arguments)
        self.role_arn = self.notification_target_arn = None

    def updated(group: FakeAutoScalingGroup, **given: Any) -> None:
        """UpdateAutoScalingGroup changes only what the call names. moto would forget the mixed instances policy."""
        kept = group.mixed_instances_policy
        update(group, **given)
        if not (given["launch_template"] or given["launch_config_name"] or given["mixed_instances_policy"]):
            group.mixed_instances_policy = kept

    def version_of(self: LaunchTemplate, data: dict[str, Any], description: str) -> Any:
        """The template's own tags are not part of its data. User data is base64 in each version, not only in the first."""
        specifications = [spec for spec in data.get("TagSpecifications", ()) if spec["ResourceType"] != "launch-template"]
        given = data.get("UserData")
        user_data = Base64EncodedString(given) if isinstance(given, str) else given
        return version(self, {**data, "TagSpecifications": specifications, "UserData": user_data}, description)

    def tagged(response: S3Response, request: Any, bucket_name: str, querystring: Any) -> Any:
        """CreateBucket reads the tags in CreateBucketConfiguration."""
        known = bucket_name in response.backend.buckets
        result = put_bucket(response, request, bucket_name, querystring)
        if not known and bucket_name in response.backend.buckets and response.body:
            given = xmltodict.parse(response.body, force_list=("Tag",))["CreateBucketConfiguration"].get("Tags") or {"Tag": []}
            response.backend.put_bucket_tagging(bucket_name, {tag["Key"]: tag["Value"] for tag in given["Tag"]})
        return result

    def permission(bucket: FakeBucket, action: str, resource: str) -> Any:
        """moto knows no principals and no conditions in a bucket's policy. `tests.lab.iam` enforces it instead."""
        return PermissionResult.NEUTRAL

    def description(rule: SecurityGroupRule) -> str | None:
        """Return the description also of a rule that names a security group."""
        text: str | None = rule.ip_range.get("Description") or rule.source_group.get("Description")
        return text

    def referenced(rule: SecurityGroupRule) -> Mapping[str, str] | None:
        """Leave out the owner. The provider does not know its own account here, and takes every owner for another account."""
        return {key: value for key, value in rule.source_group.items() if key == "GroupId"} or None

    def removed(backend: IAMBackend, profile_name: str, role_name: str) -> None:
        """A role that is removed twice is NoSuchEntity. moto answers with status 500, which Terraform repeats for an hour."""
        try:
            backend.get_instance_profile(profile_name).roles.remove(backend.get_role(role_name))
        except ValueError:
            raise NotFoundException(f"Role {role_name} is not in the instance profile {profile_name}") from None

    def profile_tags(response: IamResponse) -> ActionResult:
        profile = response.backend.get_instance_profile(response._get_param("InstanceProfileName"))
        return ActionResult({"Tags": profile.tags, "IsTruncated": False})

    def default_key(response: ElasticBlockStore) -> ActionResult:
        return ActionResult({"KmsKeyId": response.ec2_backend.default_kms_key_id or "alias/aws/ebs"})

    def default_quota(response: ServiceQuotasResponse) -> str:
        """Answer as for the vCPUs of a new account."""
        return json.dumps({"Quota": {**json.loads(response.body), "QuotaArn": "default", "Value": 5}})

    zone_id = route53.create_route53_zone_id
    replaced: list[tuple[Any, str, Any]] = [
        (ElasticBlockStore, "get_ebs_default_kms_key_id", default_key),
        (ServiceQuotasResponse, "get_aws_default_service_quota", default_quota),
        (IamResponse, "list_instance_profile_tags", profile_tags),
        (IAMBackend, "remove_role_from_instance_profile", removed),
        (route53, "create_route53_zone_id", lambda **given: f"Z{zone_id(**given)}"),  # as in AWS
        (LifecycleHook, "__init__", without_target),
        (FakeAutoScalingGroup, "update", updated),
        (LaunchTemplate, "create_version", version_of),
        (S3Response, "_bucket_response_put", tagged),
        (FakeBucket, "get_permission", permission),
        (FakeDeleteMarker, "dispose", lambda marker: None),  # without it, moto cannot delete an object's last delete marker
        (SecurityGroupRule, "description", property(description)),
        (SecurityGroupRule, "referenced_group_info", property(referenced)),
    ]
    with ExitStack() as stack:
        for owner, name, value in replaced:
            stack.enter_context(patch.object(owner, name, value, create=True))
        yield
