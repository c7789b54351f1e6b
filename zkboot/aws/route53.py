"""Maintains the members' DNS records in a hosted zone of Route 53 (the settings' section `dns`)."""

import re
from typing import Any

from botocore.exceptions import ClientError

from zkboot.aws.session import asking, clients, code_of
from zkboot.errors import UnknownFact
from zkboot.policy import dns_names
from zkboot.policy.dns_names import RecordSet
from zkboot.settings.keys import Settings
from zkboot.world import DnsRecords

TTL = 30  # how long a client may cache an address
TYPES = ("A", "AAAA")


class Route53(DnsRecords):
    """The members' DNS records in the hosted zone that the settings name."""

    def __init__(self, settings: Settings) -> None:
        self._dns = settings.dns
        self._clients = clients(settings.aws)

    def update_records(self, serving_addresses: dict[int, str], member_ids: frozenset[int]) -> str:
        """Change the records that differ from the wanted records.

        The records are listed on each call, because another leader may have changed them in the meantime.
        """
        zone = self._dns.zone_id
        name = self._dns.name
        present = self._present()
        edit = dns_names.plan_dns_changes(name, serving_addresses, member_ids, present.keys())
        if not (edit.write or edit.delete):
            return ""
        changes = [{"Action": "DELETE", "ResourceRecordSet": present[one]} for one in edit.delete]
        changes += [{"Action": "UPSERT", "ResourceRecordSet": _as_record(one)} for one in edit.write]
        with asking("route53:ChangeResourceRecordSets", f"{name} in the hosted zone {zone}"):
            try:
                self._route53.change_resource_record_sets(HostedZoneId=zone, ChangeBatch={"Changes": changes})
            except ClientError as error:
                if code_of(error) != "PriorRequestNotComplete":
                    raise
                raise UnknownFact("Route 53 still works on an earlier change; the next turn writes the names") from error
        return f"; {name} now leads to {', '.join(sorted(serving_addresses.values()))}"

    def resolves_to(self, address: str) -> bool:
        return any(address in one.addresses for one in self._present())

    def _present(self) -> dict[RecordSet, Any]:
        """Return the record sets of the cluster's name and the servers' names, each with its form in Route 53's API.

        Route 53 cannot filter by prefix. It lists the records in the order of their names, from a start name on.
        """
        first, _, rest = self._dns.name.partition(".")
        own = re.compile(rf"{re.escape(first)}(-\d+)?\.{re.escape(rest)}\.?")
        found = {}
        for start, most in ((self._dns.name, len(TYPES)), (dns_names.server_dns_name(self._dns.name, 0), 300)):
            with asking("route53:ListResourceRecordSets", f"the hosted zone {self._dns.zone_id}"):
                answer = self._route53.list_resource_record_sets(
                    HostedZoneId=self._dns.zone_id, StartRecordName=start, StartRecordType=TYPES[0], MaxItems=str(most)
                )
            for record in answer["ResourceRecordSets"]:
                if record["Type"] in TYPES and own.fullmatch(record["Name"]):
                    addresses = frozenset(value["Value"] for value in record.get("ResourceRecords", ()))
                    found[RecordSet(record["Name"].rstrip("."), record["Type"], addresses)] = record
        return found

    @property
    def _route53(self) -> Any:
        return self._clients.client("route53")


def _as_record(one: RecordSet) -> dict[str, Any]:
    values = [{"Value": address} for address in sorted(one.addresses)]
    return {"Name": one.name, "Type": one.type, "TTL": TTL, "ResourceRecords": values}
