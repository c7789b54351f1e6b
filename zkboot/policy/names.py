"""The members' DNS names: one name that resolves to all serving members, and one name for each server id."""

import ipaddress
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Set
from typing import NamedTuple

# Clients list the names with these numbers, so they always exist, whichever ids the members have.
LISTED = range(1, 7)


class RecordSet(NamedTuple):
    """The addresses of one name, of one family: the type is A (IPv4) or AAAA (IPv6)."""

    name: str
    type: str
    addresses: frozenset[str]


class Edit(NamedTuple):
    """The record sets to write, which replace those of the same name and type, and the record sets to delete."""

    write: tuple[RecordSet, ...]
    delete: tuple[RecordSet, ...]


def name_of(name: str, server_id: int) -> str:
    """Return the name of one server: zk-1.orders.internal if the cluster's name is zk.orders.internal."""
    first, _, rest = name.partition(".")
    return f"{first}-{server_id}.{rest}"


def names_of(name: str, server_id: int | None) -> tuple[str, ...]:
    """Return every name that can resolve to this server. The server's certificate needs all these names."""
    numbers = {*LISTED, server_id} if server_id else {*LISTED}
    return (name, *(name_of(name, number) for number in sorted(numbers)))


def edit(name: str, serving: Mapping[int, str], members: Set[int], present: Set[RecordSet]) -> Edit:
    """Return the changes that bring the `existing` record sets of the cluster's names up to date.

    `serving_addresses` has the address of each serving member, by server id. The name of a member that does not serve now stays
    as it is, unless clients list that name. If no member serves, nothing changes, so that clients find the members when they are
    back.
    """
    if not serving:
        return Edit((), ())
    wanted = {*_of(name, serving.values())}
    for number, server_id in _numbered(serving.keys()).items():
        wanted.update(_of(name_of(name, number), [serving[server_id]]))
    silent = {name_of(name, server_id) for server_id in members - serving.keys() if server_id not in LISTED}
    places = {(one.name, one.type) for one in wanted}
    over = {one for one in present if (one.name, one.type) not in places and one.name not in silent}
    return Edit(tuple(sorted(wanted - present)), tuple(sorted(over)))


def _numbered(serving: Set[int]) -> dict[int, int]:
    """Return the server id to which the name with each number resolves.

    That is the server with the same id, or else a server to which the fewest lower numbers resolve. So the first N names resolve
    to N different servers, if so many serve.
    """
    servers = {server_id: server_id for server_id in serving}
    for number in LISTED:
        names = Counter(servers[lower] for lower in range(1, number))
        # A server whose own name comes soon is taken last.
        _, _, spare = min((names[one], -one if number < one and one in LISTED else -LISTED.stop, one) for one in serving)
        servers.setdefault(number, spare)
    return servers


def _of(name: str, addresses: Iterable[str]) -> Iterator[RecordSet]:
    families: dict[str, set[str]] = {}
    for address in addresses:
        families.setdefault("A" if ipaddress.ip_address(address).version == 4 else "AAAA", set()).add(address)
    return (RecordSet(name, family, frozenset(found)) for family, found in families.items())
