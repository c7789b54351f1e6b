"""The basic terms of the policy: the names of timed conditions, the sizes of ensembles, and server ids."""

from zkboot.model import ClusterRecord, Configuration, DiskData, Group, Instance, Server, majority_of

# The names of the timed conditions. The node state stores since when each has held.
CONDITION_NO_QUORUM = "no quorum"
CONDITION_NO_QUORUM_SEEN = "no quorum seen to serve"  # there is no quorum, or the quorum is unknown
CONDITION_PREFIX_MAJORITY_LOST = "too few voters"  # see `majority_lost_condition_name`
CONDITION_AWAITING_SECOND_JOINER = "one claimant alone"
CONDITION_SERVER_NOT_SERVING = "own server silent"  # the server runs but does not serve
CONDITION_SERVER_STUCK = "own server stuck"  # the server says that it serves, and does not work
CONDITION_TREE_DIVERGED = "own tree differs"
CONDITION_DEAD_HOSTS_NEEDED = "no recovery without the dead hosts"
CONDITION_ONLY_FAILING_MEMBER = "only own server down"
CONDITION_LEFT_ENSEMBLE = "own server has left"
CONDITION_WAITING = "this node waits"
CONDITION_CANARY_HEALTHY = "canary as good as the others"
CONDITION_CANARY_SUPERSEDED = "canary superseded"

SOURCE_ADOPTED = "adopt"  # the record's source for an ensemble that was built without zkboot
SOURCE_ACCEPTED_DATA_LOSS = "accept-data-loss"  # the record's source after `create --accept-data-loss`

# Lifecycle states of instances in the group.
LIFECYCLE_STATES_OUTSIDE_CAPACITY = ("", "EnteringStandby", "Standby", "Detaching", "Detached")  # not in the desired capacity
ACTIVE_LIFECYCLE_STATES = ("Pending", "Pending:Wait", "Pending:Proceed", "InService")


def unlisted_condition_name(instance_id: str) -> str:
    """Return the name of the timed condition that EC2 lists this node but not that instance."""
    return f"not listed {instance_id}"


def restore_due_condition_name(instance_id: str) -> str:
    """Return the name of the timed condition that this node waits for that instance to begin the restore."""
    return f"restore due on {instance_id}"


def majority_lost_condition_name(revision: int) -> str:
    """Return the name of the timed condition that too few voters remain, at that revision of the record.

    A lost voter that comes back raises the revision. Findings and reports of earlier revisions then no longer count.
    """
    return f"{CONDITION_PREFIX_MAJORITY_LOST} at revision {revision}"


def majorities_intersect(voters: tuple[Server, ...], other_voters: tuple[Server, ...]) -> bool:
    """Whether each majority of `voters` shares a voter with each majority of `other_voters`.

    That is so if one voter was added or removed, but not always if one was replaced.
    """
    return majority_of(len(voters)) + majority_of(len(other_voters)) > len({(v.id, v.address) for v in (*voters, *other_voters)})


def voter_count_for_capacity(desired_capacity: int, max_voters: int) -> int:
    """Return the number of voters for a group: 1 or 2 for so many instances, else the largest odd number within both limits."""
    size = min(max_voters, max(desired_capacity, 1))
    return size if size <= 2 or size % 2 else size - 1


def lowest_possible_voter_count(last_known_count: int, desired_capacity: int) -> int:
    """Return how few voters there may be now. If the group has become smaller since the count was known, voters may have left."""
    if last_known_count <= desired_capacity:
        return last_known_count
    return max(desired_capacity if desired_capacity % 2 else desired_capacity - 1, 1)


def server_id_of(instance_id: str, record: ClusterRecord) -> int | None:
    """Return the server id that the instance has claimed in the record, or None."""
    return next((i for i, claim in record.members.items() if claim.instance_id == instance_id), None)


def servers_without_claim(record: ClusterRecord, configuration: Configuration) -> tuple[Server, ...]:
    """Return the servers of the configuration for which the record names no instance."""
    claims = {(i, c.address) for i, c in record.members.items()}
    return tuple(s for s in configuration.servers if (s.id, s.address) not in claims)


def election_rank(data: DiskData) -> tuple[int, int]:
    """Return how new the data is, in ZooKeeper's order for elections: (currentEpoch, last zxid)."""
    return data.current_epoch, data.zxid


def instances_in_same_group(group: Group, instance_id: str) -> list[Instance]:
    """Return the instances of that instance's group, the voters' or the observers'."""
    return [i for i in group.instances.values() if (i.id in group.observers) == (instance_id in group.observers)]
