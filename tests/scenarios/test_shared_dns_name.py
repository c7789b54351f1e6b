"""The recovery stack is applied while the copy bucket has no backup, so it creates an empty cluster beside production."""

from collections.abc import Iterator

import pytest

from tests.lab import faults, laptop
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, wait_for_log_line
from tests.lab.stage import Stage
from tests.lab.vault import VAULT_REGION
from tests.scenarios.regions import applied
from tests.tools.apps.lab import NAME, hosted, records


@pytest.fixture
def region(stage: Stage) -> Iterator[laptop.StackRegion]:
    stage.close()
    with laptop.open_stack_region() as region:
        yield region


def forbid_a_region_of_the_zone(region: laptop.StackRegion, zone_id: str) -> faults.Fault:
    """Associate the zone with a third region, in which the account's organization denies the search."""
    region.client("route53").associate_vpc_with_hosted_zone(HostedZoneId=zone_id, VPC={"VPCRegion": "ap-south-1", "VPCId": "vpc"})
    denial = faults.Fault(
        lambda _, call, __: faults.error_answer(call, "AccessDenied", "with an explicit deny in a service control policy"),
        only=lambda environ: "/ap-south-1/ec2/" in environ.get("HTTP_AUTHORIZATION", ""),
    )
    return region.gateway.add(denial)


@pytest.mark.slow
def test_a_new_cluster_takes_the_name_only_from_terminated_instances(region: laptop.StackRegion) -> None:
    dns = hosted(region)
    denial = forbid_a_region_of_the_zone(region, dns["zone_id"])
    options = {"settings": {"dns": dns, "timing": {"recover_interval": 3}}}

    def addresses() -> set[str] | None:
        return records(region.client("route53"), dns["zone_id"]).get(NAME)

    old = applied(region, 1, options=options)
    production = old.living[0]
    old.wait_until(lambda: addresses() == {production.address}, "the name leads to production", LONG_TIMEOUT_SECONDS)
    production.power_cut()  # as between two regions, no probe of production's server gets an answer

    new = applied(region, 1, VAULT_REGION, options=options)
    wait_for_log_line(new.living[0], f"they lead to {production.instance_id} in eu-west-1", region, LONG_TIMEOUT_SECONDS)
    assert addresses() == {production.address}

    region.client("ec2").terminate_instances(InstanceIds=[production.instance_id])
    old.scale(0)
    new.wait_until(lambda: addresses() == {new.living[0].address}, "the stale records are replaced", LONG_TIMEOUT_SECONDS)
    assert denial.met
