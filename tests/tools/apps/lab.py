"""The judge in the lab. Its clients get only a connect string of names, which this process resolves."""

import socket
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import lru_cache
from typing import Any
from unittest.mock import patch

from tests.lab.group import Group
from tests.lab.region import REGION, Region
from tests.lab.vault import VAULT_REGION
from tests.tools.apps.judge import Judge
from zkboot.policy.dns_names import server_dns_name

NAME = "zk.orders.internal"


def hosted(region: Region) -> dict[str, str]:
    """Make a private hosted zone for the VPCs of both regions, and return the table `dns` of a group's settings."""
    route53 = region.client("route53")
    first, second = ({"VPCRegion": name, "VPCId": f"vpc-of-{name}"} for name in (REGION, VAULT_REGION))
    made = route53.create_hosted_zone(
        Name=NAME.partition(".")[2], CallerReference=str(time.time_ns()), VPC=first, HostedZoneConfig={"PrivateZone": True}
    )
    zone_id = made["HostedZone"]["Id"].rpartition("/")[2]
    route53.associate_vpc_with_hosted_zone(HostedZoneId=zone_id, VPC=second)
    return {"zone_id": zone_id, "name": NAME}


def records(route53: Any, zone: str) -> dict[str, set[str]]:
    """Return the addresses of each name in the zone."""
    found = route53.list_resource_record_sets(HostedZoneId=zone)["ResourceRecordSets"]
    return {one["Name"].rstrip("."): {value["Value"] for value in one["ResourceRecords"]} for one in found if one["Type"] == "A"}


@contextmanager
def connect_string(zk: Group, dns: Mapping[str, str] | None = None) -> Iterator[str]:
    """Yield the group's connect string, and resolve its names inside this block.

    With the setting `dns`, the answers are what zkboot wrote into Route 53. Without it, one name leads to all running instances.
    The lab does not know the settings of a group that Terraform has made, so pass `dns` for such a group.
    """
    dns, usual = dns or zk.plan.settings.get("dns"), socket.getaddrinfo
    names = [server_dns_name(dns["name"], number) for number in (1, 2, 3)] if dns else [NAME]
    route53 = zk.region.client("route53") if dns else None

    @lru_cache(maxsize=1)
    def answers(second: int) -> dict[str, set[str]]:
        return records(route53, dns["zone_id"]) if dns else {NAME: {machine.address for machine in zk.living}}

    def resolve(host: Any, *more: Any, **options: Any) -> Any:
        if host not in names:
            return usual(host, *more, **options)
        if not (addresses := answers(int(time.monotonic())).get(host)):
            raise socket.gaierror(socket.EAI_NONAME, f"{host} has no DNS record")
        return [found for address in addresses for found in usual(address, *more, **options)]

    port = zk.hosts[0].rpartition(":")[2]
    with patch.object(socket, "getaddrinfo", resolve):
        yield ",".join(f"{name}:{port}" for name in names)


@contextmanager
def judged(zk: Group) -> Iterator[Judge]:
    """Run applications during the block. Afterwards the judge has its `verdict`."""
    options = zk.client_options if "dns" in zk.plan.settings else {**zk.client_options, "check_hostname": False}
    with connect_string(zk) as hosts, Judge(hosts, **options) as judge:
        yield judge


@contextmanager
def applications_stay_correct(zk: Group) -> Iterator[Judge]:
    """Like `judged`, but a fault fails the test."""
    with judged(zk) as judge:
        yield judge
    assert not judge.verdict.faults, judge.verdict.line()
