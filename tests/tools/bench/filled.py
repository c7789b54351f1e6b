"""A group whose data directories hold a given amount of data, and its bucket.

The data directory has one snapshot and the logs after it. The data is text with a vocabulary, and gzip reduces it to about a
third.
"""

import random
import subprocess
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from kazoo.exceptions import KazooException

from tests.lab import ensemble
from tests.lab.backups import backup_key_prefix
from tests.lab.errors import LabError
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.region import BUCKET

MIB = 1 << 20
SIZES = (("10 MiB", 10), ("1 GiB", 1024))
ZNODES = 400  # of 64 KiB each: a tree of 25 MiB, written again and again
ZNODE = 64 << 10
SETTINGS = {"zookeeper": {"heap": "512m", "snap_count": 1_000_000, "sync_limit": 20}, "backup": {"interval": 0}}


def fill(machine: Machine, size: int) -> None:
    """Write until the logs of this node hold so many bytes."""
    words = [f"{number:08x}" for number in random.Random(7).sample(range(1 << 32), 3000)]
    with ensemble.client(machine.address, 30) as client:
        client.ensure_path("/fill")
        for number in range(ZNODES):
            with suppress(KazooException):
                client.create(f"/fill/{number}")
        number, written = 0, 0
        while written < size - 2 * MIB:
            batch = [client.set_async(f"/fill/{(number + at) % ZNODES}", text(words, number + at)) for at in range(16)]
            for answer in batch:
                with suppress(KazooException):  # the servers of a busy machine may have an election
                    answer.get(60)
            number, written = number + 16, held_by(machine)


def held_by(machine: Machine) -> int:
    """Return the used bytes on disk. The unused rest of a preallocated log is a hole and does not count."""
    return sum((data_of(machine).parent / file).stat().st_blocks * 512 for file in files_of(machine))


def text(words: list[str], seed: int) -> bytes:
    chosen = random.Random(seed).choices(words, k=ZNODE // 9)
    return " ".join(chosen).encode()


def data_of(machine: Machine) -> Path:
    return machine.root / "vol/data/version-2"


def files_of(machine: Machine) -> list[str]:
    """Return the files that belong into a copy: the newest snapshot, and the logs."""
    names = sorted(path.name for path in data_of(machine).iterdir() if path.name.startswith(("log.", "snapshot.")))
    return [f"version-2/{name}" for name in names]


def timed(*command: str) -> float:
    with tempfile.TemporaryDirectory() as target:
        began = time.monotonic()
        done = subprocess.run([word.format(target=target) for word in command], check=False, capture_output=True)
        if done.returncode not in (0, 1):  # 1 is tar's "file changed as we read it"
            raise LabError(f"{' '.join(command)} ended with {done.returncode}: {done.stderr.decode()}")
        return time.monotonic() - began


def forget(zk: Group) -> None:
    """Delete all backups, because a new one is made only if data was written since the newest.

    Their versions are deleted too, to free memory.
    """
    s3 = zk.region.client("s3")
    for page in s3.get_paginator("list_object_versions").paginate(Bucket=BUCKET, Prefix=backup_key_prefix(zk)):
        for version in (*page.get("Versions", ()), *page.get("DeleteMarkers", ())):
            s3.delete_object(Bucket=BUCKET, Key=version["Key"], VersionId=version["VersionId"])
