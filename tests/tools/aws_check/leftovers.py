"""What checks have left in a region, found by their tag, and its removal. It works without Terraform's state.

Only what has the tag is removed, and the alarms and the parameters whose names have the name of such a cluster.
"""

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any, NamedTuple

import boto3
from botocore.exceptions import ClientError

from tests.tools.aws_check import credentials
from tests.tools.aws_check.errors import CheckError

TAG = "zkboot:check"
PATIENCE = 900.0  # seconds until everything must be gone
LOOK_EVERY = 3.0  # seconds
ORDER = (
    *("auto-scaling-group", "instance", "load-balancer", "target-group"),
    *("launch-template", "image", "snapshot", "volume", "key-pair", "network-interface"),
    *("hosted-zone", "security-group-rule", "security-group", "subnet", "internet-gateway", "route-table", "vpc"),
    *("bucket", "log-group", "role", "alarm", "parameter", "document"),
)
ALIVE = ["pending", "running", "stopping", "stopped"]
# EC2 can list the tags of a deleted resource for a while. For each kind: the call that describes it, and that call's list of ids.
DESCRIBED_BY = {
    "launch-template": ("describe_launch_templates", "LaunchTemplateIds"),
    "image": ("describe_images", "ImageIds"),
    "snapshot": ("describe_snapshots", "SnapshotIds"),
    "volume": ("describe_volumes", "VolumeIds"),
    "key-pair": ("describe_key_pairs", "KeyPairIds"),
    "network-interface": ("describe_network_interfaces", "NetworkInterfaceIds"),
    "security-group-rule": ("describe_security_group_rules", "SecurityGroupRuleIds"),
    "security-group": ("describe_security_groups", "GroupIds"),
    "subnet": ("describe_subnets", "SubnetIds"),
    "internet-gateway": ("describe_internet_gateways", "InternetGatewayIds"),
    "route-table": ("describe_route_tables", "RouteTableIds"),
    "vpc": ("describe_vpcs", "VpcIds"),
}
ENDED = ("deleting", "deleted", "deregistered")  # states of volumes and images
FORBIDDEN = ("AccessDenied", "AccessDeniedException", "UnauthorizedOperation", "OperationNotPermitted")  # waiting does not help


class Item(NamedTuple):
    """Something in AWS that belongs to the check `name`."""

    name: str
    kind: str
    id: str

    def line(self) -> str:
        return f"{self.name}: {self.kind} {self.id}"


