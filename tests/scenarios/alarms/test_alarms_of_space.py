"""The alarms of a disk and a heap that fill, and what follows if nobody acts."""

import shutil
import subprocess
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from tests.lab import ensemble
from tests.lab.alarm_watcher import power_off_and_limit_volume
from tests.lab.group import Group
from tests.lab.machines import VOLUME_MARKER
from tests.lab.scenario_helpers import LONG_TIMEOUT_SECONDS
from tests.scenarios.alarms.story import AlarmStory

pytestmark = pytest.mark.long

DISK_MIB = 400


@pytest.fixture
def disks(tmp_path: Path) -> Iterator[dict[str, Path]]:
    """A file system for each disk of one member."""
    paths = {name: tmp_path / name for name in ("root", "data", "log")}
    with ExitStack() as mounts:
        for path in paths.values():
            path.mkdir()
            if subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_MIB}m", "zkboot-lab", path], check=False).returncode:
                pytest.skip("SKIPPED, NOT PROVED: a volume of its own size needs root and mount(8)")
            mounts.callback(subprocess.run, ["umount", "--lazy", path], check=True)
            (path / VOLUME_MARKER).touch()
        yield paths


def fill(disk: Path, percent: int) -> None:
    usage = shutil.disk_usage(disk)
    with open(disk / "filler", "ab", buffering=0) as filler, suppress(OSError):
        for _ in range((usage.total * percent // 100 - usage.used) >> 12):
            filler.write(bytes(1 << 12))


def enlarge(disk: Path) -> None:
    subprocess.run(["mount", "-o", f"remount,size={2 * DISK_MIB}m", disk], check=True)


def write_until_it_fails(zk: Group, count: int) -> None:
    with suppress(KazooException, KazooTimeoutError), ensemble.client(zk.living[0].address, 10) as client:
        for _ in range(count):
            client.create_async("/jobs/", bytes(100_000), sequence=True, makepath=True).get(timeout=10)


@contextmanager
def run_away(zk: Group) -> Iterator[None]:
    """Let a client write whenever the server serves. A server that has run out of memory may come back for a while."""
    stopped = threading.Event()

    def write() -> None:
        while not stopped.wait(0.1):
            write_until_it_fails(zk, 100)

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    try:
        yield
    finally:
        stopped.set()
        writer.join()


def test_each_disk_of_a_member_with_a_data_volume_and_a_log_volume_fills(disks: dict[str, Path], story: AlarmStory) -> None:
    root, data, log = disks.values()
    node = {
        "state_dir": root / "zkboot",
        "volume": data,
        "data_dir": data / "data",
        "log_volume": log,
        "data_log_dir": log / "log",
    }
    member = story.launch(1, {"node": {key: str(path) for key, path in node.items()}}).leader()
    story.wait_until_silent("disk-filling")
    for disk in disks.values():
        fill(disk, 85)
        with story.alarm("disk-filling") as reader:
            reader.run_the_mails_command(f"a disk is filling: {member.instance_id} at 8")
            reader.follow("operations.md#enlarge-a-disk-at-once")
            enlarge(disk)


def test_the_only_disk_is_full(disks: dict[str, Path], story: AlarmStory) -> None:
    root = disks["root"]
    node = {"state_dir": str(root / "zkboot"), "conf_dir": str(root / "conf"), "data_dir": str(root / "data"), "volume": ""}
    zk = story.launch(1, {"node": node})
    story.wait_until_silent("disk-filling")
    fill(root, 101)
    write_until_it_fails(zk, 100)
    with story.alarm("no-quorum", for_missing_data=True) as quorum_reader, story.alarm("disk-filling") as reader:
        quorum_reader.look("zkboot status", "a disk is filling")
        quorum_reader.follow("#disk-filling")
        reader.follow("operations.md#enlarge-a-disk-at-once")
        enlarge(root)


def test_the_data_volumes_of_all_members_are_full(story: AlarmStory) -> None:
    zk = story.launch(3)
    for member in zk.living:
        power_off_and_limit_volume(member, f"{DISK_MIB}m")
    for member in zk.living:
        member.power_on()
    zk.wait_serving(3, LONG_TIMEOUT_SECONDS)
    story.wait_until_silent("no-quorum")
    for member in zk.living:
        member.fill_disk()
    write_until_it_fails(zk, 100)
    with story.alarm("no-quorum", for_missing_data=True) as reader:
        reader.run_the_mails_command("not while the disks are full", "next step: enlarge the full disks", "down: ")
        reader.look("zkboot status", "a disk is filling", promised=tuple(f"{name} at 100 %" for name in zk.machines))
        for member in zk.living:
            enlarge(member.root / "vol")


def test_a_client_fills_the_heap_with_znodes(story: AlarmStory) -> None:
    zk = story.launch(1, {"zookeeper": {"heap": "64m"}})
    with ensemble.client(zk.leader().address, 30) as client:
        client.create("/jobs")
        for _ in range(42):
            for answer in [client.create_async("/jobs/", bytes(10_000), sequence=True) for _ in range(100)]:
                answer.get(timeout=60)
    with story.alarm("heap-filling") as reader:
        reader.run_the_mails_command("/jobs")
        reader.follow("full-heap.md")
        reader.type("zkboot delete /jobs")


def test_a_client_leaks_watches(story: AlarmStory) -> None:
    zk = story.launch(1, {"zookeeper": {"heap": "48m"}})
    with ensemble.client(zk.leader().address, 30) as client:
        for first in range(0, 110_000, 1000):
            for answer in [client.exists_async(f"/absent-{number}", print) for number in range(first, first + 1000)]:
                answer.get(timeout=60)
        with story.alarm("heap-filling") as reader:
            reader.run_the_mails_command()
            reader.follow("full-heap.md")
            reader.follow("#watches-fill-the-heap")
            client.stop()


def test_the_heap_is_full(story: AlarmStory) -> None:
    zk = story.launch(1, {"zookeeper": {"heap": "48m"}})
    with ExitStack() as client:
        client.enter_context(run_away(zk))
        with story.alarm("no-quorum") as reader:
            reader.look("zkboot status", "the server ran out of memory")
            reader.follow("full-heap.md")
            reader.look("zkboot top", promised=("/jobs",))
            client.close()
            reader.type("zkboot heap max")
            reader.type("zkboot status --wait")
