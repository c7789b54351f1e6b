"""This module inspects the former server, which was set up on this machine without zkboot: its process, files and service.

Nothing is written.
"""

import os
import re
import shlex
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from zkboot.errors import UnknownFact, UnsupportedSetup, ZkbootError
from zkboot.migrate.server_lines import ServerList
from zkboot.model import Configuration
from zkboot.settings.keys import Node
from zkboot.zookeeper.config import dynamic_config
from zkboot.zookeeper.process import jvm, systemd_service

MIN_ZOOKEEPER_VERSION = (3, 9, 5)  # for a server that zkboot starts
CONFIG_FILE_NAMES = ("zoo.cfg", "zookeeper.properties")  # Kafka and Confluent use the second name
# The units of the usual packages and modules.
KNOWN_SYSTEMD_UNITS = (
    "zookeeper",
    "zookeeper-server",
    "confluent-zookeeper",
    "kafka-zookeeper",
)
SERVER_MAIN_CLASSES = (jvm.MAIN_CLASS, "org.apache.zookeeper.server.ZooKeeperServerMain")
JVM_OPTION_VARIABLES = ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS")  # a JVM reads options from these too


class FormerServer(NamedTuple):
    """A running server that zkboot did not start."""

    pid: int
    uid: int
    jvm_flags: tuple[str, ...]
    config_path: str
    properties: Mapping[str, str]  # the content of the configuration file
    zookeeper_home: str  # the folder of Apache's distribution; "" if the jars are from a package
    systemd_unit: str  # "" if the server has no unit of its own

    def uses_data_dir_of(self, node: Node) -> bool:
        return os.path.realpath(self.properties.get("dataDir", "")) == os.path.realpath(node.data_dir)

    @property
    def stop_hint(self) -> str:
        return f"sudo systemctl disable --now {self.systemd_unit}" if self.systemd_unit else f"process {self.pid}"


def find_former_server(node: Node) -> FormerServer:
    """Return the server that uses the node's data folder, or else the only server on this machine. Raises ZkbootError."""
    servers = list(iter_running_servers())
    chosen = [server for server in servers if server.uses_data_dir_of(node)] or servers
    if not chosen:
        raise ZkbootError(
            "no ZooKeeper server was found that runs on this machine without zkboot",
            "run this as root while the old server runs. If it runs in a container, move its data with `zkboot import`",
        )
    if len(chosen) > 1:
        folders = ", ".join(server.properties.get("dataDir", server.config_path) for server in chosen)
        raise ZkbootError(f"several servers run on this machine, in {folders}", "choose one with --set node.data_dir=FOLDER")
    if os.geteuid() not in (0, chosen[0].uid):
        raise ZkbootError(f"the server (process {chosen[0].pid}) belongs to another user", "run this with sudo")
    return chosen[0]


def iter_running_servers() -> Iterator[FormerServer]:
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        with suppress(OSError, ValueError):  # the process has ended, or its files are in a container
            server = _inspect_process(Path("/proc", pid))
            if server and server.properties:
                yield server


def _inspect_process(proc_dir: Path) -> FormerServer | None:
    command, *arguments = _read_text_or_empty(proc_dir / "cmdline").rstrip("\0").split("\0")
    if os.path.basename(command) != "java" or len(arguments) < 2 or arguments[-2] not in SERVER_MAIN_CLASSES:
        return None
    environment = {}
    with suppress(PermissionError):
        environment = dict(line.partition("=")[::2] for line in _read_text_or_empty(proc_dir / "environ").split("\0"))
    flags = [*(flag for name in JVM_OPTION_VARIABLES for flag in shlex.split(environment.get(name, ""))), *arguments[:-2]]
    path = proc_dir / "cwd" / arguments[-1]
    config_path = path.parent.resolve() / path.name
    homes = re.findall(
        r"(/[^:]*)/lib/(?:\*|zookeeper-[0-9][^:/]*)(?=:)", ":".join([*flags, environment.get("CLASSPATH", ""), ""])
    )
    # A server that was started by hand or by cron is in a unit too, which must not be stopped.
    unit = re.search(r"/([^/\n]*(?:zoo|zk|exhibitor)[^/\n]*\.service)$", _read_text_or_empty(proc_dir / "cgroup"), re.MULTILINE)
    return FormerServer(
        pid=int(proc_dir.name),
        uid=int(_read_text_or_empty(proc_dir / "status").partition("\nUid:")[2].split()[0]),
        jvm_flags=tuple(flag for flag in flags if flag.startswith("-")),
        config_path=str(config_path),
        properties=dynamic_config.parse_java_properties(_read_text_or_empty(config_path)),
        zookeeper_home=next((os.path.realpath(home) for home in homes if any(Path(home).glob("lib/zookeeper-[0-9]*.jar"))), ""),
        systemd_unit=unit[1] if unit else "",
    )


def _read_text_or_empty(path: Path) -> str:
    return path.read_text(errors="replace") if path.is_file() else ""


def find_config_file(conf_dir: str) -> str:
    """Return the path of the server's configuration file, for use when no running process names the file."""
    paths = [f"{conf_dir}/{name}" for name in CONFIG_FILE_NAMES]
    return next(filter(os.path.lexists, paths), paths[0])


