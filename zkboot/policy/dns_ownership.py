"""Whether a cluster may write DNS records that lead elsewhere. The stacks of two regions have the same DNS name.

| the records, and this cluster | what the leader does |
|---|---|
| All addresses are, or were, this cluster's. | It writes. |
| This cluster has a moved marker. | It leaves the records alone. |
| Most addresses are, or were, this cluster's. | It writes. |
| Another cluster's marker names this cluster as the active one. | It writes. |
| EC2 shows that another cluster has the addresses. | It leaves the records alone, and reports that. |
| EC2 shows that the records are stale. | It writes. |
| None of the above. | It leaves the records alone, reports that, and asks again. |

A doubt never moves the name, because the cluster that has lost the name does not take it back. A recovery after a lost region
needs no answer from that region, because it has marked the old cluster.
A server's silence proves nothing here, because two regions seldom have a route to each other's members.
"""

from collections.abc import Iterable, Set
from enum import Enum, auto
from typing import NamedTuple

from zkboot.model import Unknown

SHARED_NAME_PAGE = "docs/rehearsals-and-moves.md#two-clusters-have-one-dns-name"


class AddressHolder(NamedTuple):
    """An instance that is not terminated, and has an address of the DNS records."""

    address: str
    instance_id: str
    region: str
    cluster: str  # the value of the tag zkboot:cluster; "" without that tag

    def __str__(self) -> str:
        return f"{self.instance_id} in {self.region}"


class DnsFacts(NamedTuple):
    """What a leader knows about records that have an address of no present or former member."""

    cluster: str
    region: str
    foreign_addresses: frozenset[str]
    own_addresses: frozenset[str]  # the records' other addresses, which present or former members have
    is_marked: bool | Unknown
    is_successor: bool = False
    holders: tuple[AddressHolder, ...] = ()  # in the regions that have answered
    search_failure: str = ""  # why there may be further holders


class DnsOwner(Enum):
    THIS_CLUSTER = auto()
    ACTIVE_CLUSTER = auto()  # this cluster is marked as inactive
    OTHER_CLUSTER = auto()  # and no marker says which of the two is the active one
    UNKNOWN = auto()


class DnsOwnership(NamedTuple):
    owner: DnsOwner
    reason: str = ""


def needs_evidence(facts: DnsFacts) -> bool:
    """Whether the decision depends on `is_successor` and on the search for `holders`."""
    return facts.is_marked is False and not _has_most_addresses(facts)


def decide_dns_owner(facts: DnsFacts) -> DnsOwnership:
    if facts.is_marked is True:
        return DnsOwnership(DnsOwner.ACTIVE_CLUSTER)
    if _has_most_addresses(facts) or facts.is_successor:
        return DnsOwnership(DnsOwner.THIS_CLUSTER)
    if members := _find_members_of_other_cluster(facts):
        return DnsOwnership(DnsOwner.OTHER_CLUSTER, f"they lead to {members[0]}, a member of another cluster")
    if isinstance(facts.is_marked, Unknown):
        doubt = f"it is unknown whether another cluster is active ({facts.is_marked.why})"
    elif facts.search_failure:
        doubt = f"it is unknown whether another ensemble has their addresses ({facts.search_failure})"
    elif hold_most_addresses(untagged := [holder for holder in facts.holders if not holder.cluster], facts.foreign_addresses):
        doubt = f"{untagged[0]} has one of their addresses, and may be a member of another ensemble"
    else:
        return DnsOwnership(DnsOwner.THIS_CLUSTER)
    return DnsOwnership(DnsOwner.UNKNOWN, f"they lead elsewhere, and {doubt}")


def _has_most_addresses(facts: DnsFacts) -> bool:
    """A single address proves nothing, because the VPCs of two clusters may have the same address range."""
    return len(facts.own_addresses) > len(facts.foreign_addresses)


def _find_members_of_other_cluster(facts: DnsFacts) -> list[AddressHolder]:
    """One member is enough for a cluster of the same name, which may be healing."""
    namesakes = [holder for holder in facts.holders if holder.cluster == facts.cluster and holder.region != facts.region]
    neighbours = [holder for holder in facts.holders if holder.cluster not in ("", facts.cluster)]
    return namesakes or (neighbours if hold_most_addresses(neighbours, facts.foreign_addresses) else [])


def drop_reused_addresses(addresses: Set[str], holders: Iterable[AddressHolder], cluster: str, region: str) -> frozenset[str]:
    """Return the addresses of former members that EC2 has not given to an instance outside this cluster since."""
    return frozenset(addresses - {holder.address for holder in holders if (holder.cluster, holder.region) != (cluster, region)})


def hold_most_addresses(holders: list[AddressHolder], addresses: Set[str]) -> bool:
    """Whether these instances could be a quorum. Any neighbour in the subnet may have got a single stale address."""
    return 2 * len({holder.address for holder in holders}) > len(addresses)
