"""Opens ZooKeeper's ports in the host firewall of a hardened base image, if that firewall is ufw or firewalld.

A port is left alone if an active TCP rule names it, because the operator may have limited its sources. The security group still
filters the traffic before the host firewall does.

    python -m zkboot.host.firewall     zkboot-firewall.service runs this command
"""

import fcntl
import re
import shutil
import socket
import struct
import subprocess
import sys
from collections.abc import Sequence
from contextlib import suppress
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import NamedTuple

from zkboot.errors import ZkbootError
from zkboot.settings.keys import Zookeeper
from zkboot.settings.loading import load_settings

COMMAND_TIMEOUT_SECONDS = 60.0
FIREWALLD_NOT_RUNNING_EXIT_CODE = 252  # see firewall-cmd(1)
SIOCGIFADDR = 0x8915  # netdevice(7)
IFREQ = struct.Struct("16s24x")  # the interface's name, after which the kernel puts a sockaddr_in
# A row of `ufw status verbose` for TCP and IPv4. The first column is [ADDRESS] PORTS [(APPLICATION)] [on INTERFACE].
UFW_RULE_PATTERN = re.compile(
    r"^(?:[\d./]+ )?(?P<ports>[\d,:]+)(?:/tcp)?(?: \((?![^)]*v6)[^)]*\))?(?: on (?P<to_on>\S+))?"
    r" +(?P<action>[A-Z]+) (?P<way>IN|OUT) +(?P<source>Anywhere|[\d./]+)(?:/tcp)?(?: on (?P<from_on>\S+))?(?: |$)",
    re.MULTILINE,
)

Command = tuple[str, ...]


class FirewallPlan(NamedTuple):
    """The changes for one firewall: the ports that get a rule, the ports that have one, and the commands that add the rules."""

    ports_to_open: list[str]
    ports_with_rule: list[str]
    commands: list[Command]
    warnings: tuple[str, ...] = ()

    def format_summary(self) -> str:
        parts = {"opened the TCP ports": self.ports_to_open, "kept the existing rules for the TCP ports": self.ports_with_rule}
        return "; ".join(f"{label} {', '.join(ports)}" for label, ports in parts.items() if ports)


def plan_ufw_rules(zookeeper: Zookeeper, status: str, interface: str) -> FirewallPlan:
    """Plan the rules that ufw lacks.

    `status` is the output of `ufw status verbose`, and `interface` leads to the other members.
    """
    plan = FirewallPlan([], [], [])
    for direction, ports, policy_name in (
        ("in", _list_incoming_ports(zookeeper), "incoming"),
        ("out", _list_member_to_member_ports(zookeeper), "outgoing"),
    ):
        if "Status: active" not in status or f"allow ({policy_name})" in status:
            continue
        # A rule that denies a port to everybody counts too: the operator wants that rule, and `ufw allow` would replace it.
        ports_in_rules = [
            rule["ports"]
            for rule in UFW_RULE_PATTERN.finditer(status)
            if rule["way"] == direction.upper()
            and (rule["to_on"] or rule["from_on"] or interface) == interface
            and (rule["action"] in ("ALLOW", "LIMIT") or rule["source"] == "Anywhere")
        ]
        for port in ports:
            if _is_port_named_explicitly(ports_in_rules, port):
                plan.ports_with_rule.append(f"{port} {direction}")
            else:
                plan.ports_to_open.append(f"{port} {direction}")
                plan.commands.append(("ufw", "allow", direction, f"{port}/tcp", "comment", "zkboot"))
    return plan


def plan_firewalld_rules(
    zookeeper: Zookeeper, zone_listing: str, default_zone: str, interface: str, address: str
) -> FirewallPlan:
    """Plan the rules that firewalld lacks. `zone_listing` is the output of `firewall-cmd --list-all-zones`.

    firewalld assigns a connection to the zone of its source, or else to the zone of `interface`, or else to `default_zone`. The
    other members' addresses are not known yet. So a zone whose sources include this instance's `address` is taken to be the
    members' zone. Any other zone with sources may be a blocklist, or meant for one host. Such a zone is not changed, but named in
    a warning.
    """
    text_by_zone = {text.split()[0]: text for text in re.split(r"\n(?=\S)", zone_listing.strip())}
    interface_zone = next(
        (name for name, text in text_by_zone.items() if interface in _parse_zone_field(text, "interfaces")), default_zone
    )
    zones_with_sources = [name for name, text in text_by_zone.items() if _parse_zone_field(text, "sources")]
    matching_zones = [
        name for name in zones_with_sources if _sources_include_address(_parse_zone_field(text_by_zone[name], "sources"), address)
    ]
    # Of several matching zones, firewalld takes the one with the lowest priority, and then the first by name.
    priorities = {
        name: int("".join(_parse_zone_field(text_by_zone[name], "ingress-priority")) or 0) for name in sorted(matching_zones)
    }
    member_zone = min(priorities, key=priorities.__getitem__, default=None)
    ports = _list_incoming_ports(zookeeper)

    def find_ports_without_rule(zone: str) -> list[int]:
        return [
            port for port in ports if not _is_port_named_explicitly(_parse_allowed_tcp_ports(text_by_zone.get(zone, "")), port)
        ]

    def accepts_all(zone: str) -> bool:
        return _parse_zone_field(text_by_zone.get(zone, ""), "target") == ["ACCEPT"]

    # A rule in the members' zone limits the port's sources, so it is not opened to everybody else either.
    missing_ports = find_ports_without_rule(member_zone or interface_zone)
    ports_by_zone = {interface_zone: [port for port in missing_ports if port in find_ports_without_rule(interface_zone)]}
    if member_zone and not accepts_all(member_zone):
        ports_by_zone[member_zone] = missing_ports
    commands: list[Command] = []
    for zone, closed_ports in ports_by_zone.items():
        if closed_ports:
            arguments = (f"--zone={zone}", *(f"--add-port={port}/tcp" for port in closed_ports))
            commands += [("firewall-cmd", "--permanent", *arguments), ("firewall-cmd", *arguments)]
    opened = [port for port in ports if any(port in closed_ports for closed_ports in ports_by_zone.values())]
    warnings = [
        f"the zone {zone} has no rule for the TCP ports {', '.join(map(str, find_ports_without_rule(zone)))}. If members or"
        f" clients are among its sources ({' '.join(_parse_zone_field(text_by_zone[zone], 'sources'))}), open them: firewall-cmd"
        f" --permanent --zone={zone} --add-port=PORT/tcp; firewall-cmd --reload"
        for zone in zones_with_sources
        if zone not in ports_by_zone and not accepts_all(zone) and find_ports_without_rule(zone)
    ]
    return FirewallPlan(list(map(str, opened)), [str(port) for port in ports if port not in opened], commands, tuple(warnings))


