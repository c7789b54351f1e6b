"""An operator who types the examples of `--help` in the light lab, and the events that give those examples something to do."""

import io
import json
import re
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from datetime import timedelta
from typing import NamedTuple
from unittest.mock import patch
from uuid import uuid4

from moto.s3.models import s3_backends

from tests.lab import ensemble
from tests.lab.backups import backup_key_prefix
from tests.lab.group import BUCKET, Group
from tests.lab.iam import ACCOUNT, PARTITION
from tests.lab.laptop import CLUSTER, LOG_GROUP
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS, read_reports, record_key
from tests.lab.settings import LONG_TIMEOUTS
from tests.lab.tls import run_zkboot_ok
from tests.scenarios import regions
from tests.scenarios.copies import COPY_BUCKET, copy_policy
from zkboot.cli.parser import run_command_line
from zkboot.migrate import former_server
from zkboot.remote.request import Request
from zkboot.text import format_time_with_ms

SECOND_REGION = "eu-central-1"


class Example(NamedTuple):
    line: str
    prints: str  # a regular expression
    code: int = 0
    asks: bool = False  # for the cluster's name
    endless: bool = False  # interrupted after its first line
    on_bare_machine: bool = False  # one without a server and without settings


class Keyboard(io.StringIO):
    def isatty(self) -> bool:
        return True


class Operator:
    def __init__(self, zk: Group) -> None:
        self.zk = zk
        self.member = zk.living[0]  # where the operator is logged in
        self.own_values = {
            "i-0d4": self.member.instance_id,
            "10.0.0.5": self.member.address,
            "s3://orders-copies/backups/orders/": f"s3://{COPY_BUCKET}/backups/orders/",
        }

    def play(self, example: Example) -> None:
        """Type the example: on the operator's machine if it has --cluster or --region, and otherwise on the member."""
        words = [self.own_values.get(word, word) for word in shlex.split(example.line)[1:]]
        on_member = not (example.on_bare_machine or {"--cluster", "--region"} & {*words})
        keyboard = Keyboard(f"{CLUSTER}\n")
        if example.endless:
            code, printed = self._interrupt_after_first_line(words, on_member)
        elif on_member:
            done = self.member.zkboot(*words)
            code, printed = done.returncode, done.stdout
        else:
            code, printed = _run_in_this_process(words, keyboard)
        print(f"$ {example.line}\n{printed}")
        assert example.endless or code == example.code, f"{example.line}: exit code {code}"
        assert re.search(example.prints, printed, re.DOTALL), f"{example.line}: does not print {example.prints}"
        assert bool(keyboard.tell()) == example.asks, f"{example.line}: asks is not {example.asks}"

    def _interrupt_after_first_line(self, words: list[str], on_member: bool) -> tuple[int, str]:
        if on_member:
            process = self.member.start_zkboot(*words)
        else:
            process = subprocess.Popen([sys.executable, "-m", "zkboot", *words], stdout=subprocess.PIPE, text=True)
        with process:
            try:
                printed = process.stdout.readline()
            finally:
                process.send_signal(signal.SIGTERM)
        return process.returncode, printed


def _run_in_this_process(words: list[str], keyboard: Keyboard) -> tuple[int, str]:
    """Return the exit code and what a terminal would show. The command does not see the servers of other tests."""
    screen = io.TextIOWrapper(io.BytesIO(), "utf-8", write_through=True)
    with (
        patch.multiple(sys, stdin=keyboard, stdout=screen, stderr=screen),
        patch.object(former_server, "iter_running_servers", list),
    ):
        code = run_command_line(words)
    return code, screen.buffer.getvalue().decode()


Event = Callable[[Operator], None]


def allow_copies(zk: Group) -> None:
    policy = json.dumps(copy_policy(backup_key_prefix(zk)))
    zk.region.client("iam").put_role_policy(RoleName=f"zkboot-{zk.plan.key}", PolicyName="copies", PolicyDocument=policy)


def expect_znode(path: str, data: bytes | None) -> Event:
    def check(operator: Operator) -> None:
        with ensemble.client(operator.member.address, 30) as client:
            assert (client.get(path)[0] if client.exists(path) else None) == data

    return check


def write_good_data(operator: Operator) -> None:
    with ensemble.client(operator.member.address, 30) as client:
        client.create("/configs/app", b"good", makepath=True)
        client.create("/jobs/done/1", b"job", makepath=True)


def wait_until_data_is_reported(operator: Operator) -> None:
    """A new member goes into service one cycle before it reports its data, and `reseed` chooses the member by the reports."""
    zk, instance_id = operator.zk, operator.member.instance_id
    zk.wait_until(lambda: read_reports(zk)[instance_id]["holds"] == "data", "the member has reported its data")