class Region:
    """One region of an account."""

    def __init__(self, region: str) -> None:
        session = boto3.Session(region_name=region)
        self.region = region
        self.ec2, self.autoscaling, self.iam = (session.client(name) for name in ("ec2", "autoscaling", "iam"))
        self.s3, self.logs, self.ssm = (session.client(name) for name in ("s3", "logs", "ssm"))
        self.cloudwatch = session.client("cloudwatch")
        self.route53 = session.client("route53")
        self.elbv2 = session.client("elbv2")

    # Finding

    def find(self, names: Iterable[str] = ()) -> list[Item]:
        """Return all leftovers in the order of their removal. Of the checks `names`, things without a tag may be left alone."""
        tagged = [*self._in_ec2(), *self._groups(), *self._buckets(), *self._log_groups(), *self._roles(), *self._documents()]
        tagged += [*self._hosted_zones(), *self._load_balancing()]
        known = {item.name for item in tagged} | set(names)
        found = {*tagged, *(item for name in known for item in self._by_name(name))}
        return sorted(found, key=lambda item: (item.name, ORDER.index(item.kind) if item.kind in ORDER else 0, item.id))

    def _in_ec2(self) -> Iterator[Item]:
        """EC2 still lists the tags of deleted resources, and of instances that are terminated or that it has forgotten."""
        pages = self._pages("ec2", "describe_tags", Filters=[{"Name": "key", "Values": [TAG]}])
        items = [Item(tag["Value"], tag["ResourceType"], tag["ResourceId"]) for page in pages for tag in page["Tags"]]
        alive = self._instances(ALIVE)
        yield from (item for item in items if (item.id in alive if item.kind == "instance" else self._may_exist(item)))

    def _may_exist(self, item: Item) -> bool:
        """Return False only if EC2 says that the resource is gone, or that it is deleting it."""
        if item.kind not in DESCRIBED_BY:
            return True
        call, ids = DESCRIBED_BY[item.kind]
        try:
            answer = getattr(self.ec2, call)(**{ids: [item.id]})
        except ClientError as error:
            return not gone(error)
        described = [resource for listed in answer.values() if isinstance(listed, list) for resource in listed]
        return any(resource.get("State") not in ENDED for resource in described)

    def _instances(self, states: list[str]) -> set[str]:
        chosen = [{"Name": "instance-state-name", "Values": states}, {"Name": "tag-key", "Values": [TAG]}]
        pages = self._pages("ec2", "describe_instances", Filters=chosen)
        return {instance["InstanceId"] for page in pages for part in page["Reservations"] for instance in part["Instances"]}

    def _groups(self) -> Iterator[Item]:
        for page in self._pages("autoscaling", "describe_tags", Filters=[{"Name": "key", "Values": [TAG]}]):
            for tag in page["Tags"]:
                yield Item(tag["Value"], "auto-scaling-group", tag["ResourceId"])

    def _buckets(self) -> Iterator[Item]:
        for bucket in self.s3.list_buckets()["Buckets"]:
            if bucket["Name"].startswith("zkboot-check-"):
                with suppress(ClientError):  # another region's, or without tags
                    tags = {tag["Key"]: tag["Value"] for tag in self.s3.get_bucket_tagging(Bucket=bucket["Name"])["TagSet"]}
                    where = self.s3.get_bucket_location(Bucket=bucket["Name"])["LocationConstraint"] or "us-east-1"
                    if TAG in tags and where == self.region:
                        yield Item(tags[TAG], "bucket", bucket["Name"])

    def _log_groups(self) -> Iterator[Item]:
        for page in self._pages("logs", "describe_log_groups", logGroupNamePrefix="/zkboot/check-"):
            for group in page["logGroups"]:
                tags = self.logs.list_tags_log_group(logGroupName=group["logGroupName"])["tags"]
                if TAG in tags:
                    yield Item(tags[TAG], "log-group", group["logGroupName"])

    def _roles(self) -> Iterator[Item]:
        """IAM knows no regions, so the names of these roles end with theirs."""
        for page in self._pages("iam", "list_roles"):
            for role in page["Roles"]:
                if role["RoleName"].startswith("zkboot-check-") and role["RoleName"].endswith(self.region):
                    tags = {tag["Key"]: tag["Value"] for tag in self.iam.list_role_tags(RoleName=role["RoleName"])["Tags"]}
                    if TAG in tags:
                        yield Item(tags[TAG], "role", role["RoleName"])

    def _documents(self) -> Iterator[Item]:
        for page in self._pages("ssm", "list_documents", Filters=[{"Key": "Owner", "Values": ["Self"]}]):
            for document in page["DocumentIdentifiers"]:
                yield from (
                    Item(tag["Value"], "document", document["Name"]) for tag in document.get("Tags", ()) if tag["Key"] == TAG
                )

    def _hosted_zones(self) -> Iterator[Item]:
        """Route 53 knows no regions, but a private zone has the region of its VPC."""
        for page in self._pages("route53", "list_hosted_zones"):
            for zone in (one["Id"].rpartition("/")[2] for one in page["HostedZones"] if one["Name"].startswith("check-")):
                tags = self.route53.list_tags_for_resource(ResourceType="hostedzone", ResourceId=zone)["ResourceTagSet"]
                if self.region in (vpc["VPCRegion"] for vpc in self.route53.get_hosted_zone(Id=zone).get("VPCs", ())):
                    yield from (Item(tag["Value"], "hosted-zone", zone) for tag in tags.get("Tags", ()) if tag["Key"] == TAG)

    def _load_balancing(self) -> Iterator[Item]:
        for kind, call, noun in (
            ("load-balancer", "describe_load_balancers", "LoadBalancer"),
            ("target-group", "describe_target_groups", "TargetGroup"),
        ):
            listed = (one for page in self._pages("elbv2", call) for one in page[f"{noun}s"])
            for arn in (one[f"{noun}Arn"] for one in listed if one[f"{noun}Name"].startswith("zkboot-check-")):
                (told,) = self.elbv2.describe_tags(ResourceArns=[arn])["TagDescriptions"]
                yield from (Item(tag["Value"], kind, arn) for tag in told.get("Tags", ()) if tag["Key"] == TAG)

    def _by_name(self, name: str) -> Iterator[Item]:
        for page in self._pages("cloudwatch", "describe_alarms", AlarmNamePrefix=f"zkboot-{name}-"):
            yield from (Item(name, "alarm", alarm["AlarmName"]) for alarm in page["MetricAlarms"])
        for page in self._pages("ssm", "get_parameters_by_path", Path=f"/zkboot/{name}/", Recursive=True):
            for parameter in page["Parameters"]:
                yield Item(name, "parameter", parameter["Name"])

    def _pages(self, service: str, call: str, **arguments: Any) -> Iterator[dict[str, Any]]:
        yield from getattr(self, service).get_paginator(call).paginate(**arguments)

    # Removing

    def remove(self, items: Iterable[Item], tell: Callable[[str], None]) -> None:
        """Remove these items. One that cannot be removed does not stop the others. Raises CheckError at the end."""
        items = list(items)
        deadline = time.monotonic() + PATIENCE
        machines = [item for item in items if item.kind in ("auto-scaling-group", "instance")]
        refused = self._remove_all(machines, tell, deadline)
        # Until they have ended, instances write into the bucket and make parameters.
        while self._instances(["shutting-down"]) & {item.id for item in machines} and time.monotonic() < deadline:
            time.sleep(LOOK_EVERY)
        refused |= self._remove_all([item for item in items if item not in machines], tell, deadline)
        if refused:
            raise CheckError("This was not removed:\n" + "\n".join(f"{item.line()}: {why}" for item, why in refused.items()))

    def _remove_all(self, left: list[Item], tell: Callable[[str], None], deadline: float) -> dict[Item, str]:
        """Return what stays, and why. AWS refuses to delete what others still use, so that is tried again."""
        refused: dict[Item, str] = {}
        while True:
            in_use: dict[Item, str] = {}
            for item in left:
                try:
                    self._remove(item)
                    tell(f"removed {item.line()}")
                except CheckError as error:
                    refused[item] = str(error)
                except ClientError as error:
                    if credentials.expired(error) or error.response["Error"]["Code"] in FORBIDDEN:
                        refused[item] = str(error)
                    elif not gone(error):
                        in_use[item] = str(error)
            left = list(in_use)
            if not left or time.monotonic() > deadline:
                return refused | in_use
            time.sleep(LOOK_EVERY)

    def _remove(self, item: Item) -> None:
        ec2 = self.ec2
        removals: dict[str, Callable[[], Any]] = {
            "auto-scaling-group": lambda: self._remove_group(item.id),
            "instance": lambda: ec2.terminate_instances(InstanceIds=[item.id]),
            "load-balancer": lambda: self.elbv2.delete_load_balancer(LoadBalancerArn=item.id),
            "target-group": lambda: self.elbv2.delete_target_group(TargetGroupArn=item.id),
            "launch-template": lambda: ec2.delete_launch_template(LaunchTemplateId=item.id),
            "image": lambda: ec2.deregister_image(ImageId=item.id),
            "snapshot": lambda: ec2.delete_snapshot(SnapshotId=item.id),
            "volume": lambda: ec2.delete_volume(VolumeId=item.id),
            "key-pair": lambda: ec2.delete_key_pair(KeyPairId=item.id),
            "network-interface": lambda: ec2.delete_network_interface(NetworkInterfaceId=item.id),
            "hosted-zone": lambda: self._remove_hosted_zone(item.id),
            "security-group-rule": lambda: self._remove_rule(item.id),
            "security-group": lambda: ec2.delete_security_group(GroupId=item.id),
            "subnet": lambda: ec2.delete_subnet(SubnetId=item.id),
            "internet-gateway": lambda: self._remove_gateway(item.id),
            "route-table": lambda: self._remove_route_table(item.id),
            "vpc": lambda: ec2.delete_vpc(VpcId=item.id),
            "bucket": lambda: self._remove_bucket(item.id),
            "log-group": lambda: self.logs.delete_log_group(logGroupName=item.id),
            "role": lambda: self._remove_role(item.id),
            "alarm": lambda: self.cloudwatch.delete_alarms(AlarmNames=[item.id]),
            "document": lambda: self.ssm.delete_document(Name=item.id),
            "parameter": lambda: self.ssm.delete_parameter(Name=item.id),
        }
        if item.kind not in removals:
            raise CheckError(f"it has the tag {TAG}, but no check makes such a thing: remove the tag, or delete it yourself.")
        removals[item.kind]()

    def _remove_group(self, group: str) -> None:
        self.autoscaling.update_auto_scaling_group(AutoScalingGroupName=group, MinSize=0, MaxSize=0, DesiredCapacity=0)
        self.autoscaling.delete_auto_scaling_group(AutoScalingGroupName=group, ForceDelete=True)

    def _remove_hosted_zone(self, zone: str) -> None:
        pages = self._pages("route53", "list_resource_record_sets", HostedZoneId=zone)
        if records := [one for page in pages for one in page["ResourceRecordSets"] if one["Type"] not in ("NS", "SOA")]:
            changes = [{"Action": "DELETE", "ResourceRecordSet": one} for one in records]
            self.route53.change_resource_record_sets(HostedZoneId=zone, ChangeBatch={"Changes": changes})
        self.route53.delete_hosted_zone(Id=zone)

    def _remove_route_table(self, table: str) -> None:
        (told,) = self.ec2.describe_route_tables(RouteTableIds=[table])["RouteTables"]
        for association in told["Associations"]:
            self.ec2.disassociate_route_table(AssociationId=association["RouteTableAssociationId"])
        self.ec2.delete_route_table(RouteTableId=table)

    def _remove_rule(self, rule_id: str) -> None:
        (rule,) = self.ec2.describe_security_group_rules(SecurityGroupRuleIds=[rule_id])["SecurityGroupRules"]
        revoke = self.ec2.revoke_security_group_egress if rule["IsEgress"] else self.ec2.revoke_security_group_ingress
        revoke(GroupId=rule["GroupId"], SecurityGroupRuleIds=[rule_id])

    def _remove_gateway(self, gateway: str) -> None:
        (told,) = self.ec2.describe_internet_gateways(InternetGatewayIds=[gateway])["InternetGateways"]
        for attached in told["Attachments"]:
            self.ec2.detach_internet_gateway(InternetGatewayId=gateway, VpcId=attached["VpcId"])
        self.ec2.delete_internet_gateway(InternetGatewayId=gateway)

    def _remove_bucket(self, bucket: str) -> None:
        for page in self._pages("s3", "list_object_versions", Bucket=bucket):
            found = [*page.get("Versions", ()), *page.get("DeleteMarkers", ())]
            if found:
                keys = [{"Key": version["Key"], "VersionId": version["VersionId"]} for version in found]
                self.s3.delete_objects(Bucket=bucket, Delete={"Objects": keys, "Quiet": True})
        self.s3.delete_bucket(Bucket=bucket)

    def _remove_role(self, role: str) -> None:
        for profile in self.iam.list_instance_profiles_for_role(RoleName=role)["InstanceProfiles"]:
            name = profile["InstanceProfileName"]
            self.iam.remove_role_from_instance_profile(InstanceProfileName=name, RoleName=role)
            self.iam.delete_instance_profile(InstanceProfileName=name)
        for policy in self.iam.list_role_policies(RoleName=role)["PolicyNames"]:
            self.iam.delete_role_policy(RoleName=role, PolicyName=policy)
        for policy in self.iam.list_attached_role_policies(RoleName=role)["AttachedPolicies"]:  # by the account's automation
            self.iam.detach_role_policy(RoleName=role, PolicyArn=policy["PolicyArn"])
        self.iam.delete_role(RoleName=role)


def gone(error: ClientError) -> bool:
    """Return whether AWS refuses because the thing does not exist any more."""
    code = error.response["Error"]["Code"]
    return (
        "NotFound" in code
        or code.startswith("NoSuch")
        or code in ("InvalidAMIID.Unavailable", "InvalidDocument")
        or "not found" in str(error).lower()
    )
