"""What explains a failure and would be removed with the stack. It is saved on this machine first."""

import re
import threading
import time
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any, NamedTuple

import boto3
from botocore.exceptions import ClientError

from tests.tools.aws_check.leftovers import TAG
from tests.tools.aws_check.shell import Shell
from tests.tools.aws_check.stack import Stack
from zkboot.record.store import record_key

SECONDS = 90.0  # for everything: AWS bills the stack meanwhile
# If the boot is broken, the log group has nothing. Systems Manager returns only 24,000 characters of each command.
ON_AN_INSTANCE = {
    "boot": "timeout 20 systemctl --failed --plain --no-legend; tail --bytes=20000 /var/log/cloud-init-output.log",
    "journal": "journalctl --no-pager --no-hostname --unit='zk*' --unit='zookeeper*' --lines=400 | tail --bytes=23000",
}
REFUSED = re.compile(r"the instance role needs|AccessDenied|UnauthorizedOperation|is not authorized to perform")
ACTION = re.compile(r"(?:needs|perform:)[a-z ]* ([a-z0-9-]+:[A-Z]\w+)")
FAILED_UNIT = re.compile(r"(?m)^(\S+) +loaded +failed ")

Source = Callable[[], Iterator[str]]


class Saved(NamedTuple):
    """`refused` has the actions that IAM has refused an instance, and `missing` the files that are not whole."""

    folder: Path
    refused: list[str]
    failed_units: list[str]
    missing: list[str]

    def summary(self) -> str:
        parts = {"Refused calls": self.refused, "Failed units": self.failed_units}
        found = [f"{what}: {', '.join(names)}." for what, names in parts.items() if names]
        return " ".join([*found, *([f"{len(self.missing)} files could not be saved."] if self.missing else [])])


class Evidence:
    """Each source becomes one file. A source that fails or hangs keeps no other from being saved."""

    def __init__(self, stack: Stack) -> None:
        session = boto3.Session(region_name=stack.region)
        self._ec2, self._autoscaling, self._logs, self._s3 = map(session.client, ("ec2", "autoscaling", "logs", "s3"))
        self._shell = Shell(session.client("ssm"), patient=False)
        self._name = stack.name
        self._threads: dict[str, threading.Thread] = {}
        self._whole: set[str] = set()
        top = stack.folder.with_suffix(".evidence")
        top.mkdir(mode=0o700, exist_ok=True)
        self._folder = next(top / str(number) for number in count(1) if not (top / str(number)).exists())
        self._folder.mkdir()

    def save(self) -> Saved:
        deadline = time.monotonic() + SECONDS
        sources = {"instances": self._instances, "activities": self._activities, "logs": self._log_group, "record": self._record}
        for name, source in sources.items():
            self._begin(name, source)
        for _ in range(2):  # the list of instances begins more sources
            for thread in list(self._threads.values()):
                thread.join(max(deadline - time.monotonic(), 0))
        missing = sorted(set(self._threads) - self._whole)
        texts = [file.read_text(errors="replace") for file in self._folder.glob("*.txt") if file.stem in self._whole | {"logs"}]
        refused = sorted({line for text in texts for line in text.splitlines() if REFUSED.search(line)})
        (self._folder / "refused-calls.txt").write_text("".join(f"{line}\n" for line in refused))
        actions = sorted({action for line in refused for action in ACTION.findall(line)})
        return Saved(self._folder, actions, sorted({unit for text in texts for unit in FAILED_UNIT.findall(text)}), missing)

    def _begin(self, name: str, source: Source) -> None:
        def write() -> None:
            with open(self._folder / f"{name}.txt", "w", buffering=1, encoding="utf-8", errors="replace") as file:
                try:
                    file.writelines(f"{line}\n" for line in source())
                    self._whole.add(name)
                except Exception as error:  # whatever it is, the removal must follow
                    file.write(f"NOT SAVED: {error}\n")

        thread = threading.Thread(target=write, daemon=True)
        thread.start()
        self._threads[name] = thread

    def _instances(self) -> Iterator[str]:
        """EC2 still has an instance and its console for about an hour after its end."""
        for part in pages(
            self._ec2, "describe_instances", "Reservations", Filters=[{"Name": f"tag:{TAG}", "Values": [self._name]}]
        ):
            for instance in part["Instances"]:
                name, state = instance["InstanceId"], instance["State"]["Name"]
                self._begin(f"{name}-console", partial(self._console, name))
                for what, script in ON_AN_INSTANCE.items() if state == "running" else ():
                    self._begin(f"{name}-{what}", partial(self._asked, name, script))
                why = instance.get("StateReason", {}).get("Message", "")
                yield f"{name} {instance.get('PrivateIpAddress', '-')} launched {instance['LaunchTime']} {state} {why}"

    def _console(self, instance: str) -> Iterator[str]:
        try:
            output = self._ec2.get_console_output(InstanceId=instance, Latest=True).get("Output")
        except ClientError:  # only a running instance of the Nitro system has the latest output
            output = None
        yield output or self._ec2.get_console_output(InstanceId=instance).get("Output") or "EC2 has no output."

    def _asked(self, instance: str, script: str) -> Iterator[str]:
        yield self._shell.run(instance, f"{script}; true", 60)

    def _activities(self) -> Iterator[str]:
        group = {"AutoScalingGroupName": f"zkboot-{self._name}", "IncludeDeletedGroups": True}
        for one in pages(self._autoscaling, "describe_scaling_activities", "Activities", **group):
            yield " ".join(str(one.get(key, "")) for key in ("StartTime", "StatusCode", "Description", "StatusMessage", "Cause"))

    def _log_group(self) -> Iterator[str]:
        for event in pages(self._logs, "filter_log_events", "events", logGroupName=f"/zkboot/{self._name}"):
            moment = datetime.fromtimestamp(event["timestamp"] / 1000, UTC)
            yield f"{moment:%Y-%m-%dT%H:%M:%SZ} {event['logStreamName']} {event['message']}"

    def _record(self) -> Iterator[str]:
        """The record, and the members' reports beside it."""
        prefix = record_key(self._name).rpartition("/")[0]
        buckets = (one["Name"] for one in self._s3.list_buckets()["Buckets"])
        for bucket in (name for name in buckets if name.startswith(f"zkboot-{self._name}")):
            for found in pages(self._s3, "list_objects_v2", "Contents", Bucket=bucket, Prefix=f"{prefix}/"):
                try:
                    content = self._s3.get_object(Bucket=bucket, Key=found["Key"])["Body"].read().decode(errors="replace")
                except self._s3.exceptions.NoSuchKey:
                    content = "deleted meanwhile"
                yield f"# {found['Key']}, {found['LastModified']}\n{content}"


def pages(client: Any, call: str, key: str, **arguments: Any) -> Iterator[Any]:
    for page in client.get_paginator(call).paginate(**arguments):
        yield from page.get(key, ())
