"""The ensemble of one sequence, with all that is noted for the judge."""

import json
import math
import os
import random
import re
import subprocess
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from moto.s3.models import s3_backends

from tests.lab.autoscaling import LONGEST_WAIT
from tests.lab.group import BUCKET, Group
from tests.lab.iam import ACCOUNT, PARTITION
from tests.lab.laptop import CLUSTER
from tests.lab.machines import Machine
from tests.tools.sequences.client import Writer
from tests.tools.sequences.model import LAST_SECONDS, Excuse, Generation, History, Order

RECORD = f"control/{CLUSTER}/record.json"
CONFIRM = ("--confirm", CLUSTER)
LOOK_EVERY = 0.3  # seconds


class Wrong(Exception):
    """A promise is broken, and the sequence cannot go on."""


@dataclass
class Command:
    """A command that an operator has typed on a machine. `tree` is what it asks for, if it replaces the data."""

    machine: Machine
    words: tuple[str, ...]
    process: subprocess.Popen[str]
    generation: int  # when it was typed
    tree: frozenset[str] | None = None
    output: str | None = None  # once it has ended


class Scene:
    """`choose` draws all that a sequence's name leaves open, such as the member that is struck."""

    def __init__(self, zk: Group, size: int, choose: random.Random) -> None:
        self.zk, self.region, self.size, self.choose = zk, zk.region, size, choose
        self.writer = Writer(lambda: [machine.address for machine in zk.living if machine.server_pid])
        self.commands: list[Command] = []
        self.excuses: list[Excuse] = []
        self.without_aws: set[Machine] = set()
        self.parked: set[Machine] = set()  # stopped, and in standby
        self.backed_up = 0  # so many of the first writes may be in the first backup
        self.revoked: list[Path] = []
        self.stream_was_interrupted = self.bucket_was_deleted = False
        self._destroyed: set[str] = set()  # the addresses of disks that went without a shutdown
        self._records: dict[str, dict[str, Any]] = {}  # by S3's version, oldest first

    def tell(self, sentence: str) -> None:
        self.region.tell(f"* {sentence}")

    # What is there

    @property
    def bucket(self) -> Any:
        return s3_backends[ACCOUNT][PARTITION].get_bucket(BUCKET)

    @property
    def record(self) -> dict[str, Any]:
        """The newest record that there was."""
        for version in list(self.bucket.keys.getlist(RECORD, [])):
            if version.version_id not in self._records:
                self._records[version.version_id] = json.loads(version.value)
        return next(reversed(self._records.values()), {})

    def modes(self) -> dict[Machine, str]:
        return {one: answer.mode if one.server_pid and (answer := one.answer()) else "" for one in self.zk.living}

    def is_whole(self) -> bool:
        """Whether all members serve as voters of a created generation, and nothing is under way."""
        record, addresses = self.record, {machine.address for machine in self.zk.living}
        if RECORD not in self.bucket.keys or record["state"] != "created" or record.get("intent"):
            return False
        if any(machine.instance_id in str(record.get("restart")) for machine in self.zk.living):
            return False
        if self.running() or len(addresses) != self.size or not self.zk.in_service(self.size):
            return False
        return all(voters_of(machine) == addresses for machine in self.zk.living) and all(self.modes().values())

    def history(self) -> History:
        return History(self.writer.sights, list(self._generations()), self.writer.unanswered, self.excuses)

    def _generations(self) -> Iterator[Generation]:
        former: dict[str, Any] = {"generation": 0}
        for record in self.record and self._records.values():
            if record["generation"] > former["generation"]:
                origin = record.get("origin") or {"whole": not former["generation"], "zxid": "0"}
                order = self._order(former, int(origin["zxid"], 16)) if former.get("intent") else None
                yield Generation(
                    record["generation"], record["zk_epoch"], origin.get("whole", False), int(origin["zxid"], 16), order
                )
            former = record

    def _order(self, record: dict[str, Any], last: int) -> Order | None:
        """Return what the command in this record has asked for. It has restored up to the transaction `last`."""
        intent = record["intent"]
        typed = [
            one for one in self.commands if (one.machine.instance_id, one.words[0]) == (intent["instance_id"], intent["command"])
        ]
        typed = [one for one in typed if one.generation <= record["generation"] and "--abort" not in one.words]
        command = next((one for one in typed[::-1] if "nothing was done" not in (one.output or "")), None)
        if command is None or command.tree is None:
            return None
        done = command.process.returncode == 0
        if "--before" in command.words and (not done or "nothing later was restored" in (command.output or "")):
            return Order(
                command.tree - {one.name for sight in self.writer.sights for one in sight.writes if one.zxid > last}, done
            )
        return Order(command.tree, done)

    # What is done

    def some(self, count: int = 1) -> list[Machine]:
        """Draw living machines. The seed and the leader are drawn more often, because more depends on them."""
        modes, seed = self.modes(), self.record["seed"]
        ranked = sorted(
            modes, key=lambda one: (one.instance_id != seed or self.record["state"] == "created", modes[one] != "leader")
        )
        if self.choose.random() < 0.5:
            self.choose.shuffle(ranked)
        return ranked[:count]

    def destroy(self, machines: Iterable[Machine]) -> None:
        """Note that these disks go without a shutdown. If they are half of the voters, the README allows a loss."""
        self._destroyed |= {machine.address for machine in machines}
        electorates = [voters for machine in self.zk.machines.values() if (voters := voters_of(machine))]
        if any(2 * len(voters & self._destroyed) >= len(voters) for voters in electorates):
            self.excuse()

    def excuse(self) -> None:
        self.excuses.append(Excuse(self.record["generation"], math.inf if self.stream_was_interrupted else LAST_SECONDS))

    def type(self, machine: Machine, *words: str, tree: frozenset[str] | None = None) -> Command:
        """Type a command of zkboot, and do not wait for its end."""
        self.tell(f"{machine.instance_id}$ zkboot {' '.join(words)}")
        self.commands.append(Command(machine, words, machine.start_zkboot(*words), self.record["generation"], tree))
        return self.commands[-1]

    def running(self) -> list[Command]:
        for one in self.commands:
            if one.output is None and one.process.poll() is not None:
                one.output = one.process.communicate()[0].strip()
                self.tell(f"zkboot {one.words[0]} ends with {one.process.returncode}: {one.output[-600:]}")
        return [one for one in self.commands if one.output is None]

    def close(self) -> None:
        for one in self.running():
            one.process.kill()
            one.process.communicate()

    # Time

    def within(self, seconds: float, condition: Callable[[], object]) -> bool:
        """Wait for the condition, and return whether it came. The seconds are longer on a machine that is overloaded."""
        while not condition():
            if seconds <= 0:
                return False
            began = time.monotonic()
            time.sleep(LOOK_EVERY)
            self._let_hooks_expire()
            seconds -= (time.monotonic() - began) / overload()
        return True

    def _let_hooks_expire(self) -> None:
        """If no node is left to end the launch hooks of dead instances, Auto Scaling does so after an hour."""
        for machine in () if self.zk.living else list(self.zk.machines.values()):
            with self.region.autoscaling.lock:
                if self.region.lifecycle(machine) == "Pending:Wait":
                    self.region.autoscaling.let_pass(machine.instance_id, LONGEST_WAIT)


def overload() -> float:
    """Return by how much the machine's load may slow the servers down; at least 1."""
    return max(1.0, os.getloadavg()[0] / (os.cpu_count() or 1) / 4)


def voters_of(machine: Machine) -> set[str]:
    """Return the addresses of the voters in the configuration on this machine's disk; none if there is none."""
    try:
        named = re.search(r"^dynamicConfigFile=(.*)$", (machine.root / "etc/zookeeper/zoo.cfg").read_text(), re.MULTILINE)
        text = Path(named[1]).read_text() if named else ""
    except FileNotFoundError:
        return set()
    return set(re.findall(r"^server\.\d+=([^:]+):\d+:\d+:participant", text, re.MULTILINE))