def read_config_properties(conf_dir: str) -> dict[str, str]:
    return dynamic_config.parse_java_properties(_read_text_or_empty(Path(find_config_file(conf_dir))))


def parse_members(properties: Mapping[str, str]) -> Configuration | None:
    """Return the members that the server's files name, or None if zkboot does not understand the lines, or they have weights."""
    lines = "".join(f"{name}={value}\n" for name, value in _add_dynamic_properties(properties).items())
    try:
        return dynamic_config.parse_configuration(lines, client_port=int(properties.get("clientPort", 0)))
    except (ValueError, UnsupportedSetup):
        return None


def parse_server_list(properties: Mapping[str, str], client_port: int) -> ServerList | None:
    """Return all parts of the server lines, with IP addresses, or None as `parse_members` does. Raises UnknownFact.

    `client_port` stands in for each line that has no client port.
    """
    members = parse_members({**properties, "clientPort": str(client_port)})
    if members is None:
        return None
    client_hosts, secure_ports = {}, {}
    for name, value in _add_dynamic_properties(properties).items():
        if name.startswith("server."):
            server_id = int(name.removeprefix("server."))
            _, client, secure, *_ = f"{value};;".split(";")
            if client:
                host = client.rpartition(":")[0].strip("[]")
                client_hosts[server_id] = host and dynamic_config.resolve_host(host)
            secure_ports[server_id] = secure.removeprefix("0.0.0.0:")
    return ServerList(dynamic_config.resolve_host_names(members), client_hosts, secure_ports)


def _add_dynamic_properties(properties: Mapping[str, str]) -> dict[str, str]:
    """Return the properties with the server lines that count: ZooKeeper ignores those of zoo.cfg if it has a dynamic file."""
    if dynamic_config.DYNAMIC_CONFIG_FILE_KEY not in properties:
        return dict(properties)
    dynamic_text = _read_text_or_empty(Path(properties[dynamic_config.DYNAMIC_CONFIG_FILE_KEY]))
    static = {name: value for name, value in properties.items() if not name.startswith("server.")}
    return static | dynamic_config.parse_java_properties(dynamic_text)


def derive_path_and_port_settings(former: FormerServer) -> dict[str, str]:
    """Return the zkboot settings that say where the former server's files and ports are."""
    data_dir = former.properties.get("dataDir", "")
    log_dir = former.properties.get("dataLogDir", "")
    values = {
        "node.service": "" if has_zkboot_systemd_unit() else "process",
        "node.zookeeper_home": former.zookeeper_home if _is_recent_distribution(former.zookeeper_home) else "",
        "node.conf_dir": os.path.dirname(former.config_path),
        "node.data_dir": os.path.realpath(data_dir) if os.path.isabs(data_dir) else "",
        "node.data_log_dir": os.path.realpath(log_dir) if os.path.isabs(log_dir) and log_dir != data_dir else "",
    }
    file_members = parse_members(former.properties)
    own_server = file_members.find_server(dynamic_config.read_myid(data_dir) or 0) if file_members else None
    if own_server:
        values |= {
            f"zookeeper.{name}": str(getattr(own_server, name) or "") for name in ("client_port", "quorum_port", "election_port")
        }
    return {name: value for name, value in values.items() if value}


def _is_recent_distribution(home: str) -> bool:
    """Whether the name of ZooKeeper's jar in this folder has a version that zkboot can start."""
    matches = (re.match(r"zookeeper-(\d+)\.(\d+)\.(\d+)", jar.name) for jar in Path(home).glob("lib/zookeeper-*.jar"))
    return any(tuple(map(int, match.groups())) >= MIN_ZOOKEEPER_VERSION for match in matches if match)


def has_zkboot_systemd_unit() -> bool:
    """Whether zookeeper.service comes from zkboot's image. Packages have a unit of the same name, which ignores the settings."""
    return "/java.arguments" in _run_systemctl("cat", systemd_service.ZOOKEEPER_UNIT)


def find_autostart_units() -> list[str]:
    """Return the systemd units that would start the former server again, at a reboot or in a moment."""
    return [
        unit
        for unit in KNOWN_SYSTEMD_UNITS
        if _run_systemctl("is-enabled", unit) == "enabled" or _run_systemctl("is-active", unit) == "activating"
    ]


def find_disabled_units() -> list[str]:
    """Return the systemd units that the operator may have switched off for the adoption."""
    return [unit for unit in KNOWN_SYSTEMD_UNITS if _run_systemctl("is-enabled", unit) == "disabled"]


def _run_systemctl(*arguments: str) -> str:
    command = ["systemctl", *arguments]
    try:
        return subprocess.run(
            command, capture_output=True, text=True, timeout=systemd_service.SYSTEMCTL_TIMEOUT_SECONDS, check=False
        ).stdout.strip()
    except FileNotFoundError:
        return ""  # a machine without systemd
    except subprocess.TimeoutExpired as error:
        raise UnknownFact(f"`{shlex.join(command)}` gave no answer in {error.timeout:g} s", "run this again") from error
