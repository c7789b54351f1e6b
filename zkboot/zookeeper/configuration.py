"""Reads and writes ZooKeeper's dynamic configuration: the `server.N=` lines, and the files beside zoo.cfg that contain them.

The format is in "Dynamic Reconfiguration" in ZooKeeper's documentation, and in `QuorumPeerConfig` and `QuorumPeer.QuorumServer`
in its source. zoo.cfg names the file of the committed configuration (`dynamicConfigFile=`). The hex suffix of this file's name is
the version. `pending_config` handles the files of a proposed configuration.

The quick check of each minute reads these files, so this module imports nothing slow.
"""

import os
import re

from zkboot import files
from zkboot.errors import UnknownFact, Unsupported
from zkboot.model import Configuration, Ports, Role, Server

POINTER = "dynamicConfigFile"
UNFINISHED = (".next", ".tmp", ".zkboot-new")  # only proposed, or still being written by ZooKeeper or zkboot
PROPERTY = re.compile(r"^[ \t]*([^#!=:\s][^=:\s]*)[ \t]*[=:]?(.*)", re.MULTILINE)
# In Java properties, a comment line is never continued, an escaped character is kept, and a continuation line that begins with
# `#` or `!` is no comment.
CONTINUED = re.compile(r"(?P<kept>^[ \t]*[#!].*|\\[^\r\n])|\\(?:\r?\n[ \t]*(?P<first>[#!]?)|\Z)", re.MULTILINE)
ESCAPE = re.compile(r"\\(u[0-9a-fA-F]{4}|.)")
IP_ADDRESS = re.compile(r"[0-9]+(\.[0-9]+){3}|.*:.*")


def zoo_cfg(conf_dir: str) -> str:
    return f"{conf_dir}/zoo.cfg"


def dynamic_file(conf_dir: str, version: int) -> str:
    """Return the path of the configuration with this version. Version 0 has no suffix."""
    return f"{conf_dir}/zoo.cfg.dynamic" + (f".{version:x}" if version else "")


def parse(text: str, version: int = 0, client_port: int = Ports().client) -> Configuration:
    """Parse the text of a dynamic configuration file, or of the znode /zookeeper/config.

    A `version=` line takes precedence over `version`. `client_port` is used for lines without a client port. Raises ValueError if
    the text is no configuration, and Unsupported for weighted votes.
    """
    servers = []
    for key, value in properties(text).items():
        if key == "version":
            version = int(value, 16)
        elif key.startswith("server."):
            servers.append(_parse_server(int(key.removeprefix("server.")), value, client_port))
        elif key.startswith(("group", "weight")):
            raise Unsupported(
                f"{key}={value}: zkboot counts each voter as one. Remove the group and weight lines from the zoo.cfg of every "
                "server, then restart the servers one after the other"
            )
    if not servers:
        raise ValueError("no server line")
    return Configuration(version, tuple(sorted(servers)))


def resolved(configuration: Configuration) -> Configuration:
    """Return the configuration with IP addresses. Ensembles that were built without zkboot may have host names.

    Raises UnknownFact if a name cannot be looked up now.
    """
    return configuration._replace(servers=tuple(map(_resolved, configuration.servers)))


def _resolved(server: Server) -> Server:
    return server._replace(address=_ip_address(server.address))


def _ip_address(host: str) -> str:
    if IP_ADDRESS.fullmatch(host):
        return host
    import socket

    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        raise UnknownFact(f"the ensemble has a server with the host name {host}, which cannot be looked up: {error}") from error
    return str(min(found)[4][0])  # an IPv4 address if there is one


def server_line(server: Server) -> str:
    """Return the server's line as ZooKeeper writes it: server.4=10.0.0.4:2888:3888:participant;10.0.0.4:2181"""
    address = f"[{server.address}]" if ":" in server.address else server.address
    ports = f"{server.quorum_port}:{server.election_port}"
    return f"server.{server.id}={address}:{ports}:{server.role.value};{address}:{server.client_port}"


def text_of(configuration: Configuration) -> str:
    """Return the text for the file of a committed configuration. A server would not start if that file had a version line."""
    return "".join(f"{server_line(s)}\n" for s in configuration.servers)


def text_with_version(configuration: Configuration) -> str:
    """Return the text for any file other than that of a committed configuration."""
    return text_of(configuration) + f"version={configuration.version:x}\n"


def properties(text: str) -> dict[str, str]:
    """Parse Java properties, as far as zoo.cfg and the dynamic configuration use them. A final backslash continues a line."""
    joined = CONTINUED.sub(lambda found: found["kept"] or found["first"] or "", text)
    return {key: ESCAPE.sub(_unescaped, value.strip()) for key, value in PROPERTY.findall(joined)}


def _unescaped(found: re.Match[str]) -> str:
    code = found[1]
    return chr(int(code[1:], 16)) if len(code) > 1 else {"t": "\t", "n": "\n", "r": "\r", "f": "\f"}.get(code, code)


