"""Machines with real ZooKeeper processes for tests.

They use zkboot's disk and server code, and each has its own loopback address.
"""

import itertools
import os
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TypeVar

from tests.lab.failure_artifacts import ArtifactCollector
from tests.lab.settings import small_server_settings, zookeeper_home
from zkboot.model import ClusterIdentity, Configuration, Mode, Reconfiguration, Role, Server
from zkboot.node_protocols import DiskApi, ServerApi
from zkboot.settings.keys import Aws, Node, Settings, Timing, Zookeeper
from zkboot.zookeeper.config import zoo_cfg
from zkboot.zookeeper.disk import NodeDisk
from zkboot.zookeeper.server import NodeServer

T = TypeVar("T")
TIMEOUT_SECONDS = 150.0  # seconds until a condition must be true; an idle machine needs only a few
PASSWORD = "a-super-password"
IDENTITY = ClusterIdentity("c0ffee", 1)
_host_numbers = itertools.cycle(range(1, 255))  # the first servers have ended when their numbers come again


def new_address() -> str:
    """Return a loopback address that no other test run on this machine is likely to use.

    It is outside the lab's range (127.77.0.0 and up).
    """
    return f"127.{1 + os.getpid() // 250 % 63}.{os.getpid() % 250}.{next(_host_numbers)}"


class Member:
    """A member: its disk and server, and the steps that tests need."""

    number: int
    address: str
    disk: DiskApi
    server: ServerApi

    def line(self, role: Role = Role.PARTICIPANT) -> Server:
        return Server(self.number, self.address, role)

    def start(self, aside: bool = False) -> None:
        self.disk.write_server_config(zoo_cfg.compute_super_digest(PASSWORD), aside)
        self.server.start()

    def create(self, identity: ClusterIdentity = IDENTITY) -> None:
        """Create a cluster with this machine as the seed, and wait until it leads."""
        self.disk.build_empty_seed(identity, self.number, Configuration(0, (self.line(),)), 0)
        self.disk.mark_commit_point_passed()
        self.start()
        self.wait_for(Mode.LEADER)

    def follow(self, members: Configuration, identity: ClusterIdentity = IDENTITY) -> None:
        """Start this machine as a joining member beside `members`, and wait until it follows."""
        self.disk.build_joiner(identity, self.number, Configuration(0, (*members.servers, self.line(Role.OBSERVER))))
        self.start()
        self.wait_for(Mode.FOLLOWER)

    def join(self, through: "Member", role: Role = Role.PARTICIPANT, leaving: tuple[int, ...] = ()) -> Configuration:
        """Follow the leader, then join the configuration through that server."""
        now = through.server.read_configuration_and_identity(through.address).configuration
        self.follow(now)
        return through.server.reconfigure(through.address, PASSWORD, Reconfiguration((self.line(role),), leaving, now.version))

    def wait_for(self, *modes: Mode) -> Mode:
        return self.wait(f"server {self.number} to be {' or '.join(modes)}", lambda: m if (m := self.mode()) in modes else None)

    def mode(self) -> Mode:
        return self.server.inspect_process().mode

    def wait(self, what: str, ask: Callable[[], T | None]) -> T:
        return wait_for(what, ask)


class Machine(Member):
    """A member with a real server and its own folders."""

    def __init__(self, root: Path, number: int, client_timeout: float = 15, **zookeeper: object) -> None:
        values = {
            "tick_time": 200,
            "sync_limit": 25,  # 5 seconds, so that a busy machine does not cause an election
            **small_server_settings(),
        }
        node = Node(
            conf_dir=f"{root}/{number}/conf",
            data_dir=f"{root}/{number}/zookeeper/data",
            data_log_dir=f"{root}/{number}/zookeeper/data",
            state_dir=f"{root}/{number}/state",
            service="process",
            zookeeper_home=str(zookeeper_home()),
            run_dir=f"{root}/{number}/run",
        )
        self.settings = Settings(
            "test",
            Aws("bucket"),
            node,
            zookeeper=Zookeeper(**{**values, **zookeeper}),
            timing=Timing(client_timeout=client_timeout, ask_timeout=3),
        )
        self.root = root / str(number)
        self.number = number
        self.address = new_address()
        self.disk = NodeDisk(self.settings)
        self.server = NodeServer(self.settings, own_address=lambda: self.address)

    @property
    def data(self) -> Path:
        return Path(self.settings.node.data_dir)

    @property
    def conf(self) -> Path:
        return Path(self.settings.node.conf_dir)

    def kill(self) -> None:
        """Kill the server with KILL, as a power cut does."""
        pid = int((self.root / "run/zookeeper.pid").read_text().split()[0])
        os.kill(pid, 9)
        wait_for(f"process {pid} to end", lambda: not self.server.inspect_process().running)

    def wait(self, what: str, ask: Callable[[], T | None]) -> T:
        try:
            return wait_for(what, ask)
        except AssertionError as late:
            raise AssertionError(f"{late}; {self.log_excerpt(40)}") from None

    def log(self) -> str:
        return (self.root / "state/zookeeper.log").read_text()

    def log_excerpt(self, count: int = 5) -> str:
        log = self.root / "state/zookeeper.log"
        lines = log.read_text(errors="replace").splitlines() if log.exists() else []
        return "\n".join([f"the last words of server {self.number}:", *lines[-count:]])


@contextmanager
def open_machines(root: Path, count: int, **settings: object) -> Iterator[list[Machine]]:
    """Yield `count` machines with these settings. Servers that still run are stopped at the end."""
    members = [Machine(root, number, **settings) for number in range(1, count + 1)]
    try:
        with ArtifactCollector(root, lambda: "\n".join(machine.log_excerpt() for machine in members)):
            yield members
    finally:
        for machine in members:
            if machine.server.inspect_process().running:
                machine.kill()


def wait_for(what: str, ask: Callable[[], T | None]) -> T:
    """Ask again and again until the answer is true or the deadline is over, and return the answer."""
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while True:
        if answer := ask():
            return answer
        assert time.monotonic() < deadline, f"waited {TIMEOUT_SECONDS:g} s in vain for {what}"
        time.sleep(0.02)
