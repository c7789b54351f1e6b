"""Which instance is a canary, and which canary is superseded. `zkboot.policy.canary` has what a canary then does."""

import math

from zkboot.model import ClusterRecord, GenerationState, Group, Instance, Observation
from zkboot.policy.terms import instances_in_same_group


def is_canary(group: Group, instance_id: str, is_held: bool = False) -> bool:
    """Whether that instance is the first with a new image or setting.

    Its group is launching it, and no instance in service there has the same version of the launch template. An instance that is
    held for its heap stays a canary as long as it has a predecessor.
    """
    instance = group.instances.get(instance_id)
    if instance is None or instance.lifecycle != "Pending:Wait" or not instance.template:
        return False
    is_first = is_held or instance.template not in launch_templates_in_service(group, instance_id)
    return is_first and any(predecessor.template for predecessor in list_predecessors(group, instance_id))


def node_is_canary(observation: Observation) -> bool:
    group = observation.group
    return isinstance(group, Group) and is_canary(group, observation.me.instance_id, bool(observation.heap_hold))


def is_superseded(observation: Observation, instance_id: str) -> bool:
    """Whether that instance is a canary whose group wants another launch template, or no instance.

    A node knows only its own group's launch template, and only its own hold. A generation that begins needs every instance.
    """
    group, record, own_id = observation.group, observation.record, observation.me.instance_id
    return (
        isinstance(group, Group)
        and is_canary(group, instance_id, instance_id == own_id and bool(observation.heap_hold))
        and (instance_id in group.observers) == (own_id in group.observers)
        and (not isinstance(record, ClusterRecord) or record.state is GenerationState.CREATED)
        and (is_scaled_to_zero(group, instance_id) or template_is_superseded(group, instance_id))
    )


def node_is_superseded(observation: Observation) -> bool:
    return is_superseded(observation, observation.me.instance_id)


def is_scaled_to_zero(group: Group, instance_id: str) -> bool:
    """Whether that instance's group is known to want no instance. The capacity of the observers' group is not known."""
    return group.desired == 0 and instance_id not in group.observers


def template_is_superseded(group: Group, instance_id: str) -> bool:
    """Whether the group has got another launch template since it launched that instance.

    A refresh with a desired configuration launches another version too, older or newer, and changes the group only at its end.
    So the numbers of the versions tell nothing. An earlier instance of the group's version shows that the group had it before.
    """
    canary = group.instances[instance_id]
    if group.template in ("", canary.template):
        return False
    same_group = instances_in_same_group(group, instance_id)
    return not any(i.template == group.template and launch_time(i) < launch_time(canary) for i in same_group)


def launch_time(instance: Instance) -> float:
    """Return when EC2 last started the instance. One that EC2 does not list yet is the newest."""
    return instance.started_at or math.inf


def stays_for_canary(group: Group, instance_id: str) -> bool:
    """Whether no instance of the voters' group is in service, and a canary has yet to show that it can replace that member."""
    member = group.instances.get(instance_id)
    if member is None or instance_id in group.observers or instances_in_service(group, instance_id):
        return False
    successors = (i for i in instances_in_same_group(group, instance_id) if i.template != member.template)
    return any(is_canary(group, successor.id) for successor in successors)


def instances_in_service(group: Group, instance_id: str) -> list[Instance]:
    return [i for i in instances_in_same_group(group, instance_id) if i.lifecycle == "InService"]


def list_predecessors(group: Group, instance_id: str) -> list[Instance]:
    """Return the instances in service whose launch template is not that instance's.

    A group that shrinks may choose all of them for termination, and keep the new instances. They then count while they run.
    """
    instances = instances_in_service(group, instance_id) or [
        i for i in instances_in_same_group(group, instance_id) if i.lifecycle.startswith("Terminating") and i.state == "running"
    ]
    return [i for i in instances if i.template != group.instances[instance_id].template]


def launch_templates_in_service(group: Group, instance_id: str) -> frozenset[str]:
    return frozenset(i.template for i in instances_in_service(group, instance_id)) - {""}
