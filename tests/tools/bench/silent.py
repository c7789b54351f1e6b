"""The leader's host dies silently: for how long do writes pause? zkboot and etcd take turns, each with its defaults.

Each host is a network namespace, and is unplugged before its processes are killed. A writer on each survivor writes every 20 ms,
and tries again at once after a failure. So this is the ensemble's pause: a client library adds its own waiting.

Then the same happens to an ensemble that has idled for longer than its network remembers a connection. That limit is seconds here
instead of AWS's 350 s, and the kernel's keep-alive times are shorter in the same ratio.
"""

import json
import os
import random
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from itertools import pairwise
from typing import Any

from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.isolation import run_ip_commands
from tests.lab.network import ENDLESS_ARP_COMMAND, Namespaces
from tests.lab.quorum import count_keepalive_connections, list_election_peers, wait_until_idle_connections_are_forgotten
from tests.lab.region import Region
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.lab.settings import FAST_SETTINGS
from tests.tools.bench.figures import Figure, Figures, Step
from zkboot.settings.keys import Timing, Zookeeper

CHANGED_BY_THE_LAB = (*FAST_SETTINGS["zookeeper"], "heap", "jvm_flags", "tls")
SHIPPED = {"zookeeper": {key: getattr(Zookeeper(), key) for key in CHANGED_BY_THE_LAB}, "timing": Timing()._asdict()}
NO_ETCD = (
    "There is no etcd on the PATH, so zkboot is measured alone. To get it:"
    " micromamba create -p ~/etcd -c conda-forge etcd, and add ~/etcd/bin to the PATH"
)
BETWEEN_WRITES, CALM = 0.02, 3.0  # seconds; the host dies after at least CALM seconds of writes
IDLE_LIMIT = 6  # seconds
RECONNECT = {"max_tries": -1, "delay": 0.05, "backoff": 1, "max_jitter": 0}
PUT_SECONDS = 0.2  # etcd loses a write that it has sent on to the dead leader, so its writer must give up early
CLIENT_PORT, PEER_PORT = 2379, 2380

Writer = AbstractContextManager[Callable[[], bool]]  # it gives a function that writes once, and says whether that succeeded


def silent(samples: int, step: Step) -> Figures:
    program, network, chance = shutil.which("etcd"), Namespaces(), random.Random(0)
    if program is None:
        print(NO_ETCD, file=sys.stderr)
    ours, theirs = [], []
    with Region(network) as region, ExitStack() as stack:
        zk = region.group(size=3, forked=False, settings=SHIPPED)
        hosts = [stack.enter_context(closing(Etcd(program, region, network, n))) for n in Etcd.NUMBERS] if program else []
        for _ in range(samples):
            calm = CALM + chance.random()  # so the host dies at any moment between two pings
            step("the host of ZooKeeper's leader dies")
            ours.append(of_zkboot(zk, calm))
            step("the host of etcd's leader dies")
            theirs += [of_etcd(region, hosts, calm)] if hosts else []
        against = f"etcd {hosts[0].status()['version']} with its defaults" if hosts else ""
    yield Figure("the leader's host dies silently: the pause of writes", "s", tuple(ours), tuple(theirs), against)
    idled = []
    with Region(Namespaces(IDLE_LIMIT)) as region:
        zk = region.group(size=3, forked=False, settings=SHIPPED)
        for _ in range(samples):
            step("the host of an idled ensemble's leader dies")
            idle(zk)
            idled.append(of_zkboot(zk, chance.random()))
    yield Figure("the same after idle connections were forgotten", "s", tuple(idled), tuple(ours), "a new ensemble")


def idle(zk: Group) -> None:
    """Let the election connection between the followers idle. A new ensemble may have none, and a server's start opens it."""
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    one, other = zk.followers()
    if other.address not in list_election_peers(one):
        one.reboot()
        zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    wait_until_idle_connections_are_forgotten(zk.region, one)


def of_zkboot(zk: Group, calm: float) -> float:
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    leader, followers = zk.leader(), zk.followers()
    zk.wait_until(
        lambda: all(map(count_keepalive_connections, followers)), "zkboot has seen the new connections", LONG_TIMEOUT_SECONDS
    )
    seconds = pause(zk.region, [zookeeper_writer(machine.address) for machine in followers], calm, leader.power_cut)
    leader.power_on()
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)  # its start would slow down the next sample
    return seconds


