"""Describes this node's Auto Scaling group and its EC2 instances, and completes lifecycle hooks."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any

from botocore.exceptions import ClientError

from zkboot.aws.imds import OBSERVERS, Imds
from zkboot.aws.session import asking, clients, code_of, date_of
from zkboot.errors import UnknownFact
from zkboot.model import Group, Instance
from zkboot.settings.loading import Settings
from zkboot.world import HookWaitPeriod, MetadataApi

NO_HOOK_WAITS = "No active Lifecycle Action found"  # the text of a ValidationError if no hook is waiting
# EC2 answers FilterLimitExceeded if the filters of one request have more values (EC2 User Guide, "Find your resources").
MOST_VALUES = 200
ACTIVITIES = 20  # how many of the newest scaling activities are searched for a failed launch


def node_metadata(settings: Settings) -> Imds:
    """Create the client for this node's instance metadata.

    The group's name comes from the settings, or else from the instance's tag, or else from the Auto Scaling API.
    """

    def find(instance_id: str) -> str:
        with asking("autoscaling:DescribeAutoScalingInstances", instance_id):
            client = clients(settings.aws).client("autoscaling")
            found = client.describe_auto_scaling_instances(InstanceIds=[instance_id])["AutoScalingInstances"]
            names = [str(instance["AutoScalingGroupName"]) for instance in found]
        if not names:
            raise UnknownFact(f"{instance_id} is in no Auto Scaling group:", "attach it to one, or set aws.group")
        return names[0]

    return Imds(settings.aws.metadata_endpoint, settings.aws.group, find)


class AutoScaling:
    """The client for this cluster's Auto Scaling groups: the voters' group, which the metadata names, and the observers' group.

    It implements `zkboot.world.AutoScalingApi`.
    """

    def __init__(self, settings: Settings, metadata: MetadataApi) -> None:
        self._metadata = metadata
        self._clients = clients(settings.aws)
        self._observers = frozenset[str]()  # the instances of the observers' group, as last described

    def describe_group(self, instance_ids: frozenset[str]) -> Group:
        me = self._metadata.get_instance_identity().instance_id
        group = self._groups()
        members = group.instances
        others = sorted({*instance_ids, *members} - {me})
        batch_size = MOST_VALUES - 1  # each request also names this node's instance
        parts = [others[first : first + batch_size] for first in range(0, len(others), batch_size)] or [[]]
        try:
            answers = [self._instances([me, *part], by_filter=True) for part in parts]
        except UnknownFact as refusal:
            return self._by_zones(group, others, refusal)
        known = {i: found for answer, _ in answers for i, found in answer.items()}
        # EC2 is eventually consistent. If the group is launching an instance that EC2 does not know, the instance is new. Any
        # other instance that EC2 does not know no longer exists, even if the group still lists it: an operator may have suspended
        # the group's health checks.
        new = {i: member for i, member in members.items() if member.lifecycle.startswith("Pending")}
        instances = {**new, **{i: _in_group(found, members.get(i)) for i, found in known.items()}}
        lists_me = all(me in answer for answer, _ in answers)
        return group._replace(instances=instances, lists_me=lists_me, date=min(date for _, date in answers))

    def _by_zones(self, group: Group, others: list[str], refusal: UnknownFact) -> Group:
        """Describe the group while an availability zone is disrupted, with one request for each zone.

        EC2 refuses each call that may concern an instance in the disrupted zone. But it answers a call that names only instances
        of other zones, by their ids ("DescribeInstances" in its API reference). If EC2 does not answer for an instance, the
        instance gets the state `unknown`. Raises `original_error` if EC2 does not answer for this node's own zone either.
        """
        me = self._metadata.get_instance_identity()
        members = group.instances
        zones: dict[str, list[str]] = {me.zone: [me.instance_id]}
        for i in others:
            # The zone of an instance outside the group is unknown, so that instance gets a request of its own.
            zones.setdefault(members[i].zone if i in members else i, []).append(i)
        try:
            known, date = self._instances(zones.pop(me.zone))
        except UnknownFact:
            raise refusal from None
        for instance_ids in zones.values():
            with suppress(UnknownFact):
                known = {**known, **self._instances(instance_ids)[0]}
        unknown = {i: members.get(i, Instance(i, "", "", "", ""))._replace(state="unknown") for i in others if i not in known}
        told = {i: _in_group(found, members.get(i)) for i, found in known.items()}
        return group._replace(instances={**told, **unknown}, date=date, template="")

    def complete_hook(self, hook: str, instance_id: str = "") -> bool:
        return self._end_wait(hook, "CONTINUE", instance_id)

    def abandon_hook(self, hook: str, instance_id: str = "") -> bool:
        return self._end_wait(hook, "ABANDON", instance_id)

    def set_instance_unhealthy(self) -> None:
        me = self._metadata.get_instance_identity().instance_id
        with asking("autoscaling:SetInstanceHealth", me):
            self._client.set_instance_health(InstanceId=me, HealthStatus="Unhealthy", ShouldRespectGracePeriod=False)

    def _end_wait(self, hook: str, result: str, instance_id: str) -> bool:
        with asking("autoscaling:CompleteLifecycleAction", f"the hook {hook} of {self._group_of(instance_id)}"):
            return self._of_hook(self._client.complete_lifecycle_action, hook, instance_id, LifecycleActionResult=result)

    def send_hook_heartbeat(self, hook: str) -> None:
        with asking("autoscaling:RecordLifecycleActionHeartbeat", f"the hook {hook} of {self._own}"):
            self._of_hook(self._client.record_lifecycle_action_heartbeat, hook)

    def get_hook_wait_period(self, hook: str) -> HookWaitPeriod | None:
        me = self._metadata.get_instance_identity().instance_id
        with asking("autoscaling:DescribeLifecycleHooks", f"the hook {hook} of {self._own}"):
            found = self._client.describe_lifecycle_hooks(AutoScalingGroupName=self._own, LifecycleHookNames=[hook])
            if not found["LifecycleHooks"]:
                return None
            longest = float(found["LifecycleHooks"][0]["GlobalTimeout"])
            terminates = found["LifecycleHooks"][0]["LifecycleTransition"].endswith("TERMINATING")
        with asking("autoscaling:DescribeScalingActivities", f"the Auto Scaling group {self._own}"):
            pages = self._client.get_paginator("describe_scaling_activities").paginate(AutoScalingGroupName=self._own)
            newest = next((a for page in pages for a in page["Activities"] if me in a.get("Description", "")), None)
            if newest is None or newest["Description"].startswith("Terminating") is not terminates:
                return None
            began = newest["StartTime"].timestamp()
        return HookWaitPeriod(began, began + longest)

    def get_launch_failure_reason(self) -> str:
        """Return why Auto Scaling cannot launch an instance, or "".

        The newest launch decides: if that launch succeeded, the result is "".
        """
        with asking("autoscaling:DescribeScalingActivities", f"the Auto Scaling group {self._name}"):
            answer = self._client.describe_scaling_activities(AutoScalingGroupName=self._name, MaxRecords=ACTIVITIES)
            for activity in answer["Activities"]:
                if not activity.get("Description", "").startswith("Launching"):
                    continue
                if activity["StatusCode"] == "Successful":
                    return ""
                if reason := activity.get("StatusMessage"):
                    return str(reason)
        return ""

    def _groups(self) -> Group:
        """Describe the voters' and the observers' group as Auto Scaling knows them, without asking EC2."""
        with asking("autoscaling:DescribeAutoScalingGroups", f"the Auto Scaling group {self._name}"):
            names = [self._name, self._name + OBSERVERS]
            pages = self._client.get_paginator("describe_auto_scaling_groups").paginate(AutoScalingGroupNames=names)
            groups = {str(group["AutoScalingGroupName"]): group for page in pages for group in page["AutoScalingGroups"]}
            if self._name not in groups:
                region = self._client.meta.region_name
                raise UnknownFact(f"there is no Auto Scaling group {self._name} in {region}:", "correct aws.group or aws.region")
            members = [(name, _member(m)) for name, group in groups.items() for m in group["Instances"]]
            observers = frozenset(member.id for name, member in members if name != self._name)
            self._observers = observers
            template = template_of(groups[self._own])
            own = groups[self._name]
            instances = {member.id: member for _, member in members}
            zones = len(set(own["AvailabilityZones"]))
            return Group(int(own["DesiredCapacity"]), instances, False, 0.0, template, observers, zone_count=zones)

    def _instances(self, instance_ids: list[str], by_filter: bool = False) -> tuple[Mapping[str, Instance], float]:
        """Return the instances by id, and the date of EC2's response. Terminated instances are included while EC2 lists them.

        With `by_filter`, EC2 leaves out the instances that it does not know. With the parameter InstanceIds, EC2 refuses the call
        instead. Each filtered request must name this node's own instance: a response proves that another instance does not exist
        only if the response contains this node's instance.
        """
        with asking("ec2:DescribeInstances", ", ".join(instance_ids)):
            filters = [{"Name": "instance-id", "Values": instance_ids}]
            named: dict[str, Any] = {"Filters": filters} if by_filter else {"InstanceIds": instance_ids}
            pages = list(self._clients.client("ec2").get_paginator("describe_instances").paginate(**named))
            found = [
                Instance(
                    id=str(instance["InstanceId"]),
                    address=str(instance.get("PrivateIpAddress", "")),
                    zone=str(instance["Placement"]["AvailabilityZone"]),
                    state=str(instance["State"]["Name"]),
                    lifecycle="",
                )
                for page in pages
                for reservation in page["Reservations"]
                for instance in reservation["Instances"]
            ]
            return {instance.id: instance for instance in found}, date_of(pages[0])

    def _of_hook(self, call: Callable[..., Any], hook: str, instance_id: str = "", **more: str) -> bool:
        """Call `api_method` for a lifecycle hook of `instance_id`, by default of this instance.

        Returns whether the hook was waiting.
        """
        try:
            call(
                AutoScalingGroupName=self._group_of(instance_id),
                LifecycleHookName=hook,
                InstanceId=instance_id or self._metadata.get_instance_identity().instance_id,
                **more,
            )
        except ClientError as error:
            if code_of(error) != "ValidationError" or NO_HOOK_WAITS not in str(error):
                raise
            return False
        return True

    @property
    def _client(self) -> Any:
        return self._clients.client("autoscaling")

    @property
    def _name(self) -> str:
        return self._metadata.get_instance_identity().scope.group

    @property
    def _own(self) -> str:
        return self._group_of("")

    def _group_of(self, instance_id: str) -> str:
        """Return the name of the group whose hooks apply to `instance_id`. An empty id means this instance."""
        is_observer = (instance_id or self._metadata.get_instance_identity().instance_id) in self._observers
        return self._name + OBSERVERS if is_observer else self._name


def _member(m: Mapping[str, Any]) -> Instance:
    return Instance(str(m["InstanceId"]), "", str(m["AvailabilityZone"]), "pending", str(m["LifecycleState"]), template_of(m))


def _in_group(found: Instance, member: Instance | None) -> Instance:
    """Add the fields that only Auto Scaling knows, the lifecycle state and the launch template, to EC2's description."""
    return found._replace(lifecycle=member.lifecycle, template=member.template) if member else found


def launch_template(owner: Mapping[str, Any]) -> Any:
    """Return the launch template specification of a group or an instance, also if it is part of a mixed instances policy."""
    mixed = owner.get("MixedInstancesPolicy", {}).get("LaunchTemplate", {}).get("LaunchTemplateSpecification", {})
    return owner.get("LaunchTemplate") or mixed


def template_of(owner: Mapping[str, Any]) -> str:
    """Return `ID:VERSION` of the launch template of a group or an instance, or "" if the version is not a fixed number."""
    named = launch_template(owner)
    version = str(named.get("Version", ""))
    return f"{named.get('LaunchTemplateId')}:{version}" if version.isdecimal() else ""
