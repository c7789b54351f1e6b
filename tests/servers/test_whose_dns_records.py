"""Which records a node changes in Route 53: those that the stack names, and none that somebody else has made."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.lab.aws import open_aws_node
from tests.tools.apps.lab import NAME, hosted
from zkboot.aws.route53 import Route53MemberNames
from zkboot.errors import UnknownFact
from zkboot.policy.dns_ownership import SHARED_NAME_PAGE
from zkboot.settings.keys import Dns

MEMBERS = {1: "10.0.1.4", 2: "10.0.2.4", 3: "10.0.3.4"}
PATCHED = {7: "10.0.1.7", 8: "10.0.2.8", 9: "10.0.3.9"}
STRANGER = "192.0.2.1"


def record(label: str, *values: str, **fields: Any) -> dict[str, Any]:
    listed = [{"Value": value} for value in values or [STRANGER]]
    return {"Name": f"{label}.orders.internal.", "Type": "A", "TTL": 300, "ResourceRecords": listed, **fields}


ALIAS = {
    "Name": f"{NAME}.",
    "Type": "A",
    "AliasTarget": {"HostedZoneId": "Z1", "DNSName": "old.example.", "EvaluateTargetHealth": False},
}
OBSTACLES = {
    "the old servers": [record(f"zk-{number}") for number in (1, 2, 3)],
    "the old servers, with a short TTL": [record(f"zk-{number}", TTL=30) for number in (1, 2, 3)],
    "high numbers, with a short TTL": [record("zk-11", TTL=30)],
    "only the name, with a short TTL": [record("zk", TTL=30)],
    "an alias": [ALIAS],
    "a CNAME": [record("zk", "old.example", Type="CNAME", TTL=30)],
    "a numbered CNAME": [record("zk-2", "old.example", Type="CNAME")],
    "IPv6": [record("zk", "2001:db8::1", Type="AAAA")],
    "weights": [record(label, TTL=30, SetIdentifier="old", Weight=1) for label in ("zk", "zk-1")],
    "a member and a stranger": [record("zk-20", MEMBERS[1], STRANGER)],
    "one address of a member": [record("zk-1"), record("zk-2", MEMBERS[1])],
    "one address of a member, with a short TTL": [record("zk-1", TTL=30), record("zk-2", MEMBERS[1], TTL=30)],
    "the last three numbers, with a short TTL": [record(f"zk-{number}", TTL=30) for number in (4, 5, 6)],
}


class Zone:
    """A hosted zone in which the node may change everything."""

    def __init__(self, node: Any) -> None:
        self.admin, self.id = node.region.client("route53"), hosted(node.region)["zone_id"]
        self.names = Route53MemberNames(node.settings._replace(dns=Dns(self.id, NAME)))

    def change(self, action: str, *records: dict[str, Any]) -> None:
        changes = [{"Action": action, "ResourceRecordSet": one} for one in records]
        self.admin.change_resource_record_sets(HostedZoneId=self.id, ChangeBatch={"Changes": changes})

    def listing(self) -> list[dict[str, Any]]:
        listed = self.admin.list_resource_record_sets(HostedZoneId=self.id)["ResourceRecordSets"]
        return [one for one in listed if one["Type"] not in ("NS", "SOA")]

    def update(self, members: dict[int, str]) -> str:
        return self.names.update_records(members, frozenset(members))

    def leads_to(self, members: dict[int, str], label: str = "zk") -> bool:
        return record(label, *members.values(), TTL=30) in self.listing()


@pytest.fixture(scope="module")
def node() -> Iterator[Any]:
    with open_aws_node(region="eu-west-1") as node:
        policy = {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "route53:*", "Resource": "*"}]}
        role = f"zkboot-{node.group.plan.key}"
        node.region.client("iam").put_role_policy(RoleName=role, PolicyName="names", PolicyDocument=json.dumps(policy))
        yield node


@pytest.fixture
def zone(node: Any) -> Zone:
    return Zone(node)


@pytest.mark.parametrize("case", OBSTACLES)
def test_a_new_cluster_writes_nothing_until_the_foreign_records_are_deleted(zone: Zone, case: str) -> None:
    zone.change("CREATE", *OBSTACLES[case])
    before = zone.listing()
    with pytest.raises(UnknownFact, match=f"it has not written: .*{OBSTACLES[case][0]['Name'].rstrip('.')}"):
        zone.update(MEMBERS)
    assert zone.listing() == before
    zone.change("DELETE", *OBSTACLES[case])
    zone.update(MEMBERS)
    assert zone.leads_to(MEMBERS)


def test_an_alias_that_is_changed_as_the_error_advises_is_taken_over(zone: Zone) -> None:
    zone.change("CREATE", ALIAS)
    with pytest.raises(UnknownFact, match="change them to simple records with a member's address") as raised:
        zone.update(MEMBERS)
    assert str(raised.value).endswith(f"; see {SHARED_NAME_PAGE}")
    zone.change("UPSERT", record("zk", MEMBERS[2]))
    zone.update(MEMBERS)
    assert zone.leads_to(MEMBERS)


def test_records_that_the_cluster_does_not_need_stay_and_are_no_obstacle(zone: Zone) -> None:
    others = [record(label, TTL=30) for label in ("zk-0", "zk-256", "zk-2024")]
    others += [record("zk-01", MEMBERS[1]), record("zk-20"), record("zk", '"owner"', Type="TXT")]
    zone.change("CREATE", *others)
    assert zone.names.list_addresses() == set(), "they do not count as another cluster's either"
    for members in (MEMBERS, PATCHED):
        zone.update(members)
        assert zone.leads_to(members) and all(one in zone.listing() for one in others)
    assert not zone.names.resolves_to(MEMBERS[1]), "they hold no leaving member"


@pytest.mark.parametrize("foreign", [record("zk-8"), record("zk-1"), ALIAS], ids=["a new id", "a listed name", "the name"])
def test_a_running_cluster_keeps_its_other_records_up_to_date(zone: Zone, foreign: dict[str, Any]) -> None:
    zone.update(MEMBERS)
    zone.change("UPSERT", foreign)
    with pytest.raises(UnknownFact, match="it has not written"):
        zone.update(PATCHED)
    assert foreign in zone.listing() and zone.names.list_addresses() == set(PATCHED.values())


def test_a_start_writes_the_deleted_names_again(zone: Zone) -> None:
    zone.update(MEMBERS)
    zone.change("DELETE", *(one for one in zone.listing() if not one["Name"].startswith(("zk-4", "zk-5", "zk-6"))))
    zone.names.update_records(PATCHED, frozenset(PATCHED), select_former_addresses=frozenset(MEMBERS.values()).intersection)
    assert zone.leads_to(PATCHED) and zone.names.list_addresses() == set(PATCHED.values())


def test_a_member_can_leave_after_the_names_of_the_clients_became_aliases(zone: Zone) -> None:
    aliases = [ALIAS | {"Name": f"{label}.orders.internal."} for label in ("zk", "zk-1", "zk-2", "zk-3")]
    zone.update(MEMBERS)
    zone.change("UPSERT", *aliases)
    staying = {number: MEMBERS[number] for number in (2, 3)}
    with pytest.raises(UnknownFact, match="it has not written"):
        zone.names.update_records(staying, frozenset(staying), member_addresses=frozenset(MEMBERS.values()))
    assert not zone.names.resolves_to(MEMBERS[1]) and all(one in zone.listing() for one in aliases)


def test_an_adoption_takes_over_the_records_of_its_members_for_good(zone: Zone) -> None:
    zone.change("CREATE", record("zk", *MEMBERS.values()), *(record(f"zk-{number}", MEMBERS[number]) for number in MEMBERS))
    serving = {number: MEMBERS[number] for number in (1, 2)}
    zone.names.update_records(serving, frozenset(MEMBERS), member_addresses=frozenset(MEMBERS.values()))
    assert zone.leads_to(serving)
    zone.update(PATCHED)
    assert zone.leads_to(PATCHED)


@pytest.mark.parametrize("highest", [1, 6], ids=["of 0.7.0", "of later releases"])
def test_stale_records_of_zkboot_are_replaced(zone: Zone, highest: int) -> None:
    zone.change("CREATE", record("zk", TTL=30), *(record(f"zk-{number}", TTL=30) for number in range(1, highest + 1)))
    zone.update(MEMBERS)
    assert zone.leads_to(MEMBERS) and not zone.names.resolves_to(STRANGER)


def test_only_the_stack_ends_the_care_for_the_records(node: Any, zone: Zone) -> None:
    def is_listed_after_apply(stack: str) -> bool:
        name = f"/zkboot/{node.settings.cluster}/stack"
        node.region.client("ssm").put_parameter(Name=name, Value=stack, Type="String", Overwrite=True)
        return zone.names.follow_stack().resolves_to(MEMBERS[1])

    zone.update(MEMBERS)
    unchanged, removed = json.dumps({"dns": {"name": NAME, "zone_id": zone.id}}), json.dumps({"dns": None})
    assert zone.names.follow_stack().resolves_to(MEMBERS[1]), "the stack has no parameter"
    assert all(map(is_listed_after_apply, (unchanged, "{}", "[]", "no JSON", '{"dns": {}}')))
    with node.region.deny("ssm:GetParameter"):
        assert is_listed_after_apply(removed)
    with node.region.deny("route53:ListResourceRecordSets"):
        with pytest.raises(UnknownFact, match="route53:ListResourceRecordSets"):
            is_listed_after_apply(unchanged)
        assert not is_listed_after_apply(removed)
