"""The derived facts about this node and the instances: its server id, its promise, and which instances are terminated.

`ClusterView` inherits these properties.
"""

from functools import cached_property

from zkboot.model import (
    BackupSummary,
    ClusterIdentity,
    ClusterRecord,
    Configuration,
    DiskState,
    GenerationState,
    Group,
    Instance,
    Mode,
    Observation,
    Quorum,
    Report,
    ReportedState,
    Role,
    Server,
    Unknown,
)
from zkboot.policy.canary_choice import is_superseded
from zkboot.policy.terms import (
    ACTIVE_LIFECYCLE_STATES,
    LIFECYCLE_STATES_OUTSIDE_CAPACITY,
    server_id_of,
    unlisted_condition_name,
    voter_count_for_capacity,
)


class NodeView:
    """One observation, and the facts that follow from it for this node and for the instances."""

    def __init__(self, observation: Observation) -> None:
        self.observation = observation

    # --- facts, or None if they are unknown

    @cached_property
    def record(self) -> ClusterRecord | None:
        """The cluster record, or None if it is absent or could not be read."""
        return self.observation.record if isinstance(self.observation.record, ClusterRecord) else None

    @cached_property
    def quorum(self) -> Quorum | None:
        return self.observation.quorum if isinstance(self.observation.quorum, Quorum) else None

    @cached_property
    def group(self) -> Group | None:
        return self.observation.group if isinstance(self.observation.group, Group) else None

    @cached_property
    def newest_backup(self) -> BackupSummary | None:
        """The newest verified backup, or None if there is none or it is unknown."""
        return self.observation.backup if isinstance(self.observation.backup, BackupSummary) else None

    @cached_property
    def reports(self) -> dict[str, Report]:
        return {} if isinstance(self.observation.reports, Unknown) else dict(self.observation.reports)

    @cached_property
    def own_report(self) -> Report | None:
        return self.reports.get(self.observation.me.instance_id)

    @cached_property
    def promised_to_stay_stopped(self) -> bool:
        """Whether this node has promised to keep its server stopped (an `empty` report), and the promise has not ended yet.

        The promise is in the node's report, with a copy on the root disk. It ends with a `joining` report and a higher revision
        of the record. For a seed, the commit point is that higher revision.
        """
        if self.own_report is not None and self.own_report.holds is ReportedState.STOPPED:
            return True
        disk = self.observation.disk
        is_built_seed = self.is_seed and self.disk_is_of_current_generation and disk.seeded and not disk.fenced
        revision_was_raised = is_built_seed and self.record is not None and self.record.started
        return disk.promised and not (revision_was_raised and self.own_report is not None)

    @cached_property
    def start_timeout_seconds(self) -> float:
        """The time that a server may take to start or to sync. It doubles with each restart until the server serves."""
        return self.observation.limits.start * float(1 << min(self.observation.restarts, 6))

    @cached_property
    def is_serving(self) -> bool:
        """Whether this node's server serves. A server that leads with an outdated configuration does not count."""
        return (
            self.observation.server.running
            and self.observation.server.mode is not Mode.NONE
            and not self.leads_with_outdated_configuration
        )

    @cached_property
    def is_leader(self) -> bool:
        """Whether this node's server leads the quorum."""
        return self.quorum is not None and self.quorum.leader == self.own_server_id

    @cached_property
    def leads_with_outdated_configuration(self) -> bool:
        """Whether this server leads beside the real leader, by an outdated configuration in which it is the only voter."""
        return self.own_server_entry is not None and self.observation.server.mode is Mode.LEADER and not self.is_leader

    # --- this node

    @cached_property
    def is_seed(self) -> bool:
        return self.record is not None and self.record.seed == self.observation.me.instance_id

    @cached_property
    def has_never_joined(self) -> bool:
        """Whether this node has never had data or a vote. Its own disks show that, without S3 and without a leader."""
        disk = self.observation.disk
        is_unused = disk.state is DiskState.EMPTY and disk.identity is None and not disk.archives
        has_had_server = self.observation.server.running or self.observation.may_have_served
        return is_unused and not has_had_server and self.claimed_server_id is None and not self.is_seed

    @cached_property
    def claimed_server_id(self) -> int | None:
        """This node's server id in the record."""
        return server_id_of(self.observation.me.instance_id, self.record) if self.record else None

    @cached_property
    def own_server_id(self) -> int | None:
        """This node's server id: from the record, else from the generation file on its disk.

        The generation file counts if the record cannot be read or names no instance for that id. It also counts if an old record
        was restored that names a former instance for the id, while the members know this node by it.
        """
        id_on_disk = self.observation.disk.server_id
        if self.claimed_server_id is not None or id_on_disk is None or self.record is None:
            return self.claimed_server_id or id_on_disk
        claim = self.record.members.get(id_on_disk)
        claim_is_outdated = claim is not None and (
            claim.address != self.observation.me.address or self.observation.server.running
        )
        return id_on_disk if claim is None or (claim_is_outdated and self.node_is_configured_as(id_on_disk)) else None

    def node_is_configured_as(self, server_id: int) -> bool:
        """Whether the configuration has this node's address for that id: the quorum's, or without a quorum the one on disk."""
        data = self.observation.disk.data
        on_disk = data.committed if data is not None else None
        configuration = self.quorum.configuration if self.quorum is not None else on_disk
        server = configuration.find_server(server_id) if configuration is not None else None
        return server is not None and server.address == self.observation.me.address

    @cached_property
    def own_server_entry(self) -> Server | None:
        """This node's entry in the quorum's configuration, with its own id and address, or None if this node is no member."""
        if self.quorum is None or self.own_server_id is None:
            return None
        return self.find_own_server_entry(self.quorum.configuration)

    def find_own_server_entry(self, configuration: Configuration | None) -> Server | None:
        """Return this node's entry in that configuration, or None."""
        if configuration is None or self.own_server_id is None:
            return None
        server = configuration.find_server(self.own_server_id)
        return server if server is not None and server.address == self.observation.me.address else None

    def make_voter_entry(self, server_id: int, address: str) -> Server:
        """Return the entry for a new voter. A server that is already in the configuration keeps its entry and ports."""
        return Server(server_id, address, Role.PARTICIPANT, *self.observation.limits.ports)

    @cached_property
    def disk_is_of_current_generation(self) -> bool:
        """Whether this disk belongs to the record's cluster and generation."""
        identity = self.observation.disk.identity
        return self.record is not None and identity == ClusterIdentity(self.record.cluster_id, self.record.generation)

    @cached_property
    def disk_generation_was_replaced(self) -> bool:
        """Whether the record has a later generation of this disk's cluster."""
        record = self.record
        identity = self.observation.disk.identity
        if record is None or identity is None or record.scope != self.observation.me.scope:
            return False
        return identity.cluster_id == record.cluster_id and identity.generation < record.generation

    @cached_property
    def is_empty_seed_past_commit_point(self) -> bool:
        """Whether this node is a seed with a new, empty disk, and the record is marked as started (the commit point)."""
        disk = self.observation.disk
        started = disk.fenced or (
            self.disk_is_of_current_generation and self.is_seed and self.record is not None and self.record.started
        )
        return disk.seeded and started and ((disk.state is DiskState.EMPTY and disk.marked) or self.is_writing_first_snapshot)

    @cached_property
    def is_writing_first_snapshot(self) -> bool:
        """Whether the server of a new cluster is starting, and has no complete snapshot yet.

        ZooKeeper deletes its `initialize` marker before it writes that snapshot, so the disk looks lost for a moment.
        """
        disk = self.observation.disk
        server = self.observation.server
        return (
            self.record is not None
            and self.record.state is GenerationState.CREATING
            and self.disk_is_of_current_generation
            and (disk.state is DiskState.EMPTY or (disk.state is DiskState.DAMAGED and not disk.logged))
            and server.running
            and server.age <= self.observation.limits.start
        )

    @cached_property
    def accepted_epoch_is_ahead_of_leader(self) -> bool:
        """Whether this disk has accepted a later epoch than the leader's, so that its server refuses to follow that leader.

        That happens after failed elections, for example of servers that could not write.
        """
        data = self.observation.disk.data
        return (
            self.quorum is not None
            and self.disk_is_of_current_generation
            and data is not None
            and data.accepted_epoch > self.quorum.epoch
        )

    # --- instances

    @cached_property
    def observer_group_instances(self) -> frozenset[str]:
        """The ids of the instances in the observers' group, which must not become voters."""
        return self.group.observers if self.group else frozenset()

    @cached_property
    def is_in_observer_group(self) -> bool:
        """Whether this instance is in the observers' group."""
        return self.observation.me.instance_id in self.observer_group_instances

    def server_is_in_observer_group(self, server: Server) -> bool:
        return self.instance_id_of(server) in self.observer_group_instances

    def instance_is_terminated(self, instance_id: str) -> bool:
        """Whether that instance is terminated: EC2 says so, or no longer lists it.

        EC2 lists a new instance late. So a missing instance counts as terminated only if EC2 lists this node, has not listed the
        missing instance for a while, and the claim of that instance (or its report, if it has no claim) is old enough.
        """
        if self.group is None or instance_id == self.observation.me.instance_id:
            return False
        instance = self.group.instances.get(instance_id)
        if instance is not None:
            return instance.state == "terminated"
        unlisted_age = self.observation.condition_ages.get(unlisted_condition_name(instance_id))
        claims = self.record.members.values() if self.record else ()
        report = self.reports.get(instance_id)
        last_known_times = [claim.claimed for claim in claims if claim.instance_id == instance_id] or (
            [report.read] if report else []
        )
        old_enough = all(self.group.date - at > self.observation.limits.consistency for at in last_known_times)
        return (
            self.group.lists_me
            and old_enough
            and unlisted_age is not None
            and unlisted_age.seconds > self.observation.limits.staleness
        )

    def instance_id_of(self, server: Server) -> str | None:
        """Return the id of that server's instance, matched by server id and address in the record or in the instance's report.

        A member of an adopted ensemble may have no claim in the record. Neither has a new server that was terminated before it
        became a member, if the ensemble added it after its claim had ended. Such a server reported before it had a server id, so
        it is found by its address (`find_unclaimed_instance_at`).
        """
        claim = self.record.members.get(server.id) if self.record else None
        if claim is not None and claim.address == server.address:
            return claim.instance_id
        reports_at_address = [r for r in self.reports.values() if r.address == server.address]
        report = next((r for r in reports_at_address if r.server_id == server.id), None)
        return report.instance_id if report else self.find_unclaimed_instance_at(server.address, reports_at_address)

    def find_unclaimed_instance_at(self, address: str, reports_at_address: list[Report]) -> str | None:
        """Return the id of the instance without a claim that reported from that address before it had a server id.

        Return None if an instance without a claim may live at that address now.
        """
        claimed = {c.instance_id for c in self.record.members.values()} if self.record else set()
        instances = self.group.instances.values() if self.group else ()
        possible_occupants = (i for i in instances if i.state == "unknown" or (i.address == address and i.state != "terminated"))
        if any(i.id not in claimed for i in possible_occupants):
            return None
        return next((r.instance_id for r in reports_at_address if r.server_id is None and r.instance_id not in claimed), None)

    def server_is_terminated(self, server: Server) -> bool:
        instance_id = self.instance_id_of(server)
        return instance_id is not None and self.instance_is_terminated(instance_id)

    def server_is_terminating(self, server: Server) -> bool:
        """Whether that server's instance is terminating or terminated, or is a canary that is about to end its launch."""
        instance_id = self.instance_id_of(server)
        instance = self.group.instances.get(instance_id) if self.group and instance_id else None
        return instance is not None and (
            instance.lifecycle.startswith("Terminating")
            or instance.state in ("shutting-down", "terminated")
            or self.is_superseded_canary(instance.id)
        )

    def is_superseded_canary(self, instance_id: str) -> bool:
        return is_superseded(self.observation, instance_id)

    @cached_property
    def registered_instances(self) -> tuple[Instance, ...]:
        """The living instances of the voters' group that have written their report."""
        assert self.group is not None
        return tuple(
            i
            for i in sorted(self.group.instances.values())
            if i.lifecycle in ACTIVE_LIFECYCLE_STATES
            and i.state in ("pending", "running")
            and i.id in self.reports
            and i.id not in self.observer_group_instances
        )

    @cached_property
    def target_voter_count(self) -> int:
        """The number of voters that the ensemble should have."""
        return voter_count_for_capacity(self.group_size, self.observation.limits.max_voters)

    @cached_property
    def group_size(self) -> int:
        """The number of members that the voters' group should have.

        The desired capacity does not count members in standby or detached ones. They still run, so they are added here. Otherwise
        the ensemble would shrink although they serve.
        """
        assert self.group is not None
        claimed = {claim.instance_id for claim in self.record.members.values()} if self.record else set()
        running = (
            i for i in self.group.instances.values() if i.id in claimed - self.observer_group_instances and i.state == "running"
        )
        return self.group.desired + sum(i.lifecycle in LIFECYCLE_STATES_OUTSIDE_CAPACITY for i in running)
