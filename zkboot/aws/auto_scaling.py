"""Describes this node's Auto Scaling group and its EC2 instances, and completes lifecycle hooks."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any

from botocore.exceptions import ClientError

from zkboot.aws.imds import OBSERVER_GROUP_SUFFIX, ImdsClient
from zkboot.aws.session import get_error_code, get_shared_clients, parse_response_date, translate_aws_errors
from zkboot.errors import UnknownFact
from zkboot.model import Group, Instance
from zkboot.settings.loading import Settings
from zkboot.world import HookWaitPeriod, MetadataApi

NO_ACTIVE_HOOK_MESSAGE = "No active Lifecycle Action found"  # the text of a ValidationError if no hook is waiting
# EC2 answers FilterLimitExceeded if the filters of one request have more values (EC2 User Guide, "Find your resources").
MAX_FILTER_VALUES = 200
MAX_ACTIVITIES_READ = 20  # how many of the newest scaling activities are searched for a failed launch


def create_metadata_client(settings: Settings) -> ImdsClient:
    """Create the client for this node's instance metadata.

    The group's name comes from the settings, or else from the instance's tag, or else from the Auto Scaling API.
    """

    def find_group_name(instance_id: str) -> str:
        with translate_aws_errors("autoscaling:DescribeAutoScalingInstances", instance_id):
            client = get_shared_clients(settings.aws).get_client("autoscaling")
            instances = client.describe_auto_scaling_instances(InstanceIds=[instance_id])["AutoScalingInstances"]
            group_names = [str(instance["AutoScalingGroupName"]) for instance in instances]
        if not group_names:
            raise UnknownFact(f"{instance_id} is in no Auto Scaling group:", "attach it to one, or set aws.group")
        return group_names[0]

    return ImdsClient(settings.aws.metadata_endpoint, settings.aws.group, find_group_name)


class AutoScalingGroupClient:
    """The client for this cluster's Auto Scaling groups: the voters' group, which the metadata names, and the observers' group.

    It implements `zkboot.world.AutoScalingApi`.
    """

    def __init__(self, settings: Settings, metadata: MetadataApi) -> None:
        self._metadata = metadata
        self._clients = get_shared_clients(settings.aws)
        self._observer_ids = frozenset[str]()  # the instances of the observers' group, as last described

    def describe_group(self, instance_ids: frozenset[str]) -> Group:
        own_id = self._metadata.get_instance_identity().instance_id
        group = self._describe_groups()
        members = group.instances
        other_ids = sorted({*instance_ids, *members} - {own_id})
        batch_size = MAX_FILTER_VALUES - 1  # each request also names this node's instance
        batches = [other_ids[start : start + batch_size] for start in range(0, len(other_ids), batch_size)] or [[]]
        try:
            responses = [self._describe_ec2_instances([own_id, *batch], by_filter=True) for batch in batches]
        except UnknownFact as error:
            return self._describe_zone_by_zone(group, other_ids, error)
        known_to_ec2 = {instance_id: instance for listed, _ in responses for instance_id, instance in listed.items()}
        # EC2 is eventually consistent. If the group is launching an instance that EC2 does not know, the instance is new. Any
        # other instance that EC2 does not know no longer exists, even if the group still lists it: an operator may have suspended
        # the group's health checks.
        launching = {instance_id: member for instance_id, member in members.items() if member.lifecycle.startswith("Pending")}
        instances = {
            **launching,
            **{
                instance_id: _merge_group_fields(instance, members.get(instance_id))
                for instance_id, instance in known_to_ec2.items()
            },
        }
        lists_own_instance = all(own_id in listed for listed, _ in responses)
        return group._replace(instances=instances, lists_me=lists_own_instance, date=min(date for _, date in responses))

    def _describe_zone_by_zone(self, group: Group, other_ids: list[str], original_error: UnknownFact) -> Group:
        """Describe the group while an availability zone is disrupted, with one request for each zone.

        EC2 refuses each call that may concern an instance in the disrupted zone. But it answers a call that names only instances
        of other zones, by their ids ("DescribeInstances" in its API reference). If EC2 does not answer for an instance, the
        instance gets the state `unknown`. Raises `original_error` if EC2 does not answer for this node's own zone either.
        """
        own_instance = self._metadata.get_instance_identity()
        members = group.instances
        ids_by_zone: dict[str, list[str]] = {own_instance.zone: [own_instance.instance_id]}
        for other_id in other_ids:
            # The zone of an instance outside the group is unknown, so that instance gets a request of its own.
            ids_by_zone.setdefault(members[other_id].zone if other_id in members else other_id, []).append(other_id)
        try:
            known_to_ec2, date = self._describe_ec2_instances(ids_by_zone.pop(own_instance.zone))
        except UnknownFact:
            raise original_error from None
        for instance_ids in ids_by_zone.values():
            with suppress(UnknownFact):
                known_to_ec2 = {**known_to_ec2, **self._describe_ec2_instances(instance_ids)[0]}
        unknown = {
            other_id: members.get(other_id, Instance(other_id, "", "", "", ""))._replace(state="unknown")
            for other_id in other_ids
            if other_id not in known_to_ec2
        }
        described = {
            other_id: _merge_group_fields(instance, members.get(other_id)) for other_id, instance in known_to_ec2.items()
        }
        return group._replace(instances={**described, **unknown}, date=date, template="")

    def complete_hook(self, hook: str, instance_id: str = "") -> bool:
        return self._complete_lifecycle_action(hook, "CONTINUE", instance_id)

    def abandon_hook(self, hook: str, instance_id: str = "") -> bool:
        return self._complete_lifecycle_action(hook, "ABANDON", instance_id)

    def set_instance_unhealthy(self) -> None:
        own_id = self._metadata.get_instance_identity().instance_id
        with translate_aws_errors("autoscaling:SetInstanceHealth", own_id):
            self._autoscaling_client.set_instance_health(
                InstanceId=own_id, HealthStatus="Unhealthy", ShouldRespectGracePeriod=False
            )

    def _complete_lifecycle_action(self, hook: str, result: str, instance_id: str) -> bool:
        with translate_aws_errors(
            "autoscaling:CompleteLifecycleAction", f"the hook {hook} of {self._get_group_name_of_instance(instance_id)}"
        ):
            return self._call_hook_api(
                self._autoscaling_client.complete_lifecycle_action, hook, instance_id, LifecycleActionResult=result
            )

    def send_hook_heartbeat(self, hook: str, instance_id: str = "") -> None:
        group_name = self._get_group_name_of_instance(instance_id)
        with translate_aws_errors("autoscaling:RecordLifecycleActionHeartbeat", f"the hook {hook} of {group_name}"):
            self._call_hook_api(self._autoscaling_client.record_lifecycle_action_heartbeat, hook, instance_id)

    def get_hook_timeout(self, hook: str) -> float:
        with self._describe_hook(hook) as description:
            return float(description["HeartbeatTimeout"]) if description else 0.0

    def get_hook_wait_period(self, hook: str) -> HookWaitPeriod | None:
        own_id = self._metadata.get_instance_identity().instance_id
        with self._describe_hook(hook) as description:
            if not description:
                return None
            global_timeout = float(description["GlobalTimeout"])
            is_termination_hook = description["LifecycleTransition"].endswith("TERMINATING")
        with translate_aws_errors("autoscaling:DescribeScalingActivities", f"the Auto Scaling group {self._own_group_name}"):
            pages = self._autoscaling_client.get_paginator("describe_scaling_activities").paginate(
                AutoScalingGroupName=self._own_group_name
            )
            newest_activity = next(
                (activity for page in pages for activity in page["Activities"] if own_id in activity.get("Description", "")), None
            )
            if newest_activity is None or newest_activity["Description"].startswith("Terminating") is not is_termination_hook:
                return None
            started_at = newest_activity["StartTime"].timestamp()
        return HookWaitPeriod(started_at, started_at + global_timeout)

    def get_launch_failure_reason(self) -> str:
        """Return why Auto Scaling cannot launch an instance, or "".

        The newest launch decides: if that launch succeeded, the result is "".
        """
        with translate_aws_errors("autoscaling:DescribeScalingActivities", f"the Auto Scaling group {self._voter_group_name}"):
            response = self._autoscaling_client.describe_scaling_activities(
                AutoScalingGroupName=self._voter_group_name, MaxRecords=MAX_ACTIVITIES_READ
            )
            for activity in response["Activities"]:
                if not activity.get("Description", "").startswith("Launching"):
                    continue
                if activity["StatusCode"] == "Successful":
                    return ""
                if reason := activity.get("StatusMessage"):
                    return str(reason)
        return ""

    @contextmanager
    def _describe_hook(self, hook: str) -> Iterator[Mapping[str, Any]]:
        """Yield the description of a hook of this node's group, or {} if there is none. The block translates AWS's errors."""
        with translate_aws_errors("autoscaling:DescribeLifecycleHooks", f"the hook {hook} of {self._own_group_name}"):
            response = self._autoscaling_client.describe_lifecycle_hooks(
                AutoScalingGroupName=self._own_group_name, LifecycleHookNames=[hook]
            )
            yield next(iter(response["LifecycleHooks"]), {})

    def _describe_groups(self) -> Group:
        """Describe the voters' and the observers' group as Auto Scaling knows them, without asking EC2."""
        with translate_aws_errors("autoscaling:DescribeAutoScalingGroups", f"the Auto Scaling group {self._voter_group_name}"):
            names = [self._voter_group_name, self._voter_group_name + OBSERVER_GROUP_SUFFIX]
            pages = self._autoscaling_client.get_paginator("describe_auto_scaling_groups").paginate(AutoScalingGroupNames=names)
            groups = {str(group["AutoScalingGroupName"]): group for page in pages for group in page["AutoScalingGroups"]}
            if self._voter_group_name not in groups:
                region = self._autoscaling_client.meta.region_name
                raise UnknownFact(
                    f"there is no Auto Scaling group {self._voter_group_name} in {region}:", "correct aws.group or aws.region"
                )
            members = [(name, _parse_group_instance(entry)) for name, group in groups.items() for entry in group["Instances"]]
            observer_ids = frozenset(member.id for name, member in members if name != self._voter_group_name)
            self._observer_ids = observer_ids
            template = format_template_id_and_version(groups[self._own_group_name])
            voter_group = groups[self._voter_group_name]
            instances = {member.id: member for _, member in members}
            zone_count = len(set(voter_group["AvailabilityZones"]))
            suspended = parse_suspended_processes(voter_group)
            return Group(
                int(voter_group["DesiredCapacity"]), instances, False, 0.0, template, observer_ids, zone_count, suspended
            )

    def _describe_ec2_instances(self, instance_ids: list[str], by_filter: bool = False) -> tuple[Mapping[str, Instance], float]:
        """Return the instances by id, and the date of EC2's response. Terminated instances are included while EC2 lists them.

        With `by_filter`, EC2 leaves out the instances that it does not know. With the parameter InstanceIds, EC2 refuses the call
        instead. Each filtered request must name this node's own instance: a response proves that another instance does not exist
        only if the response contains this node's instance.
        """
        with translate_aws_errors("ec2:DescribeInstances", ", ".join(instance_ids)):
            filters = [{"Name": "instance-id", "Values": instance_ids}]
            selection: dict[str, Any] = {"Filters": filters} if by_filter else {"InstanceIds": instance_ids}
            pages = list(self._clients.get_client("ec2").get_paginator("describe_instances").paginate(**selection))
            instances = [
                Instance(
                    id=str(instance["InstanceId"]),
                    address=str(instance.get("PrivateIpAddress", "")),
                    zone=str(instance["Placement"]["AvailabilityZone"]),
                    state=str(instance["State"]["Name"]),
                    lifecycle="",
                    started_at=instance["LaunchTime"].timestamp() if "LaunchTime" in instance else 0.0,
                )
                for page in pages
                for reservation in page["Reservations"]
                for instance in reservation["Instances"]
            ]
            return {instance.id: instance for instance in instances}, parse_response_date(pages[0])

    def _call_hook_api(self, api_method: Callable[..., Any], hook: str, instance_id: str = "", **extra_arguments: str) -> bool:
        """Call `api_method` for a lifecycle hook of `instance_id`, by default of this instance.

        Returns whether the hook was waiting.
        """
        try:
            api_method(
                AutoScalingGroupName=self._get_group_name_of_instance(instance_id),
                LifecycleHookName=hook,
                InstanceId=instance_id or self._metadata.get_instance_identity().instance_id,
                **extra_arguments,
            )
        except ClientError as error:
            if get_error_code(error) != "ValidationError" or NO_ACTIVE_HOOK_MESSAGE not in str(error):
                raise
            return False
        return True

    @property
    def _autoscaling_client(self) -> Any:
        return self._clients.get_client("autoscaling")

    @property
    def _voter_group_name(self) -> str:
        return self._metadata.get_instance_identity().scope.group

    @property
    def _own_group_name(self) -> str:
        return self._get_group_name_of_instance("")

    def _get_group_name_of_instance(self, instance_id: str) -> str:
        """Return the name of the group whose hooks apply to `instance_id`. An empty id means this instance."""
        is_observer = (instance_id or self._metadata.get_instance_identity().instance_id) in self._observer_ids
        return self._voter_group_name + OBSERVER_GROUP_SUFFIX if is_observer else self._voter_group_name


def _parse_group_instance(entry: Mapping[str, Any]) -> Instance:
    return Instance(
        str(entry["InstanceId"]),
        "",
        str(entry["AvailabilityZone"]),
        "pending",
        str(entry["LifecycleState"]),
        format_template_id_and_version(entry),
        unhealthy=str(entry.get("HealthStatus", "")).lower() == "unhealthy",
    )


def _merge_group_fields(ec2_instance: Instance, group_instance: Instance | None) -> Instance:
    """Add the fields that only Auto Scaling knows (lifecycle state, launch template and health) to EC2's description."""
    return (
        ec2_instance._replace(
            lifecycle=group_instance.lifecycle, template=group_instance.template, unhealthy=group_instance.unhealthy
        )
        if group_instance
        else ec2_instance
    )


def _get_launch_template_spec(group_or_instance: Mapping[str, Any]) -> Any:
    """Return the launch template specification of a group or an instance, also if it is part of a mixed instances policy."""
    mixed_policy_spec = (
        group_or_instance.get("MixedInstancesPolicy", {}).get("LaunchTemplate", {}).get("LaunchTemplateSpecification", {})
    )
    return group_or_instance.get("LaunchTemplate") or mixed_policy_spec


def parse_suspended_processes(group: Mapping[str, Any]) -> frozenset[str]:
    return frozenset(process["ProcessName"] for process in group.get("SuspendedProcesses", ()))


def format_template_id_and_version(group_or_instance: Mapping[str, Any]) -> str:
    """Return `ID:VERSION` of the launch template of a group or an instance, or "" if the version is not a fixed number."""
    template_spec = _get_launch_template_spec(group_or_instance)
    version = str(template_spec.get("Version", ""))
    return f"{template_spec.get('LaunchTemplateId')}:{version}" if version.isdecimal() else ""
