"""Reads and sets facts about a process in /proc (proc(5))."""

import os
import stat
from contextlib import suppress


def read_total_io_bytes(pid: int) -> int:
    """Return the bytes that a process has read and written, on files and connections; 0 if the number cannot be read.

    For a process of another user, the caller needs CAP_SYS_PTRACE.
    """
    with suppress(OSError), open(f"/proc/{pid}/io", encoding="ascii") as file:
        return sum(int(line.split()[1]) for line in file if line.startswith(("rchar", "wchar")))
    return 0


def list_files_open_for_writing(pid: int) -> list[str]:
    """Return the paths that a process has open for writing, as far as they can be read. A deleted file's ends in ` (deleted)`.

    For a process of another user, the caller needs CAP_SYS_PTRACE.
    """
    paths = []
    with suppress(OSError):
        for descriptor in os.listdir(f"/proc/{pid}/fd"):
            link = f"/proc/{pid}/fd/{descriptor}"
            with suppress(FileNotFoundError):  # the process has just closed the file
                path = os.readlink(link)
                if path.startswith("/") and os.lstat(link).st_mode & stat.S_IWUSR and os.readlink(link) == path:
                    paths.append(path)
    return paths


def read_start_ticks(pid: int) -> int | None:
    """Return when a process started, in clock ticks since boot; None if there is no such process, or if it has ended."""
    try:
        with open(f"/proc/{pid}/stat", encoding="utf-8", errors="replace") as file:
            fields = file.read().rpartition(")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return None
    return None if fields[0] in "ZX" else int(fields[19])


def read_own_memory_bytes() -> int:
    """Return the resident memory of this process, without the pages of files, which the kernel can drop. Raises OSError."""
    with open("/proc/self/statm", "rb", buffering=0) as file:
        _, resident_pages, file_pages, *_ = map(int, file.read(256).split())
    return (resident_pages - file_pages) * os.sysconf("SC_PAGE_SIZE")


def read_resident_bytes(pid: int) -> int:
    """Return the resident memory of a process that the kernel cannot drop; 0 if the number cannot be read.

    Shared memory counts, because ZGC keeps the heap there.
    """
    with suppress(OSError), open(f"/proc/{pid}/status", encoding="utf-8", errors="replace") as file:
        return sum(int(line.split()[1]) * 1024 for line in file if line.startswith(("RssAnon:", "RssShmem:")))
    return 0


def offer_to_oom_killer(pid: int) -> None:
    """Make a process and its later children the kernel's first choice when the memory runs out, if the kernel allows that."""
    with suppress(OSError), open(f"/proc/{pid}/oom_score_adj", "w", encoding="ascii") as file:
        file.write("1000")
