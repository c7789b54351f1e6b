"""Gives all members their root volumes back from snapshots, so that their cluster has two pasts."""

import re
import shutil
import subprocess
from collections import Counter
from collections.abc import Callable

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.laptop import run_zkboot_cli
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS

ROOT_VOLUME = ("vol", "var", "etc/zookeeper")  # the data, zkboot's state and ZooKeeper's configuration


def _write(zk: Group, name: str, count: int) -> None:
    with ensemble.client(zk.leader().address, 30) as client:
        for _ in range(count):
            client.create(f"/orders/{name}-", sequence=True, makepath=True)


def count_writes(zk: Group) -> dict[str, int]:
    with ensemble.client(zk.leader().address, 30) as client:
        return Counter(name.partition("-")[0] for name in client.get_children("/orders"))


def wait_until_streamed(zk: Group) -> None:
    with ensemble.client(zk.leader().address, 30) as client:
        path = client.create("/streamed-", sequence=True)
    zk.region.wait_until(lambda: run_zkboot_cli("history", path).code == 0, "the stream has the writes", LONG_TIMEOUT_SECONDS)


def list_uploads(zk: Group) -> set[str]:
    """Return the keys of the backups, and of the segments and log tails that have transactions."""
    listed = zk.region.client("s3").get_paginator("list_objects_v2").paginate(Bucket=zk.plan.bucket).search("Contents[].Key")
    return {key for key in listed if ".gz" in key and not re.search(r"/(\w{16})-\1-", key)}


def fork(zk: Group, elections: int, while_off: Callable[[], None] = lambda: None) -> set[str]:
    """Write 20 znodes that only the stream keeps, and 60 that only the members have. Return the uploads of the first past."""
    machines = zk.living
    for machine in machines:
        machine.freeze_zkboot()
        machine.freeze_server()
        for folder in (machine.root / name for name in ROOT_VOLUME):
            subprocess.run(["cp", "-a", "--sparse=always", folder, f"{folder}.snapshot"], check=True)
        machine.thaw_server()
        machine.thaw_zkboot()
    for _ in range(elections):
        zk.leader().reboot()
        zk.wait_serving(len(machines), LONG_TIMEOUT_SECONDS)
        wait_until_streamed(zk)
    _write(zk, "bucket", 20)
    wait_until_streamed(zk)
    for machine in machines:
        machine.power_cut()
    while_off()
    uploads = list_uploads(zk)
    for machine in machines:
        for folder in (machine.root / name for name in ROOT_VOLUME):
            shutil.rmtree(folder)
            shutil.move(f"{folder}.snapshot", folder)
        machine.power_on()
    zk.wait_serving(len(machines), LONG_TIMEOUT_SECONDS)
    _write(zk, "members", 60)
    return uploads
