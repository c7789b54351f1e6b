"""A memory limit of the kernel around this process and its later children, as an instance's memory is (cgroups(7))."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.lab.errors import NotPossibleHere

MOUNT_POINT = Path("/sys/fs/cgroup")


class MemoryCgroup(NamedTuple):
    folder: Path
    limit_bytes: int

    def read_available_bytes(self) -> int:
        """Return what the kernel would call MemAvailable on a machine with this much memory."""
        counters = self._read_counters("memory.stat")
        usage = self._choose_file("memory.current", "memory.usage_in_bytes").read_text()
        return self.limit_bytes - int(usage) + counters["active_file"] + counters["inactive_file"]

    def count_oom_kills(self) -> int:
        return self._read_counters("memory.events", "memory.oom_control")["oom_kill"]

    def _read_counters(self, *names: str) -> dict[str, int]:
        return {name: int(value) for name, value in map(str.split, self._choose_file(*names).read_text().splitlines())}

    def _choose_file(self, *names: str) -> Path:
        """Return the file with one of these names, which differ between the two versions of cgroups."""
        return next(path for name in names if (path := self.folder / name).exists())


@contextmanager
def limit_memory(limit_bytes: int) -> Iterator[MemoryCgroup]:
    """Run the block in a new cgroup. The block must end the processes that it starts. Raises NotPossibleHere."""
    path_by_controller = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in path_by_controller:
        own = parent = MOUNT_POINT / f"memory{path_by_controller['memory']}"
        limit_file = "memory.limit_in_bytes"
    else:  # in version 2, a cgroup with processes cannot limit its children
        own = MOUNT_POINT / path_by_controller[""].lstrip("/")
        parent = own if own == MOUNT_POINT else own.parent
        limit_file = "memory.max"
    folder = parent / f"zkboot-memory-{os.getpid()}"
    try:
        folder.mkdir()
    except OSError as error:
        raise NotPossibleHere(f"no memory cgroup can be made: {error}") from error
    try:
        (folder / limit_file).write_text(str(limit_bytes))
        (folder / "cgroup.procs").write_text(str(os.getpid()))
        yield MemoryCgroup(folder, limit_bytes)
    finally:
        (own / "cgroup.procs").write_text(str(os.getpid()))
        folder.rmdir()
