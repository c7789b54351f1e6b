"""The ensemble in AWS, as Auto Scaling and the client see it."""

import base64
import json
import os
import shlex
import time
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, NamedTuple

import boto3
from botocore.exceptions import BotoCoreError, ClientError

from tests.tools.aws_check import credentials
from tests.tools.aws_check.errors import CheckError, CommandFailed
from tests.tools.aws_check.group_watch import GroupSample
from tests.tools.aws_check.laptop import VIEWER, Laptop
from tests.tools.aws_check.shell import Shell
from tests.tools.aws_check.stack import Stack
from zkboot.errors import EXIT_DONE

CLIENT = Path(__file__).with_name("client.py")
THERE = "/root/client.py"
PYTHON = "/opt/zkboot/bin/python"
BOOT = "cat /proc/sys/kernel/random/boot_id"
DEADLINE = 1800.0  # seconds until each state must be reached
LOOK_EVERY = 1.0  # seconds
FLOWS = 2.0  # seconds: a newer acknowledged write shows that the ensemble takes writes


class Instance(NamedTuple):
    """One instance of the group."""

    id: str
    address: str
    state: str  # InService, Pending:Wait, ...
    zone: str = ""
    on: bool = True


class Told(NamedTuple):
    """What the client tells: `voters` has the mode of each voter's server by its address. Times are the client's."""

    now: float
    acknowledged: int
    silent: float | None
    gap: float | None
    voters: Mapping[str, str]


class DeadHosts(NamedTuple):
    """What AWS did with two dead hosts."""

    marking_seconds: float  # from their death until the first termination hook began
    second_lifecycle: str  # of the second host, while the replacement of the first one was not in service
    second_health: str
    lifecycle_after_start: str  # of the first host, after a stop and a start
    lifecycle_after_rescue: str  # of the second host, which was stopped and started under the suspension


def client_line(*words: str) -> str:
    endpoint = os.environ.get("AWS_ENDPOINT_URL")
    return shlex.join([*(["env", f"AWS_ENDPOINT_URL={endpoint}"] if endpoint else []), PYTHON, THERE, *words])


def ids(instances: Iterable[Instance]) -> list[str]:
    return sorted(instance.id for instance in instances)


def healed(size: int, instances: Iterable[Instance], told: Told) -> bool:
    """Return whether `size` instances and no others are in service, all vote and serve under one leader, and writes flow."""
    group = list(instances)
    return (
        [instance.state for instance in group] == ["InService"] * size
        and {instance.address for instance in group} == set(told.voters)
        and sorted(told.voters.values()) == ["follower"] * (size - 1) + ["leader"]
        and told.silent is not None
        and told.silent < FLOWS
    )


