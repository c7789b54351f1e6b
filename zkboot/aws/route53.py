"""Maintains the members' DNS records in a hosted zone of Route 53 (the settings' section `dns`)."""

from collections.abc import Callable
from typing import Any

from botocore.exceptions import ClientError

from zkboot.aws import instance_search
from zkboot.aws.session import get_error_code, get_shared_clients, translate_aws_errors
from zkboot.aws.stack_parameter import read_stack_parameter
from zkboot.errors import UnknownFact
from zkboot.model import MAX_SERVER_ID
from zkboot.policy import dns_names
from zkboot.policy.dns_names import LEND_TO_ANY_MEMBER, NameLending, RecordSet, RecordSetChanges
from zkboot.policy.dns_ownership import SHARED_NAME_PAGE, AddressHolder
from zkboot.policy.foreign_dns_records import RecordForm, find_unexplained_addresses, plan_dns_update
from zkboot.settings.keys import Dns, Settings
from zkboot.world import NO_DNS_RECORDS, DnsRecords, ForeignDnsRecords

TTL_SECONDS = 30  # how long a client may cache an address
RECORD_TYPES = ("A", "AAAA")
# A simple record has none of these fields. Each routing policy needs a SetIdentifier.
SPECIAL_RECORD_FIELDS = ("AliasTarget", "SetIdentifier", "HealthCheckId", "TrafficPolicyInstanceId")


