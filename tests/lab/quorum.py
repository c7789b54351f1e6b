"""The connections between a leader and its followers, and the elections, as a machine shows them without zkboot."""

from pathlib import Path

from tests.lab.machines import Machine

QUORUM_PORT_HEX = f":{2888:04X}"


def count_keepalive_connections(machine: Machine) -> int:
    """Return how many of the machine's quorum connections send keep-alive probes. The machine needs its own network namespace.

    A connection does not count while it waits for an acknowledgement.
    """
    tables = (Path(f"/proc/{machine.server_pid}/net/{name}") for name in ("tcp", "tcp6"))
    rows = [line.split() for table in tables if table.exists() for line in table.read_text().splitlines()[1:]]
    return sum(QUORUM_PORT_HEX in row[1] + row[2] and row[3] == "01" and row[5].startswith("02") for row in rows)


def count_elections(machine: Machine) -> int:
    """Return how often the machine's server has looked for a leader since its start."""
    return (machine.root / "run/zkboot/elections").read_text().count("LOOKING")
