"""The pages on disaster recovery and moves: on booted instances, with Terraform, from the operator's machine.

With KEEP=1 and `pytest -s -n 0`, a failed step keeps the lab. Correct this file, and press Enter to play that step again.
The lab has instances in one account only: the clean account is another region, with other roles.
"""

import importlib
import json
import os
import re
import shlex
import subprocess
import sys
import time
import traceback
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from kazoo.security import make_acl

from tests.lab import break_in, ensemble, vault
from tests.lab.alarms import load_alarms
from tests.lab.errors import NotPossibleHere
from tests.lab.full.apply import ExampleStack
from tests.lab.full.copies import CopyBucketStack
from tests.lab.full.region import FullRegion
from tests.lab.group import Group
from tests.lab.iam import ACCOUNT, OTHER_ADMIN_KEY
from tests.lab.scenario_helpers import read_cluster_record, wait_for_log_line
from zkboot.stream import segments
from zkboot.text import format_time

HOME, THERE, THIRD, CLEAN = "eu-west-2", "eu-central-1", "us-west-2", "us-east-2"
COPIES = "orders-copies"
PLACE = f"s3://{COPIES}/backups/orders/"
ONCALL = f"arn:aws:iam::{ACCOUNT}:role/oncall"
NO_RECORD = "halted: cluster orders has no record"
PATIENCE = 600.0  # seconds


def role(aws_region: str) -> str:
    return f"arn:aws:iam::{ACCOUNT}:role/zkboot-orders-{aws_region}"


