"""Simulated AWS: one bucket with secrets, EC2 and one Auto Scaling group.

This module holds only the true state. Each node's link (`node.py`) decides whether the node can reach AWS, and which requests and
answers are lost.

S3 has strongly consistent compare-and-set by ETag, and Date and LastModified in whole seconds. EC2 may not know a new instance
for a while. It still lists a terminated instance for a while, and then no longer knows it. The group has launch and termination
hooks, and launches one replacement for each missing instance. It terminates an unhealthy instance only while the desired number
of instances is in service, and may call the instance unhealthy only then. A stop or a termination may hang until it is forced.
An operator may suspend the processes `Launch`, `Terminate`, `HealthCheck` and `ReplaceUnhealthy`.
Simplified: only the hooks of a failed host and of an operator's stop time out, the only zones are three in rotation, and there
are no warm pools.
"""

import hashlib
import math
from collections.abc import Callable

from zkboot.errors import StaleState
from zkboot.model import Group, Instance
from zkboot.world import ListingEntry, StoredObject

S3, EC2, AUTO_SCALING, SSM, LOGS = SERVICES = ("S3", "EC2", "Auto Scaling", "SSM", "CloudWatch Logs")
START_SECONDS = 6.0  # for which an instance that is started again is `pending`


class Bucket:
    """Objects and secrets. `wrote(key, body)` is called after each successful write."""

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._objects: dict[str, tuple[bytes, str, float]] = {}
        self._listed: dict[str, tuple[ListingEntry, ...]] = {}  # by prefix; cleared at each write
        self._secrets: dict[str, str] = {}
        self.wrote: Callable[[str, bytes], None] = lambda key, body: None

    def get(self, key: str, listing_entry: ListingEntry | None = None) -> StoredObject | None:
        entry = self._objects.get(key)
        return StoredObject(entry[0], entry[1], entry[2], float(int(self._now()))) if entry else None

    def put(self, key: str, body: bytes, if_match: str | None) -> str:
        entry = self._objects.get(key)
        if (entry[1] if entry else None) != if_match:
            raise StaleState(f"{key}: precondition failed")
        etag = f'"{hashlib.md5(body).hexdigest()}"'
        self._objects[key] = (body, etag, float(math.floor(self._now())))
        self._listed.clear()
        self.wrote(key, body)
        return etag

    def list(self, prefix: str) -> tuple[ListingEntry, ...]:
        listing = self._listed.get(prefix)
        if listing is None:
            listing = tuple(ListingEntry(k, e, m) for k, (_, e, m) in sorted(self._objects.items()) if k.startswith(prefix))
            self._listed[prefix] = listing
        return listing

    def delete(self, key: str) -> None:
        self._objects.pop(key, None)
        self._listed.clear()

    def get_secret(self, name: str) -> str | None:
        return self._secrets.get(name)

    def forget_secret(self, name: str) -> None:
        """Delete a secret, as an administrator can."""
        del self._secrets[name]

    def create_secret(self, name: str, value: str) -> bool:
        if name in self._secrets:
            return False
        self._secrets[name] = value
        return True


class Machine:
    """An instance, as EC2 and the group know it."""

    def __init__(self, instance_id: str, address: str, zone: str, known_at: float, template: str = "") -> None:
        self.id, self.address, self.zone, self.template = instance_id, address, zone, template
        self.known_at = known_at
        self.state = "pending"
        self.lifecycle = "Pending"
        self.ended = math.inf
        self.host_failed = False  # it has no power, although EC2 calls it running
        self.hangs = False  # while its host has failed, only a forced stop or termination ends
        self.is_off = False  # an operator has stopped it
        self.started_at = 0.0  # when an operator last started it
        self.unhealthy = False
        self.heartbeat_at = 0.0  # when the timeout of its hook began
        self._told: Instance | None = None  # the last answer

    def instance(self) -> Instance:
        description = self._told
        if description is None or description.state != self.state or description.lifecycle != self.lifecycle:
            description = self._told = Instance(self.id, self.address, self.zone, self.state, self.lifecycle, self.template)
        if self.unhealthy or self.started_at:
            return description._replace(unhealthy=self.unhealthy, started_at=self.started_at)
        return description

    def told(self, at: float, remembered: float) -> Instance | None:
        """Return EC2's answer about this instance.

        The answer is as old as `at`, and EC2 lists terminated instances for `remembered` seconds.
        """
        if not self.known_at <= at < self.ended + remembered:
            return None
        if at < self.ended and self.state == "terminated":
            return self.instance()._replace(state="running")
        return self.instance()


