"""Gray failures of a test's real server: one of its threads is stalled or slow, or its election port closes.

The thread is held as a debugger holds it (ptrace(2)), so the server needs no option. A fault ends with its block or server.
"""

import ctypes
import os
import socket
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager, suppress
from pathlib import Path

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.serialization import Create
from kazoo.security import OPEN_ACL_UNSAFE

from tests.lab import ensemble
from tests.lab.group import Group
from tests.lab.machines import Machine
from tests.lab.processes import state_and_parent
from tests.lab.scenario_helpers import between_cycles, kill_server_and_wait, wait_serving_after_restart
from tests.lab.stream import read_log_entries
from zkboot.zookeeper.file_formats import data_files

# The beginnings of the names of ZooKeeper's threads
LEADER_REQUEST_THREAD, FOLLOWER_REQUEST_THREAD = "ProcessThread", "FollowerRequest"
COMMIT_THREAD, FSYNC_THREAD = "CommitProcessor", "SyncThread"

SYSCALL, SEIZE, INTERRUPT, MARK_SYSCALLS = 24, 0x4206, 0x4207, 1  # of ptrace(2)
WAIT_ALL_THREADS = 0x40000000  # __WALL of waitpid(2)
PIDFD_OPEN, PIDFD_GETFD = 434, 438  # system calls
LIBC = ctypes.CDLL(None, use_errno=True)


@contextmanager
def stall_thread(pid: int, name: str, seconds: float | None = None) -> Iterator[None]:
    """Stall the server's thread of this name inside the block. Raises PermissionError.

    With `seconds`, the thread goes on, but each of its system calls takes that long.
    """
    held, over = Future[None](), threading.Event()
    holder = threading.Thread(target=_hold_thread, args=(_find_thread(pid, name), seconds, held, over), daemon=True)
    holder.start()
    try:
        held.result()
        yield
    finally:
        over.set()
        holder.join()


def _find_thread(pid: int, name: str) -> int:
    for task in Path(f"/proc/{pid}/task").iterdir():
        with suppress(OSError):  # it has ended
            if (task / "comm").read_text().startswith(name):
                return int(task.name)
    raise LookupError(f"process {pid} has no thread {name}")


def _hold_thread(thread: int, seconds: float | None, held: Future[None], over: threading.Event) -> None:
    """Stop the thread in a system call. The thread continues when the calling thread ends.

    A thread that is stopped in Java code would soon stop the whole JVM.
    """
    if LIBC.ptrace(SEIZE, thread, 0, MARK_SYSCALLS):
        held.set_exception(PermissionError(f"ptrace: {os.strerror(ctypes.get_errno())}"))
        return
    while state_and_parent(thread)[0] == "R":  # at work it may hold a lock, and all threads that need it would stand still too
        over.wait(0.001)
    LIBC.ptrace(INTERRUPT, thread, 0, 0)
    # The thread stops only when it next gets a core. If the caller woke it before that, it would be held while it works.
    os.waitid(os.P_PID, thread, os.WSTOPPED | os.WEXITED | os.WNOWAIT | WAIT_ALL_THREADS)
    held.set_result(None)
    while not over.wait(0.005):
        changed, status = os.waitpid(thread, WAIT_ALL_THREADS | os.WNOHANG)
        if not changed:
            continue
        if not os.WIFSTOPPED(status):
            return
        if not os.WSTOPSIG(status) & 0x80:  # the first stop, or a signal for the JVM
            LIBC.ptrace(SYSCALL, thread, 0, 0 if status >> 16 else os.WSTOPSIG(status))
        elif seconds is not None:
            over.wait(seconds / 2)  # it stops before and after each call
            LIBC.ptrace(SYSCALL, thread, 0, 0)


def create_container_as_go_does(client: KazooClient, path: str) -> None:
    """Create a container znode as go-zookeeper does: by a plain `create` with the flag of a container.

    The leader's digest of that write matches no server's tree.
    """
    answer = client.handler.async_result()
    client._call(Create(path, b"", OPEN_ACL_UNSAFE, 4), answer)
    answer.get(timeout=20)


@contextmanager
def churn_go_containers(address: str) -> Iterator[None]:
    """Create and delete containers throughout the block, so that the leader predicts wrong digests all the time."""
    over = threading.Event()

    def write(client: KazooClient, path: str) -> None:
        while not over.is_set():
            with suppress(KazooException, KazooTimeoutError):
                create_container_as_go_does(client, path)
                client.delete(path)

    with ensemble.client(address) as client:
        writers = [threading.Thread(target=write, args=(client, f"/container-{number}")) for number in range(2)]
        for writer in writers:
            writer.start()
        try:
            yield
        finally:
            over.set()
            for writer in writers:
                writer.join()


def falsify_log_entry(data: Path, truth: bytes) -> None:
    """Change the data of the log entry that contains `truth`, and give the entry a valid checksum. The server must be stopped."""
    true = next(entry.payload for entry in read_log_entries(data) if truth in entry.payload)
    false = true.replace(truth, truth.upper())
    for log in data.glob("version-2/log.*"):
        log.write_bytes(log.read_bytes().replace(data_files.encode_record(true), data_files.encode_record(false)))


@contextmanager
def close_election_port(pid: int, port: int = 3888) -> Iterator[None]:
    """Make the server stop listening on its election port. Its established connections stay open."""
    with stall_thread(pid, "ListenerHandler"):
        process = LIBC.syscall(PIDFD_OPEN, pid, 0)
        for number in os.listdir(f"/proc/{pid}/fd"):
            if (copy := LIBC.syscall(PIDFD_GETFD, process, int(number), 0)) < 0:
                continue
            try:
                candidate = socket.socket(fileno=copy)
            except OSError:  # a file
                os.close(copy)
                continue
            with candidate:
                if candidate.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN) and candidate.getsockname()[1] == port:
                    candidate.shutdown(socket.SHUT_RDWR)
        os.close(process)
        yield


def restart_with_wrong_tree(zk: Group, machine: Machine, truth: bytes) -> None:
    """Kill the machine's server, falsify the write of `truth` in its log, and wait until the server serves again."""
    server = machine.server_pid
    with between_cycles(machine):
        kill_server_and_wait(zk, machine)
        falsify_log_entry(machine.root / "vol/data", truth)
    wait_serving_after_restart(zk, machine, server)