def of_etcd(region: Region, hosts: Sequence["Etcd"], calm: float) -> float:
    def leader() -> Etcd | None:
        told = {host: host.status() for host in hosts}
        leaders = {status.get("leader") for status in told.values()}
        return next((host for host, status in told.items() if status and leaders == {status["header"]["member_id"]}), None)

    for host in hosts:
        host.power_on()
    victim = region.wait_until(leader, "all members of etcd know their leader")
    seconds = pause(region, [host.writer() for host in hosts if host is not victim], calm, victim.close)
    victim.power_on()
    region.wait_until(leader, "etcd is whole again")
    return seconds


def pause(region: Region, writers: Sequence[Writer], calm: float, die: Callable[[], None]) -> float:
    """Return the longest time without an acknowledged write on any survivor, from the host's death on."""
    written: list[list[float]] = [[] for _ in writers]
    over = threading.Event()

    def keep_writing(write: Callable[[], bool], moments: list[float]) -> None:
        while not over.wait(BETWEEN_WRITES):
            if write():
                moments.append(time.monotonic())

    def wait_writing(seconds: float) -> None:
        end = time.monotonic() + seconds
        region.wait_until(lambda: all(moments and moments[-1] > end for moments in written), "all survivors take writes")

    with ExitStack() as stack:
        for writer, moments in zip(writers, written, strict=True):
            threading.Thread(target=keep_writing, args=(stack.enter_context(writer), moments), daemon=True).start()
        stack.callback(over.set)
        wait_writing(calm)
        last = max(moments[-1] for moments in written)
        die()
        wait_writing(CALM)
    return max(b - a for a, b in pairwise(sorted(moment for moments in written for moment in moments if moment >= last)))


@contextmanager
def zookeeper_writer(address: str) -> Iterator[Callable[[], bool]]:
    def write() -> bool:
        with suppress(KazooException, KazooTimeoutError):
            return bool(client.set_async("/", b"x").get(timeout=30))
        return False

    with ensemble.client(address, 40, connection_retry=RECONNECT) as client:
        yield write


class Etcd:
    """One of three members of etcd, on a host of its own in the region's network."""

    NUMBERS = (1, 2, 3)

    def __init__(self, program: str, region: Region, network: Namespaces, number: int) -> None:
        self._region, self._network, self._address = region, network, self._address_of(number)
        self._process: subprocess.Popen[bytes] | None = None
        self._log = region.path / f"etcd-{number}.log"
        clients, peers = (f"http://{self._address}:{port}" for port in (CLIENT_PORT, PEER_PORT))
        members = ",".join(f"etcd-{n}=http://{self._address_of(n)}:{PEER_PORT}" for n in self.NUMBERS)
        self._command = [
            *(program, f"--name=etcd-{number}", f"--data-dir={region.path}/etcd-{number}", f"--initial-cluster={members}"),
            *(f"--listen-client-urls={clients}", f"--advertise-client-urls={clients}"),
            *(f"--listen-peer-urls={peers}", f"--initial-advertise-peer-urls={peers}"),
        ]

    @staticmethod
    def _address_of(number: int) -> str:
        return f"{Namespaces.PREFIX}.200.{number}"

    def power_on(self) -> None:
        if self._process is not None:
            return
        # The shell waits until its namespace has an address.
        command = ["setpriv", "--pdeathsig=KILL", "unshare", "--net", "sh", "-c", 'read -r _ && exec "$@"', "-", *self._command]
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log)
        pid, own = self._process.pid, os.readlink("/proc/thread-self/ns/net")
        self._region.wait_until(lambda: os.readlink(f"/proc/{pid}/ns/net") != own, "etcd's host has a network namespace")
        self._network.wire(pid, self._address)
        run_ip_commands(ENDLESS_ARP_COMMAND.format("eth0"), prefix=self._network.typed(pid, ()))
        assert self._process.stdin is not None
        with self._process.stdin as go_on:
            go_on.write(b"\n")

    def close(self) -> None:
        """The host dies silently."""
        if self._process is not None:
            self._network.unplug(self._process.pid, self._address)
            self._process.kill()
            self._process.wait()
            self._process = None

    def status(self) -> dict[str, Any]:
        return self._ask("/v3/maintenance/status", {}, 1.0)

    @contextmanager
    def writer(self) -> Iterator[Callable[[], bool]]:
        yield lambda: bool(self._ask("/v3/kv/put", {"key": "eA==", "value": "eA=="}, PUT_SECONDS))  # "x" in Base64

    def _ask(self, path: str, request: dict[str, str], seconds: float) -> dict[str, Any]:
        """Return the answer of etcd's JSON gateway, or {} after any failure."""
        with suppress(OSError, HTTPException), closing(HTTPConnection(self._address, CLIENT_PORT, seconds)) as connection:
            connection.request("POST", path, json.dumps(request))
            if (response := connection.getresponse()).status == 200:
                return dict(json.load(response))
        return {}
