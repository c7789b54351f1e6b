"""The network of a region's machines: loopback, or a network namespace for each machine.

As in EC2, a machine that is off is silent: packets to it vanish, and nothing refuses a connection. A network
can also forget idle connections (idle_connections.py).
"""

import os
import re
import socket
import threading
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, Protocol

from tests.lab.errors import NotPossibleHere
from tests.lab.idle_connections import forget_idle_connections, idle_limit_from_environment, scale_keep_alive_times
from tests.lab.isolation import BLACKHOLE_RULE, CLONE_NEWNET, call_libc, is_isolated, run_ip_commands
from tests.lab.processes import state_and_parent

UNUSED_MAC = "02:00:00:00:00:01"  # no interface has this hardware address: packets to it are lost without an error
BRIDGE_MAC = "02:00:00:00:00:02"  # the hardware address of the bridge
IMDS_PORT = 1338
# After three ARP requests without an answer, Linux would tell the sender that the host is unreachable.
ENDLESS_ARP_COMMAND = "ntable change name arp_cache dev {} mcast_probes 1000000"


class RunningInit(Protocol):
    """A machine's init, with the methods of subprocess.Popen."""

    @property
    def pid(self) -> int: ...

    @property
    def stdin(self) -> IO[bytes] | None: ...


class Network(Protocol):
    """The network of a region.

    `prefixes()` sets the network up, then yields the first two bytes of address ranges to try. If machines are `apart`, each has
    its own network namespace, and its init waits there for a line on its standard input.
    """

    apart: bool

    def prefixes(self) -> Iterator[str]: ...

    def close(self) -> None: ...

    def metadata(self, address: str) -> tuple[str, int]:
        """Return host and port for the metadata service of the machine with this address (port 0: any)."""

    def plug(self, init: RunningInit, address: str) -> None:
        """Connect a machine whose init has started, and let the init continue."""

    def unplug(self, init: int, address: str) -> None:
        """Make a machine silent until it is plugged again. Its peers do not learn that its processes end."""

    def typed(self, init: int, command: Sequence[str]) -> list[str]:
        """Return the command that runs `command` on this machine."""

    def cut(self, init: int, others: Sequence[str]) -> None:
        """Lose this machine's packets to the other machines' addresses."""

    def mend(self, init: int, others: Sequence[str]) -> None: ...


class Loopback:
    """Loopback addresses, from 127.77.0.0/16 up. Each running region has its own range. Needs no root.

    Loopback cannot be partitioned, because every connection there comes from 127.0.0.1. For the same reason, peers see the end of
    the connections that an unplugged machine has opened itself. Silence needs tests.lab.isolation.
    """

    apart = False
    CANDIDATES = range(77, 127)

    def __init__(self) -> None:
        self._silent: set[str] = set()
        self._lock = threading.Lock()

    def prefixes(self) -> Iterator[str]:
        if idle_limit := idle_limit_from_environment():
            if not is_isolated():
                raise NotPossibleHere("loopback can forget idle connections only in the lab's own network namespace")
            forget_idle_connections(idle_limit)
            scale_keep_alive_times(idle_limit)
        busy = listening_ranges() | blackholed_ranges()
        yield from (f"127.{second}" for second in self.CANDIDATES if second not in busy)

    def close(self) -> None:
        self._silence(False, *self._silent)

    def metadata(self, address: str) -> tuple[str, int]:
        return address, IMDS_PORT

    def plug(self, init: RunningInit, address: str) -> None:
        self._silence(False, address)

    def unplug(self, init: int, address: str) -> None:
        self._silence(True, address)

    def _silence(self, silent: bool, *addresses: str) -> None:
        with self._lock:
            changed = {address for address in addresses if (address in self._silent) != silent}
            if changed and is_isolated():
                verb = "add" if silent else "delete"
                run_ip_commands(
                    *(f"rule {verb} {way} {address} {BLACKHOLE_RULE}" for address in changed for way in ("to", "from"))
                )
                self._silent ^= changed

    def typed(self, init: int, command: Sequence[str]) -> list[str]:
        return list(command)

    def cut(self, init: int, others: Sequence[str]) -> None:
        raise NotPossibleHere("machines on loopback cannot be partitioned: use Region(Namespaces())")

    mend = cut


