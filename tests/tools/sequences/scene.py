"""The ensemble of one sequence, with all that is noted for the judge."""

import json
import math
import os
import random
import re
import subprocess
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Any

from moto.s3.models import s3_backends

from tests.lab.autoscaling import MAX_HOOK_WAIT_SECONDS
from tests.lab.group import Group
from tests.lab.iam import ACCOUNT, PARTITION
from tests.lab.laptop import CLUSTER
from tests.lab.machines import Machine
from tests.lab.region import ZONES
from tests.tools.sequences.client import Writer
from tests.tools.sequences.model import LAST_SECONDS, Excuse, Generation, History, Order

RECORD = f"control/{CLUSTER}/record.json"
CONFIRM = ("--confirm", CLUSTER)
CLIENTS_STAY = "--clients-stay-here"
LOOK_EVERY = 0.4  # seconds
LONG = 300.0  # seconds
CATCHING_UP = 20.0  # seconds after an interruption, until each voter has tried again
ROLES = ("leader", "follower", "other", "observer", "one", "minority", "majority", "all")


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


class Stream:
    """The interruptions of the stream to one bucket. "The bucket can bring back only what it has received", says the manual."""

    def __init__(self) -> None:
        self._until: dict[object, float] = {}  # by its cause

    def interrupt(self, cause: object) -> None:
        self._until[cause] = math.inf

    def resume(self, cause: object) -> None:
        self._until[cause] = time.monotonic() + CATCHING_UP

    @property
    def interrupted(self) -> bool:
        return any(until > time.monotonic() for until in self._until.values())

    def may_lack(self) -> float:
        """Return the seconds of writes that the bucket may lack now."""
        return math.inf if self.interrupted else LAST_SECONDS