def _parse_allowed_tcp_ports(zone_text: str) -> list[str]:
    """Return the ports and port ranges that a zone of firewalld accepts over TCP and IPv4."""
    port_entries = [entry for entry in _parse_zone_field(zone_text, "ports") if entry.endswith("/tcp")]
    return port_entries + re.findall(r'(?m)^\s*rule (?!.*"ipv6").*(?<!-)port port="([\d-]+)" protocol="tcp".* accept', zone_text)


def _sources_include_address(sources: Sequence[str], address: str) -> bool:
    """Whether one of a zone's sources is a range with this address. The contents of an ipset are not known here."""
    for source in sources:
        with suppress(ValueError):
            network = ip_network(source, strict=False)
            if network.num_addresses > 1 and ip_address(address) in network:
                return True
    return False


def _list_member_to_member_ports(zookeeper: Zookeeper) -> list[int]:
    return [zookeeper.client_port, zookeeper.quorum_port, zookeeper.election_port]


def _list_incoming_ports(zookeeper: Zookeeper) -> list[int]:
    return _list_member_to_member_ports(zookeeper) + ([zookeeper.metrics_port] if zookeeper.metrics_port else [])


def _is_port_named_explicitly(port_specs: Sequence[str], port: int) -> bool:
    """Whether one of these port lists or ranges contains the port's own number.

    A port inside a wide range does not count, because that range was written for another purpose.
    """
    return str(port) in re.findall(r"\d+", " ".join(port_specs))


def _parse_zone_field(zone_text: str, name: str) -> list[str]:
    return " ".join(re.findall(rf"(?m)^ +{name}:(.*)", zone_text)).split()


def _find_default_route_interface() -> str:
    """Return the interface of the default route, or "" if there is no default route."""
    routes = [line.split() for line in Path("/proc/net/route").read_text().splitlines()]
    return next((name for name, destination, *_ in routes if destination == "00000000"), "")


def _read_ipv4_address(interface: str) -> str:
    """Return the IPv4 address of an interface, or "" if the interface has none."""
    with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as handle:
        return socket.inet_ntoa(fcntl.ioctl(handle, SIOCGIFADDR, IFREQ.pack(interface.encode()))[20:24])
    return ""


def _run_command(*command: str, not_running_code: int = 0) -> str:
    """Return the command's output, or "" if it exits with `not_running_code`. Raises `ZkbootError` for any other failure."""
    try:
        result = subprocess.run(command, capture_output=True, text=True, check=False, timeout=COMMAND_TIMEOUT_SECONDS)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ZkbootError(f"{' '.join(command)}: {error}") from error
    if result.returncode not in (0, not_running_code):
        raise ZkbootError(f"{' '.join(command)} failed: {(result.stderr or result.stdout).strip()}")
    return "" if result.returncode else result.stdout


def open_ports(zookeeper: Zookeeper) -> None:
    """Add the missing rules, and print one line for each firewall. Raises ZkbootError."""
    plans = {}
    if shutil.which("ufw"):
        plans["ufw"] = plan_ufw_rules(zookeeper, _run_command("ufw", "status", "verbose"), _find_default_route_interface())
    if shutil.which("firewall-cmd") and _run_command("firewall-cmd", "--state", not_running_code=FIREWALLD_NOT_RUNNING_EXIT_CODE):
        zone_listing = _run_command("firewall-cmd", "--list-all-zones")
        default_zone = _run_command("firewall-cmd", "--get-default-zone").strip()
        plans["firewalld"] = plan_firewalld_rules(
            zookeeper,
            zone_listing,
            default_zone,
            _find_default_route_interface(),
            _read_ipv4_address(_find_default_route_interface()),
        )
    for name, plan in plans.items():
        for command in plan.commands:
            _run_command(*command)
        if plan.format_summary():
            print(f"{name}: {plan.format_summary()}", flush=True)
        for warning in plan.warnings:
            print(f"{name}: WARNING: {warning}", flush=True)


if __name__ == "__main__":
    try:
        open_ports(load_settings().zookeeper)
    except ZkbootError as error:
        sys.exit(f"the host firewall may keep other members and clients out: {error}")
