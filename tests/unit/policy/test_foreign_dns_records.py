"""A cluster knows its own DNS records whichever names are left, and takes no foreign record for one of them."""

from collections.abc import Iterable, Set
from random import Random

import pytest

from zkboot.policy.dns_names import ALWAYS_PUBLISHED_NUMBERS, NameLending, RecordSet, server_dns_name
from zkboot.policy.foreign_dns_records import RecordForm, plan_dns_update

NAME = "zk.orders.internal"
PUBLISHED_NAMES = {NAME, *(server_dns_name(NAME, number) for number in ALWAYS_PUBLISHED_NUMBERS)}
STRANGER = "192.0.2.1"
ZONES_PER_SIZE = 100

Zone = dict[RecordSet, RecordForm]


class Group:
    """Voters and observers with random server ids, and with addresses from one subnet."""

    def __init__(self, random: Random, voters: int, subnet: int) -> None:
        server_ids = random.sample(range(1, 15), voters + random.choice((0, 0, 3)))
        self.members = {server_id: f"10.0.{subnet}.{server_id}" for server_id in server_ids}
        self.addresses = frozenset(self.members.values())
        self.lending = NameLending(ALWAYS_PUBLISHED_NUMBERS[: max(voters, 3)], excluded_ids=frozenset(server_ids[voters:]))

    def update(self, zone: Zone, leaving: Set[str] = frozenset(), former: Set[str] = frozenset()) -> tuple[RecordSet, ...]:
        """Change the zone as three cycles do, because a record could pass for an own one only later. Return the obstacles."""
        for _ in range(3):
            changes, obstacles = plan_dns_update(
                NAME, self.members, self.members.keys(), self.addresses | leaving, zone, self.lending, former
            )
            remove(zone, {record.name for record in (*changes.write, *changes.delete)})
            zone.update(dict.fromkeys(changes.write, RecordForm.LIKE_ZKBOOT))
        return obstacles


def remove(zone: Zone, names: Set[str]) -> None:
    for record in [record for record in zone if record.name in names]:
        del zone[record]


def replace(zone: Zone, name: str, form: RecordForm, addresses: Iterable[str]) -> RecordSet:
    remove(zone, {name})
    record = RecordSet(name, "A", frozenset(addresses))
    zone[record] = form
    return record


def damage(random: Random, zone: Zone, addresses: list[str]) -> set[RecordSet]:
    """Delete or replace any of the names, and return the foreign records. The simple ones have one of these addresses."""
    share = random.random()
    names = [name for name in sorted(record.name for record in zone) if random.random() < share]
    remove(zone, set(names))
    forms = random.choice([[None], [None, RecordForm.NOT_SIMPLE, RecordForm.OTHER_TTL]])
    return {
        replace(zone, name, form, [random.choice(addresses)] if form is RecordForm.OTHER_TTL else [])
        for name in names
        if (form := random.choice(forms))
    }


@pytest.mark.parametrize("voters", range(1, 10))
@pytest.mark.parametrize("change", ["a start", "a replacement"])
def test_no_own_record_stays_behind_and_no_foreign_record_changes(voters: int, change: str) -> None:
    random = Random(voters)
    for _ in range(ZONES_PER_SIZE):
        old, new = Group(random, voters, subnet=1), Group(random, voters, subnet=2)
        zone: Zone = {}
        old.update(zone)
        if change == "a start":
            foreign = damage(random, zone, [STRANGER, *sorted(old.addresses)])
            obstacles = new.update(zone, former=old.addresses)
        else:
            foreign = damage(random, zone, [STRANGER])
            obstacles = new.update(zone, leaving=old.addresses)
        assert set(obstacles) <= foreign <= zone.keys()
        assert all(record.addresses <= new.addresses for record in zone.keys() - foreign)
        if not foreign:
            assert {record.name for record in zone} >= PUBLISHED_NAMES


@pytest.mark.parametrize("voters", range(1, 10))
def test_the_last_own_records_do_not_vouch_for_a_foreign_record_with_the_same_ttl(voters: int) -> None:
    random = Random(voters)
    for _ in range(ZONES_PER_SIZE):
        old, new = Group(random, voters, subnet=1), Group(random, voters, subnet=2)
        zone: Zone = {}
        old.update(zone)
        damage(random, zone, [STRANGER])
        missing, taken = random.sample(ALWAYS_PUBLISHED_NUMBERS, 2)
        remove(zone, {NAME, server_dns_name(NAME, missing)})
        addresses = [STRANGER, *random.sample(sorted(old.addresses | new.addresses), random.randint(0, 2))]
        foreign = replace(zone, server_dns_name(NAME, random.choice((taken, 20))), RecordForm.LIKE_ZKBOOT, addresses)
        before = dict(zone)
        assert foreign in random.choice((old, new)).update(zone, former=old.addresses)
        assert zone == before
