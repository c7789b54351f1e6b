"""The members' DNS names: one name that resolves to all serving members, and one name for each server id."""

import ipaddress
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Set
from typing import NamedTuple

# Clients list the names with these numbers, so they always exist, whichever ids the members have.
ALWAYS_PUBLISHED_NUMBERS = range(1, 7)


class RecordSet(NamedTuple):
    """The addresses of one name, of one family: the type is A (IPv4) or AAAA (IPv6)."""

    name: str
    type: str
    addresses: frozenset[str]


class RecordSetChanges(NamedTuple):
    """The record sets to write, which replace those of the same name and type, and the record sets to delete."""

    write: tuple[RecordSet, ...]
    delete: tuple[RecordSet, ...]


def server_dns_name(cluster_dns_name: str, server_id: int) -> str:
    """Return the name of one server: zk-1.orders.internal if the cluster's name is zk.orders.internal."""
    first_label, _, domain = cluster_dns_name.partition(".")
    return f"{first_label}-{server_id}.{domain}"


def all_dns_names_of_server(cluster_dns_name: str, server_id: int | None) -> tuple[str, ...]:
    """Return every name that can resolve to this server. The server's certificate needs all these names."""
    numbers = {*ALWAYS_PUBLISHED_NUMBERS, server_id} if server_id else {*ALWAYS_PUBLISHED_NUMBERS}
    return (cluster_dns_name, *(server_dns_name(cluster_dns_name, number) for number in sorted(numbers)))


def plan_dns_changes(
    cluster_dns_name: str, serving_addresses: Mapping[int, str], member_ids: Set[int], existing: Set[RecordSet]
) -> RecordSetChanges:
    """Return the changes that bring the `existing` record sets of the cluster's names up to date.

    `serving_addresses` has the address of each serving member, by server id. The name of a member that does not serve now stays
    as it is, unless clients list that name. If no member serves, nothing changes, so that clients find the members when they are
    back.
    """
    if not serving_addresses:
        return RecordSetChanges((), ())
    wanted = {*_record_sets_by_family(cluster_dns_name, serving_addresses.values())}
    for number, server_id in _assign_numbers_to_servers(serving_addresses.keys()).items():
        wanted.update(_record_sets_by_family(server_dns_name(cluster_dns_name, number), [serving_addresses[server_id]]))
    unresponsive_names = {
        server_dns_name(cluster_dns_name, server_id)
        for server_id in member_ids - serving_addresses.keys()
        if server_id not in ALWAYS_PUBLISHED_NUMBERS
    }
    wanted_keys = {(record_set.name, record_set.type) for record_set in wanted}
    obsolete = {
        record_set
        for record_set in existing
        if (record_set.name, record_set.type) not in wanted_keys and record_set.name not in unresponsive_names
    }
    return RecordSetChanges(tuple(sorted(wanted - existing)), tuple(sorted(obsolete)))


def _assign_numbers_to_servers(serving_ids: Set[int]) -> dict[int, int]:
    """Return the server id to which the name with each number resolves.

    That is the server with the same id, or else a server to which the fewest lower numbers resolve. So the first N names resolve
    to N different servers, if so many serve.
    """
    servers = {server_id: server_id for server_id in serving_ids}
    for number in ALWAYS_PUBLISHED_NUMBERS:
        name_counts = Counter(servers[lower] for lower in range(1, number))
        # A server whose own name comes soon is taken last.
        _, _, substitute = min(
            (
                name_counts[candidate],
                -candidate if number < candidate and candidate in ALWAYS_PUBLISHED_NUMBERS else -ALWAYS_PUBLISHED_NUMBERS.stop,
                candidate,
            )
            for candidate in serving_ids
        )
        servers.setdefault(number, substitute)
    return servers


def _record_sets_by_family(name: str, addresses: Iterable[str]) -> Iterator[RecordSet]:
    families: dict[str, set[str]] = {}
    for address in addresses:
        families.setdefault("A" if ipaddress.ip_address(address).version == 4 else "AAAA", set()).add(address)
    return (RecordSet(name, family, frozenset(family_addresses)) for family, family_addresses in families.items())
