"""The facts from which a rescue decides: those of `zkboot status`, and what EC2 says about the hosts. This module does no I/O."""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from math import inf
from typing import NamedTuple

from zkboot.model import ClusterRecord, GenerationState, ReportedState, majority_of
from zkboot.policy.ranking import DataCopy
from zkboot.remote import ensemble_facts, outage
from zkboot.remote.fact_types import ACTIVE_REFRESH_STATUSES, ClusterFacts, Condition, GroupInstance

HEALTH_PROCESSES = ("HealthCheck", "ReplaceUnhealthy")
IN_SERVICE = "InService"
IN_TERMINATION_HOOK = "Terminating:Wait"


class Ec2Host(NamedTuple):
    is_impaired: bool = False  # the system's or the instance's status check fails
    is_spot: bool = False
    started_at: float = 0.0  # the launch, or the last start after a stop
    state_reason: str = ""  # why EC2 has last changed the instance's state


class AcceptedStart(NamedTuple):
    at: float
    former_started_at: float


@dataclass(frozen=True)
class RunHistory:
    """What this run of the command has seen and done, and what no later look shows. Times are by AWS's clock."""

    quorum_counts_after: float = inf  # the run's beginning, or its last stop
    forced_stops: Mapping[str, float] = field(default_factory=dict)  # by host, the `started_at` that a forced stop has ended
    stopping_since: Mapping[str, float] = field(default_factory=dict)
    accepted_starts: Mapping[str, AcceptedStart] = field(default_factory=dict)  # of the hosts that do not run yet
    start_failures: Mapping[str, str] = field(default_factory=dict)  # EC2's reasons, for the hosts that do not run yet
    has_timed_out: bool = False


class Host(NamedTuple):
    """An instance of the cluster that EC2 has not terminated."""

    member: GroupInstance
    ec2: Ec2Host

    @property
    def id(self) -> str:
        return self.member.id

    @property
    def condition(self) -> Condition:
        return self.member.condition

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
    def with_ec2_verdict(self) -> GroupInstance:
        """The instance as unhealthy also if EC2 confirms a fault. Auto Scaling's mark is late, or never comes while suspended."""
        has_failed = self.ec2.is_impaired or self.member.state in ("stopping", "shutting-down")
        return self.member._replace(unhealthy=self.member.unhealthy or has_failed)


@dataclass(frozen=True)
class RescueFacts:
    cluster: ClusterFacts
    record: ClusterRecord
    group: str  # the name of the voters' Auto Scaling group
    ec2_hosts: Mapping[str, Ec2Host]
    run: RunHistory = field(default_factory=RunHistory)

    @cached_property
    def hosts(self) -> list[Host]:
        members = (member for member in self.cluster.members if not self._is_forgotten(member))
        return [Host(member, self.ec2_hosts.get(member.id, Ec2Host())) for member in members]

    def _is_forgotten(self, member: GroupInstance) -> bool:
        """EC2 forgets a terminated instance after an hour, but the group lists it for as long as its checks are suspended."""
        return member.state == "unknown" and member.is_overdue and not member.is_launching and not self.cluster.failed_calls

    @cached_property
    def voter_ids(self) -> set[str]:
        return ensemble_facts.list_voter_ids(self.cluster)

    @property
    def voters(self) -> list[Host]:
        return [host for host in self.hosts if host.id in self.voter_ids]

    @property
    def is_seeding(self) -> bool:
        return self.record.state is not GenerationState.CREATED

    @property
    def quorum_serves(self) -> bool:
        return not self.is_seeding and ensemble_facts.find_last_sign_of_quorum(self.cluster) is not None

    @property
    def is_quorum_ruled_out(self) -> bool:
        members = tuple(host.with_ec2_verdict for host in self.hosts)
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
        return ensemble_facts.list_current_disks(self.cluster, ensemble_facts.list_survivors(self.cluster))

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
    def failed_calls(self) -> list[str]:
        """The calls without which a living host may look silent. If EC2 fails for a zone, only its hosts are unknown."""
        return [call for call in self.cluster.failed_calls if not call.startswith("ec2:DescribeInstances")]