class Route53MemberNames(DnsRecords):
    """The members' DNS records in the hosted zone that the settings name."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._dns_settings = settings.dns
        self._aws = settings.aws
        self._clients = get_shared_clients(settings.aws)

    def follow_stack(self) -> DnsRecords:
        """An apply that changes or removes `dns` also withdraws the permission for the former records, from all members at once.

        Only the stack's parameter proves such a change, and a refusal by Route 53 does not. So this node's settings hold if the
        parameter cannot be read, or comes from a module that does not write `dns` there.
        """
        try:
            applied = read_stack_parameter(self._settings)["dns"]
            if applied is None:
                return NO_DNS_RECORDS
            dns = Dns(zone_id=applied["zone_id"], name=applied["name"])
        except (UnknownFact, ValueError, KeyError, TypeError):
            return self
        return Route53MemberNames(self._settings._replace(dns=dns))

    def update_records(
        self,
        serving_addresses: dict[int, str],
        member_ids: frozenset[int],
        lending: NameLending = LEND_TO_ANY_MEMBER,
        member_addresses: frozenset[str] = frozenset(),
        select_former_addresses: Callable[[frozenset[str]], frozenset[str]] = lambda _: frozenset(),
    ) -> str:
        """Change the records that differ from the wanted records.

        The records are listed on each call, because another leader may have changed them in the meantime.
        """
        zone = self._dns_settings.zone_id
        name = self._dns_settings.name
        existing = self.list_member_record_sets()
        forms = {record_set: classify_record(fields) for record_set, fields in existing.items()}
        member_addresses = member_addresses.union(serving_addresses.values())
        unexplained = find_unexplained_addresses(name, forms, member_addresses)
        former_addresses = select_former_addresses(unexplained) if unexplained else frozenset()
        edit, obstacles = plan_dns_update(name, serving_addresses, member_ids, member_addresses, forms, lending, former_addresses)
        if has_changes := bool(edit.write or edit.delete):
            self._change_records(edit, existing)
        if obstacles:
            records = ", ".join(dict.fromkeys(f"{record_set.name} ({record_set.type})" for record_set in obstacles))
            raise ForeignDnsRecords(
                f"zkboot leaves records alone that it has not written: {records} in the hosted zone {zone}",
                "find out which clients use them. Only when this cluster has those clients' data, change them to simple records "
                f"with a member's address, which the leader then takes over; see {SHARED_NAME_PAGE}",
            )
        return f"; {name} now leads to {', '.join(sorted(serving_addresses.values()))}" if has_changes else ""

    def _change_records(self, edit: RecordSetChanges, existing: dict[RecordSet, Any]) -> None:
        zone = self._dns_settings.zone_id
        changes = [{"Action": "DELETE", "ResourceRecordSet": existing[record_set]} for record_set in edit.delete]
        changes += [{"Action": "UPSERT", "ResourceRecordSet": _to_api_record_set(record_set)} for record_set in edit.write]
        with translate_aws_errors("route53:ChangeResourceRecordSets", f"{self._dns_settings.name} in the hosted zone {zone}"):
            try:
                self._route53_client.change_resource_record_sets(HostedZoneId=zone, ChangeBatch={"Changes": changes})
            except ClientError as error:
                if get_error_code(error) != "PriorRequestNotComplete":
                    raise
                raise UnknownFact("Route 53 still works on an earlier change; the next cycle writes the names") from error

    def resolves_to(self, address: str) -> bool:
        return any(address in record_set.addresses for record_set in self.list_member_record_sets())

    def list_addresses(self) -> set[str]:
        return {address for record_set in self.list_record_sets_like_zkboot() for address in record_set.addresses}

    def list_record_sets_like_zkboot(self) -> dict[RecordSet, Any]:
        listed = self.list_member_record_sets()
        return {record_set: fields for record_set, fields in listed.items() if classify_record(fields) is RecordForm.LIKE_ZKBOOT}

    def find_address_holders(self, addresses: frozenset[str], own_region: str) -> tuple[AddressHolder, ...]:
        """Search the regions of a private zone's VPCs, or all regions for a public zone. Only this account writes the zone."""
        zone = self._dns_settings.zone_id
        with translate_aws_errors("route53:GetHostedZone", f"the hosted zone {zone}"):
            regions = [vpc["VPCRegion"] for vpc in self._route53_client.get_hosted_zone(Id=zone).get("VPCs", ())]
        regions = regions or instance_search.list_enabled_regions(self._aws)
        return instance_search.find_address_holders(self._aws._replace(region=own_region), regions, addresses)

    def list_member_record_sets(self) -> dict[RecordSet, Any]:
        """Return the record sets of the cluster's name and the servers' names, each with its fields in Route 53's API.

        A CNAME is listed too, because its name can have no other record.
        Route 53 cannot filter by prefix. It lists the records in the order of their names, from a start name on.
        """
        name = self._dns_settings.name
        names = {name, *(dns_names.server_dns_name(name, server_id) for server_id in range(1, MAX_SERVER_ID + 1))}
        record_sets = {}
        for start_name, max_items in ((name, len(RECORD_TYPES)), (dns_names.server_dns_name(name, 0), 300)):
            with translate_aws_errors("route53:ListResourceRecordSets", f"the hosted zone {self._dns_settings.zone_id}"):
                response = self._route53_client.list_resource_record_sets(
                    HostedZoneId=self._dns_settings.zone_id,
                    StartRecordName=start_name,
                    StartRecordType=RECORD_TYPES[0],
                    MaxItems=str(max_items),
                )
            for record in response["ResourceRecordSets"]:
                if record["Type"] in (*RECORD_TYPES, "CNAME") and record["Name"].rstrip(".") in names:
                    addresses = frozenset(value["Value"] for value in record.get("ResourceRecords", ()))
                    record_sets[RecordSet(record["Name"].rstrip("."), record["Type"], addresses)] = record
        return record_sets

    @property
    def _route53_client(self) -> Any:
        return self._clients.get_client("route53")


def classify_record(fields: dict[str, Any]) -> RecordForm:
    if fields["Type"] not in RECORD_TYPES or any(map(fields.get, SPECIAL_RECORD_FIELDS)):
        return RecordForm.NOT_SIMPLE
    return RecordForm.LIKE_ZKBOOT if fields["TTL"] == TTL_SECONDS else RecordForm.OTHER_TTL


def _to_api_record_set(record_set: RecordSet) -> dict[str, Any]:
    values = [{"Value": address} for address in sorted(record_set.addresses)]
    return {"Name": record_set.name, "Type": record_set.type, "TTL": TTL_SECONDS, "ResourceRecords": values}
