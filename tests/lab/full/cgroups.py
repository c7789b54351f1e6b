"""A cgroup (version 2) for each instance, below the lab's own cgroup.

If cgroups of version 1 are mounted too, systemd-nspawn makes the same folders there. They are removed together with the others.
"""

import os
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from tests.lab.errors import NotPossibleHere

NAME = "zkboot-lab"


def lab_cgroup() -> Path:
    """Return the lab's own cgroup. Raises NotPossibleHere if version 2 is not mounted."""
    for kind, mount_point in _mounted_hierarchies():
        if kind == "cgroup2":
            return mount_point / NAME
    raise NotPossibleHere("no cgroup file system of version 2 is mounted (mount -t cgroup2)")


def find_in_all_hierarchies(pattern: str) -> Iterator[Path]:
    """Yield the lab's folders that match this name, in every cgroup hierarchy."""
    for _, mount_point in _mounted_hierarchies():
        yield from (mount_point / NAME).glob(pattern)


def cgroup_pids(top: Path, unit: str = "") -> Iterator[int]:
    """Yield the processes of a cgroup, or only the processes of `unit` below it. Folders may appear and disappear meanwhile."""
    for path, _, _ in os.walk(top):
        if unit in ("", os.path.basename(path)):
            with suppress(OSError):
                yield from map(int, (Path(path) / "cgroup.procs").read_text().split())


def remove(name: str, patience: float = 5.0) -> None:
    """Remove a cgroup with all cgroups below it, as soon as its processes have ended. After `patience` seconds it stays."""
    deadline = time.monotonic() + patience
    while folders := list(find_in_all_hierarchies(name)):
        for folder in folders:
            for path, _, _ in os.walk(folder, topdown=False):
                with suppress(OSError):
                    os.rmdir(path)
        if time.monotonic() > deadline:
            return
        time.sleep(0.02)


def remove_lab_cgroup() -> None:
    """Remove the lab's own cgroup, unless another lab uses it."""
    for _, mount_point in _mounted_hierarchies():
        with suppress(OSError):
            os.rmdir(mount_point / NAME)


def _mounted_hierarchies() -> Iterator[tuple[str, Path]]:
    for line in Path("/proc/self/mountinfo").read_text().splitlines():
        fields, _, kind = line.partition(" - ")
        if kind.startswith("cgroup"):
            yield kind.split()[0], Path(fields.split()[4])
