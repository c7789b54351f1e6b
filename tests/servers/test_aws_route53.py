"""The members' names in Route 53, with the least privilege of a node."""

from string import Template

import pytest
from moto.iam.models import iam_backends

from tests.lab.aws import open_aws_node
from tests.lab.iam import ACCOUNT, PARTITION
from tests.lab.region import DNS_POLICY_TEMPLATE
from zkboot.aws.route53 import Route53MemberNames
from zkboot.errors import UnknownFact
from zkboot.settings.keys import Dns

NAME = "zk.orders.internal"
CHANGE = "route53:ChangeResourceRecordSets"


def test_the_names_follow_the_members_and_others_names_stay() -> None:
    with open_aws_node(region="eu-west-1") as found:
        admin = found.region.client("route53")
        zone = admin.create_hosted_zone(Name="orders.internal", CallerReference="one")["HostedZone"]["Id"].rpartition("/")[2]
        others = {"www.orders.internal", "zk-web.orders.internal", "a.zk.orders.internal"}
        for name in others:
            record = {"Name": name, "Type": "A", "TTL": 60, "ResourceRecords": [{"Value": "10.9.9.9"}]}
            changes = [{"Action": "CREATE", "ResourceRecordSet": record}]
            admin.change_resource_record_sets(HostedZoneId=zone, ChangeBatch={"Changes": changes})
        names = Route53MemberNames(found.settings._replace(dns=Dns(zone, NAME)))

        def listed() -> dict[str, set[str]]:
            records = admin.list_resource_record_sets(HostedZoneId=zone)["ResourceRecordSets"]
            told = {one["Name"].rstrip("."): {value["Value"] for value in one["ResourceRecords"]} for one in records}
            assert {name: told.get(name) for name in others} == {name: {"10.9.9.9"} for name in others}
            return {name: addresses for name, addresses in told.items() if name not in {*others, "orders.internal"}}

        with pytest.raises(UnknownFact, match="route53:ListResourceRecordSets"):
            names.update_records({1: "10.0.1.4"}, frozenset({1}))
        words = {"partition": PARTITION, "zone": zone, "name": NAME, "each": "zk-*.orders.internal"}
        policy = Template(DNS_POLICY_TEMPLATE.read_text()).substitute(words)
        iam_backends[ACCOUNT][PARTITION].put_role_policy(f"zkboot-{found.group.plan.key}", "names", policy)

        first = {1: "10.0.1.4", 2: "10.0.2.4", 12: "10.0.3.4"}
        assert names.update_records(first, frozenset(first)) == f"; {NAME} now leads to 10.0.1.4, 10.0.2.4, 10.0.3.4"
        each = {f"zk-{name}.orders.internal": {first[one]} for name, one in (*enumerate([1, 2, 12], 1), (12, 12))}
        each |= {f"zk-{free}.orders.internal": set(first.values()) for free in (4, 5, 6)}
        assert listed() == {NAME: set(first.values()), **each}
        assert (names.update_records(first, frozenset(first)), names.update_records({}, frozenset(first))) == ("", "")
        assert found.calls(CHANGE) == 1, "nothing has changed, so nothing is written"

        patched = {2: "10.0.2.4", 12: "10.0.3.4", 13: "10.0.1.6"}
        Route53MemberNames(found.settings._replace(dns=Dns(zone, NAME))).update_records(patched, frozenset(patched))
        assert [listed()[f"zk-{number}.orders.internal"] for number in (1, 2, 3)] == [{patched[one]} for one in (13, 2, 12)]

        later = {2: "10.0.2.4", 3: "10.0.1.5"}
        names.update_records(later, frozenset(later))
        assert listed().keys() == {NAME, *each} - {"zk-12.orders.internal"}
        assert set().union(*listed().values()) == set(later.values())
