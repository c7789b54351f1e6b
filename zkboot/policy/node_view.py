"""The derived facts about this node and the instances: its server id, its promise, and which instances are terminated.

`ClusterView` inherits these properties.
"""

from functools import cached_property

from zkboot.model import (
    Backup,
    Configuration,
    DiskState,
    Group,
    Holds,
    Identity,
    Instance,
    Mode,
    Observation,
    Quorum,
    Record,
    Report,
    Role,
    Server,
    Unknown,
)
from zkboot.policy.terms import REGISTERED, UNCOUNTED, absent, id_of, target


class NodeView:
    """One observation, and the facts that follow from it for this node and for the instances."""

    def __init__(self, seen: Observation) -> None:
        self.seen = seen

    # --- facts, or None if they are unknown

    @cached_property
    def record(self) -> Record | None:
        """The cluster record, or None if it is absent or could not be read."""
        return self.seen.record if isinstance(self.seen.record, Record) else None

    @cached_property
    def quorum(self) -> Quorum | None:
        return self.seen.quorum if isinstance(self.seen.quorum, Quorum) else None

    @cached_property
    def group(self) -> Group | None:
        return self.seen.group if isinstance(self.seen.group, Group) else None

    @cached_property
    def backup(self) -> Backup | None:
        """The newest verified backup, or None if there is none or it is unknown."""
        return self.seen.backup if isinstance(self.seen.backup, Backup) else None

    @cached_property
    def reports(self) -> dict[str, Report]:
        return {} if isinstance(self.seen.reports, Unknown) else dict(self.seen.reports)

    @cached_property
    def own_report(self) -> Report | None:
        return self.reports.get(self.seen.me.instance_id)

    @cached_property
    def promised(self) -> bool:
        """Whether this node has promised to keep its server stopped (an `empty` report), and the promise has not ended yet.

        The promise is in the node's report, with a copy on the root disk. It ends with a `joining` report and a higher revision
        of the record. For a seed, the commit point is that higher revision.
        """
        if self.own_report is not None and self.own_report.holds is Holds.STOPPED:
            return True
        disk = self.seen.disk
        built = self.is_seed and self.of_generation and disk.seeded and not disk.fenced
        raised = built and self.record is not None and self.record.started
        return disk.promised and not (raised and self.own_report is not None)

    @cached_property
    def patience(self) -> float:
        """The time that a server may take to start or to sync. It doubles with each restart until the server serves."""
        return self.seen.limits.start * float(1 << min(self.seen.restarts, 6))

    @cached_property
    def serves(self) -> bool:
        """Whether this node's server serves. A server that leads with an outdated configuration does not count."""
        return self.seen.server.running and self.seen.server.mode is not Mode.NONE and not self.leads_by_old_configuration

    @cached_property
    def leads(self) -> bool:
        """Whether this node's server leads the quorum."""
        return self.quorum is not None and self.quorum.leader == self.own_id

    @cached_property
    def leads_by_old_configuration(self) -> bool:
        """Whether this server leads beside the real leader, by an outdated configuration in which it is the only voter."""
        return self.own_server is not None and self.seen.server.mode is Mode.LEADER and not self.leads

    # --- this node

    @cached_property
    def is_seed(self) -> bool:
        return self.record is not None and self.record.seed == self.seen.me.instance_id

    @cached_property
    def claimed_id(self) -> int | None:
        """This node's server id in the record."""
        return id_of(self.seen.me.instance_id, self.record) if self.record else None

    @cached_property
    def own_id(self) -> int | None:
        """This node's server id: from the record, else from the generation file on its disk.

        The generation file counts if the record cannot be read or names no instance for that id. It also counts if an old record
        was restored that names a former instance for the id, while the members know this node by it.
        """
        held = self.seen.disk.server_id
        if self.claimed_id is not None or held is None or self.record is None:
            return self.claimed_id or held
        claim = self.record.members.get(held)
        old = claim is not None and (claim.address != self.seen.me.address or self.seen.server.running)
        return held if claim is None or (old and self.known_as(held)) else None

    def known_as(self, server_id: int) -> bool:
        """Whether the configuration has this node's address for that id: the quorum's, or without a quorum the one on disk."""
        data = self.seen.disk.data
        on_disk = data.committed if data is not None else None
        configuration = self.quorum.configuration if self.quorum is not None else on_disk
        server = configuration.server(server_id) if configuration is not None else None
        return server is not None and server.address == self.seen.me.address

    @cached_property
    def own_server(self) -> Server | None:
        """This node's entry in the quorum's configuration, with its own id and address, or None if this node is no member."""
        if self.quorum is None or self.own_id is None:
            return None
        return self.is_own(self.quorum.configuration)

    def is_own(self, configuration: Configuration | None) -> Server | None:
        """Return this node's entry in that configuration, or None."""
        if configuration is None or self.own_id is None:
            return None
        server = configuration.server(self.own_id)
        return server if server is not None and server.address == self.seen.me.address else None

    def line(self, server_id: int, address: str) -> Server:
        """Return the entry for a new voter. A server that is already in the configuration keeps its entry and ports."""
        return Server(server_id, address, Role.PARTICIPANT, *self.seen.limits.ports)

    @cached_property
    def of_generation(self) -> bool:
        """Whether this disk belongs to the record's cluster and generation."""
        identity = self.seen.disk.identity
        return self.record is not None and identity == Identity(self.record.cluster_id, self.record.generation)

    @cached_property
    def generation_replaced(self) -> bool:
        """Whether the record has a later generation of this disk's cluster."""
        record = self.record
        identity = self.seen.disk.identity
        if record is None or identity is None or record.scope != self.seen.me.scope:
            return False
        return identity.cluster_id == record.cluster_id and identity.generation < record.generation

    @cached_property
    def fenced_creation(self) -> bool:
        """Whether this node is a seed with a new, empty disk, and the record is marked as started (the commit point)."""
        disk = self.seen.disk
        started = disk.fenced or (self.of_generation and self.is_seed and self.record is not None and self.record.started)
        return disk.state is DiskState.EMPTY and disk.marked and disk.seeded and started

    @cached_property
    def epoch_ahead(self) -> bool:
        """Whether this disk has accepted a later epoch than the leader's, so that its server refuses to follow that leader.

        That happens after failed elections, for example of servers that could not write.
        """
        data = self.seen.disk.data
        return self.quorum is not None and self.of_generation and data is not None and data.accepted_epoch > self.quorum.epoch

    # --- instances

    @cached_property
    def observers(self) -> frozenset[str]:
        """The ids of the instances in the observers' group, which must not become voters."""
        return self.group.observers if self.group else frozenset()

    @cached_property
    def observes(self) -> bool:
        """Whether this instance is in the observers' group."""
        return self.seen.me.instance_id in self.observers

    def never_votes(self, server: Server) -> bool:
        return self.instance_of(server) in self.observers

    def terminated(self, instance_id: str) -> bool:
        """Whether that instance is terminated: EC2 says so, or no longer lists it.

        EC2 lists a new instance late. So a missing instance counts as terminated only if EC2 lists this node, has not listed the
        missing instance for a while, and the claim of that instance (or its report, if it has no claim) is old enough.
        """
        if self.group is None or instance_id == self.seen.me.instance_id:
            return False
        instance = self.group.instances.get(instance_id)
        if instance is not None:
            return instance.state == "terminated"
        held = self.seen.condition_ages.get(absent(instance_id))
        claims = self.record.members.values() if self.record else ()
        report = self.reports.get(instance_id)
        known = [claim.claimed for claim in claims if claim.instance_id == instance_id] or ([report.read] if report else [])
        old_enough = all(self.group.date - at > self.seen.limits.consistency for at in known)
        return self.group.lists_me and old_enough and held is not None and held.seconds > self.seen.limits.staleness

    def instance_of(self, server: Server) -> str | None:
        """Return the id of that server's instance, matched by server id and address in the record or in the instance's report.

        A member of an adopted ensemble may have no claim in the record. Neither has a new server that was terminated before it
        became a member, if the ensemble added it after its claim had ended. Such a server reported before it had a server id, so
        it is found by its address (`find_unclaimed_instance_at`).
        """
        claim = self.record.members.get(server.id) if self.record else None
        if claim is not None and claim.address == server.address:
            return claim.instance_id
        there = [r for r in self.reports.values() if r.address == server.address]
        found = next((r for r in there if r.server_id == server.id), None)
        return found.instance_id if found else self.newcomer_at(server.address, there)

    def newcomer_at(self, address: str, there: list[Report]) -> str | None:
        """Return the id of the instance without a claim that reported from that address before it had a server id.

        Return None if an instance without a claim may live at that address now.
        """
        claimed = {c.instance_id for c in self.record.members.values()} if self.record else set()
        instances = self.group.instances.values() if self.group else ()
        there_now = (i for i in instances if i.state == "unknown" or (i.address == address and i.state != "terminated"))
        if any(i.id not in claimed for i in there_now):
            return None
        return next((r.instance_id for r in there if r.server_id is None and r.instance_id not in claimed), None)

    def server_terminated(self, server: Server) -> bool:
        holder = self.instance_of(server)
        return holder is not None and self.terminated(holder)

    def leaving(self, server: Server) -> bool:
        """Whether that server's instance is terminating or terminated."""
        holder = self.instance_of(server)
        instance = self.group.instances.get(holder) if self.group and holder else None
        return instance is not None and (
            instance.lifecycle.startswith("Terminating") or instance.state in ("shutting-down", "terminated")
        )

    @cached_property
    def registered(self) -> tuple[Instance, ...]:
        """The living instances of the voters' group that have written their report."""
        assert self.group is not None
        return tuple(
            i
            for i in sorted(self.group.instances.values())
            if i.lifecycle in REGISTERED
            and i.state in ("pending", "running")
            and i.id in self.reports
            and i.id not in self.observers
        )

    @cached_property
    def target(self) -> int:
        """The number of voters that the ensemble should have.

        The desired capacity does not count members in standby or detached ones. They still run, so they are added here. Otherwise
        the ensemble would shrink although they serve.
        """
        assert self.group is not None
        claimed = {claim.instance_id for claim in self.record.members.values()} if self.record else set()
        running = (i for i in self.group.instances.values() if i.id in claimed - self.observers and i.state == "running")
        return target(self.group.desired + sum(i.lifecycle in UNCOUNTED for i in running), self.seen.limits.max_voters)
