"""Searches the regions of an account for instances that can still run."""

from collections.abc import Collection, Iterable
from typing import Any

from zkboot import parallel
from zkboot.aws.session import get_shared_clients, translate_aws_errors
from zkboot.errors import AccessDenied, UnknownFact
from zkboot.policy.dns_ownership import AddressHolder
from zkboot.settings.keys import Aws
from zkboot.world import IncompleteSearch

CLUSTER_TAG = "zkboot:cluster"
LIVING_STATES = ["pending", "running", "stopping", "stopped", "shutting-down"]
PARALLEL_REGIONS = 8


def list_enabled_regions(aws: Aws) -> list[str]:
    with translate_aws_errors("ec2:DescribeRegions", "this account"):
        return [region["RegionName"] for region in get_shared_clients(aws).get_client("ec2").describe_regions()["Regions"]]


def list_living_instances(aws: Aws, filter_name: str, values: Iterable[str]) -> list[Any]:
    """Return the region's instances that match one of EC2's filters, and are not terminated. Raises UnknownFact."""
    filters = [{"Name": filter_name, "Values": sorted(values)}, {"Name": "instance-state-name", "Values": LIVING_STATES}]
    with translate_aws_errors("ec2:DescribeInstances", aws.region):
        pages = get_shared_clients(aws).get_client("ec2").get_paginator("describe_instances").paginate(Filters=filters)
        return list(pages.search("Reservations[].Instances[]"))


def find_address_holders(aws: Aws, regions: Iterable[str], addresses: Collection[str]) -> tuple[AddressHolder, ...]:
    """Return the instances in `aws.region` and these regions that have one of the addresses. Raises IncompleteSearch."""
    ipv6_addresses = {address for address in addresses if ":" in address}
    searches = (
        ("private-ip-address", "PrivateIpAddress", {*addresses} - ipv6_addresses),
        ("ipv6-address", "Ipv6Address", ipv6_addresses),
    )
    error_by_region: dict[str, UnknownFact] = {}

    def search_region(region: str) -> list[AddressHolder]:
        try:
            return [
                AddressHolder(instance[field], instance["InstanceId"], region, _read_cluster_tag(instance))
                for filter_name, field, values in searches
                if values
                for instance in list_living_instances(aws._replace(region=region), filter_name, values)
                if instance.get(field) in values
            ]
        except UnknownFact as error:
            if region == aws.region or not _is_forbidden_to_account(error):
                error_by_region[region] = error
            return []

    found = parallel.map_in_threads(search_region, {aws.region, *regions}, PARALLEL_REGIONS)
    holders = tuple(sorted(holder for in_region in found for holder in in_region))
    if error_by_region:
        raise IncompleteSearch(error_by_region, holders)
    return holders


def _is_forbidden_to_account(error: UnknownFact) -> bool:
    """Whether the organization forbids the region. No cluster can run there, because each node needs the same call.

    Any other denial may concern only the caller's role. Only AWS's message names the kind of policy.
    """
    return isinstance(error, AccessDenied) and "service control policy" in error.problem


def _read_cluster_tag(instance: Any) -> str:
    return next((str(tag["Value"]) for tag in instance.get("Tags", ()) if tag["Key"] == CLUSTER_TAG), "")
