"""The facts from which a rescue decides: those of `zkboot status`, and what EC2 says about the hosts. This module does no I/O."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from functools import cached_property
from typing import NamedTuple

from zkboot.model import BackupSummary, ClusterRecord, GenerationState, ReportedState, majority_of
from zkboot.policy.ranking import DataCopy, candidates_on_disk, sort_newest_first
from zkboot.remote import outage
from zkboot.remote.fact_types import ACTIVE_REFRESH_STATUSES, ClusterFacts, GroupInstance

REPLACEMENT_PROCESSES = ("HealthCheck", "ReplaceUnhealthy")
IN_SERVICE = "InService"
IN_TERMINATION_HOOK = "Terminating:Wait"


class Ec2Host(NamedTuple):
    is_impaired: bool = False  # the system's or the instance's status check fails
    is_spot: bool = False
    started_at: float = 0.0  # the launch, or the last start after a stop


class Condition(StrEnum):
    """What can be seen of an instance from outside."""

    ALIVE = "alive"  # it has lately sent metrics or a report
    BOOTING = "booting"
    SILENT = "silent"  # EC2 calls it running, but it sends nothing
    STOPPING = "stopping"
    STOPPED = "stopped"
    SHUTTING_DOWN = "shutting-down"
    UNKNOWN = "unknown"  # EC2 does not answer for its zone


class Host(NamedTuple):
    """An instance of the cluster that EC2 has not terminated."""

    member: GroupInstance
    ec2: Ec2Host

    @property
    def id(self) -> str:
        return self.member.id

    @property
    def condition(self) -> Condition:
        if self.member.state not in ("pending", "running"):
            return Condition(self.member.state)
        if self.member.state == "pending" or self.member.booting_since is not None:
            return Condition.BOOTING
        return Condition.SILENT if self.member.is_overdue else Condition.ALIVE

    @property
    def is_up(self) -> bool:
        return self.condition in (Condition.ALIVE, Condition.BOOTING)

    @property
    def is_off(self) -> bool:
        return self.condition in (Condition.STOPPING, Condition.STOPPED)

    @property
    def is_missing(self) -> bool:
        """Whether the instance does not take part, but still has its disk."""
        return not self.is_up and self.condition is not Condition.SHUTTING_DOWN

    @property
    def is_in_service(self) -> bool:
        return self.member.lifecycle == IN_SERVICE

    @property
    def has_failed(self) -> bool:
        """Whether AWS confirms a fault. Auto Scaling's mark can be late, and never comes while its checks are suspended."""
        return self.member.unhealthy or self.ec2.is_impaired or self.member.state in ("stopping", "shutting-down")


@dataclass(frozen=True)
class RescueFacts:
    cluster: ClusterFacts
    record: ClusterRecord
    group: str  # the name of the voters' Auto Scaling group
    ec2_hosts: Mapping[str, Ec2Host]
    backup: BackupSummary | None = None  # the newest data in the bucket; read only for --accept-data-loss

    @cached_property
    def hosts(self) -> list[Host]:
        members = (member for member in self.cluster.members if not self._is_forgotten(member))
        return [Host(member, self.ec2_hosts.get(member.id, Ec2Host())) for member in members]

    def _is_forgotten(self, member: GroupInstance) -> bool:
        """EC2 forgets a terminated instance after an hour, but the group lists it for as long as its checks are suspended."""
        return member.state == "unknown" and member.is_overdue and not member.is_launching and not self.cluster.failed_calls

    @cached_property
    def voter_ids(self) -> set[str]:
        """The instances with a vote, also the terminated ones. Unless a living member says who votes, a spare counts too."""
        reports = (self.cluster.reports[member.id] for member in self.cluster.members if member.has_fresh_report)
        disks = (r.data for r in reports if r.data and r.identity and r.identity.generation == self.record.generation)
        newest = max((data.committed for data in disks if data.committed), key=lambda c: c.version, default=None)
        observers = {member.id for member in self.cluster.members if member.observer}
        claims = (claim for i, claim in self.record.members.items() if not newest or any(v.id == i for v in newest.voters))
        return {claim.instance_id for claim in claims} - observers | ({self.record.seed} if self.is_seeding else set())

    @property
    def voters(self) -> list[Host]:
        return [host for host in self.hosts if host.id in self.voter_ids]

    @property
    def is_seeding(self) -> bool:
        return self.record.state is not GenerationState.CREATED

    @property
    def quorum_serves(self) -> bool:
        return not self.is_seeding and any(m.serves or m.metrics.get("Quorum") == 1 for m in self.cluster.members)

    @property
    def is_quorum_ruled_out(self) -> bool:
        members = tuple(host.member._replace(unhealthy=host.has_failed) for host in self.hosts)
        return outage.is_quorum_ruled_out(self.cluster._replace(members=members))

    def are_enough(self, hosts: Iterable[Host]) -> bool:
        """Whether these hosts can form a quorum once they run. While a generation begins, that depends on its seed alone."""
        ids = {host.id for host in hosts if not self._reports_no_data(host)} & self.voter_ids
        return self.record.seed in ids if self.is_seeding else len(ids) >= majority_of(len(self.voter_ids))

    def _reports_no_data(self, host: Host) -> bool:
        """The report of an empty disk is not repeated. It is a promise, and holds until it is replaced."""
        report = self.cluster.reports.get(host.id)
        if self.is_seeding or report is None or report.data is not None:
            return False
        return host.member.has_fresh_report or (host.condition is Condition.ALIVE and report.holds is ReportedState.STOPPED)

    @property
    def enough_voters_are_up(self) -> bool:
        return self.are_enough(host for host in self.hosts if host.is_up)

    @cached_property
    def surviving_disks(self) -> tuple[DataCopy, ...]:
        """The current data that living instances report, the newest first."""
        living = [host for host in self.hosts if host.condition is Condition.ALIVE and host.member.has_fresh_report]
        current = (
            (identity, copy)
            for host in living
            for identity, copy in candidates_on_disk(self.cluster.reports[host.id])
            if identity.cluster_id == self.record.cluster_id and identity.generation >= max(self.record.created, default=0)
        )
        return sort_newest_first(current, self.record, {host.id for host in living if host.member.observer})

    @property
    def suspended_processes(self) -> Collection[str]:
        return {process.name for process in self.cluster.suspended_processes if process.group == self.group}

    @property
    def is_adopting(self) -> bool:
        """The Terraform module suspends `Terminate` during an adoption."""
        return "Terminate" in self.suspended_processes

    @property
    def is_refreshing(self) -> bool:
        """A canceled refresh replaces no further instance, but it is `Cancelling` until its last launch has ended."""
        return any(r.status in ACTIVE_REFRESH_STATUSES and r.status != "Cancelling" for r in self.cluster.refreshes)

    @property
    def command_in_progress(self) -> str:
        intent = self.record.intent
        return f"{intent.command} on {intent.instance_id}" if intent else "".join(self.cluster.commands_in_preparation[:1])

    @property
    def failed_calls(self) -> list[str]:
        """The calls without which a living host may look silent. If EC2 fails for a zone, only its hosts are unknown."""
        return [call for call in self.cluster.failed_calls if not call.startswith("ec2:DescribeInstances")]