def make_a_mistake(operator: Operator) -> None:
    """Overwrite /configs/app. The examples' restore points and their backup lie right before this write."""
    backup_name = re.findall(r"\d{8}T\d{6}Z", run_zkboot_ok("backups"))[0]
    with ensemble.client(operator.member.address, 30) as client:
        mistake = client.set("/configs/app", b"mistake")
        operator.own_values["0x100002b3c4d0007"] = hex(client.client_id[0])
    regions.write(operator.zk, f"after-{mistake.mzxid:x}", 1, BUCKET)
    operator.own_values |= dict.fromkeys(("10m ago", "2026-11-22T10:47:00Z"), format_time_with_ms((mistake.mtime - 2) / 1000))
    operator.own_values |= {"0x100000a31": hex(mistake.mzxid), "20261122T104700Z": backup_name}


def provide_old_data_folder(operator: Operator) -> None:
    folder = operator.own_values["/mnt/old/zookeeper"] = str(operator.member.root / "old")
    run_zkboot_ok("restore", "--to", folder)


def ship_boot_log(operator: Operator) -> None:
    """Stand in for the log shipper, because the light lab's machines have no journal."""
    logs = operator.zk.region.client("logs")
    where = {"logGroupName": LOG_GROUP, "logStreamName": f"{operator.member.instance_id}/cloud-init-main"}
    lines = (operator.member.root / "cloud-init-output.log").read_text().splitlines()
    logs.create_log_stream(**where)
    logs.put_log_events(**where, logEvents=[{"timestamp": int(time.time() * 1000), "message": line} for line in lines])


def encode_request(operator: Operator) -> None:
    operator.own_values["REQUEST"] = Request(uuid4().hex, int(time.time()) + 120, 1, ["plan"]).encode()


def grow_to_three(operator: Operator) -> None:
    operator.zk.scale(3)
    operator.zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    operator.own_values["i-0d4"] = operator.zk.followers()[-1].instance_id


def expect_member_has_left(operator: Operator) -> None:
    staying = {one.address for one in operator.zk.living if one.instance_id != operator.own_values["i-0d4"]}
    assert {member.address for member in operator.zk.members()} == staying


def lose_the_only_disk(operator: Operator) -> None:
    zk = operator.zk
    zk.region.lose(operator.member)
    (operator.member,) = zk.wait_until(lambda: [one for one in zk.living if one.said("halted")], "the successor halts")


def apply_second_stack(operator: Operator) -> None:
    """Launch a stack of the same name in another region, without a log group, and log in to its member."""
    region = operator.zk.region
    where = {"LocationConstraint": SECOND_REGION}
    region.client("s3", SECOND_REGION).create_bucket(Bucket=regions.NEW_BUCKET, CreateBucketConfiguration=where)
    settings = LONG_TIMEOUTS | {"backup": operator.zk.plan.settings["backup"]}
    second = region.group(0, CLUSTER, aws_region=SECOND_REGION, bucket=regions.NEW_BUCKET, settings=settings)
    allow_copies(second)
    (operator.member,) = regions.launched(second, 1).living


def destroy_second_stack(operator: Operator) -> None:
    second = operator.zk.region.groups[f"{SECOND_REGION}-{CLUSTER}"]
    record = second.region.objects(record_key(second), regions.NEW_BUCKET)[record_key(second)]
    operator.own_values["FORMER_CLUSTER_ID"] = json.loads(record)["cluster_id"]
    _destroy(second)


def let_an_hour_pass_in_the_copy_bucket(operator: Operator) -> None:
    for stored in list(s3_backends[ACCOUNT][PARTITION].get_bucket(COPY_BUCKET).keys.values()):
        stored.last_modified -= timedelta(hours=1)


def destroy_stack(operator: Operator) -> None:
    _destroy(operator.zk)


def _destroy(zk: Group) -> None:
    zk.scale(0)
    zk.wait_until(lambda: zk.in_service(0), "all instances are terminated", LONG_TIMEOUT_SECONDS)
    zk.region.client("autoscaling", zk.plan.aws_region).delete_auto_scaling_group(AutoScalingGroupName=CLUSTER)
    zk.region.client("ssm", zk.plan.aws_region).delete_parameter(Name=f"/zkboot/{CLUSTER}/stack")


def expect_no_parameters(operator: Operator) -> None:
    assert not operator.zk.region.client("ssm").get_parameters_by_path(Path="/zkboot", Recursive=True)["Parameters"]