class Namespaces:
    """The range 10.77.0.0/16 in the region's own network namespace.

    The thread that opens the region enters the namespace, with all threads that it starts later. Each machine also has its own
    namespace, and a veth pair to the region's bridge. All of it ends with the machine's processes.

    With an `idle_limit`, the machines forget connections that are idle for so many seconds. They have the image's keep-alive
    times, or those of any other Linux without `image_sysctl`.
    """

    apart = True
    PREFIX = "10.77"

    def __init__(self, idle_limit: int = 0, image_sysctl: bool = True) -> None:
        self.idle_limit = idle_limit or idle_limit_from_environment()
        self.image_sysctl = image_sysctl
        self._before = -1  # the namespace that the thread came from

    def prefixes(self) -> Iterator[str]:
        before = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        call_libc("unshare", CLONE_NEWNET)
        self._before = before
        run_ip_commands(
            "link set lo up", "link add lab type bridge", f"address add {self.PREFIX}.0.2/16 dev lab", "link set lab up"
        )
        # Without its own hardware address, the bridge takes that of a port, and loses it with that machine.
        run_ip_commands(f"link set lab address {BRIDGE_MAC}", ENDLESS_ARP_COMMAND.format("lab"))
        yield self.PREFIX

    def close(self) -> None:
        if self._before >= 0:
            call_libc("setns", self._before, CLONE_NEWNET)
            os.close(self._before)

    def metadata(self, address: str) -> tuple[str, int]:
        return f"{self.PREFIX}.0.2", 0

    def plug(self, init: RunningInit, address: str) -> None:
        assert init.stdin is not None
        # After the first region, this is not the thread's own.
        forking = os.readlink(f"/proc/{state_and_parent(init.pid)[1]}/ns/net")
        while os.readlink(f"/proc/{init.pid}/ns/net") == forking:
            os.sched_yield()
        self.wire(init.pid, address)
        run_ip_commands(ENDLESS_ARP_COMMAND.format("eth0"), prefix=self.typed(init.pid, ()))
        init.stdin.write(b"\n")
        init.stdin.flush()

    def unplug(self, init: int, address: str) -> None:
        with suppress(NotPossibleHere):  # the interface may have ended with the machine's processes
            run_ip_commands(f"link set m{init} nomaster")

    def wire(self, init: int, address: str) -> None:
        """Connect a machine to the region's bridge. It has the same hardware address after a reboot."""
        hardware = f"02:00:{socket.inet_aton(address).hex(':')}"
        run_ip_commands(
            f"link add m{init} type veth peer name eth0 address {hardware} netns {init}", f"link set m{init} master lab up"
        )
        run_ip_commands("link set lo up", f"address add {address}/16 dev eth0", "link set eth0 up", prefix=self.typed(init, ()))
        if self.idle_limit:
            forget_idle_connections(self.idle_limit, self.typed(init, ()))
            scale_keep_alive_times(self.idle_limit, self.typed(init, ()), self.image_sysctl)

    def typed(self, init: int, command: Sequence[str]) -> list[str]:
        return ["nsenter", f"--net=/proc/{init}/ns/net", *command]

    def cut(self, init: int, others: Sequence[str]) -> None:
        run_ip_commands(
            *(f"neigh replace {other} lladdr {UNUSED_MAC} dev eth0 nud permanent" for other in others),
            prefix=self.typed(init, ()),
        )

    def mend(self, init: int, others: Sequence[str]) -> None:
        run_ip_commands(*(f"neigh del {other} dev eth0" for other in others), prefix=self.typed(init, ()))


def blackholed_ranges() -> set[int]:
    """Return the second bytes of the loopback addresses that are silent. A region that was killed leaves some."""
    return set(map(int, re.findall(r" 127\.(\d+)\.", run_ip_commands("rule list")))) if is_isolated() else set()


def listening_ranges() -> set[int]:
    """Return the second bytes of the loopback addresses on which a process listens (proc(5), /proc/net/tcp: state 0A)."""
    second_bytes = set()
    for table in ("/proc/net/tcp", "/proc/net/tcp6"):
        for line in Path(table).read_text().splitlines()[1:] if os.path.exists(table) else []:
            _, local, _, state, *_ = line.split()
            address = socket.inet_ntoa(bytes.fromhex(local.partition(":")[0][-8:])[::-1])
            if state == "0A" and address.startswith("127."):
                second_bytes.add(int(address.split(".")[1]))
    return second_bytes
