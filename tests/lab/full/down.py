"""The cleanup of a lab, however the lab ended. It removes the lab's own processes, cgroups and folders, and nothing else.

Only the hypervisors hold mounts, namespaces and loop devices, so these end with the hypervisors. What no longer has an owner is
found by the lab's marks: the environment of processes, and the names of folders and cgroups.
"""

import os
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from tests.lab import processes
from tests.lab.full import cgroups
from tests.lab.full.owners import is_orphaned, running_labs
from tests.lab.region import LAB_DIR, clean_up_dead_regions

EXIT_TIMEOUT_SECONDS = 90.0  # seconds for a running lab to end by itself, and for processes that were killed


def tear_down(log: Callable[[str], None]) -> bool:
    """End each running `make lab`, clean up, and return whether nothing is left."""
    for pid in running_labs():
        log(f"ending the lab of process {pid}")
        os.kill(pid, signal.SIGTERM)
        if not wait_for_exit(pid):
            log(f"process {pid} does not end by itself: killing it")
            os.kill(pid, signal.SIGKILL)
            wait_for_exit(pid)
    return remove_leftovers(log)


def remove_leftovers(log: Callable[[str], None]) -> bool:
    """Clean up after the labs that have ended, and return whether nothing of them is left. A running lab goes on."""
    clean_cgroups()
    clean_up_dead_regions()  # last, because a process that has not ended yet would write into the folders again
    left = sorted(str(folder) for folder in leftover_paths())
    log("nothing of the full lab is left" if not left else "still there: " + ", ".join(left))
    return not left


def wait_for_exit(pid: int) -> bool:
    deadline = time.monotonic() + EXIT_TIMEOUT_SECONDS
    while processes.is_alive(pid) and time.monotonic() < deadline:
        time.sleep(0.1)
    return not processes.is_alive(pid)


def clean_cgroups() -> None:
    """Remove the cgroups of regions that have ended. Their processes ended with their hypervisors."""
    for folder in orphaned_cgroups():
        processes.send_signal(cgroups.cgroup_pids(folder), signal.SIGKILL)
    for name in {folder.name for folder in orphaned_cgroups()}:
        cgroups.remove(name, EXIT_TIMEOUT_SECONDS)
    cgroups.remove_lab_cgroup()


def orphaned_cgroups() -> list[Path]:
    """Return the cgroups that no region owns. A region's cgroup has the name of its folder: 10.77-PID."""
    return [folder for folder in cgroups.find_in_all_hierarchies("10.77-*") if is_orphaned(folder)]


def leftover_paths() -> Iterator[Path]:
    yield from filter(is_orphaned, LAB_DIR.glob("10.77-*"))
    yield from orphaned_cgroups()