class Walk:
    """What the steps share. A stack is known by its region, and staging's by its name."""

    def __init__(self, region: FullRegion, root: Path) -> None:
        self.region, self.root = region, root
        self.stacks: dict[str, ExampleStack] = {}
        self.stack(HOME)
        self.copies = CopyBucketStack(region, root / "copies", COPIES, THERE)
        self.applying: dict[str, Future[str]] = {}
        self.production = ""  # the place of its first bucket
        self.ids: dict[str, str] = {}
        self.began: break_in.BreakInStart | None = None
        trust = {"Statement": [{"Effect": "Allow", "Principal": {"AWS": ACCOUNT}, "Action": "sts:AssumeRole"}]}
        region.client("iam").create_role(RoleName="oncall", AssumeRolePolicyDocument=json.dumps(trust))

    def stack(self, name: str, **arguments: Any) -> ExampleStack:
        """Return a stack of one instance, with these further arguments. Nothing is applied yet."""
        if name not in self.stacks:
            cluster, aws_region = (name, HOME) if name == "staging" else ("orders", name)
            cidr = f"10.77.{128 + 16 * len(self.stacks)}.0/20"
            self.stacks[name] = ExampleStack(self.region, self.root / name, cluster, aws_region=aws_region, cidr=cidr)
            self.stacks[name].change(dns=None, initial_size=1, min_size=0)
        self.stacks[name].change(**arguments)
        return self.stacks[name]

    def zk(self, name: str) -> Group:
        return self.stacks[name].group

    def allow(self, policy: str) -> None:
        """Give the operator's role this policy, and no other."""
        self.region.client("iam").put_role_policy(RoleName="oncall", PolicyName="only", PolicyDocument=policy)

    def turn_to(self, name: str) -> None:
        """The operator now has the policy `rescuer` of this stack."""
        self.allow(self.stacks[name].output("policies")["rescuer"])

    def type(self, line: str, code: int = 0, aws_region: str = HOME) -> str:
        """Type a command as the operator, and return all that it prints."""
        aws = {"AWS_REGION": aws_region, "AWS_ENDPOINT_URL": self.region.endpoint, "AWS_EC2_METADATA_DISABLED": "true"}
        done = subprocess.run(
            [sys.executable, "-m", *shlex.split(line)],
            env={**os.environ, **aws, **break_in.role_credentials(self.region, ONCALL)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=PATIENCE,
            check=False,
        )
        print(f"$ {line}\n{done.stdout}", flush=True)
        assert done.returncode == code, done.stdout
        return done.stdout


def apply_the_later_stacks(walk: Walk) -> None:
    """Begin their applies now, without instances: each waits a minute for S3's rules."""
    copying, pool = walk.copies.for_stacks(), ThreadPoolExecutor(2)
    walk.production = f"s3://{walk.zk(HOME).plan.bucket}/backups/orders/"
    later = {THERE: copying, "staging": {"read_backups": [walk.production]}, THIRD: copying, CLEAN: {"read_backups": [PLACE]}}
    for name, arguments in later.items():
        walk.stack(name, desired_capacity=0, **arguments)

    def with_a_new_copy() -> str:
        new_copies = CopyBucketStack(walk.region, walk.root / "new-copies", f"new-{COPIES}", THERE)
        new_copies.apply(writers={"orders": [role(CLEAN)]}, readers={"orders": [ONCALL]})
        return walk.stack(CLEAN, **new_copies.for_stacks()).apply()

    walk.applying = {name: pool.submit(with_a_new_copy if name == CLEAN else walk.stacks[name].apply) for name in later}
    pool.shutdown(wait=False)


def launch(walk: Walk, name: str) -> None:
    """Give a later stack its instance."""
    stack = walk.stacks[name]
    walk.applying[name].result()
    groups = walk.region.client("autoscaling", stack.aws_region)
    groups.set_desired_capacity(AutoScalingGroupName=f"zkboot-{stack.cluster}", DesiredCapacity=1)
    walk.region.wait_until(lambda: stack.launched, "the group launches", PATIENCE)


def write(zk: Group, *paths: str) -> None:
    with ensemble.client(zk.leader().address) as session:
        for path in paths:
            session.create(path, b"x", makepath=True)


def names(zk: Group) -> set[str]:
    with ensemble.client(zk.leader().address) as session:
        return set(session.get_children("/configs"))


def copied(walk: Walk, zk: Group, bucket: str = COPIES) -> None:
    """Wait until the second bucket has all that was written."""
    with ensemble.client(zk.leader().address) as session:
        last = session.set("/configs", b"").mzxid
    cluster_id, s3 = read_cluster_record(zk)["cluster_id"], walk.region.client("s3", THERE, OTHER_ADMIN_KEY)

    def has_all() -> bool:
        pages = s3.get_paginator("list_objects_v2").paginate(Bucket=bucket, Prefix=f"streams/orders/{cluster_id}/")
        keys = ((one["Key"], 0.0) for page in pages for one in page.get("Contents", ()))
        return any(segment.last_zxid >= last for segment in segments.parse_segment_keys(keys, "streams/orders/", cluster_id))

    zk.wait_until(has_all, f"{bucket} has all writes", PATIENCE)


def halted(walk: Walk, name: str, place: str = PLACE) -> None:
    (machine,) = walk.region.wait_until(lambda: walk.zk(name).living, "an instance is launched", PATIENCE)
    print(wait_for_log_line(machine, f"{NO_RECORD}, but there is .* `zkboot restore --from {place}", walk.region, PATIENCE))


def timer_fires(zk: Group) -> None:
    """Do now what the backup timer does within 20 minutes."""
    done = zk.living[0].run("systemctl", "start", "zkboot-backup.service", timeout=PATIENCE)
    assert done.returncode == 0, done.stdout


def expect_alarm_moved(zk: Group, fires: bool) -> None:
    """Wait until the figures that arrive in CloudWatch from now on make the alarm fire, or let it rest."""
    alarm, logs, since = load_alarms()["moved"], zk.region.client("logs", zk.plan.aws_region), int(1000 * time.time())

    def as_expected() -> bool:
        events = logs.filter_log_events(logGroupName="/zkboot/orders", startTime=since)["events"]
        figures = [json.loads(event["message"]) for event in events if f'"{alarm.metric}"' in event["message"]]
        return bool(figures) and alarm.fires("orders", [figures[-1:]] * alarm.minutes) == fires

    zk.wait_until(as_expected, f"the alarm moved {'fires' if fires else 'rests'}", PATIENCE)
    assert zk.region.client("cloudwatch", zk.plan.aws_region).describe_alarms(AlarmNames=["zkboot-orders-moved"])["MetricAlarms"]


def delete_bucket_and_instances(zk: Group) -> None:
    (machine,) = zk.living
    machine.power_cut()
    zk.scale(0)
    zk.region.terminate(machine)
    zk.wait_until(lambda: not zk.living, "the instances are terminated", PATIENCE)
    break_in.delete_bucket(zk.region, zk.plan.bucket)


# The page's sections


def prepare_a_copy(walk: Walk) -> None:
    walk.copies.apply(writers={"orders": [role(HOME)]}, readers={"orders": [ONCALL]})
    assert "without a NAT gateway" in walk.stack(HOME, **walk.copies.for_stacks()).apply(), "the example has none"
    walk.zk(HOME).wait_serving(1, PATIENCE)


def check_the_copy(walk: Walk) -> None:
    zk = walk.zk(HOME)
    walk.ids[HOME] = read_cluster_record(zk)["cluster_id"]
    apply_the_later_stacks(walk)
    with ensemble.client(zk.leader().address) as session:
        session.ensure_path("/configs/app")
        session.ensure_path("/kafka", acl=[make_acl("x509", "CN=kafka,O=orders", all=True)])
    walk.turn_to(HOME)
    timer_fires(zk)
    assert " hot " in walk.type("zkboot backups --copies --cluster orders")
    write(zk, "/configs/after-the-backup")
    copied(walk, zk)


def a_copy_for_staging(walk: Walk) -> None:
    launch(walk, "staging")
    staging = walk.zk("staging")
    staging.wait_serving(1, PATIENCE)
    own = read_cluster_record(staging)["cluster_id"]
    walk.turn_to("staging")
    told = walk.type(f"zkboot restore --from {walk.production} --replace-live --cluster staging --confirm staging")
    assert "may hold secrets and addresses of orders" in told and "cannot read or change the znode '/kafka'" in told
    assert names(staging) == {"app", "after-the-backup"} and read_cluster_record(staging)["cluster_id"] == own
    staging.scale(0)


def the_region_is_lost(walk: Walk) -> None:
    walk.zk(HOME).living[0].power_cut()
    walk.copies.apply(writers={"orders": [role(HOME), role(THERE)]})
    launch(walk, THERE)
    halted(walk, THERE)


def restore_in_the_other_region(walk: Walk) -> None:
    walk.turn_to(THERE)
    told = walk.type(f"zkboot restore --from {PLACE} --clients-stay-here --cluster orders --region {THERE} --confirm orders")
    new = walk.zk(THERE)
    new.wait_serving(1, PATIENCE)
    walk.ids[THERE] = read_cluster_record(new)["cluster_id"]
    assert names(new) == {"app", "after-the-backup"} and walk.ids[THERE] != walk.ids[HOME] and "nothing was lost" not in told
    write(new, "/configs/only-new")
    copied(walk, new)


def the_old_region_returns(walk: Walk) -> None:
    old = walk.zk(HOME)
    old.living[0].power_on()
    old.wait_serving(1, PATIENCE)
    write(old, "/configs/only-old")
    copied(walk, old)


def the_old_ensemble_learns_it(walk: Walk) -> None:
    old = walk.zk(HOME)
    timer_fires(old)
    expect_alarm_moved(old, True)
    walk.turn_to(HOME)
    logged = walk.type("zkboot logs --unit zkboot-backup --cluster orders")
    history = re.findall(rf"`(zkboot history / --below --since 0x\w+ --from {PLACE} --of {walk.ids[HOME]}.*?)`", logged)[-1]
    assert set(re.findall(r"/configs/\S+", walk.type(history))) == {"/configs/only-old"}
    assert f"`zkboot restore --clients-stay-here --of {walk.ids[THERE]}" in logged


def after_a_rehearsal(walk: Walk) -> None:
    mark = f"backups/orders/{walk.ids[HOME]}.moved.json"
    walk.region.client("s3", THERE, OTHER_ADMIN_KEY).delete_object(Bucket=COPIES, Key=mark)
    timer_fires(walk.zk(HOME))
    expect_alarm_moved(walk.zk(HOME), False)


def move_back(walk: Walk) -> None:
    restore = f"zkboot restore --from {PLACE} --of {walk.ids[THERE]} --replace-live --cluster orders --confirm orders"
    assert "Add --rehearsal" in walk.type(restore, code=2)
    walk.type(f"{restore} --clients-stay-here")  # the source still runs
    assert names(walk.zk(HOME)) == {"app", "after-the-backup", "only-new"}
    timer_fires(walk.zk(THERE))
    expect_alarm_moved(walk.zk(THERE), True)
    walk.zk(THERE).scale(0)


def a_planned_move(walk: Walk) -> None:
    old = walk.zk(HOME)
    with ensemble.client(old.leader().address) as session:
        session.create("/queue/n-", sequence=True, makepath=True)
    old.scale(0)
    walk.copies.apply(writers={"orders": [role(HOME), role(THIRD)]})
    old.wait_until(lambda: not old.living and not any(one.on for one in old.machines.values()), "all have gone", PATIENCE)
    launch(walk, THIRD)
    halted(walk, THIRD)


def restore_after_the_move(walk: Walk) -> None:
    walk.turn_to(THIRD)
    restore = f"zkboot restore --from {PLACE} --cluster orders --region {THIRD} --confirm orders"
    assert "; nothing was lost" in walk.type(f"{restore} --planned-move"), "the other cluster in the copy is marked"
    new = walk.zk(THIRD)
    new.wait_serving(1, PATIENCE)
    walk.ids[THIRD] = read_cluster_record(new)["cluster_id"]
    with ensemble.client(new.leader().address) as session:
        assert session.create("/queue/n-", sequence=True) == "/queue/n-0000000001"


def a_break_in(walk: Walk) -> None:
    walk.began = break_in.start_break_in_under_writes(walk.zk(THIRD))
    delete_bucket_and_instances(walk.zk(THIRD))
    break_in.corrupt_copies(walk.region, role(THIRD), COPIES, "orders")


def find_the_last_whole_copy(walk: Walk) -> None:
    assert walk.began is not None
    walk.copies.apply(writers={}, readers={"orders": [ONCALL, role(CLEAN)]})
    walk.allow(json.dumps({"Version": "2012-10-17", "Statement": vault.read_statements(COPIES, "orders")}))
    then, cluster = f"--from {PLACE} --as-of {format_time(walk.began.second)}", f"--of {walk.ids[THIRD]}"
    assert f"`{cluster}`" in walk.type(f"zkboot verify {then}", code=1), "the copy has the backups of three clusters"
    walk.type(f"zkboot verify --from {PLACE} {cluster}", code=1)
    assert "verified" in walk.type(f"zkboot verify {then} {cluster}")
    assert "created" in walk.type(f"zkboot history /configs/app {then} {cluster}")


def a_clean_account(walk: Walk) -> None:
    launch(walk, CLEAN)
    walk.zk(CLEAN).wait_serving(1, PATIENCE)


def replace_its_data(walk: Walk) -> None:
    assert walk.began is not None
    walk.turn_to(CLEAN)
    then = f"--from {PLACE} --as-of {format_time(walk.began.second)} --of {walk.ids[THIRD]}"
    walk.type(f"zkboot restore {then} --replace-live --clients-stay-here --cluster orders --confirm orders", aws_region=CLEAN)
    lost = walk.began.lost_seconds(walk.zk(CLEAN))
    print(f"the writes of {lost:.2f} s before the break-in are lost, with a load of {os.getloadavg()[0]:.1f}")
    assert 0 < lost <= break_in.MAX_LOSS_SECONDS and names(walk.zk(CLEAN)) == {"app", "after-the-backup", "only-new"}


def a_mistake(walk: Walk) -> None:
    zk = walk.zk(CLEAN)
    walk.ids[CLEAN] = read_cluster_record(zk)["cluster_id"]
    write(zk, "/configs/before-the-mistake")
    copied(walk, zk, f"new-{COPIES}")
    delete_bucket_and_instances(zk)


def apply_the_stack_again(walk: Walk) -> None:
    zk, place = walk.zk(CLEAN), PLACE.replace(COPIES, f"new-{COPIES}")
    # The provider fails when it reads the rules of a bucket that is gone: "Missing Resource Identity After Read".
    walk.stacks[CLEAN].forget("module.zookeeper.aws_s3_bucket_lifecycle_configuration.this")
    walk.stack(CLEAN, desired_capacity=1).apply()
    halted(walk, CLEAN, place)
    walk.type(f"zkboot restore --from {place} --cluster orders --region {CLEAN} --confirm orders")
    zk.wait_serving(1, PATIENCE)
    assert "before-the-mistake" in names(zk) and read_cluster_record(zk)["cluster_id"] == walk.ids[CLEAN]
    zk.scale(0)


STEPS = (
    *(prepare_a_copy, check_the_copy, a_copy_for_staging),
    *(the_region_is_lost, restore_in_the_other_region),
    *(the_old_region_returns, the_old_ensemble_learns_it, after_a_rehearsal, move_back),
    *(a_planned_move, restore_after_the_move),
    *(a_break_in, find_the_last_whole_copy, a_clean_account, replace_its_data),
    *(a_mistake, apply_the_stack_again),
)


def play(walk: Walk, name: str) -> None:
    """Play a step. With KEEP=1, play it again from the changed file until it passes, or the function whose name is typed."""
    step = globals()[name]
    while True:
        print(f"\n== {time.strftime('%H:%M:%S')} {name}", flush=True)
        try:
            return step(walk)
        except Exception:
            if os.environ.get("KEEP") != "1":
                raise
            traceback.print_exc(file=sys.stdout)
        typed = input("The lab is kept. Enter plays this step again; or type the name of a function to play in its place: ")
        importlib.reload(sys.modules[__name__])
        step = globals()[typed.strip() or name]


@pytest.mark.long
def test_each_step_of_the_page(full_region: FullRegion, tmp_path: Path) -> None:
    try:
        walk = Walk(full_region, tmp_path)
    except NotPossibleHere as error:
        pytest.skip(f"SKIPPED, NOT PROVED: {error}")
    for step in STEPS:
        play(walk, step.__name__)
