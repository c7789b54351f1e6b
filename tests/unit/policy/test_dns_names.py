"""Which names the members have in DNS."""

from itertools import combinations
from string import Template

import pytest

from tests.lab import iam
from tests.lab.region import DNS_POLICY_TEMPLATE
from zkboot.policy.dns_names import (
    ALWAYS_PUBLISHED_NUMBERS,
    NameLending,
    RecordSet,
    all_dns_names_of_server,
    plan_dns_changes,
    server_dns_name,
)

NAME = "zk.orders.internal"
SERVING = {1: "10.0.1.4", 2: "10.0.2.4", 9: "10.0.3.4"}


def a(name: str, *addresses: str) -> RecordSet:
    return RecordSet(name, "AAAA" if ":" in addresses[0] else "A", frozenset(addresses))


WHOLE = {
    a(NAME, *SERVING.values()),
    a("zk-1.orders.internal", "10.0.1.4"),
    a("zk-2.orders.internal", "10.0.2.4"),
    a("zk-3.orders.internal", "10.0.3.4"),
    *(a(f"zk-{number}.orders.internal", *SERVING.values()) for number in (4, 5, 6)),
    a("zk-9.orders.internal", "10.0.3.4"),
}


def test_one_name_leads_to_all_that_serve_and_each_server_has_its_own() -> None:
    assert plan_dns_changes(NAME, SERVING, {1, 2, 9}, set()) == (tuple(sorted(WHOLE)), ())


def test_nothing_is_written_while_nothing_changes() -> None:
    assert plan_dns_changes(NAME, SERVING, {1, 2, 9}, WHOLE) == ((), ())


def test_a_silent_member_keeps_only_a_name_that_no_client_lists_until_it_has_left() -> None:
    serving = {1: "10.0.1.4"}
    write, delete = plan_dns_changes(NAME, serving, {1, 2, 9}, WHOLE)
    assert set(write) == {a(name, "10.0.1.4") for name in (NAME, *(server_dns_name(NAME, number) for number in range(2, 7)))}
    assert delete == ()
    assert plan_dns_changes(NAME, serving, {1}, WHOLE) == (write, (a("zk-9.orders.internal", "10.0.3.4"),))


@pytest.mark.parametrize("size", range(1, 8))
def test_with_any_ids_the_listed_names_lead_to_different_members_that_have_them_in_their_certificates(size: int) -> None:
    for ids in combinations(range(1, 11), size):
        written = plan_dns_changes(NAME, {one: f"10.0.0.{one}" for one in ids}, set(ids), set()).write
        servers = {one.name: {int(address.split(".")[3]) for address in one.addresses} for one in written}
        listed = [servers[server_dns_name(NAME, number)] for number in ALWAYS_PUBLISHED_NUMBERS]
        holders = [one for found in listed if len(found) == 1 for one in found]
        assert len(set(holders)) == min(size, len(listed)), ids
        assert all(servers[server_dns_name(NAME, one)] == {one} for one in ids)
        assert all(name in all_dns_names_of_server(NAME, one) for name, found in servers.items() for one in found)


def test_the_free_names_of_a_large_ensemble_leave_a_change_within_the_limit_of_route_53() -> None:
    """A change may have 1,000 addresses, and those of an UPSERT count twice."""
    serving = {one: f"10.0.0.{one}" for one in range(7, 231)}
    written = plan_dns_changes(NAME, serving, serving.keys(), set(), NameLending(range(1, 4))).write
    assert 2 * sum(len(one.addresses) for one in written) <= 1000


def test_the_names_are_never_emptied() -> None:
    assert plan_dns_changes(NAME, {}, {1, 2, 9}, WHOLE) == ((), ())


def test_each_family_of_addresses_has_its_record() -> None:
    serving = {1: "10.0.1.4", 2: "fd00::4"}
    written = plan_dns_changes(NAME, serving, {1, 2}, set()).write
    assert set(written) >= {a(NAME, "10.0.1.4"), a(NAME, "fd00::4"), a("zk-2.orders.internal", "fd00::4")}


@pytest.mark.parametrize(
    ("names", "may"),
    [
        ("zk.orders.internal,zk-12.orders.internal", True),
        ("zk.orders.internal,www.orders.internal", False),
        ("zk.payments.internal", False),
    ],
)
def test_an_instance_may_change_the_members_names_and_no_others(names: str, may: bool) -> None:
    words = {"partition": "aws", "zone": "Z1", "name": NAME, "each": "zk-*.orders.internal"}
    policy = Template(DNS_POLICY_TEMPLATE.read_text()).substitute(words)
    key = "route53:ChangeResourceRecordSets"
    asked = {f"{key}NormalizedRecordNames": names, f"{key}RecordTypes": "A"}
    call = iam.ApiCall("", "", "us-east-1", key, ("arn:aws:route53:::hostedzone/Z1",), asked, "query")
    assert iam.policies_allow(call, [policy]) == may
    assert not iam.policies_allow(call._replace(context={**asked, f"{key}RecordTypes": "A,MX"}), [policy])
