"""An ensemble as a client sees it. This code shares nothing with zkboot's own reading, so tests can compare the two."""

import logging
import re
import socket
from typing import Any, NamedTuple

CLIENT_PORT = 2181

QUIET_LOGGER = logging.getLogger("zkboot-lab-kazoo")  # a lost connection is normal here and is not logged
QUIET_LOGGER.disabled = True


class SrvrResponse(NamedTuple):
    """A server's answer to `srvr`."""

    mode: str  # leader, follower, observer, standalone
    zxid: int
    nodes: int  # znodes in its tree
    version: str  # of ZooKeeper


class Member(NamedTuple):
    """One `server.N=` line of the live configuration."""

    id: int
    address: str
    role: str


def query_srvr(address: str, timeout: float = 1.0, port: int = CLIENT_PORT) -> SrvrResponse | None:
    """Send `srvr` to one server. Returns None if the server does not answer or does not serve."""
    text = _send_four_letter_word(b"srvr", address, timeout, port)
    names = ("Mode", "Zxid", "Node count", "Zookeeper version")
    values = [match[1] for name in names if (match := re.search(rf"^{name}: ([^-\n]*)", text, re.MULTILINE))]
    if len(values) < len(names):
        return None
    mode, zxid, nodes, version = values
    return SrvrResponse(mode, int(zxid, 16), int(nodes), version)


def count_voters(leader: str) -> int:
    """Return how many voters the leader's configuration has, without a client session. 0 if that server does not lead."""
    return read_metric(leader, "zk_quorum_size")


def read_metric(address: str, name: str) -> int:
    """Return a number of a server's `mntr`, or 0 if the server does not answer or has no such metric."""
    match = re.search(rf"^{name}\t(\d+)", _send_four_letter_word(b"mntr", address, 1.0, CLIENT_PORT), re.MULTILINE)
    return int(match[1]) if match else 0


def _send_four_letter_word(word: bytes, address: str, timeout: float, port: int) -> str:
    """Send a four-letter word to a server and return its answer, or "" if there is none."""
    try:
        with socket.create_connection((address, port), timeout) as connection:
            connection.settimeout(timeout)
            connection.sendall(word)
            return b"".join(iter(lambda: connection.recv(4096), b"")).decode(errors="replace")
    except OSError:
        return ""


def read_configuration(address: str, port: int = CLIENT_PORT, **more: Any) -> tuple[int, tuple[Member, ...]]:
    """Return the version and the members that a serving server shows in /zookeeper/config.

    `more` are options of the client. Raises kazoo's errors.
    """
    with client(address, 5.0, port, **more) as session:
        session.add_auth_async("digest", "reader:reader").get(timeout=5.0)  # as docs/clients.md says
        return parse_configuration(session.get("/zookeeper/config")[0].decode())


def parse_configuration(text: str) -> tuple[int, tuple[Member, ...]]:
    version = re.search(r"^version=(\w+)$", text, re.MULTILINE)
    lines = re.findall(r"^server\.(\d+)=([^:]+):\d+:\d+:(\w+);", text, re.MULTILINE)
    members = tuple(sorted(Member(int(number), address, role) for number, address, role in lines))
    return int(version[1], 16) if version else 0, members


class client:
    """A kazoo client of exactly one server: `with client(address) as session:`."""

    def __init__(self, address: str, timeout: float = 10.0, port: int = CLIENT_PORT, **more: Any) -> None:
        from kazoo.client import KazooClient

        self._client = KazooClient(f"{address}:{port}", timeout=timeout, logger=QUIET_LOGGER, **more)
        self._timeout = timeout

    def __enter__(self) -> Any:
        try:
            self._client.start(timeout=self._timeout)
        except BaseException:
            self._client.close()
            raise
        return self._client

    def __exit__(self, *_: object) -> None:
        self._client.stop()
        self._client.close()