class Scene:
    """`zk` is the group to which the client writes. `choose` draws all that a sequence's name leaves open."""

    def __init__(self, zk: Group, size: int, choose: random.Random, environment: dict[str, str]) -> None:
        self.zk, self.region, self.size, self.choose = zk, zk.region, size, choose
        self.environment = environment  # of the machines that are launched from now on
        self.observers: Group | None = None
        self.copy: str = zk.plan.settings.get("backup", {}).get("copy_bucket", "")
        self.writer = Writer(lambda: [machine.address for machine in self.living if machine.server_pid])
        self.stack = ExitStack()  # it ends with the scene
        self.endings: list[Callable[[], None]] = []  # of the faults that last as long as the events
        self.awaited: list[Callable[[], bool]] = []  # the ensemble is not whole before these hold
        self.roles: dict[str, Machine] = {}  # before the first event
        self.was_whole = self.is_last = False  # at the beginning of the present event
        self.commands: list[Command] = []
        self.excuses: list[Excuse] = []
        self.hidden: list[str] = []  # see `History`
        self.misses: list[str] = []
        self.stream, self.copy_stream = Stream(), Stream()
        self.without_aws: set[Machine] = set()
        self.parked: set[Machine] = set()  # stopped, and in standby
        self.unreachable: set[Machine] = set()  # in a lost zone
        self.backed_up = 0  # so many of the first writes may be in the first backup
        self.revoked: list[Path] = []
        self.bucket_was_deleted = self.majority_has_gone = False
        self.copy_is_ahead = False  # an event has kept the last writes from the first bucket only
        self._destroyed: set[str] = set()  # the addresses of disks that went without a shutdown
        self._gone: set[str] = set()  # and those that went in any way
        self._records: list[dict[str, Any]] = []  # oldest first
        self._versions: set[str] = set()  # S3's versions of the records that were read

    def tell(self, sentence: str) -> None:
        self.region.tell(f"* {sentence}")

    def missed(self, why: str) -> None:
        """Note that an event has not happened as it should."""
        self.tell(why)
        self.misses.append(why)

    # What is there

    @property
    def groups(self) -> list[Group]:
        return [self.zk, self.observers] if self.observers else [self.zk]

    @property
    def machines(self) -> list[Machine]:
        return [machine for group in self.groups for machine in list(group.machines.values())]

    @property
    def living(self) -> list[Machine]:
        return [machine for group in self.groups for machine in group.living if machine not in self.unreachable]

    @property
    def bucket(self) -> Any:
        return s3_backends[ACCOUNT][PARTITION].get_bucket(self.zk.plan.bucket)

    @property
    def copy_url(self) -> str:
        return f"s3://{self.copy}/backups/{CLUSTER}/"

    @property
    def record(self) -> dict[str, Any]:
        """The newest record that there was."""
        self.read_records()
        return self._records[-1] if self._records else {}

    def read_records(self) -> None:
        for version in list(self.bucket.keys.getlist(RECORD, [])):
            if version.version_id not in self._versions and hasattr(version, "value"):
                self._versions.add(version.version_id)
                self._records.append(json.loads(version.value))

    @property
    def generation(self) -> int:
        """The number of generations so far, in all regions."""
        return len(list(self._generations()))

    @property
    def promised_voters(self) -> int:
        """The table in "Scale" of docs/operations.md."""
        return self.size if self.size < 3 else 3 if self.size < 5 else 5

    def modes(self) -> dict[Machine, str]:
        return {one: answer.mode if one.server_pid and (answer := one.answer()) else "" for one in self.living}

    def is_halted(self) -> bool:
        return not self.running() and not any(one.server_pid for one in self.living) and any(map(has_halted, self.living))

    def is_whole(self) -> bool:
        """Whether all members serve a created generation, the right number of them votes, and nothing is under way."""
        record, living = self.record, self.living
        if RECORD not in self.bucket.keys or record["state"] != "created" or record.get("intent") or self.running():
            return False
        if any(machine.instance_id in str(record.get("restart")) for machine in living):
            return False
        there = [one for one in self.machines if self.region.ec2_state(one) != "terminated" and one not in self.unreachable]
        if there != living or [self.region.lifecycle(one) for one in there] != ["InService"] * (self.size + bool(self.observers)):
            return False
        voters, *others = map(voters_of, living)
        if len(voters) != self.promised_voters or not voters <= {one.address for one in living if one in self.zk.living}:
            return False
        return all(other == voters for other in others) and all(self.modes().values()) and all(one() for one in self.awaited)

    def history(self) -> History:
        return History(self.writer.sights, list(self._generations()), self.writer.unanswered, self.excuses, self.hidden)

    def _generations(self) -> Iterator[Generation]:
        former: dict[str, Any] = {"generation": 0}
        number = 0
        for record in self.record and self._records:
            if record["generation"] > former["generation"] or record["cluster_id"] != former["cluster_id"]:
                origin = record.get("origin") or {"whole": not former["generation"], "zxid": "0"}
                order = self._order(former, int(origin["zxid"], 16)) if former.get("intent") else None
                number += 1
                yield Generation(number, record["zk_epoch"], origin.get("whole", False), int(origin["zxid"], 16), order)
            former = record

    @property
    def has_command_lost_its_seed(self) -> bool:
        """Whether an operator's command has named a generation whose server has never started."""
        changes = pairwise(self.record and self._records)
        named = {new["generation"] for old, new in changes if old.get("intent") and new["generation"] > old["generation"]}
        return bool(named - {one["generation"] for one in self._records if one.get("started") or one["state"] == "created"})

    def _order(self, record: dict[str, Any], last: int) -> Order | None:
        """Return what the command in this record has asked for. It has restored up to the transaction `last`."""
        intent = record["intent"]
        typed = [
            one for one in self.commands if (one.machine.instance_id, one.words[0]) == (intent["instance_id"], intent["command"])
        ]
        typed = [one for one in typed if one.generation <= record["generation"] and not {"--abort", CLIENTS_STAY} & {*one.words}]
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

    def struck(self, who: str) -> list[Machine]:
        """Draw living machines. The seed and the leader are drawn more often, because more depends on them."""
        if who in self.roles or who == "all":
            return [machine for machine in self.living if machine is self.roles.get(who, machine)]
        modes, seed = self.modes(), self.record["seed"]
        ranked = sorted(
            modes, key=lambda one: (one.instance_id != seed or self.record["state"] == "created", modes[one] != "leader")
        )
        if self.choose.random() < 0.5:
            self.choose.shuffle(ranked)
        if who == "one":
            return ranked[:1]
        ranked.sort(key=lambda one: one.address not in voters_of(one))
        return ranked[: self.promised_voters // 2 + 1 if who == "majority" else (self.promised_voters - 1) // 2]

    def begin_event(self, is_last: bool) -> None:
        self.is_last, self.was_whole = is_last, self.is_whole()
        if self.was_whole:
            self._destroyed, self._gone = set(), set()

    def scale(self, size: int) -> None:
        self.size = size
        self.zk.scale(size)

    def launches(self, succeed: bool) -> None:
        """A region that the cluster has left launches nothing."""
        working = self.zk.plan.aws_region * succeed
        left = {group.plan.aws_region for group in self.region.groups.values() if group.asg.desired_capacity} - {working}
        self.region.autoscaling.full_zones = {aws_region + zone for aws_region in left for zone in ZONES}
        self.region.autoscaling.wake_controller()

    def move_to(self, zk: Group) -> None:
        """The client now writes to this group. Only its newest generation is part of the client's history."""
        known = len(self.record and self._records)
        self.zk, self.observers, self.parked = zk, None, set()
        self.stream, self.copy_stream = Stream(), Stream()
        newest = self.record["generation"]
        self._records[known:] = [record for record in self._records[known:] if record["generation"] == newest]
        self.backed_up = self.writer.acknowledged + 1
        self.majority_has_gone = True
        self.writer.go_on()

    def destroy(self, machines: Sequence[Machine]) -> None:
        """Note that these disks go without a shutdown. If they are a majority of the voters, the manual allows a loss."""
        self.note_gone(machines)
        self._destroyed |= {machine.address for machine in machines}
        if any(2 * len(voters & self._destroyed) > len(voters) for voters in self._electorates()):
            self.excuse()

    def note_gone(self, machines: Sequence[Machine]) -> None:
        self._gone |= {machine.address for machine in machines}
        self.majority_has_gone |= any(2 * len(voters & self._gone) >= len(voters) for voters in self._electorates())

    def _electorates(self) -> list[set[str]]:
        return [voters for machine in self.machines if (voters := voters_of(machine))]

    def excuse(self, seconds: float | None = None) -> None:
        """The sessions may end, and the writes of these seconds may be lost: by default those that the bucket may lack."""
        stream = self.copy_stream if self.bucket_was_deleted else self.stream
        self.excuses.append(Excuse(self.generation, stream.may_lack() if seconds is None else seconds))

    @property
    def excuses_now(self) -> bool:
        return any(one.generation == self.generation for one in self.excuses)

    def end_all(self) -> None:
        while self.endings:
            self.endings.pop()()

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
        self.stack.close()
        for one in self.running():
            one.process.kill()
            one.process.communicate()

    # Time

    def within(self, seconds: float, condition: Callable[[], object], stretched: bool = True) -> bool:
        """Wait for the condition, and return whether it came. `stretched` seconds are longer on an overloaded machine."""
        while not condition():
            if seconds <= 0:
                return False
            began = time.monotonic()
            time.sleep(LOOK_EVERY)
            self._let_hooks_expire()
            seconds -= (time.monotonic() - began) / (overload() if stretched else 1)
        return True

    def _let_hooks_expire(self) -> None:
        """If no node is left to end the launch hooks of dead instances, Auto Scaling does so after an hour."""
        for machine in () if self.living else self.machines:
            with self.region.autoscaling.lock:
                if self.region.lifecycle(machine) == "Pending:Wait":
                    self.region.autoscaling.advance_hook_clock(machine.instance_id, MAX_HOOK_WAIT_SECONDS)


def overload() -> float:
    """Return by how much the machine's load may slow the servers down; at least 1."""
    return max(1.0, os.getloadavg()[0] / (os.cpu_count() or 1) / 4)


def has_halted(machine: Machine) -> bool:
    return bool(machine.said("halted:"))


def voters_of(machine: Machine) -> set[str]:
    """Return the addresses of the voters in the configuration on this machine's disk; none if there is none."""
    try:
        named = re.search(r"^dynamicConfigFile=(.*)$", (machine.root / "etc/zookeeper/zoo.cfg").read_text(), re.MULTILINE)
        text = Path(named[1]).read_text() if named else ""
    except FileNotFoundError:
        return set()
    return set(re.findall(r"^server\.\d+=([^:]+):\d+:\d+:participant", text, re.MULTILINE))