class Scene:
    """The applied stack. `moves` gets a line that says how it is, at each look."""

    def __init__(self, stack: Stack, outputs: Mapping[str, Any], moves: Callable[[str], None]) -> None:
        self.stack = stack
        self.group_name, self.bucket, self.client = outputs["group"], outputs["bucket"], outputs["client"]
        session = boto3.Session(region_name=stack.region)
        self.ec2, self.autoscaling, self.s3 = (session.client(name) for name in ("ec2", "autoscaling", "s3"))
        self.logs, self.cloudwatch = session.client("logs"), session.client("cloudwatch")
        self.shell = Shell(session.client("ssm"))
        self.laptop = Laptop(stack, outputs["roles"], session.client("sts"))
        self.fewest = 0  # in service at the same time, since the story began
        self.ended: list[str] = []  # the instances that a story has stopped or terminated last
        self.samples: list[GroupSample] = []  # of the last story that was watched
        self.dead_hosts: DeadHosts | None = None
        self.termination_seconds: float | None = None  # until EC2 had terminated two dead hosts, with Force
        self.idle_connection = ""  # what became of a connection without keep-alive probes: forgotten, kept or closed
        self.growth_seconds: float | None = None  # from ModifyVolume until the root file system was larger
        self.balancer = ""  # its connect string
        self._moves = moves

    # The client

    def start_client(self) -> None:
        script = base64.b64encode(CLIENT.read_bytes()).decode()
        unit = "systemd-run --quiet --unit=zkboot-check --property=Restart=always --property=RestartSec=1"
        write = client_line("write", self.stack.name, self.stack.region)
        self.shell.run(self.client, f"echo {script} | base64 --decode >{THERE} && {unit} {write}")

    def tell(self, since: float = 0.0) -> Told:
        return Told(**self.ask("tell", str(since)))

    def lost(self) -> set[int]:
        """Return the numbers of the acknowledged writes that are missing now."""
        return {number for first, last in self.ask("check")["lost"] for number in range(first, last + 1)}

    def ask(self, *words: str) -> Any:
        """Return the answer of client.py."""
        return json.loads(self.until(lambda: self.shell.run(self.client, client_line(*words), 600), "the client answers"))

    # The group

    def instances(self) -> list[Instance]:
        """Return the group's instances that EC2 has not terminated.

        The group still lists an instance that was terminated directly, until its termination hook times out.
        """
        (group,) = self.autoscaling.describe_auto_scaling_groups(AutoScalingGroupNames=[self.group_name])["AutoScalingGroups"]
        states = {instance["InstanceId"]: instance["LifecycleState"] for instance in group["Instances"]}
        if not states:
            return []
        listed = [{"Name": "instance-id", "Values": list(states)}]
        pages = self.ec2.get_paginator("describe_instances").paginate(Filters=listed)
        found = [instance for page in pages for part in page["Reservations"] for instance in part["Instances"]]
        return [
            Instance(
                instance["InstanceId"],
                instance.get("PrivateIpAddress", ""),
                states[instance["InstanceId"]],
                instance["Placement"]["AvailabilityZone"],
                instance["State"]["Name"] != "stopped",
            )
            for instance in found
            if instance["State"]["Name"] != "terminated"
        ]

    def leader(self) -> Instance:
        found: list[Instance] = self.until(lambda: self._with_mode("leader"), "one instance leads")
        return found[0]

    def followers(self) -> list[Instance]:
        found: list[Instance] = self.until(lambda: self._with_mode("follower"), "an instance follows the leader")
        return found

    def _with_mode(self, mode: str) -> list[Instance]:
        voters = self.tell().voters
        return [instance for instance in self.instances() if voters.get(instance.address) == mode]

    def wait(self, code: int = EXIT_DONE) -> str:
        """Return the output of `zkboot status --wait`, which must end with this exit code."""

        def count() -> None:
            with suppress(BotoCoreError, ClientError):
                self.fewest = min(self.fewest, sum(instance.state == "InService" for instance in self.instances()))

        return self.laptop.run(VIEWER, "status", "--wait", "--timeout", f"{DEADLINE / 60:g}m", codes=[code], meanwhile=count)

    def until_done(self, size: int, without: Iterable[str] = ()) -> None:
        """Follow a change with `zkboot status --wait`. Raises CheckError unless the group and the client then agree with it."""
        self.wait()
        group = self.instances()
        told = self.until(lambda: (told := self.tell()).voters and told, "the client has a session")
        if not healed(size, group, told._replace(silent=0.0)) or set(without) & set(ids(group)):
            raise CheckError(f"`zkboot status --wait` has ended too early: the group has {group}, the voters are {told.voters}.")
        self.until_serving(size)

    def until_serving(self, size: int, without: Iterable[str] = (), seconds: float = 0.0) -> None:
        """Wait until exactly `size` instances serve, and none of `without`. The client sees that sooner than the metrics."""
        gone = set(without)

        def reached() -> bool:
            group = self.instances()
            told = self.tell()
            modes = " · ".join(f"{instance.id} {told.voters.get(instance.address) or instance.state}" for instance in group)
            self._moves(f"{modes}   {told.acknowledged} writes")
            return healed(size, group, told) and not gone & {instance.id for instance in group}

        self.until(reached, f"{size} instances serve as voters and are in service", seconds)

    def until(self, condition: Callable[[], Any], what: str, seconds: float = 0.0) -> Any:
        """Wait until the condition is true, and return its value. A failed look is repeated. Raises CheckError."""
        seconds = seconds or DEADLINE
        deadline = time.monotonic() + seconds
        why: Exception | None = None
        while time.monotonic() < deadline:
            try:
                if found := condition():
                    return found
                why = None
            except (CommandFailed, BotoCoreError, ClientError) as error:
                if credentials.expired(error):
                    raise CheckError(f"Your AWS credentials have expired: log in again. ({error})") from None
                why = error
            time.sleep(LOOK_EVERY)
        raise CheckError(f"Not reached within {seconds / 60:g} minutes: {what}.{f' The last look failed: {why}' if why else ''}")
