"""The processes that run a full lab on this machine. A region's folder is named 10.77-PID, after its process."""

from pathlib import Path

from tests.lab import processes
from tests.lab.region import LAB_DIR

PROGRAM = "tests.lab.full"


def running_labs() -> dict[int, Path]:
    """Return the running processes of `make lab` with their folders. Tests in another terminal are not included."""
    folders = {owner_pid(file.parent): file.parent for file in LAB_DIR.glob("10.77-*/region.json")}
    return {pid: folder for pid, folder in folders.items() if processes.is_alive(pid) and PROGRAM in processes.command_line(pid)}


def owner_pid(folder: Path) -> int:
    return int(folder.name.partition("-")[2])


def is_orphaned(folder: Path) -> bool:
    return not processes.is_alive(owner_pid(folder))
