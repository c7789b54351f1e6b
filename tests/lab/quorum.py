"""The connections between the servers, and the elections, as a machine shows them without zkboot."""

import re
import socket
import subprocess
from pathlib import Path

from tests.lab.idle_connections import AWS_IDLE_LIMIT_SECONDS
from tests.lab.machines import Machine
from tests.lab.network import Namespaces
from tests.lab.region import Region
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS

QUORUM_PORT_HEX, ELECTION_PORT_HEX = f":{2888:04X}", f":{3888:04X}"


def _list_established(machine: Machine) -> list[list[str]]:
    """Return the rows of /proc/net/tcp for the connections in the machine's network namespace."""
    tables = (Path(f"/proc/{machine.server_pid}/net/{name}") for name in ("tcp", "tcp6"))
    rows = [line.split() for table in tables if table.exists() for line in table.read_text().splitlines()[1:]]
    return [row for row in rows if row[3] == "01"]


def count_keepalive_connections(machine: Machine) -> int:
    """Return how many of the machine's quorum connections send keep-alive probes. The machine needs its own network namespace.

    A connection does not count while it waits for an acknowledgement.
    """
    return sum(QUORUM_PORT_HEX in row[1] + row[2] and row[5].startswith("02") for row in _list_established(machine))


def list_election_peers(machine: Machine) -> set[str]:
    """Return the addresses with which the machine has an election connection. The machine needs its own network namespace."""
    remotes = (row[2] for row in _list_established(machine) if ELECTION_PORT_HEX in row[1] + row[2])
    return {socket.inet_ntoa(bytes.fromhex(remote[-13:-5])[::-1]) for remote in remotes}


def wait_until_idle_connections_are_forgotten(region: Region, machine: Machine) -> None:
    """Return when the machine's network has forgotten a connection that was opened now, and so each one that was idle as long."""
    with socket.create_server((f"{Namespaces.PREFIX}.0.2", 0)) as listener:
        host, port = listener.getsockname()
        tracked = Path(f"/proc/{machine.server_pid}/net/nf_conntrack")
        hold = f"exec 3<>/dev/tcp/{host}/{port}; read -r _"
        with subprocess.Popen(region.network.typed(machine.server_pid, ["bash", "-c", hold]), stdin=subprocess.PIPE):
            listener.settimeout(LONG_TIMEOUT_SECONDS)
            with listener.accept()[0]:
                entry = re.compile(rf"ESTABLISHED src=\S+ dst={host} sport=\d+ dport={port} ")
                assert entry.search(tracked.read_text()), "the network tracks no connections"
                limit = AWS_IDLE_LIMIT_SECONDS + LONG_TIMEOUT_SECONDS
                region.wait_until(lambda: not entry.search(tracked.read_text()), "an idle connection is forgotten", limit)


def count_elections(machine: Machine) -> int:
    """Return how often the machine's server has looked for a leader since its start."""
    return (machine.root / "run/zkboot/elections").read_text().count("LOOKING")
