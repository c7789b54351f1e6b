"""Gathers the facts for `zkboot.policy.dns_ownership`, each only if the decision needs it."""

from functools import cached_property

from zkboot.errors import UnknownFact
from zkboot.loop.unknown_facts import read_or_unknown
from zkboot.model import Unknown
from zkboot.policy.cluster_view import ClusterView
from zkboot.policy.dns_ownership import (
    SHARED_NAME_PAGE,
    DnsFacts,
    DnsOwner,
    decide_dns_owner,
    drop_reused_addresses,
    needs_evidence,
)
from zkboot.record import store as records
from zkboot.world import IncompleteSearch, World

DNS_LEFT_ALONE_SUFFIX = "; the DNS records stay as they are while this cluster is marked as inactive"


class DisputedDnsRecords(UnknownFact):
    """The records look like those of zkboot, but another cluster may use them. They stay as they are."""


class ClusterPast:
    """This cluster's marker and former members. One update of the records reads them at most once, and only if needed."""

    def __init__(self, world: World, view: ClusterView) -> None:
        self._world = world
        self._view = view

    @property
    def cluster_id(self) -> str | None:
        identity = self._view.record or self._view.observation.disk.identity
        return identity.cluster_id if identity else None

    @cached_property
    def is_marked(self) -> bool | Unknown:
        """Whether this cluster has a moved marker."""
        cluster_id = self.cluster_id
        return cluster_id is not None and read_or_unknown(lambda: self._world.backups.has_moved_marker(cluster_id))

    @cached_property
    def reported_addresses(self) -> frozenset[str] | Unknown:
        """The addresses of the present and former instances whose reports are still there."""
        reports = read_or_unknown(lambda: records.read_reports(self._world.store, self._view.observation.cluster))
        return reports if isinstance(reports, Unknown) else frozenset(report.address for report in reports.values())

    def select_former_addresses(self, addresses: frozenset[str]) -> frozenset[str]:
        """Return those of these addresses that this cluster has had, and that nobody else has now. Raises UnknownFact.

        Only this region must answer, because EC2 gives a former member's address to another instance only in the same VPC.
        """
        if isinstance(self.reported_addresses, Unknown):
            raise UnknownFact(f"it is unknown whether they lead to former members ({self.reported_addresses.why})")
        reported = addresses & self.reported_addresses
        if not reported:
            return frozenset()
        observation = self._view.observation
        region = observation.me.scope.region
        try:
            holders = self._world.dns.find_address_holders(reported, region)
        except IncompleteSearch as error:
            if region in error.silent_regions:
                raise
            holders = error.holders
        return drop_reused_addresses(reported, holders, observation.cluster, region)


def records_belong_to_other_cluster(world: World, view: ClusterView, past: ClusterPast) -> bool:
    """Whether the leader leaves the records to the active cluster.

    Raises DisputedDnsRecords if an operator must settle the owner, and UnknownFact.
    """
    facts = _gather_dns_facts(world, view, past)
    if facts is None:
        return False
    owner, reason = decide_dns_owner(facts)
    if owner is DnsOwner.OTHER_CLUSTER:
        raise DisputedDnsRecords(reason, f"find out which of the two clusters the clients use; see {SHARED_NAME_PAGE}")
    if owner is DnsOwner.UNKNOWN:
        raise DisputedDnsRecords(
            reason, f"if no other cluster uses these records, or its region is lost, delete them; see {SHARED_NAME_PAGE}"
        )
    return owner is DnsOwner.ACTIVE_CLUSTER


def _gather_dns_facts(world: World, view: ClusterView, past: ClusterPast) -> DnsFacts | None:
    """Return None if all addresses are this cluster's. So a replacement of members does not depend on another region."""
    assert view.quorum is not None
    observation = view.observation
    addresses = frozenset(world.dns.list_addresses())
    foreign = addresses - {server.address for server in view.quorum.configuration.servers}
    if not foreign:
        return None
    reported = past.reported_addresses
    if not isinstance(reported, Unknown):
        foreign -= reported
    cluster_id = past.cluster_id
    if not foreign or cluster_id is None:
        return None
    is_marked = past.is_marked
    if is_marked is False and isinstance(reported, Unknown):
        is_marked = reported
    facts = DnsFacts(observation.cluster, observation.me.scope.region, foreign, addresses - foreign, is_marked)
    if not needs_evidence(facts):
        return facts
    if read_or_unknown(lambda: world.backups.is_successor(cluster_id)) is True:
        return facts._replace(is_successor=True)
    try:
        return facts._replace(holders=world.dns.find_address_holders(foreign, facts.region))
    except IncompleteSearch as error:
        return facts._replace(holders=error.holders, search_failure=str(error))
    except UnknownFact as error:
        return facts._replace(search_failure=str(error))
