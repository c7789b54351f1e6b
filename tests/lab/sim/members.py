"""Members without zkboot's loop, for scenarios that both the simulated and the real ZooKeeper play.

A simulated member uses the disk and the server of the simulated nodes. A real member uses zkboot's own. Scenarios reach both
through the same two protocols. Only the passing of time and the faults differ between them.
"""

import os
import signal
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeVar

from tests.lab import processes, servers
from tests.lab.servers import Member
from tests.lab.sim.aws import Machine
from tests.lab.sim.ensemble import ConnectionLost
from tests.lab.sim.node import Node
from tests.lab.sim.simulation import Simulation
from zkboot.errors import StaleState, UnknownFact
from zkboot.model import Configuration, Reconfiguration
from zkboot.zookeeper.config import dynamic_config, pending_config
from zkboot.zookeeper.file_formats import txnlog

T = TypeVar("T")
TIMEOUT_SECONDS = 60.0  # simulated seconds that a condition may take to become true
# Offset of the first transaction in a log: after the file's header, the checksum and the length.
FIRST_TRANSACTION_OFFSET = 16 + 8 + 4
FAILED_ELECTION_ROUNDS = 4  # rounds without a result after which an election will not succeed


def damage_logs(folder: Path) -> None:
    """Damage the first transaction of each log below the folder. A server may run on the logs."""
    for log in folder.rglob("version-2/log.*"):
        with log.open("r+b") as file:
            file.seek(FIRST_TRANSACTION_OFFSET)
            file.write(b"damaged")


def tear_logs(data_dir: Path) -> None:
    """Tear the logs as a full disk does: the last record has the beginning of a record before it. The server must be stopped."""
    for log in data_dir.glob("version-2/log.*"):
        for last in deque(txnlog.read_log(str(log), 2 << 20), maxlen=1):
            content = log.read_bytes()
            log.write_bytes(content[: last.offset] + content[last.offset :][:7] + content[last.offset :])


class ScenarioMember(Member):
    """A simulated or a real member."""

    def kill(self) -> None: ...

    def freeze(self) -> None:
        """Freeze the member's process.

        Messages to it are not received while it is frozen, and its peers notice this after a while.
        """

    def thaw(self) -> None: ...

    def damage(self) -> None:
        """Damage the member's transactions on disk. Its server may run."""

    def promise(self, later: int) -> None:
        """Raise the accepted epoch on the member's disk by `later`, as if the member had accepted a leader that then failed."""

    def forget(self, committed: Configuration, proposed: Configuration) -> None:
        """Undo a commit on the member's disk, as a power cut does if the folder was not synced after `proposed` was renamed.

        The server must be stopped.
        """

    def wait_for_failed_election(self) -> None:
        """Let enough time pass for an election, and expect none to succeed."""

    def refuses_its_leader(self) -> None:
        """Wait until the member has refused its leader more than once."""

    def exits(self) -> None:
        """Wait until the member's process has ended by itself."""
        self.wait(f"server {self.number} to exit", lambda: not self.server.inspect_process().running)


class RealMember(ScenarioMember, servers.Machine):
    """A member with a real server."""

    kill = servers.Machine.kill

    def freeze(self) -> None:
        processes.freeze([self._pid()])

    def thaw(self) -> None:
        os.kill(self._pid(), signal.SIGCONT)

    def damage(self) -> None:
        damage_logs(self.data)

    def promise(self, later: int) -> None:
        file = self.data / "version-2/acceptedEpoch"
        file.write_text(str(int(file.read_text()) + later))

    def forget(self, committed: Configuration, proposed: Configuration) -> None:
        dynamic_config.write_committed(str(self.conf), committed)
        text = dynamic_config.format_with_version(proposed)
        Path(pending_config.next_file_path(str(self.conf))).write_text(text)

    def wait_for_failed_election(self) -> None:
        before = self._rounds()
        self.wait("rounds of an election", lambda: self._rounds() >= before + FAILED_ELECTION_ROUNDS)

    def refuses_its_leader(self) -> None:
        self.wait("a leader to be refused", lambda: self.log().count("is less than accepted epoch") > 1)

    def _rounds(self) -> int:
        return self.log().count("Notification time out")

    def _pid(self) -> int:
        return int((self.root / "run/zookeeper.pid").read_text().split()[0])


class SimulatedMember(ScenarioMember):
    """A member in the simulated world. Its node runs no cycles."""

    def __init__(self, sim: Simulation, number: int) -> None:
        self._sim = sim
        self._node = Node(sim, Machine(f"i-{number}", f"10.0.0.{number}", "zone", 0.0))
        self.number, self.address = number, self._node.address
        self.disk, self.server = self._node.disk, SimulatedServerApi(self._node)

    def kill(self) -> None:
        self._sim.islands.pop(self.address, None)  # a frozen member too
        self._sim.ensemble.end(self.address, silent=False)

    def freeze(self) -> None:
        self._sim.islands[self.address] = self.number

    def thaw(self) -> None:
        del self._sim.islands[self.address]

    def damage(self) -> None:
        self._node.files.damaged = True

    def promise(self, later: int) -> None:
        self._node.files.accepted_epoch += later

    def forget(self, committed: Configuration, proposed: Configuration) -> None:
        self._node.files.committed, self._node.files.next = committed, proposed

    def wait_for_failed_election(self) -> None:
        self._sim.run(5.0)

    def refuses_its_leader(self) -> None:
        self.wait_for_failed_election()

    def wait(self, what: str, ask: Callable[[], T | None]) -> T:
        assert ask() or self._sim.run(TIMEOUT_SECONDS, lambda: bool(ask())), f"waited in vain for {what}"
        answer = ask()
        assert answer
        return answer


class SimulatedServerApi:
    """The ServerApi of a simulated member.

    If a frozen member is a new voter, its leader still counts the member as synced, but the proposal does not reach the member.
    """

    def __init__(self, node: Node) -> None:
        self._node, self._link = node, node.link

    def reconfigure(self, address: str, password: str, change: Reconfiguration, on_committed: object = None) -> Configuration:
        frozen = self._node.sim.islands
        if not frozen:
            return self._link.reconfigure(address, password, change)
        ensemble = self._node.sim.ensemble
        thawed, self._node.sim.islands = frozen, {}
        try:
            ensemble.reconfigure(ensemble.processes[address], change, frozen)
        except ConnectionLost as error:
            raise UnknownFact("no answer in time") from error
        finally:
            self._node.sim.islands = thawed
        raise AssertionError("a proposal that its new voters did not hear was committed")

    def __getattr__(self, name: str) -> Any:
        return getattr(self._link, name)


@contextmanager
def real_members(root: Path, count: int) -> Iterator[list[ScenarioMember]]:
    members = [RealMember(root, number, client_timeout=2) for number in range(1, count + 1)]
    try:
        yield list(members)
    finally:
        for member in members:
            if member.server.inspect_process().running:
                member.kill()


@contextmanager
def simulated_members(count: int) -> Iterator[list[ScenarioMember]]:
    sim = Simulation(1)
    sim.ledger.write = lambda: None  # type: ignore[method-assign]
    try:
        yield [SimulatedMember(sim, number) for number in range(1, count + 1)]
    finally:
        sim.close()


__all__ = ["ScenarioMember", "StaleState", "real_members", "simulated_members"]
