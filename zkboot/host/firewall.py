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
from zkboot.settings.loading import load

SECONDS = 60.0
FIREWALLD_IS_OFF = 252  # see firewall-cmd(1)
SIOCGIFADDR = 0x8915  # netdevice(7)
IFREQ = struct.Struct("16s24x")  # the interface's name, after which the kernel puts a sockaddr_in
# A row of `ufw status verbose` for TCP and IPv4. The first column is [ADDRESS] PORTS [(APPLICATION)] [on INTERFACE].
UFW_RULE = re.compile(
    r"^(?:[\d./]+ )?(?P<ports>[\d,:]+)(?:/tcp)?(?: \((?![^)]*v6)[^)]*\))?(?: on (?P<to_on>\S+))?"
    r" +(?P<action>[A-Z]+) (?P<way>IN|OUT) +(?P<source>Anywhere|[\d./]+)(?:/tcp)?(?: on (?P<from_on>\S+))?(?: |$)",
    re.MULTILINE,
)

Command = tuple[str, ...]


class Plan(NamedTuple):
    """The changes for one firewall: the ports that get a rule, the ports that have one, and the commands that add the rules."""

    opened: list[str]
    left_alone: list[str]
    commands: list[Command]
    warnings: tuple[str, ...] = ()

    def line(self) -> str:
        parts = {"opened the TCP ports": self.opened, "kept the existing rules for the TCP ports": self.left_alone}
        return "; ".join(f"{what} {', '.join(ports)}" for what, ports in parts.items() if ports)


def for_ufw(zookeeper: Zookeeper, status: str, interface: str) -> Plan:
    """Plan the rules that ufw lacks.

    `status` is the output of `ufw status verbose`, and `interface` leads to the other members.
    """
    plan = Plan([], [], [])
    for way, ports, default in (("in", _incoming(zookeeper), "incoming"), ("out", _between_members(zookeeper), "outgoing")):
        if "Status: active" not in status or f"allow ({default})" in status:
            continue
        # A rule that denies a port to everybody counts too: the operator wants that rule, and `ufw allow` would replace it.
        named = [
            rule["ports"]
            for rule in UFW_RULE.finditer(status)
            if rule["way"] == way.upper()
            and (rule["to_on"] or rule["from_on"] or interface) == interface
            and (rule["action"] in ("ALLOW", "LIMIT") or rule["source"] == "Anywhere")
        ]
        for port in ports:
            if _names(named, port):
                plan.left_alone.append(f"{port} {way}")
            else:
                plan.opened.append(f"{port} {way}")
                plan.commands.append(("ufw", "allow", way, f"{port}/tcp", "comment", "zkboot"))
    return plan


def for_firewalld(zookeeper: Zookeeper, zones: str, default: str, interface: str, address: str) -> Plan:
    """Plan the rules that firewalld lacks. `zone_listing` is the output of `firewall-cmd --list-all-zones`.

    firewalld assigns a connection to the zone of its source, or else to the zone of `interface`, or else to `default_zone`. The
    other members' addresses are not known yet. So a zone whose sources include this instance's `address` is taken to be the
    members' zone. Any other zone with sources may be a blocklist, or meant for one host. Such a zone is not changed, but named in
    a warning.
    """
    listed = {text.split()[0]: text for text in re.split(r"\n(?=\S)", zones.strip())}
    of_interface = next((name for name, text in listed.items() if interface in _field(text, "interfaces")), default)
    with_sources = [name for name, text in listed.items() if _field(text, "sources")]
    of_members = [name for name in with_sources if _includes(_field(listed[name], "sources"), address)]
    # Of several matching zones, firewalld takes the one with the lowest priority, and then the first by name.
    priorities = {name: int("".join(_field(listed[name], "ingress-priority")) or 0) for name in sorted(of_members)}
    first = min(priorities, key=priorities.__getitem__, default=None)
    ports = _incoming(zookeeper)

    def without_rule(zone: str) -> list[int]:
        return [port for port in ports if not _names(_tcp_ports(listed.get(zone, "")), port)]

    def accepts_all(zone: str) -> bool:
        return _field(listed.get(zone, ""), "target") == ["ACCEPT"]

    # A rule in the members' zone limits the port's sources, so it is not opened to everybody else either.
    missing = without_rule(first or of_interface)
    to_open = {of_interface: [port for port in missing if port in without_rule(of_interface)]}
    if first and not accepts_all(first):
        to_open[first] = missing
    commands: list[Command] = []
    for zone, closed in to_open.items():
        if closed:
            added = (f"--zone={zone}", *(f"--add-port={port}/tcp" for port in closed))
            commands += [("firewall-cmd", "--permanent", *added), ("firewall-cmd", *added)]
    opened = [port for port in ports if any(port in closed for closed in to_open.values())]
    warnings = [
        f"the zone {zone} has no rule for the TCP ports {', '.join(map(str, without_rule(zone)))}. If members or clients are"
        f" among its sources ({' '.join(_field(listed[zone], 'sources'))}), open them:"
        f" firewall-cmd --permanent --zone={zone} --add-port=PORT/tcp; firewall-cmd --reload"
        for zone in with_sources
        if zone not in to_open and not accepts_all(zone) and without_rule(zone)
    ]
    return Plan(list(map(str, opened)), [str(port) for port in ports if port not in opened], commands, tuple(warnings))


