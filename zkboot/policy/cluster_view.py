"""The facts that the policy derives from one observation, such as the terminated, lost and surviving members.

The view has three layers: `NodeView` (this node and the instances), `SurvivorView` (without a quorum), and `ClusterView` (the
members while a quorum serves). Use a property only if the facts that it needs are known. The order of the table's rows ensures
that.
"""

from functools import cached_property

from zkboot.model import Claim, Holds, Server
from zkboot.policy.survivors import Survivors


class ClusterView(Survivors):
    """One observation, and all facts that the policy derives from it."""

    # --- with a quorum

    @cached_property
    def voters_serving(self) -> tuple[Server, ...]:
        assert self.quorum is not None
        return tuple(s for s in self.quorum.configuration.voters if s.id in self.quorum.serving and not self.server_terminated(s))

    @cached_property
    def terminated_voters(self) -> tuple[Server, ...]:
        assert self.quorum is not None
        return tuple(s for s in self.quorum.configuration.voters if self.server_terminated(s))

    @cached_property
    def spares(self) -> tuple[Server, ...]:
        """The serving observers that may become voters, first those in the zone with the fewest voters.

        An instance of the observers' group never becomes a voter.
        """
        assert self.quorum is not None
        zones = [self.zone(v) for v in self.quorum.configuration.voters if not self.server_terminated(v)]
        ready = (
            s
            for s in self.quorum.configuration.observers
            if s.id in self.quorum.serving and not self.leaving(s) and not self.server_terminated(s) and not self.never_votes(s)
        )
        return tuple(sorted(ready, key=lambda s: (zones.count(self.zone(s)), s.id)))

    def zone(self, server: Server) -> str:
        """Return the availability zone in that server's claim, or "" if the record has no claim for the server."""
        claim = self.record.members.get(server.id) if self.record else None
        return claim.zone if claim else ""

    @cached_property
    def claimants(self) -> tuple[Server, ...]:
        """The other joining servers that can become voters: they are synced, and the configuration lacks their id and address.

        They must report `joining`: a former member that only follows the new leader still has the disk of an older generation. If
        an address was reused, its last claim counts, because EC2 may report the termination of the former instance late.
        """
        assert self.quorum is not None and self.record is not None
        claims = sorted(self.record.members.items())
        last = {claim.address: server_id for server_id, claim in claims}
        strangers = self.quorum.synced - {s.address for s in self.quorum.configuration.servers}
        return tuple(
            self.line(server_id, claim.address)
            for server_id, claim in claims
            if claim.instance_id != self.seen.me.instance_id
            and last[claim.address] == server_id
            and self.quorum.configuration.server(server_id) is None
            and claim.address in strangers
            and self.joins(claim.instance_id)
            and not self.terminated(claim.instance_id)
            and not self.leaving(self.line(server_id, claim.address))
            and not self.never_votes(self.line(server_id, claim.address))
        )

    def joins(self, instance_id: str) -> bool:
        report = self.reports.get(instance_id)
        return report is not None and report.holds is Holds.JOINING

    def in_step(self, address: str) -> bool:
        """Whether a server that is not a member yet follows the leader from that address, and has all data.

        If a member has the same address, that member must be terminated: EC2 reuses addresses.
        """
        assert self.quorum is not None
        held = [s for s in self.quorum.configuration.servers if s.address == address]
        return address in self.quorum.synced and all(self.server_terminated(s) for s in held)

    # --- rolling restarts

    @cached_property
    def living_claims(self) -> dict[int, Claim]:
        """The claims of instances that are not terminated, by server id."""
        return {i: c for i, c in self.record.members.items() if not self.terminated(c.instance_id)} if self.record else {}

    @cached_property
    def wishes_other_tls(self) -> bool:
        """Whether this member's TLS stage differs from the stage that its settings ask for."""
        return self.claimed_id is not None and self.living_claims[self.claimed_id].tls != self.seen.tls_wish

    @cached_property
    def behind_in_tls(self) -> frozenset[str]:
        """The instances that are farthest from the desired TLS stage, if all members desire the same stage.

        These instances take the next step, so that all members stay at most one stage apart.
        """
        wish = self.seen.tls_wish
        steps = {claim.instance_id: abs(wish - claim.tls) for claim in self.living_claims.values()}
        agreed = all(i in self.reports and self.reports[i].tls_wish == wish for i in steps)
        return frozenset(i for i, count in steps.items() if agreed and 0 < count == max(steps.values()))

    @cached_property
    def to_restart(self) -> frozenset[str]:
        """The instances whose restart is due: an operator has requested it, it was interrupted, or a TLS step needs it."""
        named = {*self.record.restart.waiting, self.record.restart.current} if self.record else set()
        return self.behind_in_tls | (named & {claim.instance_id for claim in self.living_claims.values()})

    # --- for messages

    def name(self, server: Server) -> str:
        """Return the server's name for a message, such as `server 2 (i-0abc, 10.0.0.2)`."""
        holder = self.instance_of(server)
        return f"server {server.id} ({holder + ', ' if holder else ''}{server.address})"

    def names(self, servers: tuple[Server, ...]) -> str:
        return ", ".join(self.name(s) for s in servers) or "none"
