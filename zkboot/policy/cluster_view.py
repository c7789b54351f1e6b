"""The facts that the policy derives from one observation, such as the terminated, lost and surviving members.

The view has three layers: `NodeView` (this node and the instances), `SurvivorView` (without a quorum), and `ClusterView` (the
members while a quorum serves). Use a property only if the facts that it needs are known. The order of the table's rows ensures
that.
"""

from functools import cached_property

from zkboot.model import Claim, ReportedState, Server
from zkboot.policy.survivor_view import SurvivorView


class ClusterView(SurvivorView):
    """One observation, and all facts that the policy derives from it."""

    # --- with a quorum

    @cached_property
    def serving_voters(self) -> tuple[Server, ...]:
        assert self.quorum is not None
        return tuple(
            s for s in self.quorum.configuration.voters if s.id in self.quorum.serving and not self.server_is_terminated(s)
        )

    @cached_property
    def terminated_voters(self) -> tuple[Server, ...]:
        assert self.quorum is not None
        return tuple(s for s in self.quorum.configuration.voters if self.server_is_terminated(s))

    @cached_property
    def promotable_spares(self) -> tuple[Server, ...]:
        """The serving observers that may become voters, first those in the zone with the fewest voters.

        An instance of the observers' group never becomes a voter.
        """
        assert self.quorum is not None
        zones = [self.zone_of(v) for v in self.quorum.configuration.voters if not self.server_is_terminated(v)]
        ready = (
            s
            for s in self.quorum.configuration.observers
            if s.id in self.quorum.serving
            and not self.server_is_terminating(s)
            and not self.server_is_terminated(s)
            and not self.server_is_in_observer_group(s)
        )
        return tuple(sorted(ready, key=lambda s: (zones.count(self.zone_of(s)), s.id)))

    def zone_of(self, server: Server) -> str:
        """Return the availability zone in that server's claim, or "" if the record has no claim for the server."""
        claim = self.record.members.get(server.id) if self.record else None
        return claim.zone if claim else ""

    @cached_property
    def other_synced_joiners(self) -> tuple[Server, ...]:
        """The other joining servers that can become voters: they are synced, and the configuration lacks their id and address.

        They must report `joining`: a former member that only follows the new leader still has the disk of an older generation. If
        an address was reused, its last claim counts, because EC2 may report the termination of the former instance late.
        """
        assert self.quorum is not None and self.record is not None
        claims = sorted(self.record.members.items())
        last_id_by_address = {claim.address: server_id for server_id, claim in claims}
        synced_non_members = self.quorum.synced - {s.address for s in self.quorum.configuration.servers}
        return tuple(
            self.make_voter_entry(server_id, claim.address)
            for server_id, claim in claims
            if claim.instance_id != self.observation.me.instance_id
            and last_id_by_address[claim.address] == server_id
            and self.quorum.configuration.find_server(server_id) is None
            and claim.address in synced_non_members
            and self.instance_reports_joining(claim.instance_id)
            and not self.instance_is_terminated(claim.instance_id)
            and not self.server_is_terminating(self.make_voter_entry(server_id, claim.address))
            and not self.server_is_in_observer_group(self.make_voter_entry(server_id, claim.address))
        )

    def instance_reports_joining(self, instance_id: str) -> bool:
        report = self.reports.get(instance_id)
        return report is not None and report.holds is ReportedState.JOINING

    def joiner_is_synced(self, address: str) -> bool:
        """Whether a server that is not a member yet follows the leader from that address, and has all data.

        If a member has the same address, that member must be terminated: EC2 reuses addresses.
        """
        assert self.quorum is not None
        members_at_address = [s for s in self.quorum.configuration.servers if s.address == address]
        return address in self.quorum.synced and all(self.server_is_terminated(s) for s in members_at_address)

    # --- rolling restarts

    @cached_property
    def living_claims(self) -> dict[int, Claim]:
        """The claims of instances that are not terminated, by server id."""
        return (
            {i: c for i, c in self.record.members.items() if not self.instance_is_terminated(c.instance_id)}
            if self.record
            else {}
        )

    @cached_property
    def needs_tls_stage_change(self) -> bool:
        """Whether this member's TLS stage differs from the stage that its settings ask for."""
        return (
            self.claimed_server_id is not None
            and self.living_claims[self.claimed_server_id].tls != self.observation.desired_tls_stage
        )

    @cached_property
    def instances_due_for_tls_step(self) -> frozenset[str]:
        """The instances that are farthest from the desired TLS stage, if all members desire the same stage.

        These instances take the next step, so that all members stay at most one stage apart.
        """
        desired_stage = self.observation.desired_tls_stage
        steps_left = {claim.instance_id: abs(desired_stage - claim.tls) for claim in self.living_claims.values()}
        agreed = all(i in self.reports and self.reports[i].desired_tls_stage == desired_stage for i in steps_left)
        return frozenset(i for i, count in steps_left.items() if agreed and 0 < count == max(steps_left.values()))

    @cached_property
    def instances_due_for_restart(self) -> frozenset[str]:
        """The instances whose restart is due: an operator has requested it, it was interrupted, or a TLS step needs it."""
        requested = {*self.record.restart.waiting, self.record.restart.current} if self.record else set()
        return self.instances_due_for_tls_step | (requested & {claim.instance_id for claim in self.living_claims.values()})

    # --- for messages

    def describe_server(self, server: Server) -> str:
        """Return the server's name for a message, such as `server 2 (i-0abc, 10.0.0.2)`."""
        instance_id = self.instance_id_of(server)
        return f"server {server.id} ({instance_id + ', ' if instance_id else ''}{server.address})"

    def describe_servers(self, servers: tuple[Server, ...]) -> str:
        return ", ".join(self.describe_server(s) for s in servers) or "none"