def _tcp_ports(zone: str) -> list[str]:
    """Return the ports and port ranges that a zone of firewalld accepts over TCP and IPv4."""
    plain = [entry for entry in _field(zone, "ports") if entry.endswith("/tcp")]
    return plain + re.findall(r'(?m)^\s*rule (?!.*"ipv6").*(?<!-)port port="([\d-]+)" protocol="tcp".* accept', zone)


def _includes(sources: Sequence[str], address: str) -> bool:
    """Whether one of a zone's sources is a range with this address. The contents of an ipset are not known here."""
    for source in sources:
        with suppress(ValueError):
            network = ip_network(source, strict=False)
            if network.num_addresses > 1 and ip_address(address) in network:
                return True
    return False


def _between_members(zookeeper: Zookeeper) -> list[int]:
    return [zookeeper.client_port, zookeeper.quorum_port, zookeeper.election_port]


def _incoming(zookeeper: Zookeeper) -> list[int]:
    return _between_members(zookeeper) + ([zookeeper.metrics_port] if zookeeper.metrics_port else [])


def _names(lists: Sequence[str], port: int) -> bool:
    """Whether one of these port lists or ranges contains the port's own number.

    A port inside a wide range does not count, because that range was written for another purpose.
    """
    return str(port) in re.findall(r"\d+", " ".join(lists))


def _field(zone: str, name: str) -> list[str]:
    return " ".join(re.findall(rf"(?m)^ +{name}:(.*)", zone)).split()


def _interface() -> str:
    """Return the interface of the default route, or "" if there is no default route."""
    routes = [line.split() for line in Path("/proc/net/route").read_text().splitlines()]
    return next((name for name, destination, *_ in routes if destination == "00000000"), "")


def _address(interface: str) -> str:
    """Return the IPv4 address of an interface, or "" if the interface has none."""
    with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as handle:
        return socket.inet_ntoa(fcntl.ioctl(handle, SIOCGIFADDR, IFREQ.pack(interface.encode()))[20:24])
    return ""


def _run(*command: str, off: int = 0) -> str:
    """Return the command's output, or "" if it exits with `not_running_code`. Raises `ZkbootError` for any other failure."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=SECONDS)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ZkbootError(f"{' '.join(command)}: {error}") from error
    if done.returncode not in (0, off):
        raise ZkbootError(f"{' '.join(command)} failed: {(done.stderr or done.stdout).strip()}")
    return "" if done.returncode else done.stdout


def open_ports(zookeeper: Zookeeper) -> None:
    """Add the missing rules, and print one line for each firewall. Raises ZkbootError."""
    plans = {}
    if shutil.which("ufw"):
        plans["ufw"] = for_ufw(zookeeper, _run("ufw", "status", "verbose"), _interface())
    if shutil.which("firewall-cmd") and _run("firewall-cmd", "--state", off=FIREWALLD_IS_OFF):
        zone_listing = _run("firewall-cmd", "--list-all-zones")
        default_zone = _run("firewall-cmd", "--get-default-zone").strip()
        plans["firewalld"] = for_firewalld(zookeeper, zone_listing, default_zone, _interface(), _address(_interface()))
    for name, plan in plans.items():
        for command in plan.commands:
            _run(*command)
        if plan.line():
            print(f"{name}: {plan.line()}", flush=True)
        for warning in plan.warnings:
            print(f"{name}: WARNING: {warning}", flush=True)


if __name__ == "__main__":
    try:
        open_ports(load().zookeeper)
    except ZkbootError as error:
        sys.exit(f"the host firewall may keep other members and clients out: {error}")
