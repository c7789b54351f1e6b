"""Keeps a cluster from changing DNS records that somebody else has made, such as those of the ensemble that it is to replace.

| the record | its origin | what the leader does |
|---|---|---|
| It is an alias, a CNAME, or has a routing policy or a health check. | foreign | It leaves the record alone. |
| It has zkboot's TTL, and so have the names that zkboot writes together. | zkboot | It keeps the record up to date. |
| It has zkboot's TTL, and all such records lead to present or former members. | zkboot | It keeps the record up to date. |
| It lists only members of this cluster, as in an adoption. | adopted | It takes the record over. |
| None of the above. | foreign | It leaves the record alone. |

The addresses prove the origin of all records with zkboot's TTL, or of none. Otherwise the leader would write the missing names,
and a foreign record with that TTL would then pass for one of its own.

`zkboot.policy.dns_ownership` decides about the records that zkboot may have written for another cluster.
"""

from collections.abc import Mapping, Set
from enum import Enum, auto
from typing import NamedTuple

from zkboot.policy.dns_names import (
    ALWAYS_PUBLISHED_NUMBERS,
    NameLending,
    RecordSet,
    RecordSetChanges,
    plan_dns_changes,
    server_dns_name,
)


class RecordForm(Enum):
    LIKE_ZKBOOT = auto()  # a simple list of addresses, with zkboot's TTL
    OTHER_TTL = auto()  # a simple list of addresses
    NOT_SIMPLE = auto()  # an alias, a CNAME, or a record with a routing policy or a health check


class RecordOrigin(Enum):
    ZKBOOT = auto()
    ADOPTED = auto()
    FOREIGN = auto()


class DnsUpdate(NamedTuple):
    changes: RecordSetChanges
    obstacles: tuple[RecordSet, ...]  # the foreign records that an operator must know of


def plan_dns_update(
    cluster_dns_name: str,
    serving_addresses: Mapping[int, str],
    member_ids: Set[int],
    member_addresses: Set[str],
    existing: Mapping[RecordSet, RecordForm],
    lending: NameLending,
    former_addresses: Set[str],
) -> DnsUpdate:
    """Return the changes of `plan_dns_changes` that touch no foreign record, and the foreign records that are in the way.

    Beside an obstacle, a cluster writes no first records, because one connect string could then lead to two ensembles. A cluster
    that has records keeps them up to date, because its clients depend on them. `former_addresses` are those of former members,
    which nobody else has now.
    """
    origins = _decide_origins(cluster_dns_name, existing, member_addresses, former_addresses)
    own = {record: form for record, form in existing.items() if origins[record] is not RecordOrigin.FOREIGN}
    changes = plan_dns_changes(cluster_dns_name, serving_addresses, member_ids, own.keys(), lending)
    obstacles = _find_obstacles(existing, own.keys(), changes, member_addresses)
    if not serving_addresses or (obstacles and RecordOrigin.ZKBOOT not in origins.values()):
        return DnsUpdate(RecordSetChanges((), ()), obstacles)
    write = (*_drop_writes_to_taken_names(changes, own.keys(), obstacles), *_find_records_with_wrong_ttl(own, changes))
    return DnsUpdate(changes._replace(write=write), obstacles)


def find_unexplained_addresses(
    cluster_dns_name: str, existing: Mapping[RecordSet, RecordForm], member_addresses: Set[str]
) -> frozenset[str]:
    """Return the addresses that must be those of former members, if the records with zkboot's TTL are to count as zkboot's."""
    if _has_names_of_zkboot(cluster_dns_name, existing):
        return frozenset()
    listed = {address for record, form in existing.items() if form is RecordForm.LIKE_ZKBOOT for address in record.addresses}
    return frozenset(listed - member_addresses)


def _decide_origins(
    cluster_dns_name: str, existing: Mapping[RecordSet, RecordForm], member_addresses: Set[str], former_addresses: Set[str]
) -> dict[RecordSet, RecordOrigin]:
    has_written = find_unexplained_addresses(cluster_dns_name, existing, member_addresses) <= former_addresses

    def decide_origin(record: RecordSet, form: RecordForm) -> RecordOrigin:
        if form is RecordForm.NOT_SIMPLE:
            return RecordOrigin.FOREIGN
        if form is RecordForm.LIKE_ZKBOOT and has_written:
            return RecordOrigin.ZKBOOT
        if record.addresses <= member_addresses:
            return RecordOrigin.ADOPTED
        return RecordOrigin.FOREIGN

    return {record: decide_origin(record, form) for record, form in existing.items()}


def _has_names_of_zkboot(cluster_dns_name: str, existing: Mapping[RecordSet, RecordForm]) -> bool:
    """Whether the names of the records with zkboot's TTL show that zkboot may have written these records.

    Every release writes the cluster's name and numbered names in one change. If somebody has deleted or replaced the cluster's
    name since, the six numbered names still show their origin.
    """
    names = {record.name for record, form in existing.items() if form is RecordForm.LIKE_ZKBOOT}
    has_both_kinds = names > {cluster_dns_name}
    has_all_numbers = names >= {server_dns_name(cluster_dns_name, number) for number in ALWAYS_PUBLISHED_NUMBERS}
    return has_both_kinds or has_all_numbers


def _find_obstacles(
    existing: Mapping[RecordSet, RecordForm], own: Set[RecordSet], changes: RecordSetChanges, member_addresses: Set[str]
) -> tuple[RecordSet, ...]:
    needed_names = {record.name for record in (*own, *changes.write)}
    return tuple(
        record
        for record in sorted(existing.keys() - own)
        if record.name in needed_names
        or record.addresses & member_addresses  # that member could never leave
        or existing[record] is RecordForm.LIKE_ZKBOOT  # beside this cluster's records, it would pass for one of them
    )


def _drop_writes_to_taken_names(
    changes: RecordSetChanges, own: Set[RecordSet], obstacles: tuple[RecordSet, ...]
) -> list[RecordSet]:
    """A name with a foreign record gets no further record. If the cluster has a record there already, it is still updated."""
    taken_names = {record.name for record in obstacles}
    own_keys = {record.key for record in own}
    return [record for record in changes.write if record.key in own_keys or record.name not in taken_names]


def _find_records_with_wrong_ttl(own: Mapping[RecordSet, RecordForm], changes: RecordSetChanges) -> list[RecordSet]:
    """An adopted record gets zkboot's TTL at once. Otherwise it would become foreign when its member is gone."""
    changed_keys = {record.key for record in (*changes.write, *changes.delete)}
    return [record for record in sorted(own) if own[record] is RecordForm.OTHER_TTL and record.key not in changed_keys]
