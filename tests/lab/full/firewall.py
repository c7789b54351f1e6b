"""The egress rules of an instance's security groups, as rules of nft(8) in the instance's own network namespace.

Only new connections are judged: answers pass, as in AWS. A connection that no rule allows is lost, and remembered. Link-local
addresses are no matter of security groups: the metadata service, AWS's resolver and its clock.
"""

import json
from collections.abc import Iterable, Iterator, Sequence

from moto.ec2.models.security_groups import SecurityGroup

from tests.lab.idle_connections import run_nft
from tests.lab.region import AWS_PORT

HTTPS_PORTS = f"{{ 443, {AWS_PORT} }}"  # the lab's AWS has another port than AWS
RULES = """\
table ip lab {{
  set lost {{ type ipv4_addr . inet_service; flags dynamic; }}
  chain out {{
    type filter hook output priority 0; policy accept;
    oifname "lo" accept
    ip daddr 169.254.0.0/16 accept
    tcp flags & (syn | ack) != syn accept
    {allowed}
    meta l4proto {{ tcp, udp }} add @lost {{ ip daddr . th dport }}
    drop
  }}
}}
"""


def install_egress_rules(groups: Iterable[SecurityGroup], vpc: str, inside: Sequence[str]) -> None:
    """Install the rules. `inside` is the beginning of a command that runs in the instance's network.

    A rule that names another group allows the whole range `vpc`. Without a group, everything is allowed.
    """
    allowed = [line for group in groups for line in _accept_rules(group, vpc)]
    if allowed and "ip daddr 0.0.0.0/0 accept" not in allowed:
        run_nft(["-f", "-"], inside, RULES.format(allowed="\n    ".join(allowed)))


def blocked_connections(inside: Sequence[str]) -> set[tuple[str, int]]:
    """Return the targets of the connections that no rule allowed, as address and port."""
    listing = json.loads(run_nft(["--json", "list", "set", "ip", "lab", "lost"], inside))
    (blocked,) = [entry["set"] for entry in listing["nftables"] if "set" in entry]
    return {tuple(element["concat"]) for element in blocked.get("elem", ())}


def _accept_rules(group: SecurityGroup, vpc: str) -> Iterator[str]:
    for rule in group.egress_rules:
        if target := vpc if rule.source_group else rule.cidr_ipv4:
            ports = HTTPS_PORTS if rule.from_port == rule.to_port == 443 else f"{rule.from_port}-{rule.to_port}"
            yield f"ip daddr {target} {'' if rule.ip_protocol == '-1' else f'{rule.ip_protocol} dport {ports} '}accept"
