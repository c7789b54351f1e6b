"""For tests of what `zkboot status` says: ports that are closed as by a security group, and a wait for its output."""

import re
import time
from collections.abc import Iterator
from contextlib import contextmanager

from tests.lab.group import TIMEOUT_SECONDS
from tests.lab.isolation import BLACKHOLE_RULE, run_ip_commands
from tests.lab.laptop import run_zkboot_cli
from tests.lab.machines import Machine


@contextmanager
def closed_ports(machine: Machine, *ports: int, ingress: bool = False) -> Iterator[None]:
    """Drop the machine's packets to these ports, or with `ingress` its answers from them. The region needs `Namespaces`."""
    prefix = machine.network.typed(int(machine.shell_environment()["ZKBOOT_LAB_INIT"]), ())
    rules = [f"ipproto tcp {'sport' if ingress else 'dport'} {port} {BLACKHOLE_RULE}" for port in ports]
    void = ("link add name void type bridge", "link set void arp off up", "route add default dev void table 1")
    run_ip_commands(*void, *(f"rule add {rule}" for rule in rules), prefix=prefix)
    yield
    run_ip_commands(*(f"rule delete {rule}" for rule in rules), "link delete void", prefix=prefix)


def wait_for_status(pattern: str) -> None:
    """Wait until the output of `status` matches. Each look costs a dozen calls, so this looks less often than `wait_until`."""
    end = time.monotonic() + TIMEOUT_SECONDS
    while not re.search(pattern, (shown := run_zkboot_cli("status")).out):
        assert time.monotonic() < end, f"`status` does not say {pattern}:\n{shown.out}{shown.err}"
        time.sleep(1)
    print(shown.out)