class Fleet:
    """EC2 and the Auto Scaling group. `launched(machine)` tells the simulation to boot a node, `ended(machine)` to end a node."""

    def __init__(self, now: Callable[[], float], launched: Callable[[Machine], None], ended: Callable[[Machine], None]) -> None:
        self._now, self._launched, self._ended = now, launched, ended
        self.machines: dict[str, Machine] = {}
        self.desired = 0
        self.frozen = False  # the group launches nothing, even if instances are missing
        self.suspended: set[str] = set()  # the names of the group's suspended processes
        self.reuse = False  # new instances get the addresses of terminated instances
        self.new_images = False  # the launch template changes every 30 seconds
        self.template = ""
        self.launch_timeout = 0.0  # seconds for which an instance that died during its launch stays in the group
        self.hook_timeout = 45.0  # seconds for which a hook waits for a failed host
        self.marks_late = False  # a failed host is called unhealthy only when the group is ready to replace it
        self.power_off: Callable[[Machine], None] = lambda machine: None  # for an operator's stop
        self.power_on: Callable[[Machine], None] = lambda machine: None  # for an operator's start
        self.outdated: set[str] = set()  # the instances that a rolling replacement replaces
        self.is_cancelling = False  # a cancelled rolling replacement waits until each launch and termination has ended
        self.termination_hook_after_abandon = True  # AWS does not document this, so schedules play both rules
        self.launch_ends: Callable[[Machine, bool], None] = lambda machine, is_abandoned: None  # called before the effect
        self.lists_terminated_seconds = 120.0  # seconds for which EC2 still lists a terminated instance
        self.delay: Callable[[], float] = lambda: 0.0  # seconds until EC2 knows a new instance
        self.shuts_down: Callable[[], float] = lambda: 0.0  # seconds of a shutdown until EC2 says `terminated`
        self.orderly: Callable[[Machine], float] = lambda machine: 0.0  # begins a shutdown in order, and returns its seconds
        self._ending: list[Machine] = []
        self.lag: Callable[[str], float] = lambda me: 0.0  # the age of EC2's answer to that instance, in seconds
        self.let_go: Callable[[Machine], None] = lambda machine: None  # called when an instance has completed its hook
        self.hook_timed_out: Callable[[Machine], None] = lambda machine: None  # called before the termination that follows
        self.choose: Callable[[list[Machine]], Machine] = lambda machines: machines[0]

    def in_group(self) -> list[Machine]:
        return [m for m in self.machines.values() if m.lifecycle]

    def work(self) -> None:
        """Run one pass of EC2 and of the group's own controller."""
        self._end()
        self._finish_starts()
        if self.new_images:
            self.template = f"lt:{self._now() // 30:.0f}"
        if self.frozen:
            return
        self._replace_failed_hosts()
        counted = []
        for machine in self.machines.values():
            lifecycle = machine.lifecycle
            if not lifecycle:
                continue
            # Auto Scaling checks no instance's health during its launch.
            if machine.state == "terminated" and (
                lifecycle != "Pending:Wait" or self._now() >= machine.ended + self.launch_timeout
            ):
                machine.lifecycle = ""
                continue
            if lifecycle == "Pending":
                machine.lifecycle, machine.state = "Pending:Wait", "running"
            if lifecycle[0] != "T":  # Terminating
                counted.append(machine)
        outdated = [m for m in counted if m.id in self.outdated]
        if len(counted) < self.desired + bool(outdated):
            self._launch()
        elif outdated:
            if self._count_in_service() > self.desired:
                self._open_termination_hook(outdated[0])
        elif len(counted) > self.desired + (self.is_cancelling and self._count_in_service() < len(counted)):
            self._open_termination_hook(self.choose(counted))
        if self.is_cancelling and self._count_in_service() == len(self.in_group()):
            self.is_cancelling = False

    def start_refresh(self) -> None:
        self.outdated = {m.id for m in self.in_group() if m.template != self.template}

    def cancel_refresh(self) -> None:
        self.outdated, self.is_cancelling = set(), True

    def _count_in_service(self) -> int:
        return sum(m.lifecycle == "InService" for m in self.machines.values())

    def _open_termination_hook(self, machine: Machine) -> None:
        if "Terminate" not in self.suspended and not (machine.unhealthy and "ReplaceUnhealthy" in self.suspended):
            machine.lifecycle, machine.heartbeat_at = "Terminating:Wait", self._now()

    def _replace_failed_hosts(self) -> None:
        for machine in self.machines.values():
            if not (machine.host_failed or machine.unhealthy) or machine.state in ("shutting-down", "terminated"):
                continue
            if machine.lifecycle == "InService":
                has_turn = self._count_in_service() >= self.desired
                machine.unhealthy |= (has_turn or not self.marks_late) and "HealthCheck" not in self.suspended
                if has_turn and machine.unhealthy:
                    self._open_termination_hook(machine)
            elif (
                (machine.host_failed or machine.is_off)
                and machine.state != "unknown"
                and self._now() > machine.heartbeat_at + self.hook_timeout
            ):
                self.hook_timed_out(machine)
                machine.lifecycle = "Terminating:Proceed"
                self.terminate(machine)

    def _launch(self) -> None:
        if "Launch" in self.suspended:
            return
        number = len(self.machines) + 1
        machine = Machine(f"i-{number:02}", self._address(), f"zone-{number % 3}", self._now() + self.delay(), self.template)
        self.machines[machine.id] = machine
        self._launched(machine)

    def _address(self) -> str:
        """Return the next address, or with `reuse` the lowest address that no machine uses."""
        had = [m.address for m in self.machines.values() if m.state != "terminated" or not self.reuse]
        return next(a for a in (f"10.0.0.{i}" for i in range(1, 255)) if a not in had)

    def terminate(self, machine: Machine, force: bool = False) -> None:
        """Terminate an instance. Its server may go on serving while the instance shuts down."""
        machine.state, machine.ended = "shutting-down", self._now() + self.shuts_down() + self.orderly(machine)
        if machine.hangs and machine.host_failed and not force:
            machine.ended = math.inf
        self._ending.append(machine)
        self._end()

    def stop(self, machine: Machine, force: bool = False) -> None:
        """Stop an instance without a graceful shutdown. If it is in service, the group begins to terminate it at once."""
        if machine.state not in ("running", "stopping", "stopped"):
            return
        machine.state = "stopping" if machine.hangs and machine.host_failed and not force else "stopped"
        machine.is_off = True
        self.power_off(machine)
        if machine.lifecycle == "InService" and not self.frozen and "HealthCheck" not in self.suspended:
            machine.unhealthy = True
            self._open_termination_hook(machine)

    def start(self, machine: Machine) -> None:
        """Start a stopped instance with its disks, on a sound host."""
        if machine.state == "stopped":
            machine.state, machine.started_at = "pending", self._now()

    def _finish_starts(self) -> None:
        for machine in self.machines.values():
            if machine.is_off and machine.state == "pending" and self._now() >= machine.started_at + START_SECONDS:
                machine.state = "running"
                machine.host_failed = machine.is_off = False
                self.power_on(machine)

    def _end(self) -> None:
        for machine in [m for m in self._ending if m.ended <= self._now()]:
            self._ending.remove(machine)
            machine.state = "terminated"
            self._ended(machine)

    def describe(self, me: str, instance_ids: frozenset[str]) -> Group:
        now = self._now()
        asked = [m for m in self.machines.values() if m.lifecycle or m.id in instance_ids]
        instances = {
            m.id: description for m in asked if (description := m.told(now - self.lag(me), self.lists_terminated_seconds))
        }
        return Group(self.desired, instances, me in instances, float(math.floor(now)), self.template)

    def complete(self, me: str, hook: str) -> bool:
        """Complete that hook with CONTINUE, and return whether the hook was waiting."""
        machine = self.machines[me]
        if "launch" in hook and machine.lifecycle == "Pending:Wait":
            self.launch_ends(machine, False)
            machine.lifecycle = "InService"
            return True
        if "terminate" in hook and machine.lifecycle == "Terminating:Wait":
            self.let_go(machine)
            machine.lifecycle = "Terminating:Proceed"
            self.terminate(machine)
            return True
        return False

    def abandon(self, me: str) -> bool:
        """Complete the launch hook with ABANDON, and return whether the hook was waiting."""
        machine = self.machines[me]
        if machine.lifecycle != "Pending:Wait":
            return False
        self.launch_ends(machine, True)
        if self.termination_hook_after_abandon:
            machine.lifecycle, machine.heartbeat_at = "Terminating:Wait", self._now()
            return True
        machine.lifecycle = "Terminating:Proceed"
        if machine.state != "terminated":
            self.terminate(machine)
        return True
