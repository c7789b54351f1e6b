"""The inits of the lab's machines. One process forks them, for all regions that a test process opens.

That process has already imported the needed modules, because imports take most of the time of a boot. It is started as `python -m
tests.lab.inits SOCKET`, and ends with the test process.
"""

import atexit
import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import BinaryIO, NoReturn

from tests.lab import forked, processes
from tests.lab.errors import LabError
from tests.lab.isolation import CLONE_NEWNET, call_libc
from tests.lab.machine import run_init

CHECKOUT = Path(__file__).resolve().parents[2]
MARKER_BYTES = 1024  # bytes, enough for the mark of any machine


class InitProcess:
    """A machine's init, as the region sees it, with the methods of subprocess.Popen.

    When its standard input closes, the machine loses power.
    """

    def __init__(self, pid: int, stdin: BinaryIO) -> None:
        self.pid = pid
        self.stdin = stdin
        self._ended = False  # stays True, even if another process gets the same id later

    def poll(self) -> int | None:
        """Return None while the init runs."""
        self._ended = self._ended or not processes.is_alive(self.pid)
        return 0 if self._ended else None

    def wait(self, timeout: float = float("inf")) -> None:
        """Wait for the init's end. Raises subprocess.TimeoutExpired."""
        until = time.monotonic() + timeout
        while self.poll() is None:
            if time.monotonic() > until:
                raise subprocess.TimeoutExpired(["init"], timeout)
            time.sleep(0.005)

    def terminate(self) -> None:
        if self.poll() is None:
            processes.send_signal([self.pid], signal.SIGTERM)
            processes.send_signal([self.pid], signal.SIGCONT)  # otherwise a frozen init would not hear of it


class InitForkServer:
    """The region's end of the socket.

    If inits are `apart`, each has its own network namespace, and starts when a line comes to its standard input.
    """

    def __init__(self, apart: bool) -> None:
        self._apart = apart
        self._lock = threading.Lock()
        self._socket, other = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": "/nonexistent",
            "LANG": "C.UTF-8",
            "PYTHONPATH": str(CHECKOUT),
            "ZKBOOT_LAB_REGION": str(os.getpid()),
            processes.MACHINE_VARIABLE: " " * MARKER_BYTES,
        }
        with other:
            self._forking = subprocess.Popen(
                [sys.executable, "-m", __name__, str(other.fileno())],
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                pass_fds=[other.fileno()],
                start_new_session=True,
            )
        atexit.register(self._close)

    def boot(self, root: Path, log: BinaryIO) -> InitProcess:
        """Boot the init of the machine with this root folder."""
        read, write = os.pipe()
        with self._lock:
            socket.send_fds(self._socket, [json.dumps([str(root), self._apart]).encode()], [read, log.fileno()])
            os.close(read)
            if not (pid := self._socket.recv(16)):
                raise LabError(f"no machine boots: {__name__} has ended, and has printed why")
            return InitProcess(int(pid), os.fdopen(write, "wb"))

    def _close(self) -> None:
        self._forking.kill()
        self._forking.wait()


get_fork_server = cache(InitForkServer)


def serve_fork_requests(requests: socket.socket) -> None:
    """Fork an init for each message, until the socket closes."""
    forked.preload()
    while True:
        message, files, _, _ = socket.recv_fds(requests, forked.MAX_COMMAND_BYTES, 2)
        if not message:
            return
        reap_children()
        if pid := os.fork():
            requests.send(str(pid).encode())
        else:
            run_init_in_fork(*json.loads(message), files)
        for file in files:
            os.close(file)


def reap_children() -> None:
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass


def run_init_in_fork(root: str, apart: bool, files: Sequence[int]) -> NoReturn:
    """Become the machine's init, in the forked process."""
    os.setsid()
    forked.reset_files_and_cwd([*files, files[-1]], root)
    processes.write_machine_variable(root, MARKER_BYTES)
    forked.exit_without_cleanup(forked.run_to_exit_code(lambda: boot_when_connected(root, apart)))


def boot_when_connected(root: str, apart: bool) -> None:
    if apart:
        call_libc("unshare", CLONE_NEWNET)
    if not apart or os.read(0, 1):
        run_init(root)


if __name__ == "__main__":
    with socket.socket(fileno=int(sys.argv[1])) as region:
        serve_fork_requests(region)
