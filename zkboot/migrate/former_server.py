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

from zkboot.errors import UnknownFact, ZkbootError
from zkboot.model import Configuration
from zkboot.settings.keys import Node
from zkboot.zookeeper.config import dynamic_config
from zkboot.zookeeper.process import jvm, systemd_service

FILES = ("zoo.cfg", "zookeeper.properties")  # Kafka and Confluent use the second name
UNITS = ("zookeeper", "zookeeper-server", "confluent-zookeeper", "kafka-zookeeper")  # of the usual packages and modules
MAINS = (jvm.MAIN_CLASS, "org.apache.zookeeper.server.ZooKeeperServerMain")
IN_ENVIRONMENT = ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS")  # a JVM reads options from these too


class Former(NamedTuple):
    """A running server that zkboot did not start."""

    pid: int
    user: int
    flags: tuple[str, ...]
    file: str
    properties: Mapping[str, str]  # the content of the configuration file
    home: str  # the folder of Apache's distribution; "" if the jars are from a package
    unit: str  # "" if the server has no unit of its own

    def uses(self, node: Node) -> bool:
        return os.path.realpath(self.properties.get("dataDir", "")) == os.path.realpath(node.data_dir)

    @property
    def how_to_stop(self) -> str:
        return f"sudo systemctl disable --now {self.unit}" if self.unit else f"process {self.pid}"


def find(node: Node) -> Former:
    """Return the server that uses the node's data folder, or else the only server on this machine. Raises ZkbootError."""
    servers = list(running())
    chosen = [server for server in servers if server.uses(node)] or servers
    if not chosen:
        raise ZkbootError(
            "no ZooKeeper server was found that runs on this machine without zkboot",
            "run this as root while the old server runs. If it runs in a container, move its data with `zkboot import`",
        )
    if len(chosen) > 1:
        folders = ", ".join(server.properties.get("dataDir", server.file) for server in chosen)
        raise ZkbootError(f"several servers run on this machine, in {folders}", "choose one with --set node.data_dir=FOLDER")
    if os.geteuid() not in (0, chosen[0].user):
        raise ZkbootError(f"the server (process {chosen[0].pid}) belongs to another user", "run this with sudo")
    return chosen[0]


def running() -> Iterator[Former]:
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        with suppress(OSError, ValueError):  # the process has ended, or its files are in a container
            found = _of_process(Path("/proc", pid))
            if found and found.properties:
                yield found


def _of_process(process: Path) -> Former | None:
    command, *words = _text(process / "cmdline").rstrip("\0").split("\0")
    if os.path.basename(command) != "java" or len(words) < 2 or words[-2] not in MAINS:
        return None
    environment = {}
    with suppress(PermissionError):
        environment = dict(line.partition("=")[::2] for line in _text(process / "environ").split("\0"))
    flags = [*(flag for name in IN_ENVIRONMENT for flag in shlex.split(environment.get(name, ""))), *words[:-2]]
    path = process / "cwd" / words[-1]
    file = path.parent.resolve() / path.name
    homes = re.findall(
        r"(/[^:]*)/lib/(?:\*|zookeeper-[0-9][^:/]*)(?=:)", ":".join([*flags, environment.get("CLASSPATH", ""), ""])
    )
    # A server that was started by hand or by cron is in a unit too, which must not be stopped.
    unit = re.search(r"/([^/\n]*(?:zoo|zk|exhibitor)[^/\n]*\.service)$", _text(process / "cgroup"), re.MULTILINE)
    return Former(
        pid=int(process.name),
        user=int(_text(process / "status").partition("\nUid:")[2].split()[0]),
        flags=tuple(flag for flag in flags if flag.startswith("-")),
        file=str(file),
        properties=dynamic_config.parse_java_properties(_text(file)),
        home=next((os.path.realpath(home) for home in homes if any(Path(home).glob("lib/zookeeper-[0-9]*.jar"))), ""),
        unit=unit[1] if unit else "",
    )


def _text(path: Path) -> str:
    return path.read_text(errors="replace") if path.is_file() else ""


def file_in(conf_dir: str) -> str:
    """Return the path of the server's configuration file, for use when no running process names the file."""
    paths = [f"{conf_dir}/{name}" for name in FILES]
    return next(filter(os.path.lexists, paths), paths[0])


def properties_in(conf_dir: str) -> dict[str, str]:
    return dynamic_config.parse_java_properties(_text(Path(file_in(conf_dir))))


def members(properties: Mapping[str, str]) -> Configuration | None:
    """Return the members that the server's files name, or None if zkboot understands none of them. Raises Unsupported."""
    lines = "".join(f"{name}={value}\n" for name, value in properties.items())
    try:
        lines += _text(Path(properties.get(dynamic_config.DYNAMIC_CONFIG_FILE_KEY, "")))
        return dynamic_config.parse_configuration(lines, client_port=int(properties.get("clientPort", 0)))
    except ValueError:
        return None


def place(former: Former) -> dict[str, str]:
    """Return the zkboot settings that say where the former server's files and ports are."""
    data = former.properties.get("dataDir", "")
    logs = former.properties.get("dataLogDir", "")
    found = {
        "node.service": "" if has_own_unit() else "process",
        "node.zookeeper_home": former.home,
        "node.conf_dir": os.path.dirname(former.file),
        "node.data_dir": os.path.realpath(data) if os.path.isabs(data) else "",
        "node.data_log_dir": os.path.realpath(logs) if os.path.isabs(logs) and logs != data else "",
    }
    listed = members(former.properties)
    own = listed.find_server(dynamic_config.read_myid(data) or 0) if listed else None
    if own:
        found |= {f"zookeeper.{name}": str(getattr(own, name) or "") for name in ("client_port", "quorum_port", "election_port")}
    return {name: value for name, value in found.items() if value}


def has_own_unit() -> bool:
    """Whether zookeeper.service comes from zkboot's image. Packages have a unit of the same name, which ignores the settings."""
    return "/java.arguments" in _systemctl("cat", systemd_service.ZOOKEEPER_UNIT)


def units_that_start_it() -> list[str]:
    """Return the systemd units that would start the former server again, at a reboot or in a moment."""
    return [
        unit for unit in UNITS if _systemctl("is-enabled", unit) == "enabled" or _systemctl("is-active", unit) == "activating"
    ]


def _systemctl(*arguments: str) -> str:
    command = ["systemctl", *arguments]
    try:
        return subprocess.run(
            command, capture_output=True, text=True, timeout=systemd_service.SYSTEMCTL_TIMEOUT_SECONDS, check=False
        ).stdout.strip()
    except FileNotFoundError:
        return ""  # a machine without systemd
    except subprocess.TimeoutExpired as error:
        raise UnknownFact(f"`{shlex.join(command)}` gave no answer in {error.timeout:g} s", "run this again") from error
