"""Runs the server's process in one of two ways: with systemd (`systemd_service`), or started and watched by zkboot itself.

Both ways run `java @ARGUMENTS`, with the argument file that `jvm` writes.
"""

import fcntl
import os
import pwd
import signal
import subprocess
import time
from contextlib import suppress
from typing import NamedTuple, Protocol

from zkboot import files
from zkboot.errors import UnknownFact
from zkboot.settings.keys import Node, Settings
from zkboot.zookeeper import jvm, procfs
from zkboot.zookeeper.procfs import _started
from zkboot.zookeeper.systemd_service import Systemd

STOP_SECONDS = 5.0  # an orderly stop takes less; the SIGKILL after it loses no data, because every transaction was synced
KILL_SECONDS = 10.0

LOG_BYTES = 64 << 20  # if the log is larger, a start begins a new log and keeps the previous one
LAST_BYTES = 2048  # at the end of the log: other threads may still write after the JVM has said why it ends

LAUNCH_SECONDS = 5.0  # a started server has its pid file within milliseconds, on a busy machine perhaps later
LOOK_AGAIN = 0.01

# The subshell writes its own pid and start time (fields 1 and 22 of proc(5) stat, in clock ticks since boot) and then becomes the
# server. So no server is ever without a pid file, even if zkboot or one of these shells is killed. Until the subshell has become
# the server, its output goes to zkboot, which waits for the end of that output.
LAUNCH = """
pid_file=$1; log=$2; shift 2
{
    read -r pid _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ started _ </proc/self/stat
    echo "$pid $started" >"$pid_file.new"
    mv "$pid_file.new" "$pid_file"
    exec setsid "$@" </dev/null >>"$log" 2>&1
} &
"""


class Service(Protocol):
    """The interface that starts, stops and observes this node's server. Each method may raise UnknownFact."""

    def age(self) -> float | None:
        """Return for how many seconds the server has been running; None if it is not running."""

    def pid(self) -> int | None:
        """Return the server's process id; None if it is not running."""

    def moved(self) -> int:
        """Return the bytes that the running server has read and written, on files and connections; 0 if the number is unknown."""

    def out_of_memory(self) -> bool:
        """Whether the stopped server has ended for lack of memory."""

    def start(self) -> None:
        """Start the server if it is not running."""

    def stop(self) -> None:
        """Stop the server if it is running, and wait until it has ended."""

    def check(self) -> None:
        """Check that the server can start on this machine. Raises SettingsError if it cannot."""


def of(settings: Settings) -> Service:
    return Systemd(settings) if settings.node.service == "systemd" else Supervised(settings)


class Running(NamedTuple):
    """A running process: its id and its start time. The start time distinguishes it from a later process with the same id."""

    pid: int
    started: int  # clock ticks since boot


