"""Tries whether two members would reach each other under this system's rules of nftables and iptables.

Two new network namespaces stand for the members, and each gets a copy of the rules. The builder's own network and rules stay as
they are, so Packer's connection is safe. This runs before zkboot is installed, with the base's own Python (3.9 or newer).

Exit codes: 0 the members reach each other, or that is unknown; 3 they do not.
"""

import ipaddress
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

PORTS = ("2181", "2888", "3888")
CLOSED = 3
PRIVATE = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")
SMALLEST_SUBNET = 28  # AWS has no smaller one
MOST_RANGES = 64  # a list of blocked ranges may have thousands
NFT, IPTABLES = ("nft", "--file", "-"), ("iptables-restore",)
AT_BOOT = (
    ("nftables.service", "/etc/nftables.conf", NFT),
    ("nftables.service", "/etc/sysconfig/nftables.conf", NFT),
    ("netfilter-persistent.service", "/etc/iptables/rules.v4", IPTABLES),
    ("iptables.service", "/etc/sysconfig/iptables", IPTABLES),
)
LISTEN = """
import socket, sys
servers = [socket.create_server(("", int(port)), backlog=1024) for port in sys.argv[1:]]
print("ready", flush=True)
sys.stdin.read()
"""
# Prints each ADDRESS:PORT of its arguments that answers. The time allows for one lost packet.
CONNECT = """
import concurrent.futures, socket, sys
def answers(target):
    address, port = target.split(":")
    with socket.socket() as probe:
        probe.settimeout(2)
        return target if probe.connect_ex((address, int(port))) == 0 else ""
print(*concurrent.futures.ThreadPoolExecutor(len(sys.argv)).map(answers, sys.argv[1:]))
"""


class Unknown(Exception):
    """The rules could not be tried."""


class Rules(NamedTuple):
    loader: Sequence[str]
    text: str


def run(*command: str, text: str = "") -> str:
    try:
        done = subprocess.run(command, input=text, capture_output=True, errors="replace", check=False, timeout=120)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Unknown(error) from error
    if done.returncode:
        raise Unknown(done.stderr.strip().partition("\n")[0] or f"{command[0]} ended with {done.returncode}")
    return done.stdout


def saved() -> list[Rules]:
    """The rules that the next boot loads, as far as the distribution's own units do that."""
    return [
        Rules(loader, f'include "{file}"\n' if loader is NFT else Path(file).read_text(errors="replace"))
        for unit, file, loader in AT_BOOT
        if Path(file).exists()
        and subprocess.run(["systemctl", "is-enabled", unit], capture_output=True, check=False).returncode == 0
    ]


def running() -> list[Rules]:
    """The rules of this moment. nft also lists the tables of iptables, but cannot load all of their rules."""
    iptables = run("iptables-save") if shutil.which("iptables-save") else ""
    theirs = re.findall(r"(?m)^\*(\w+)", iptables)
    tables = [line.split()[1:] for line in run("nft", "list", "tables").splitlines()] if shutil.which("nft") else []
    own = [(family, name) for family, name in tables if family != "ip6" and not (family == "ip" and name in theirs)]
    return [Rules(NFT, run("nft", "list", "table", *table)) for table in own] + ([Rules(IPTABLES, iptables)] if theirs else [])


def addresses(rules: str) -> list[ipaddress.IPv4Address]:
    """An address in each range that the members may be in: the private ones, and each that the rules name.

    The builder's own address would say little, because it is often in another VPC.
    """
    ranges = []
    for named in (*PRIVATE, *re.findall(r"\d+\.\d+\.\d+\.\d+(?:/\d+|(?=-\d))", rules)):
        with suppress(ValueError):
            ranges.append(ipaddress.IPv4Network(named if "/" in named else f"{named}/{SMALLEST_SUBNET}", strict=False))
    found = [one[13] for one in ranges if 8 <= one.prefixlen <= SMALLEST_SUBNET]
    usable = [one for one in found if one.packed[0] not in (0, 127) and one.packed[0] < 224 and not one.is_link_local]
    return sorted(dict.fromkeys(usable), key=lambda one: not one.is_private)[:MOST_RANGES]


@contextmanager
def member() -> Iterator[str]:
    """Yield the id of a process that listens at the ports, in a new network namespace. Both end with the block."""
    command = ["unshare", "--net", sys.executable, "-c", LISTEN, *PORTS]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        assert process.stdout is not None
        said = process.stdout.readline().strip()
        if said != "ready":
            raise Unknown(f"no network namespace can be made: {said}")
        yield str(process.pid)


def inside(pid: str, *command: str, text: str = "") -> str:
    return run("nsenter", f"--net=/proc/{pid}/ns/net", *command, text=text)


def closed_ports(rules: Sequence[Rules]) -> dict[str, list[str]]:
    """Return, for a member's possible addresses, the ports that its neighbour does not reach. Raises Unknown."""
    # Rules may name the interface, so the members' is called like the builder's.
    interface = [*re.findall(r" dev (\S+)", run("ip", "-4", "route", "show", "default")), "eth0"][0]
    with member() as one, member() as other:
        inside(one, "ip", "link", "add", interface, "type", "veth", "peer", "name", interface, "netns", other)
        for pid in (one, other):
            inside(pid, "ip", "-batch", "-", text=f"link set lo up\nlink set {interface} up\n")
        for loader, text in rules:
            for pid in (one, other):
                inside(pid, *loader, text=text)
        # With the files that they include.
        listed = inside(one, "nft", "list", "ruleset") if any(loader is NFT for loader, _ in rules) else ""
        tried = addresses(listed + "".join(text for _, text in rules))
        for pid, own, peer in ((one, 0, 1), (other, 1, 0)):
            lines = [f"address add {address - own} peer {address - peer} dev {interface}\n" for address in tried]
            inside(pid, "ip", "-batch", "-", text="".join(lines))
        reached = inside(other, sys.executable, "-c", CONNECT, *(f"{address}:{port}" for address in tried for port in PORTS))
    return {str(address): [port for port in PORTS if f"{address}:{port}" not in reached.split()] for address in tried}


def check(rules: Sequence[Rules], which: str) -> str:
    """Return why no member would reach another, or "". Raises Unknown."""
    closed = closed_ports(rules) if rules else {}
    if not any(closed.values()):
        return ""
    if any(closed_ports([]).values()):
        raise Unknown("the namespaces do not reach each other even without rules")
    if fewest := min(closed.values(), key=len):
        return f"the rules {which} close the TCP ports {' '.join(fewest)}"
    admitted = ", ".join(address for address, ports in closed.items() if not ports)
    print(f"WARNING: the rules {which} admit a member at {admitted}, but not at every private address: check your subnets.")
    return ""


def main() -> int:
    try:
        at_boot = saved()
        closed = check(at_boot, "that the next boot loads")
        if not closed:
            closed = check(running(), "in force")
            if closed and at_boot:  # the file may have changed since, or another unit loads these rules
                raise Unknown(f"{closed}, but the saved rules do not")
    except (Unknown, OSError) as error:
        print(f"WARNING: it is unknown whether the host firewall lets members reach TCP {' '.join(PORTS)}: {error}")
        return 0
    if closed:
        print(closed)
    return CLOSED if closed else 0


if __name__ == "__main__":
    sys.exit(main())
