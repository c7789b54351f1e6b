"""The basic terms of the policy: the names of timed conditions, the arithmetic of majorities, and server ids."""

from zkboot.model import Configuration, Data, Group, Record, Server

# The names of the timed conditions. The node state stores since when each has held.
NO_QUORUM = "no quorum"
UNSEEN = "no quorum seen to serve"  # there is no quorum, or the quorum is unknown
TOO_FEW = "too few voters"  # see `majority_lost_condition_name`
ALONE = "one claimant alone"
SILENT = "own server silent"  # the server runs but does not serve
STUCK = "own server stuck"  # the server says that it serves, and does not work
DIFFERS = "own tree differs"
UNWELL = "only own server down"
LEFT = "own server has left"
WAITS = "this node waits"
AS_GOOD = "canary as good as the others"

ADOPTED = "adopt"  # the record's source for an ensemble that was built without zkboot
ACCEPTED = "accept-data-loss"  # the record's source after `create --accept-data-loss`

# Lifecycle states of instances in the group.
UNCOUNTED = ("", "EnteringStandby", "Standby", "Detaching", "Detached")  # not in the desired capacity
REGISTERED = ("Pending", "Pending:Wait", "Pending:Proceed", "InService")


def absent(instance_id: str) -> str:
    """Return the name of the timed condition that EC2 lists this node but not that instance."""
    return f"not listed {instance_id}"


def too_few_at(revision: int) -> str:
    """Return the name of the timed condition that too few voters remain, at that revision of the record.

    A lost voter that comes back raises the revision. Findings and reports of earlier revisions then no longer count.
    """
    return f"{TOO_FEW} at revision {revision}"


def majority(voters: int) -> int:
    return voters // 2 + 1


def majorities_meet(some: tuple[Server, ...], others: tuple[Server, ...]) -> bool:
    """Whether each majority of `voters` shares a voter with each majority of `other_voters`.

    That is so if one voter was added or removed, but not always if one was replaced.
    """
    return majority(len(some)) + majority(len(others)) > len({(v.id, v.address) for v in (*some, *others)})


def target(desired: int, max_voters: int) -> int:
    """Return the number of voters for a group: 1 or 2 for so many instances, else the largest odd number within both limits."""
    size = min(max_voters, max(desired, 1))
    return size if size <= 2 or size % 2 else size - 1


def id_of(instance_id: str, record: Record) -> int | None:
    """Return the server id that the instance has claimed in the record, or None."""
    return next((i for i, claim in record.members.items() if claim.instance_id == instance_id), None)


def unclaimed(record: Record, configuration: Configuration) -> tuple[Server, ...]:
    """Return the servers of the configuration for which the record names no instance."""
    claims = {(i, c.address) for i, c in record.members.items()}
    return tuple(s for s in configuration.servers if (s.id, s.address) not in claims)


def rank(data: Data) -> tuple[int, int]:
    """Return how new the data is, in ZooKeeper's order for elections: (currentEpoch, last zxid)."""
    return data.current_epoch, data.zxid


def tolerance(serving: int, voters: int) -> int:
    """Return how many more serving voters may fail before the quorum is lost."""
    return serving - majority(voters)


def in_service(group: Group, instance_id: str) -> frozenset[str]:
    """Return the launch templates of the instances in service in that instance's group, the voters' or the observers'."""
    beside = (i for i in group.instances.values() if (i.id in group.observers) == (instance_id in group.observers))
    return frozenset(i.template for i in beside if i.lifecycle == "InService") - {""}


def is_canary(group: Group, instance_id: str) -> bool:
    """Whether that instance is the first with a new image or setting.

    Its group is launching it, and no instance in service there has the same version of the launch template.
    """
    instance = group.instances.get(instance_id)
    if instance is None or instance.lifecycle != "Pending:Wait" or not instance.template:
        return False
    other_templates = in_service(group, instance_id)
    return bool(other_templates) and instance.template not in other_templates
