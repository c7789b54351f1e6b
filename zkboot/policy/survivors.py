"""The derived facts without a quorum: which voters are lost or remain, and which survivors have the newest data.

`ClusterView` inherits these properties. After a lost majority, the first instance in `ranked_survivor_data` reseeds.
"""

from functools import cached_property

from zkboot.model import ConditionAge, Configuration, Data, DiskState, Holds, Identity, Mode, Report, Role, Server, State
from zkboot.policy.node_view import NodeView
from zkboot.policy.ranking import Candidate, Holding, in_archives, newest_first, on_disk
from zkboot.policy.terms import ADOPTED, majority, too_few_at


class Survivors(NodeView):
    """The newest configuration, its lost and remaining voters, and the data of the surviving members."""

    @cached_property
    def disks(self) -> dict[str, Configuration]:
        """The committed configurations on the disks of the record's generation, by instance id."""
        found = {holder: data.committed for holder, data in self.contents.items() if data.committed is not None}
        if self.of_generation and self.fenced_creation and self.own_id is not None:
            found[self.seen.me.instance_id] = Configuration(0, (self.line(self.own_id, self.seen.me.address),))
        return found

    @cached_property
    def contents(self) -> dict[str, Data]:
        """The data of the record's generation, by instance id: from the reports, and from this node's disk."""
        assert self.record is not None
        identity = Identity(self.record.cluster_id, self.record.generation)
        found = {r.instance_id: r.data for r in self.reports.values() if r.identity == identity and r.data is not None}
        found.pop(self.seen.me.instance_id, None)
        disk = self.seen.disk
        if self.of_generation and disk.state is DiskState.DATA and disk.data is not None:
            found[self.seen.me.instance_id] = disk.data
        return found

    @cached_property
    def newest(self) -> Configuration | None:
        """The newest committed configuration on any disk of the generation, or None if there is none.

        Two disks can have different configurations of the same version, because a node may have added itself as a voter
        (`with_self_as_voter`). Then the configuration without that addition counts.
        """
        version = max((c.version for c in self.disks.values()), default=None)
        latest = {holder: c for holder, c in self.disks.items() if c.version == version}

        def added_itself(holder: str) -> bool:
            votes = {other: any(self.instance_of(v) == holder for v in c.voters) for other, c in latest.items()}
            return votes[holder] and not all(votes.values())

        agreed = [holder for holder in latest if not added_itself(holder)] or list(latest)
        return latest[min(agreed, key=lambda holder: (len(latest[holder].voters), holder))] if agreed else None

    @cached_property
    def lost_successor(self) -> Configuration | None:
        """A pending configuration whose majority may have acknowledged newer writes and is now lost, or None.

        Example: one voter adds two others, or a spare replaces a voter, and a power cut undoes the commit on the disks. If most
        of the proposed voters are then lost, no remaining node knows whether they had newer data. Proposals on the disks of
        terminated instances do not count: if a majority had used such a proposal, a living member would have it too.
        """
        newest = self.newest
        for pending in (data.pending for holder, data in self.contents.items() if not self.terminated(holder)):
            if pending is None or newest is None or pending.version <= newest.version:
                continue
            others = [v for v in pending.voters if self.lost(v) and not self.data_is_known(v)]
            if len(others) >= majority(len(pending.voters)):
                return pending
        return None

    @cached_property
    def vote(self) -> Server | None:
        """This node's entry as a voter, in the configuration on its disk or in a proposal on any disk of the generation."""
        data = self.seen.disk.data
        known = [data.committed, data.pending] if data is not None else []
        if self.record is not None:
            known += [other.pending for other in self.contents.values()]
        lines = (self.is_own(configuration) for configuration in known)
        return next((line for line in lines if line is not None and line.role is Role.PARTICIPANT), None)

    def data_is_known(self, server: Server) -> bool:
        """Whether that server's instance is not terminated, and its data of the record's generation is known."""
        holder = self.instance_of(server)
        return holder in self.contents and not self.terminated(holder)

    @cached_property
    def voters(self) -> tuple[Server, ...]:
        """The voters of a pending configuration whose majority is lost, or else those of the newest committed configuration."""
        configuration = self.lost_successor or self.newest
        return configuration.voters if configuration is not None else ()

    @cached_property
    def partly_adopted(self) -> bool:
        """Whether this disk belongs to a voter of a partly adopted ensemble, and was not adopted itself."""
        disk = self.seen.disk
        if self.record is None or disk.state is not DiskState.DATA or disk.identity is not None:
            return False
        return any((voter.id, voter.address) == (disk.myid, self.seen.me.address) for voter in self.voters)

    def lost(self, server: Server) -> bool:
        """Whether that voter is lost: its instance is terminated, or its report says `empty`. Nothing else counts as lost."""
        holder = self.instance_of(server)
        if holder is None:
            return False
        report = self.reports.get(holder)
        return self.terminated(holder) or (report is not None and report.holds is Holds.STOPPED and not self.outdated(report))

    def outdated(self, report: Report) -> bool:
        """Whether a report is older than an adopted ensemble on the same disk, and so says nothing about that ensemble."""
        return self.record is not None and self.record.source == ADOPTED and report.revision == 0

    @cached_property
    def remaining(self) -> tuple[Server, ...]:
        return tuple(v for v in self.voters if not self.lost(v))

    @cached_property
    def too_few(self) -> bool:
        """Whether too few voters remain to elect a leader."""
        return len(self.remaining) < majority(len(self.voters))

    @cached_property
    def found_too_few(self) -> ConditionAge | None:
        """How long this node has found the majority lost, at the record's current revision."""
        return self.seen.condition_ages.get(too_few_at(self.record.revision)) if self.record else None

    @cached_property
    def only_seed_votes(self) -> bool:
        """Whether the seed is the only voter on all disks of the generation, and has not proposed another voter."""
        assert self.record is not None
        report = self.reports.get(self.record.seed)
        proposed = [report.data.pending] if report is not None and report.data is not None and report.data.pending else []
        return all(self.instance_of(v) == self.record.seed for c in (*self.disks.values(), *proposed) for v in c.voters)

    @cached_property
    def seed_gone(self) -> bool:
        """Whether the seed is terminated, reports an empty disk or other data, or has abandoned its restore."""
        assert self.record is not None
        report = self.reports.get(self.record.seed)
        other_disk = report is not None and report.holds is Holds.DATA and not self.built(report)
        promised = report is not None and report.holds is Holds.STOPPED
        return self.terminated(self.record.seed) or promised or other_disk or self.given_up

    def built(self, report: Report) -> bool:
        """Whether the seed's report describes the disk that it has built for this generation."""
        identity = Identity(self.record.cluster_id, self.record.generation) if self.record else None
        whole = report.data is not None and report.data.committed is not None
        return self.record is not None and self.record.started and report.identity == identity and whole

    @cached_property
    def orphaned(self) -> bool:
        """Whether the generation is not created yet, and its seed cannot finish."""
        assert self.record is not None
        return self.record.state is not State.CREATED and self.seed_gone

    @cached_property
    def given_up(self) -> bool:
        """Whether the restore was abandoned because its backup is damaged, or cannot be downloaded."""
        return self.record is not None and self.record.state is State.RESTORING and not self.record.source

    @cached_property
    def living(self) -> tuple[str, ...]:
        """The ids of the living members, and of the group's other living instances that have current data.

        An example of the latter is a former seed, if the cluster was created again without it.
        """
        assert self.record is not None
        members = {c.instance_id for c in self.record.members.values()}
        others = {i.id for i in self.registered if self.held_by(self.reports[i.id])} if self.group else set()
        return tuple(sorted({i for i in members | others if not self.terminated(i)} | self.voters_living))

    @cached_property
    def sole_survivor(self) -> bool:
        """Whether all other members are terminated, and this node has its data and a server that serves nobody.

        Then no other disk can have newer data, now or later, and no server can acknowledge a write.
        """
        seen = self.seen
        alone = self.living == (seen.me.instance_id,)
        return alone and seen.disk.state is DiskState.DATA and seen.server.mode is Mode.NONE

    @cached_property
    def voters_living(self) -> set[str]:
        holders = (self.instance_of(v) for v in self.voters)
        return {h for h in holders if h is not None and not self.terminated(h)}

    def valid(self, instance_id: str) -> bool:
        """Whether that instance's report can be used for a decision now.

        An `empty` report is valid, unless the node will correct it soon. A `data` report is valid if the disk was read after this
        node had found the majority lost, at the same revision of the record.
        """
        assert self.record is not None
        report = self.reports.get(instance_id)
        if report is None:
            return False
        if report.holds is Holds.STOPPED:
            return not self.stopped_with_data(report)
        since = self.found_too_few
        return (
            report.holds is Holds.DATA
            and since is not None
            and report.read > since.since
            and report.revision == self.record.revision
        )

    def stopped_with_data(self, report: Report) -> bool:
        """Whether the report promises a stopped server although the disk has current data, as during an operator's command.

        After the command is canceled, or its generation has failed, the member reports its data again.
        """
        return report.holds is Holds.STOPPED and report.data is not None and self.counts(report.identity)

    @cached_property
    def holdings(self) -> tuple[Holding, ...]:
        """The current data of the survivors, newest first. The instance of the first entry reseeds.

        Data from before the last created generation does not count, because that generation has replaced it.
        """
        found = (held for i in self.living if i in self.reports for held in self.held_by(self.reports[i]))
        return newest_first(found, self.record, self.observers)

    def held_by(self, report: Report) -> list[Candidate]:
        """Return the current data in one report, on the disk and in quarantine."""
        disk = on_disk(report) if report.holds is Holds.DATA else []
        return [(identity, held) for identity, held in disk + in_archives(report) if self.counts(identity)]

    @cached_property
    def older_archives(self) -> tuple[Holding, ...]:
        """The cluster's older data in the survivors' quarantines, latest generation first, if no survivor has current data.

        Only an operator's command can use this data.
        """
        assert self.record is not None
        if self.holdings:
            return ()
        kept = (held for i in self.living if i in self.reports for held in in_archives(self.reports[i]))
        ours = ((identity, held) for identity, held in kept if identity.cluster_id == self.record.cluster_id)
        return newest_first(ours, self.record, self.observers)

    @cached_property
    def within_reach(self) -> tuple[Holding, ...]:
        """The data that an operator's `zkboot reseed` can continue from, best first."""
        return self.holdings or self.older_archives

    def counts(self, identity: Identity | None) -> bool:
        """Whether data with that identity is of this cluster, and not older than the last created generation."""
        if self.record is None or identity is None or identity.cluster_id != self.record.cluster_id:
            return False
        return identity.generation >= max(self.record.created, default=0)
