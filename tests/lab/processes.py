"""Processes in /proc.

A machine's processes are the descendants of its init, and all processes with its mark in their environment.
"""

import ctypes
import os
import signal
import time
from collections.abc import Iterable
from pathlib import Path

MACHINE_VARIABLE = "ZKBOOT_LAB_MACHINE"  # its value is the machine's root folder
SIGNAL_TIMEOUT_SECONDS = 60.0  # seconds until a process that survives KILL is an error (the process hangs in the kernel)


def is_alive(pid: int) -> bool:
    """Return whether the process exists and is not a zombie."""
    return state_and_parent(pid)[0] not in ("Z", "X", "")


def state_and_parent(pid: int | str) -> tuple[str, int]:
    """Return the state letter and the parent of a process, or of a thread `PID/task/TID` (proc(5)).

    Returns ("", 0) if it does not exist.
    """
    try:
        with open(f"/proc/{pid}/stat", encoding="utf-8", errors="replace") as file:
            state, parent = file.read().rpartition(")")[2].split()[:2]
    except (FileNotFoundError, ProcessLookupError):
        return "", 0
    return state, int(parent)


def command_line(pid: int) -> list[str]:
    """Return the arguments of a process, with the program first, or [""] if the process has ended."""
    try:
        with open(f"/proc/{pid}/cmdline", encoding="utf-8", errors="replace") as file:
            return file.read().rstrip("\0").split("\0")
    except (FileNotFoundError, ProcessLookupError):
        return [""]


def environment_variable(pid: int, name: str) -> str:
    """Return a variable of the environment with which a process was started.

    Returns "" if the process has no such variable, has ended, or belongs to another user.
    """
    try:
        with open(f"/proc/{pid}/environ", encoding="utf-8", errors="replace") as file:
            entries = file.read().split("\0")
    except (FileNotFoundError, ProcessLookupError, PermissionError):
        return ""
    return next((entry.partition("=")[2] for entry in entries if entry.startswith(name + "=")), "")


def write_machine_variable(root: str, room: int) -> None:
    """Write a machine's mark into this process's environment in /proc, over `room` blanks.

    Without this, a fork shows its parent's environment there.
    """
    begin, end = map(int, Path("/proc/self/stat").read_text().rpartition(")")[2].split()[47:49])
    at = ctypes.string_at(begin, end - begin).index(f"{MACHINE_VARIABLE}={' ' * room}\0".encode())
    value = root.encode()
    assert len(value) <= room, f"{root}: longer than {room} bytes"
    ctypes.memmove(begin + at + len(MACHINE_VARIABLE) + 1, value.ljust(room, b"\0"), room)


def machine_pids(init: int, root: str) -> set[int]:
    """Return every living process of a machine except its init."""
    parents = {pid: state_and_parent(pid) for pid in all_pids()}
    pids = {pid for pid in parents if environment_variable(pid, MACHINE_VARIABLE) == root}
    newest = pids | {init}
    while newest:
        newest = {pid for pid, (_, parent) in parents.items() if parent in newest} - pids - {init}
        pids |= newest
    return {pid for pid in pids - {init, os.getpid()} if parents[pid][0] not in ("Z", "X", "")}


def send_signal(pids: Iterable[int], number: int) -> None:
    for pid in pids:
        try:
            os.kill(pid, number)
        except ProcessLookupError:
            continue


def freeze(pids: Iterable[int]) -> None:
    """Send STOP to the processes, and return when none of their threads runs any more."""
    frozen = list(pids)
    send_signal(frozen, signal.SIGSTOP)
    deadline = time.monotonic() + SIGNAL_TIMEOUT_SECONDS
    while left := unfrozen_pids(frozen):
        if time.monotonic() > deadline:
            raise TimeoutError(f"processes {left} do not stop")
        time.sleep(0.005)


def unfrozen_pids(pids: Iterable[int]) -> list[int]:
    """Return the processes with a thread that runs or could run."""
    return [pid for pid in pids if any(state not in "TtZX" for state in _thread_states(pid))]


def _thread_states(pid: int) -> list[str]:
    try:
        return [state_and_parent(f"{pid}/task/{thread}")[0] for thread in os.listdir(f"/proc/{pid}/task")]
    except (FileNotFoundError, ProcessLookupError):
        return []


def cut_power(init: int, root: str) -> None:
    """Cut a machine's power.

    Stop its init first, so that the init does not react; then kill all other processes, and the init last.
    """
    send_signal([init], signal.SIGSTOP)
    kill_all(init, root)
    send_signal([init], signal.SIGKILL)


def kill_all(init: int, root: str) -> None:
    deadline = time.monotonic() + SIGNAL_TIMEOUT_SECONDS
    while left := machine_pids(init, root):
        send_signal(left, signal.SIGKILL)
        if time.monotonic() > deadline:
            raise TimeoutError(f"processes {sorted(left)} of {root} survive KILL")
        time.sleep(0.005)


def all_pids() -> list[int]:
    return [int(name) for name in os.listdir("/proc") if name.isdigit()]


def mtime_or_zero(file: Path) -> float:
    """Return when a file was last changed, or 0 if there is none."""
    try:
        return file.stat().st_mtime
    except FileNotFoundError:
        return 0.0


def read_pid_file(file: Path) -> int:
    """Return the process id at the start of a pid file, or 0 if the file is missing or incomplete."""
    try:
        return int(file.read_text().split()[0])
    except (FileNotFoundError, IndexError, ValueError):
        return 0