class Supervised:
    """A server without systemd: a detached process that zkboot finds by its pid file.

    The process inherits a lock (`flock`) on its data folder and holds the lock until its end. If the folder is locked, a server
    uses the data, whatever the pid file says. A server that an older zkboot started has only the pid file.

    If there is a file `zookeeper.wanted` beside the pid file, the server should be running, and its end is unexpected.
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._data_dir = settings.node.data_dir
        self._pid_file = f"{settings.node.run_dir}/zookeeper.pid"
        self._wanted = f"{settings.node.run_dir}/zookeeper.wanted"

    def age(self) -> float | None:
        running = self._running()
        if running is None:
            return None
        return max(time.clock_gettime(time.CLOCK_BOOTTIME) - running.started / os.sysconf("SC_CLK_TCK"), 0.0)

    def pid(self) -> int | None:
        return running.pid if (running := self._recorded()) else None

    def moved(self) -> int:
        return procfs.read_total_io_bytes(pid) if (pid := self.pid()) else 0

    def out_of_memory(self) -> bool:
        with suppress(OSError), open(f"{self._settings.node.state_dir}/zookeeper.log", "rb") as log:
            log.seek(max(log.seek(0, os.SEEK_END) - LAST_BYTES, 0))
            return b"Terminating due to java.lang.OutOfMemoryError" in log.read()
        return False

    def start(self) -> None:
        node = self._settings.node
        java = jvm.java(self._settings)
        arguments = jvm.write_arguments(self._settings)
        with files.unknown_on_error():
            files.make_folder(node.state_dir)
            files.write(self._wanted, "")
            if self._running() is not None:
                return
            files.remove(self._pid_file)
            log = f"{node.state_dir}/zookeeper.log"
            if os.path.exists(log) and os.path.getsize(log) > LOG_BYTES:
                os.replace(log, f"{log}.1")
            user = user_of(node)
            if user != os.geteuid():
                elections = f"{node.run_dir}/elections"
                files.write(elections, "")
                for path in (arguments, elections, f"{node.run_dir}/{jvm.LOGBACK}"):
                    os.chown(path, user, -1, follow_symlinks=False)
                os.chmod(node.run_dir, 0o711)  # the folder keeps its owner: root sends signals to the process in the pid file
            launch = ["sh", "-euc", LAUNCH, "launch", self._pid_file, log, *as_user(user), java, f"@{arguments}"]
            lock = os.open(self._data_dir, os.O_RDONLY | os.O_DIRECTORY)
            try:
                fcntl.flock(lock, fcntl.LOCK_SH)  # waits only for another zkboot's `_is_data_folder_locked`
                done = subprocess.run(
                    launch,
                    stdin=subprocess.DEVNULL,
                    capture_output=True,
                    text=True,
                    cwd="/",
                    umask=0o077,
                    check=False,
                    pass_fds=[lock],
                )
            finally:
                os.close(lock)
        if done.returncode or done.stderr:
            said = "; ".join(done.stderr.splitlines()) or f"status {done.returncode}"
            raise UnknownFact(f"the server was not started: {said}", "zkboot tries again")

    def stop(self) -> None:
        with files.unknown_on_error():
            files.remove(self._wanted)
            running = self._running()
            if running is not None:
                self._end(running)
            files.remove(self._pid_file)

    def check(self) -> None:
        jvm.java(self._settings)
        jvm.jars(self._settings)
        jvm.expect_heap(self._settings)

    def _end(self, running: Running) -> None:
        for number, patience in ((signal.SIGTERM, STOP_SECONDS), (signal.SIGKILL, KILL_SECONDS)):
            with suppress(ProcessLookupError):
                os.kill(running.pid, number)
            deadline = time.monotonic() + patience
            while time.monotonic() < deadline:
                time.sleep(LOOK_AGAIN)
                if self._running() != running:
                    return
        raise UnknownFact(
            f"the server (process {running.pid}) still exists {KILL_SECONDS:g} s after SIGKILL; it may be waiting for a disk"
        )

    def _running(self) -> Running | None:
        """Return the server's process; None if the server does not run.

        A zkboot that was killed may have left a server that is just being started. This method then waits for its pid file.
        """
        deadline = time.monotonic() + LAUNCH_SECONDS
        while (running := self._recorded()) is None and self._locked():
            if time.monotonic() > deadline:
                raise UnknownFact(
                    f"a server uses {self._data_dir}, but {self._pid_file} does not name it: if that file was deleted, end the"
                    f" server yourself: sudo pkill -f @{self._settings.node.run_dir}/java.arguments"
                )
            time.sleep(LOOK_AGAIN)
        return running

    def _recorded(self) -> Running | None:
        """Return the process that the pid file names; None if that process has ended."""
        try:
            recorded = Running(*map(int, (files.read_text(self._pid_file) or "").split()))
        except (TypeError, ValueError):  # there is no file, or a power cut has damaged the file
            return None
        return recorded if _started(recorded.pid) == recorded.started else None

    def _locked(self) -> bool:
        """Whether a server, or a shell that is about to become one, holds the data folder's lock."""
        with suppress(FileNotFoundError):
            return files.is_locked(self._data_dir, os.O_DIRECTORY)
        return False


def owners(node: Node) -> dict[str, int]:
    """Return the user id that owns each folder and file that a server writes. Raises OSError."""
    below = f"{node.data_dir}/version-2", f"{node.log_dir}/version-2"
    found = {}
    for path in (node.data_dir, node.conf_dir, *below, *(f"{one}/{name}" for one in below for name in files.listing(one))):
        with suppress(FileNotFoundError):
            found[path] = os.stat(path).st_uid
    return found


def user_of(node: Node) -> int:
    """Return the user id for a server without systemd: the owner of its files.

    If the files have several owners, only root can use them all.
    """
    found = set(owners(node).values())
    return found.pop() if len(found) == 1 and os.geteuid() == 0 else os.geteuid()


def as_user(user: int) -> list[str]:
    """Return the arguments to put before a command so that it runs with this user id, and with that user's groups."""
    if user == os.geteuid():
        return []
    try:
        account = pwd.getpwuid(user)
        group = account.pw_gid
        groups = os.getgrouplist(account.pw_name, account.pw_gid)
    except KeyError:
        group = user
        groups = [user]
    return ["setpriv", f"--reuid={user}", f"--regid={group}", f"--groups={','.join(map(str, groups))}", "--"]
