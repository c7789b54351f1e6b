"""The facts that the invariants need from an observation.

They are computed again here, without most of `zkboot.policy.cluster_view`, so that the policy and its proof do not share a
mistake.
"""

from functools import cached_property
from itertools import combinations

from tests.lab.patching import make_properties_lock_free
from zkboot.model import (
    CanaryComparison,
    Claim,
    ClusterIdentity,
    ClusterRecord,
    ConditionAge,
    Configuration,
    DiskData,
    DiskState,
    GenerationState,
    Group,
    Instance,
    Mode,
    Observation,
    QuarantineEntry,
    Quorum,
    Reconfiguration,
    Report,
    ReportedState,
    Role,
    Server,
    Unknown,
)
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.terms import (
    CONDITION_CANARY_HEALTHY,
    CONDITION_NO_QUORUM_SEEN,
    CONDITION_SERVER_NOT_SERVING,
    majority_lost_condition_name,
    unlisted_condition_name,
)


class Facts:
    """The facts of one observation. An unknown fact reads as absent here, and `unknown` names it."""

    def __init__(self, seen: Observation) -> None:
        self.seen = seen
        self.me = seen.me.instance_id
        self.disk = seen.disk
        self.record: ClusterRecord | None = seen.record if isinstance(seen.record, ClusterRecord) else None
        self.quorum: Quorum | None = seen.quorum if isinstance(seen.quorum, Quorum) else None
        self.group: Group | None = seen.group if isinstance(seen.group, Group) else None
        self.reports: dict[str, Report] = {} if isinstance(seen.reports, Unknown) else dict(seen.reports)
        self.own: Report | None = self.reports.get(self.me)

    # --- this node

    @cached_property
    def claim(self) -> tuple[int, Claim] | None:
        """The id that the record gives to this instance, with its claim."""
        return next(((i, c) for i, c in self.record.members.items() if c.instance_id == self.me), None) if self.record else None

    @cached_property
    def id(self) -> int | None:
        """This node's id: from the record if the record names this instance, else from the generation file.

        If the record gives the id in the generation file to another instance, the record may be outdated. This node then keeps
        the id only if the members know it by this id, and its server runs or the other instance has another address.
        """
        if self.claim:
            return self.claim[0]
        kept = self.disk.server_id
        holder = self.record.members.get(kept) if self.record and kept is not None else None
        if holder is None or kept is None:
            return kept
        members = self.quorum.configuration if self.quorum else self.disk.data.committed if self.disk.data else None
        known = any((s.id, s.address) == (kept, self.seen.me.address) for s in members.servers) if members else False
        return kept if known and (self.running or holder.address != self.seen.me.address) else None

    @cached_property
    def is_seed(self) -> bool:
        return self.record is not None and self.record.seed == self.me

    @cached_property
    def ours(self) -> ClusterIdentity | None:
        """The record's cluster and generation."""
        return ClusterIdentity(self.record.cluster_id, self.record.generation) if self.record else None

    @cached_property
    def disk_is_ours(self) -> bool:
        """Whether the generation file names the record's generation."""
        return self.ours is not None and self.disk.identity == self.ours

    @cached_property
    def holds_data(self) -> bool:
        return self.disk.state is DiskState.DATA

    @cached_property
    def fenced(self) -> bool:
        """Whether the seed has its fence: on the disk, or in the record for this disk's generation.

        A quorum of the generation proves it too.
        """
        by_record = self.is_seed and self.disk_is_ours and self.record is not None and self.record.started
        return self.disk.fenced or by_record or self.quorum is not None

    @cached_property
    def fenced_creation(self) -> bool:
        return self.disk.state is DiskState.EMPTY and self.disk.marked and self.disk.seeded and self.fenced

    @cached_property
    def promised(self) -> bool:
        """Whether a promise of an empty disk is in force: by the report `empty`, or by the copy on the root disk.

        The copy does not count if this node has fenced a generation since then, after it reported `joining`: the fence is not on
        the disk yet.
        """
        if self.own is not None and self.own.holds is ReportedState.STOPPED:
            return True
        built = self.is_seed and self.disk_is_ours and self.disk.seeded and not self.disk.fenced
        raised = built and self.record is not None and self.record.started
        return self.disk.promised and not (raised and self.own is not None)

    @cached_property
    def is_canary(self) -> bool:
        """Whether the group is launching this instance, and all instances in service have another launch template.

        If no instance is in service, the terminating ones count.
        """
        everyone = self.group.instances if self.group else {}
        mine = everyone.get(self.me)
        others = [i.template for i in everyone.values() if i.lifecycle == "InService"] or [
            i.template for i in everyone.values() if (i.state, i.lifecycle) == ("running", "Terminating:Wait")
        ]
        return bool(others) and mine is not None and mine.lifecycle == "Pending:Wait" and mine.template not in others

    @cached_property
    def canary_has_passed(self) -> bool:
        """Whether this turn finds the canary as good as the leader, and so did all turns for longer than the setting says."""
        found, held = self.seen.comparison, self.seen.condition_ages.get(CONDITION_CANARY_HEALTHY)
        if not isinstance(found, CanaryComparison):
            return False
        heap = found.heap
        too_small = heap is not None and isinstance(heap.member_bytes, float | int) and heap.own_bytes < heap.member_bytes
        if self.seen.heap_hold:
            too_small = heap is None or found.most_used_bytes is None or found.most_used_bytes > 0.6 * heap.own_bytes
        return found.behind == 0 and not too_small and held is not None and held.seconds > self.seen.limits.canary

    @cached_property
    def canary_is_unwanted(self) -> bool:
        """Whether this node is the canary of a created ensemble, and the group wants no instance, or has changed since.

        The group has not changed if its launch template is among those that it had launched up to this node.
        """
        if self.group is None or not self.is_canary or self.record is None or self.record.state is not GenerationState.CREATED:
            return False
        launches = sorted(self.group.instances.values(), key=lambda i: i.started_at)
        up_to_me = launches[: launches.index(self.group.instances[self.me]) + 1]
        return self.group.desired == 0 or self.group.template not in ("", *(i.template for i in up_to_me))

    @cached_property
    def can_be_spared(self) -> bool:
        """Whether this node has no vote, or the other voters are a quorum and, maybe with a spare, a majority of the target."""
        assert self.quorum is not None
        if self.place is None or self.place.role is Role.OBSERVER:
            return True
        stay = [v for v in self.quorum.configuration.voters if v != self.place and v not in self.terminated_voters]
        serving = sum(v.id in self.quorum.serving for v in stay)
        spare = bool(self.spares) and len(stay) < self.target and 2 * serving > len(stay) + 1
        return 2 * serving > len(stay) and 2 * (serving + spare) > self.target

    @cached_property
    def running(self) -> bool:
        return self.seen.server.running

    @cached_property
    def serving(self) -> bool:
        return self.seen.server.running and self.seen.server.mode is not Mode.NONE

    @cached_property
    def silence(self) -> float:
        """Seconds for which turn after turn found this node's server running but not serving."""
        held = self.seen.condition_ages.get(CONDITION_SERVER_NOT_SERVING)
        return min(self.seen.server.age, held.seconds if held else 0.0)

    @cached_property
    def hung(self) -> bool:
        return self.running and not self.serving and self.silence > self.seen.limits.start

    @cached_property
    def long_unseen(self) -> bool:
        """Whether no quorum was seen for longer than a start may take.

        It does not matter whether there is none or this is unknown.
        """
        held = self.seen.condition_ages.get(CONDITION_NO_QUORUM_SEEN)
        return self.quorum is None and held is not None and held.seconds > self.seen.limits.start

    @cached_property
    def leads_in_vain(self) -> bool:
        """Whether this node's server reports that it leads, but cannot commit.

        Its disk holds a proposed configuration, and it is unknown whether an ensemble serves.
        """
        data = self.disk.data
        return (
            isinstance(self.seen.quorum, Unknown)
            and self.running
            and self.seen.server.mode is Mode.LEADER
            and data is not None
            and data.pending is not None
        )

    def line(self, configuration: Configuration | None) -> Server | None:
        """Return this node's line in a configuration, by id and address."""
        found = (
            [s for s in configuration.servers if s.id == self.id and s.address == self.seen.me.address] if configuration else []
        )
        return found[0] if found else None

    @cached_property
    def waited_for_in_vain(self) -> bool:
        """Whether this node told the others that it may hold data, although it holds none."""
        told = self.own is not None and self.own.holds in (ReportedState.DATA, ReportedState.UNKNOWN)
        return told and self.disk.state in (DiskState.DAMAGED, DiskState.EMPTY)

    @cached_property
    def promised_later(self) -> bool:
        """Whether this disk has accepted a later epoch than the leader's.

        The data belongs to the generation, but the server follows no present leader.
        """
        leads, data = self.quorum, self.disk.data
        return (
            leads is not None and self.disk_is_ours and self.holds_data and data is not None and leads.epoch < data.accepted_epoch
        )

    @cached_property
    def serves_from_memory(self) -> bool:
        """Whether this member serves although its disk is damaged."""
        return self.member is not None and self.serving and self.disk.state is DiskState.DAMAGED

    @cached_property
    def member(self) -> Server | None:
        """This node's line in the quorum's configuration."""
        return self.line(self.quorum.configuration) if self.quorum else None

    @cached_property
    def left_by_others(self) -> Server | None:
        """The line of a member that was set up on this node without zkboot, if it is not adopted yet.

        The line has this node's address. Its id is in the `myid` file beside data of no cluster, or a server with this id serves,
        on this node or elsewhere. No other instance is known to hold the id, and this node never reported a disk of the record's
        cluster.
        """
        if self.quorum is None or self.record is None or self.disk.identity is not None:
            return None
        told = self.own is not None and self.own.identity is not None and self.own.identity.cluster_id == self.record.cluster_id
        here = [s for s in self.quorum.configuration.servers if s.address == self.seen.me.address]
        mine = [s for s in here if self.holder(s) is None or self.holder(s) == self.me][:1]
        serving = [s for s in mine if s.id in self.quorum.serving and (self.holds_data or self.disk.state is DiskState.EMPTY)]
        shown = [s for s in mine if self.holds_data and s.id == self.disk.myid] or serving
        return shown[0] if shown and not told else None

    @cached_property
    def place(self) -> Server | None:
        """This node's line in the quorum's configuration, whether zkboot set it up or not."""
        return self.member or self.left_by_others

    # --- which instances live

    def terminated(self, instance: str) -> bool:
        if self.group is None or instance == self.me:
            return False
        known = self.group.instances.get(instance)
        if known is not None:
            return known.state == "terminated"
        missing = self.seen.condition_ages.get(unlisted_condition_name(instance))
        claims = [c.claimed for c in self.record.members.values() if c.instance_id == instance] if self.record else []
        told = [self.reports[instance].read] if instance in self.reports else []
        late = all(self.group.date > at + self.seen.limits.consistency for at in claims or told)
        return self.group.lists_me and late and missing is not None and missing.seconds > self.seen.limits.staleness

    def going(self, instance: str | None) -> bool:
        """Return whether Auto Scaling is terminating the instance, or the instance is gone."""
        found = self.group.instances.get(instance) if self.group and instance else None
        return found is not None and (found.lifecycle.startswith("Terminating") or found.state in ("shutting-down", "terminated"))

    def holder(self, server: Server) -> str | None:
        claim = self.record.members.get(server.id) if self.record else None
        if claim and claim.address == server.address:
            return claim.instance_id
        by_id = [r for r in self.reports.values() if (r.server_id, r.address) == (server.id, server.address)]
        return by_id[0].instance_id if by_id else self.nameless(server.address)

    def nameless(self, address: str) -> str | None:
        """Return the instance that reported from this address without an id.

        Returns None if another living instance without a claim may have the address now.
        """
        named = [c.instance_id for c in self.record.members.values()] if self.record else []
        known = self.group.instances.values() if self.group else []
        if [i for i in known if i.address == address and i.id not in named and i.state != "terminated"]:
            return None
        told = [r.instance_id for r in self.reports.values() if (r.server_id, r.address) == (None, address)]
        return next((i for i in told if i not in named), None)

    @cached_property
    def never_vote(self) -> frozenset[str]:
        """The instances of the observers' group."""
        return self.group.observers if self.group else frozenset()

    def never_votes(self, server: Server) -> bool:
        return self.holder(server) in self.never_vote

    def server_terminated(self, server: Server) -> bool:
        holder = self.holder(server)
        return holder is not None and self.terminated(holder)

    @cached_property
    def nobody_commits(self) -> bool:
        """Whether the proposed configuration on this disk can no longer be committed.

        This is so if a leader serves that was elected later. Without a leader, it is so if the proposal's voters cannot elect a
        leader, or can do so only with this node, which may go on without the proposal.
        """
        data = self.disk.data
        if data is None or data.pending is None:
            return False
        if self.quorum is not None:
            return data.pending.version < self.quorum.epoch << 32
        if self.seen.quorum is not None or not self.judged or self.unheard:
            return False
        living = [v for v in data.pending.voters if not self.server_terminated(v)]
        others = [v for v in living if v != self.line(data.pending)]
        if 2 * len(living) <= len(data.pending.voters):
            return True
        if data.committed is not None and [v.id for v in data.committed.voters] == [self.id]:
            return all(self.has_it_not(v, data.pending) for v in others)
        elect = [v for v in others if not self.lost(v)]
        return 2 * len(elect) <= len(data.pending.voters) and self.never_apart(data.committed, data.pending)

    def has_it_not(self, voter: Server, pending: Configuration) -> bool:
        """Return whether the voter has reported its disk, and no configuration there is as new as the pending one."""
        report = self.reports.get(self.holder(voter) or "")
        told = report is not None and report.holds in (ReportedState.DATA, ReportedState.STOPPED)
        held = (report.data.committed, report.data.pending) if report is not None and report.data is not None else ()
        return told and all(c is None or c.version < pending.version for c in held)

    def never_apart(self, committed: Configuration | None, pending: Configuration) -> bool:
        """Return whether each majority of one configuration shares a voter with each majority of the other.

        Dead voters are included.
        """
        old = {(v.id, v.address) for v in committed.voters} if committed else set()
        new = {(v.id, v.address) for v in pending.voters}
        return bool(old) and all(
            set(some) & set(few)
            for some in combinations(sorted(old), len(old) // 2 + 1)
            for few in combinations(sorted(new), len(new) // 2 + 1)
        )

    def is_off(self, server: Server) -> bool:
        """Return whether the server does not serve in the quorum, and EC2 calls its instance stopped."""
        assert self.quorum is not None and self.group is not None
        instance = self.group.instances.get(self.holder(server) or "")
        return instance is not None and instance.state == "stopped" and server.id not in self.quorum.serving

    def server_going(self, server: Server) -> bool:
        return self.going(self.holder(server)) or (self.canary_is_unwanted and self.holder(server) == self.me)

    @cached_property
    def registered(self) -> list[Instance]:
        wanted = ("Pending", "Pending:Wait", "Pending:Proceed", "InService")
        found = [i for i in self.group.instances.values() if i.id not in self.never_vote] if self.group else []
        return sorted(i for i in found if i.lifecycle in wanted and i.state in ("pending", "running") and i.id in self.reports)

    @cached_property
    def target(self) -> int:
        assert self.group is not None
        wanted = min(self.seen.limits.max_voters, max(self.group.desired, 1))
        return wanted if wanted < 3 else wanted - (wanted + 1) % 2

    # --- the members' disks

    @cached_property
    def told(self) -> dict[str, DiskData]:
        """The data on the disks of the generation, by instance."""
        found = {i: r.data for i, r in self.reports.items() if i != self.me and r.data and r.identity == self.ours}
        return found | ({self.me: self.disk.data} if self.disk_is_ours and self.holds_data and self.disk.data else {})

    @cached_property
    def committed(self) -> Configuration | None:
        """The newest committed configuration on any disk of the generation."""
        found = [data.committed for data in self.told.values() if data.committed]
        if self.disk_is_ours and self.fenced_creation and self.id is not None:
            found.append(Configuration(0, (Server(self.id, self.seen.me.address),)))
        best: Configuration | None = None
        for configuration in found:
            if best is None or configuration.version > best.version:
                best = configuration
        return best

    @cached_property
    def voters(self) -> tuple[Server, ...]:
        return self.unheard or (self.committed.voters if self.committed else ())

    @cached_property
    def unheard(self) -> tuple[Server, ...]:
        """The voters of a proposed configuration if most of them are dead or have lost their disks, else ().

        The configuration is newer than the newest committed one. If it was committed, it is unknown what these voters did with
        it.
        """
        later = [
            d.pending
            for i, d in self.told.items()
            if d.pending and self.committed and d.pending.version > self.committed.version and not self.terminated(i)
        ]
        for proposed in later:
            mute = [v for v in proposed.voters if self.server_terminated(v) or (self.lost(v) and self.holder(v) not in self.told)]
            if 2 * len(mute) > len(proposed.voters):
                return proposed.voters
        return ()

    @cached_property
    def committed_voters(self) -> set[Server]:
        """The voters in the committed configuration of every disk of the generation, and not only of the newest."""
        found = [data.committed for data in self.told.values() if data.committed]
        own = (
            {Server(self.id, self.seen.me.address)}
            if self.disk_is_ours and self.fenced_creation and self.id is not None
            else set()
        )
        return own | {v for c in found for v in c.voters}

    def says_empty(self, instance: str | None) -> bool:
        report = self.reports.get(instance) if instance else None
        return report is not None and report.holds is ReportedState.STOPPED

    def lost(self, server: Server) -> bool:
        holder = self.holder(server)
        return holder is not None and (self.terminated(holder) or (self.says_empty(holder) and not self.before_adoption(holder)))

    def before_adoption(self, instance: str) -> bool:
        """Return whether the report was written before there was a record, and the record then adopted a serving ensemble."""
        return self.record is not None and self.record.source == "adopt" and self.reports[instance].revision == 0

    @cached_property
    def remaining(self) -> list[Server]:
        return [v for v in self.voters if not self.lost(v)]

    @cached_property
    def judged(self) -> bool:
        """Whether the facts are known that decide how many voters remain."""
        return self.record is not None and self.group is not None and not isinstance(self.seen.reports, Unknown)

    @cached_property
    def enough(self) -> bool:
        """Whether enough voters remain to elect a leader."""
        return 2 * len(self.remaining) > len(self.voters)

    @cached_property
    def living(self) -> list[str]:
        """The living instances that count.

        These are the members (by claim or as voters) and the instances in the group with data that matters.
        """
        assert self.record is not None
        named = {c.instance_id for c in self.record.members.values()} | {h for v in self.voters if (h := self.holder(v))}
        named |= {i.id for i in self.registered if self.ranks(i.id)} if self.group else set()
        return sorted(i for i in named if not self.terminated(i))

    def has_spoken(self, instance: str) -> bool:
        """Return whether the instance's report counts in the judgement.

        A report `empty` counts, except from a member with data whose new generation failed. A report `data` counts if it was
        written after too few voters were found, at the record's revision.
        """
        report, found = self.reports.get(instance), self.found_too_few
        if report is None or self.record is None:
            return False
        fresh = found is not None and report.read > found.since and report.revision == self.record.revision
        waits_for_nobody = self.record.state is not GenerationState.CREATED and self.seed_gone
        with_data = report.data is not None and self.matters(report.identity)
        if report.holds is ReportedState.STOPPED:
            return not (waits_for_nobody and with_data)
        return report.holds is ReportedState.DATA and fresh

    @cached_property
    def last_created(self) -> int:
        return max(self.record.created, default=0) if self.record else 0

    def matters(self, identity: ClusterIdentity | None) -> bool:
        """Return whether data of this identity matters.

        It must belong to this cluster, and to no generation before the last created one.
        """
        return (
            identity is not None
            and self.record is not None
            and identity.cluster_id == self.record.cluster_id
            and identity.generation >= self.last_created
        )

    @cached_property
    def survivors(self) -> dict[str, tuple[int, int]]:
        """The highest (epoch, zxid) of each living instance."""
        return {i: max(ranks) for i in self.living if (ranks := self.ranks(i))}

    def ranks(self, instance: str) -> list[tuple[int, int]]:
        """Return the (epoch, zxid) of all data and archives that matter in the instance's report."""
        assert self.record is not None
        report = self.reports.get(instance)
        if report is None:
            return []
        found = (
            [rank(report.data)] if report.data and report.holds is ReportedState.DATA and self.matters(report.identity) else []
        )
        return found + [(a.current_epoch, a.zxid) for a in report.archives if self.matters(a.identity)]

    @cached_property
    def own_sources(self) -> tuple[QuarantineEntry, ...]:
        return tuple(a for a in self.disk.archives if self.matters(a.identity))

    @cached_property
    def found_too_few(self) -> ConditionAge | None:
        return self.seen.condition_ages.get(majority_lost_condition_name(self.record.revision)) if self.record else None

    @cached_property
    def grace_over(self) -> bool:
        found = self.found_too_few
        if found is None or self.record is None:
            return False
        all_gone = self.record.state is GenerationState.CREATED and not self.living
        return found.seconds > self.seen.limits.staleness or self.alone_left or all_gone

    @cached_property
    def alone_left(self) -> bool:
        """Whether no other member lives, and this node has data and a server that neither leads nor follows."""
        return self.living == [self.me] and self.holds_data and self.seen.server.mode is Mode.NONE

    @cached_property
    def seed_gone(self) -> bool:
        assert self.record is not None
        report = self.reports.get(self.record.seed)
        found = report is not None and report.holds is ReportedState.DATA
        known = report is not None and report.data is not None and report.data.committed is not None
        as_built = self.record.started and known and report is not None and report.identity == self.ours
        return self.terminated(self.record.seed) or self.says_empty(self.record.seed) or (found and not as_built) or self.given_up

    @cached_property
    def given_up(self) -> bool:
        """Whether the seed's restore failed.

        The generation is then restoring and has no backup, because its seed found the named backup damaged.
        """
        return self.record is not None and (self.record.state, self.record.source) == (GenerationState.RESTORING, "")

    @cached_property
    def backup_ahead(self) -> bool:
        """Whether there is a verified backup of this cluster that is newer than every survivor.

        A backup of a replaced generation does not count.
        """
        backup = self.seen.backup
        if backup is None or isinstance(backup, Unknown) or not self.matters(backup.identity):
            return False
        return (backup.epoch, backup.zxid) > max(self.survivors.values(), default=(0, 0))

    @cached_property
    def backup_goes_on(self) -> bool:
        """Whether zkboot may restore this backup by itself: its age is known, and young enough."""
        backup = self.seen.backup
        if not self.backup_ahead or backup is None or isinstance(backup, Unknown):
            return False
        return backup.age is not None and backup.age <= self.seen.limits.auto_restore

    @cached_property
    def seed_is_only_voter(self) -> bool:
        """Whether the seed is the only voter so far, also in the configuration that the seed has proposed."""
        assert self.record is not None
        report = self.reports.get(self.record.seed)
        proposed = report.data.pending if report is not None and report.data is not None else None
        voters = [*self.committed_voters, *(proposed.voters if proposed is not None else ())]
        return all(self.holder(v) == self.record.seed for v in voters)

    @cached_property
    def beside_seed(self) -> bool:
        """Whether this node may join a living seed.

        The generation is not created, another node is the seed, and no third node ever voted in it.
        """
        return (
            self.record is not None
            and self.record.state is not GenerationState.CREATED
            and not self.is_seed
            and not self.seed_gone
            and self.seed_is_only_voter
        )

    # --- with a quorum

    @cached_property
    def terminated_voters(self) -> list[Server]:
        assert self.quorum is not None
        return [v for v in self.quorum.configuration.voters if self.server_terminated(v)]

    @cached_property
    def spares(self) -> list[Server]:
        """The observers in step whose instances are not terminating, and not in the observers' group."""
        assert self.quorum is not None
        may_vote = [o for o in self.quorum.configuration.observers if not self.never_votes(o)]
        return [o for o in may_vote if o.id in self.quorum.serving and not self.server_going(o)]

    @cached_property
    def second_claimants(self) -> list[Server]:
        assert self.quorum is not None and self.record is not None
        named = {s.id for s in self.quorum.configuration.servers}
        addresses = {s.address for s in self.quorum.configuration.servers}
        claims = [(i, c) for i, c in sorted(self.record.members.items()) if c.instance_id != self.me and i not in named]
        return [
            Server(i, c.address)
            for i, c in claims
            if c.address in self.quorum.synced - addresses
            and not any(later.address == c.address for j, later in self.record.members.items() if j > i)
            and not self.terminated(c.instance_id)
            and not self.going(c.instance_id)
            and c.instance_id not in self.never_vote
            and c.instance_id in self.reports
            and self.reports[c.instance_id].holds is ReportedState.JOINING
        ]

    @cached_property
    def another_may_come(self) -> bool:
        """Whether a living instance of the group is neither this one nor in the configuration."""
        assert self.quorum is not None and self.group is not None
        named = {s.address for s in self.quorum.configuration.servers} | {self.seen.me.address}
        living = [
            i for i in self.group.instances.values() if i.lifecycle and i.state in ("pending", "running") and not self.going(i.id)
        ]
        return any(i.address not in named and i.id not in self.never_vote for i in living)

    @cached_property
    def serving_voters(self) -> int:
        assert self.quorum is not None
        return sum(v.id in self.quorum.serving for v in self.quorum.configuration.voters)

    def after(self, change: Reconfiguration) -> tuple[Server, ...]:
        """Return the servers after the change. ZooKeeper applies `leaving` first, then `joining`."""
        assert self.quorum is not None
        kept = {s.id: s for s in self.quorum.configuration.servers if s.id not in change.leaving}
        return tuple((kept | {s.id: s for s in change.joining}).values())

    def serves_after(self, server: Server) -> bool:
        """Return whether the server serves or follows in step."""
        assert self.quorum is not None
        return server.id in self.quorum.serving or server.address in self.quorum.synced

    def counts_for(self, server: Server) -> bool:
        """Return whether ZooKeeper counts the server for the new configuration's quorum.

        A voter or a new server in step counts; an observer does not.
        """
        assert self.quorum is not None
        now = self.quorum.configuration.find_server(server.id)
        return self.serves_after(server) and (now is None or now.role is Role.PARTICIPANT)

    @cached_property
    def staying(self) -> list[Server]:
        """The voters that are neither dead nor terminating, and may go on voting."""
        assert self.quorum is not None
        may_vote = [v for v in self.quorum.configuration.voters if not self.never_votes(v)]
        return [v for v in may_vote if not self.server_terminated(v) and not self.server_going(v)]

    @cached_property
    def may_stop_voting(self) -> bool:
        """Whether this node is a voter of the observers' group, and as many others as the target serve."""
        assert self.quorum is not None
        voters = [v for v in self.quorum.configuration.voters if v != self.member and not self.server_terminated(v)]
        serving = [v for v in voters if v.id in self.quorum.serving]
        votes = self.member is not None and self.member.role is Role.PARTICIPANT and self.me in self.never_vote
        return votes and len([v for v in serving if not self.never_votes(v)]) >= self.target and 2 * len(serving) > len(voters)

    @cached_property
    def promotable(self) -> bool:
        """Whether enough voters serve, so that ZooKeeper lets one observer become a voter."""
        assert self.quorum is not None
        return 2 * self.serving_voters > len(self.quorum.configuration.voters) + 1

    @cached_property
    def unknown(self) -> dict[str, str]:
        """The unknown facts, by name, each with its reason."""
        named = {
            name: getattr(self.seen, name)
            for name in ("quorum", "record", "reports", "group", "terminating", "witnesses", "backup")
        }
        found = {name: fact.why for name, fact in named.items() if isinstance(fact, Unknown)}
        return found | ({"disk": self.disk.why} if self.disk.state is DiskState.UNKNOWN else {})


def rank(data: DiskData) -> tuple[int, int]:
    return data.current_epoch, data.zxid


def voters_of(servers: tuple[Server, ...]) -> list[Server]:
    return [s for s in servers if s.role is Role.PARTICIPANT]


def tolerance(serving: int, voters: int) -> int:
    return serving - (voters // 2 + 1)


make_properties_lock_free(Facts)
make_properties_lock_free(ClusterView)