def pointer(conf_dir: str) -> str | None:
    """Return the path that zoo.cfg names as the committed configuration; None if it names no path. Raises OSError."""
    text = files.read_text(zoo_cfg(conf_dir))
    return properties(text).get(POINTER) if text is not None else None


def committed(conf_dir: str) -> Configuration | None:
    """Return the configuration that zoo.cfg names; None if it names no configuration. Raises UnknownFact, OSError."""
    path = pointer(conf_dir)
    if path is None:
        return None
    found = read_file(path, _version_of_name(path))
    if found is None:
        raise UnknownFact(f"{zoo_cfg(conf_dir)} names {path}, which is not there: put it back, or archive the node's data")
    return resolved(found)


def own_id(data_dir: str) -> int | None:
    """Return the id of this node's server from the file `myid`; None if there is no id. Raises OSError.

    Debian's package and Puppet make the file a link. It is safe to follow the link, because only a number is taken from the file.
    """
    text = (files.read_text(os.path.realpath(f"{data_dir}/myid")) or "").strip()
    return int(text) if text.isdecimal() else None


def own_server(conf_dir: str, server_id: int) -> Server | None:
    """Return this node's server as the configuration describes it, with the address and port on which the server listens.

    The result is the server's line in the committed configuration, or else in the newest file that has such a line. A joining
    server takes over the committed configuration but is not in it, and neither is a server that was removed. Raises UnknownFact,
    OSError.
    """
    current = committed(conf_dir)
    server = current.find_server(server_id) if current is not None else None
    if server is not None:
        return server
    names = [name for name in files.listing(conf_dir) if name.startswith("zoo.cfg.dynamic") and not name.endswith(UNFINISHED)]
    older = [config for name in names if (config := read_file(f"{conf_dir}/{name}", _version_of_name(name))) is not None]
    older.sort(key=lambda config: config.version)
    entries = [entry for config in older if (entry := config.find_server(server_id)) is not None]
    return _resolved(entries[-1]) if entries else None


def write(conf_dir: str, configuration: Configuration) -> None:
    """Install a configuration as the committed one: write its file first, then name the file in zoo.cfg. Raises OSError."""
    path = dynamic_file(conf_dir, configuration.version)
    files.write(path, text_of(configuration))
    point_to(conf_dir, path)


def point_to(conf_dir: str, path: str | None) -> None:
    """Set `dynamicConfigFile` in zoo.cfg to `path`, or remove that line if `path` is None. Other lines stay. Raises OSError."""
    old = files.read_text(zoo_cfg(conf_dir)) or ""
    lines = [line for line in old.splitlines() if line.partition("=")[0].strip() != POINTER]
    if path is not None:
        lines.append(f"{POINTER}={path}")
    files.write(zoo_cfg(conf_dir), "".join(f"{line}\n" for line in lines))


def dynamic_names(conf_dir: str) -> list[str]:
    """Return the names of all files beside zoo.cfg that hold a committed or pending configuration. Raises OSError."""
    return [n for n in files.listing(conf_dir) if n.startswith(("zoo.cfg.dynamic", "pending"))]


def read_file(path: str, version: int = 0) -> Configuration | None:
    """Return the configuration in a file; None if there is no such file. Raises UnknownFact.

    `default_version` is used if the file has no version line.
    """
    text = files.read_text(path)
    if text is None:
        return None
    try:
        return parse(text, version)
    except ValueError as error:
        raise UnknownFact(f"{path}: not a configuration that zkboot understands: {error}") from error


def _version_of_name(path: str) -> int:
    try:
        return int(os.path.basename(path).rpartition(".")[2], 16)
    except ValueError:
        return 0


def _parse_server(server_id: int, value: str, client_port: int) -> Server:
    """Parse ADDRESS:QUORUM:ELECTION[:ROLE][;[ADDRESS:]CLIENT[;[ADDRESS:]SECURE_CLIENT]]. An IPv6 address is in brackets.

    ZooKeeper 3.10 also writes SECURE_CLIENT, the port for clients with TLS. Then the CLIENT part may be empty: `;;2281`.
    """
    peer, client, *_ = [*value.split(";"), ""]
    address, fields = _split_address(peer)
    if len(fields) not in (2, 3) or "|" in value:
        raise ValueError(f"server.{server_id}={value}")
    role = Role(fields[2].lower()) if len(fields) == 3 else Role.PARTICIPANT
    port = int(client.rpartition(":")[2]) if client else client_port
    return Server(server_id, address, role, port, int(fields[0]), int(fields[1]))


def _split_address(text: str) -> tuple[str, list[str]]:
    if text.startswith("["):
        address, _, rest = text[1:].partition("]:")
    else:
        address, _, rest = text.partition(":")
    return address, rest.split(":")
