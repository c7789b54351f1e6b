"""Opens the ports of the settings in the host firewall of a hardened base image, if that is ufw or firewalld.

A port that a rule already names is left alone: the operator may have limited its sources. The security group stays in front.

    python -m zkboot.host.firewall     zkboot-firewall.service runs it
"""

import re
import shutil
import subprocess
import sys
from collections.abc import Iterable

from zkboot.errors import ZkbootError
from zkboot.settings.keys import Zookeeper
from zkboot.settings.loading import load

SECONDS = 60.0  # for each command
FIREWALLD_IS_OFF = 252  # the exit code NOT_RUNNING of firewall-cmd(1)

Command = tuple[str, ...]


def for_ufw(zookeeper: Zookeeper, status: str, added: str) -> list[Command]:
    """The commands that ufw needs. `status` is the output of `ufw status verbose`, and `added` that of `ufw show added`."""
    if "Status: active" not in status:
        return []
    rules = {"in": "", "out": ""}
    for rule in added.splitlines():
        rules["out" if re.match(r"ufw \w+ out ", rule) else "in"] += rule + "\n"
    return [
        ("ufw", "allow", way, f"{port}/tcp", "comment", "zkboot")
        for way, ports, default in (("in", _incoming(zookeeper), "incoming"), ("out", _between_members(zookeeper), "outgoing"))
        if f"allow ({default})" not in status
        for port in _unnamed(ports, rules[way])
    ]


def for_firewalld(zookeeper: Zookeeper, zones: str) -> list[Command]:
    """The commands that firewalld needs. `zones` is the output of `firewall-cmd --list-all-zones`."""
    ports = [f"--add-port={port}/tcp" for port in _unnamed(_incoming(zookeeper), zones)]
    return [("firewall-cmd", "--permanent", *ports), ("firewall-cmd", *ports)] if ports else []


def _between_members(zookeeper: Zookeeper) -> list[int]:
    return [zookeeper.client_port, zookeeper.quorum_port, zookeeper.election_port]


def _incoming(zookeeper: Zookeeper) -> list[int]:
    return _between_members(zookeeper) + ([zookeeper.metrics_port] if zookeeper.metrics_port else [])


def _unnamed(ports: Iterable[int], rules: str) -> list[int]:
    """The ports that no rule names. A number in an address is no port."""
    return [port for port in ports if not re.search(rf"(?<![\w./]){port}(?![\w.])", rules)]


def _run(*command: str, off: int = 0) -> str:
    """The command's output, or "" if it ends with the code `off`. Raises ZkbootError for any other failure."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=SECONDS)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ZkbootError(f"{' '.join(command)}: {error}") from error
    if done.returncode not in (0, off):
        raise ZkbootError(f"{' '.join(command)} failed: {(done.stderr or done.stdout).strip()}")
    return "" if done.returncode else done.stdout


def open_ports(zookeeper: Zookeeper) -> None:
    """Add the missing rules, and print each command. Raises ZkbootError."""
    commands: list[Command] = []
    if shutil.which("ufw"):
        commands += for_ufw(zookeeper, _run("ufw", "status", "verbose"), _run("ufw", "show", "added"))
    if shutil.which("firewall-cmd") and _run("firewall-cmd", "--state", off=FIREWALLD_IS_OFF):
        commands += for_firewalld(zookeeper, _run("firewall-cmd", "--list-all-zones"))
    for command in commands:
        _run(*command)
        print(" ".join(command), flush=True)


if __name__ == "__main__":
    try:
        open_ports(load().zookeeper)
    except ZkbootError as error:
        sys.exit(f"the host firewall may keep other members and clients out: {error}")
