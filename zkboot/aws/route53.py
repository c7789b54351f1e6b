"""Maintains the members' DNS records in a hosted zone of Route 53 (the settings' section `dns`)."""

import re
from typing import Any

from botocore.exceptions import ClientError

from zkboot.aws import instance_search
from zkboot.aws.session import get_error_code, get_shared_clients, translate_aws_errors
from zkboot.errors import UnknownFact
from zkboot.policy import dns_names
from zkboot.policy.dns_names import LEND_TO_ANY_MEMBER, NameLending, RecordSet
from zkboot.policy.dns_ownership import AddressHolder
from zkboot.settings.keys import Settings
from zkboot.world import DnsRecords

TTL_SECONDS = 30  # how long a client may cache an address
RECORD_TYPES = ("A", "AAAA")


class Route53MemberNames(DnsRecords):
    """The members' DNS records in the hosted zone that the settings name."""

    def __init__(self, settings: Settings) -> None:
        self._dns_settings = settings.dns
        self._aws = settings.aws
        self._clients = get_shared_clients(settings.aws)

    def update_records(
        self, serving_addresses: dict[int, str], member_ids: frozenset[int], lending: NameLending = LEND_TO_ANY_MEMBER
    ) -> str:
        """Change the records that differ from the wanted records.

        The records are listed on each call, because another leader may have changed them in the meantime.
        """
        zone = self._dns_settings.zone_id
        name = self._dns_settings.name
        existing = self.list_member_record_sets()
        edit = dns_names.plan_dns_changes(name, serving_addresses, member_ids, existing.keys(), lending)
        if not (edit.write or edit.delete):
            return ""
        changes = [{"Action": "DELETE", "ResourceRecordSet": existing[record_set]} for record_set in edit.delete]
        changes += [{"Action": "UPSERT", "ResourceRecordSet": _to_api_record_set(record_set)} for record_set in edit.write]
        with translate_aws_errors("route53:ChangeResourceRecordSets", f"{name} in the hosted zone {zone}"):
            try:
                self._route53_client.change_resource_record_sets(HostedZoneId=zone, ChangeBatch={"Changes": changes})
            except ClientError as error:
                if get_error_code(error) != "PriorRequestNotComplete":
                    raise
                raise UnknownFact("Route 53 still works on an earlier change; the next cycle writes the names") from error
        return f"; {name} now leads to {', '.join(sorted(serving_addresses.values()))}"

    def resolves_to(self, address: str) -> bool:
        return address in self.list_addresses()

    def list_addresses(self) -> set[str]:
        return {address for record_set in self.list_member_record_sets() for address in record_set.addresses}

    def find_address_holders(self, addresses: frozenset[str], own_region: str) -> tuple[AddressHolder, ...]:
        """Search the regions of a private zone's VPCs, or all regions for a public zone. Only this account writes the zone."""
        zone = self._dns_settings.zone_id
        with translate_aws_errors("route53:GetHostedZone", f"the hosted zone {zone}"):
            regions = [vpc["VPCRegion"] for vpc in self._route53_client.get_hosted_zone(Id=zone).get("VPCs", ())]
        regions = regions or instance_search.list_enabled_regions(self._aws)
        return instance_search.find_address_holders(self._aws._replace(region=own_region), regions, addresses)

    def list_member_record_sets(self) -> dict[RecordSet, Any]:
        """Return the record sets of the cluster's name and the servers' names, each with its form in Route 53's API.

        Route 53 cannot filter by prefix. It lists the records in the order of their names, from a start name on.
        """
        first_label, _, domain = self._dns_settings.name.partition(".")
        name_pattern = re.compile(rf"{re.escape(first_label)}(-\d+)?\.{re.escape(domain)}\.?")
        record_sets = {}
        for start_name, max_items in (
            (self._dns_settings.name, len(RECORD_TYPES)),
            (dns_names.server_dns_name(self._dns_settings.name, 0), 300),
        ):
            with translate_aws_errors("route53:ListResourceRecordSets", f"the hosted zone {self._dns_settings.zone_id}"):
                response = self._route53_client.list_resource_record_sets(
                    HostedZoneId=self._dns_settings.zone_id,
                    StartRecordName=start_name,
                    StartRecordType=RECORD_TYPES[0],
                    MaxItems=str(max_items),
                )
            for record in response["ResourceRecordSets"]:
                if record["Type"] in RECORD_TYPES and name_pattern.fullmatch(record["Name"]):
                    addresses = frozenset(value["Value"] for value in record.get("ResourceRecords", ()))
                    record_sets[RecordSet(record["Name"].rstrip("."), record["Type"], addresses)] = record
        return record_sets

    @property
    def _route53_client(self) -> Any:
        return self._clients.get_client("route53")


def _to_api_record_set(record_set: RecordSet) -> dict[str, Any]:
    values = [{"Value": address} for address in sorted(record_set.addresses)]
    return {"Name": record_set.name, "Type": record_set.type, "TTL": TTL_SECONDS, "ResourceRecords": values}
