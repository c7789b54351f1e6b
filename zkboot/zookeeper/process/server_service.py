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
from zkboot.zookeeper.process import jvm, procfs
from zkboot.zookeeper.process.procfs import read_start_ticks
from zkboot.zookeeper.process.systemd_service import (
    SystemdService,
)

SIGTERM_WAIT_SECONDS = 5.0  # an orderly stop takes less; the SIGKILL after it loses no data, because every transaction was synced
SIGKILL_WAIT_SECONDS = 10.0

LOG_ROTATION_BYTES = 64 << 20  # if the log is larger, a start begins a new log and keeps the previous one
OOM_SEARCH_BYTES = 2048  # at the end of the log: other threads may still write after the JVM has said why it ends

PID_FILE_WAIT_SECONDS = 5.0  # a started server has its pid file within milliseconds, on a busy machine perhaps later
POLL_INTERVAL_SECONDS = 0.01

# The subshell writes its own pid and start time (fields 1 and 22 of proc(5) stat, in clock ticks since boot) and then becomes the
# server. So no server is ever without a pid file, even if zkboot or one of these shells is killed. Until the subshell has become
# the server, its output goes to zkboot, which waits for the end of that output.
LAUNCH_SCRIPT = """
pid_file=$1; log=$2; shift 2
{
    read -r pid _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ _ started _ </proc/self/stat
    echo "$pid $started" >"$pid_file.new"
    mv "$pid_file.new" "$pid_file"
    exec setsid "$@" </dev/null >>"$log" 2>&1
} &
"""


class ServerService(Protocol):
    """The interface that starts, stops and observes this node's server. Each method may raise UnknownFact."""

    def uptime_seconds(self) -> float | None:
        """Return for how many seconds the server has been running; None if it is not running."""

    def pid(self) -> int | None:
        """Return the server's process id; None if it is not running."""

    def total_io_bytes(self) -> int:
        """Return the bytes that the running server has read and written, on files and connections; 0 if the number is unknown."""

    def ran_out_of_memory(self) -> bool:
        """Whether the stopped server has ended for lack of memory."""

    def start(self) -> None:
        """Start the server if it is not running."""

    def stop(self) -> None:
        """Stop the server if it is running, and wait until it has ended."""

    def check_can_start(self) -> None:
        """Check that the server can start on this machine. Raises SettingsError if it cannot."""


def from_settings(settings: Settings) -> ServerService:
    return SystemdService(settings) if settings.node.service == "systemd" else PidFileService(settings)


class RunningProcess(NamedTuple):
    """A running process: its id and its start time. The start time distinguishes it from a later process with the same id."""

    pid: int
    start_ticks: int  # clock ticks since boot


class PidFileService:
    """A server without systemd: a detached process that zkboot finds by its pid file.

    The process inherits a lock (`flock`) on its data folder and holds the lock until its end. If the folder is locked, a server
    uses the data, whatever the pid file says. A server that an older zkboot started has only the pid file.

    If there is a file `zookeeper.wanted` beside the pid file, the server should be running, and its end is unexpected.
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._data_dir = settings.node.data_dir
        self._pid_file = f"{settings.node.run_dir}/zookeeper.pid"
        self._should_run_file = f"{settings.node.run_dir}/zookeeper.wanted"

    def uptime_seconds(self) -> float | None:
        running = self._find_running_server()
        if running is None:
            return None
        return max(time.clock_gettime(time.CLOCK_BOOTTIME) - running.start_ticks / os.sysconf("SC_CLK_TCK"), 0.0)

    def pid(self) -> int | None:
        return running.pid if (running := self._live_process_from_pid_file()) else None

    def total_io_bytes(self) -> int:
        return procfs.read_total_io_bytes(pid) if (pid := self.pid()) else 0

    def ran_out_of_memory(self) -> bool:
        with suppress(OSError), open(f"{self._settings.node.state_dir}/zookeeper.log", "rb") as log:
            log.seek(max(log.seek(0, os.SEEK_END) - OOM_SEARCH_BYTES, 0))
            return b"Terminating due to java.lang.OutOfMemoryError" in log.read()
        return False

    def start(self) -> None:
        node = self._settings.node
        java = jvm.find_java_executable(self._settings)
        argument_file = jvm.write_argument_file(self._settings)
        with files.os_errors_as_unknown_fact():
            files.make_folder(node.state_dir)
            files.write_atomically(self._should_run_file, "")
            if self._find_running_server() is not None:
                return
            files.remove_if_exists(self._pid_file)
            log_path = f"{node.state_dir}/zookeeper.log"
            if os.path.exists(log_path) and os.path.getsize(log_path) > LOG_ROTATION_BYTES:
                os.replace(log_path, f"{log_path}.1")
            uid = choose_server_uid(node)
            if uid != os.geteuid():
                elections = f"{node.run_dir}/elections"
                files.write_atomically(elections, "")
                for path in (argument_file, elections, f"{node.run_dir}/{jvm.LOGBACK_FILE}"):
                    os.chown(path, uid, -1, follow_symlinks=False)
                os.chmod(node.run_dir, 0o711)  # the folder keeps its owner: root sends signals to the process in the pid file
            command = [
                "sh",
                "-euc",
                LAUNCH_SCRIPT,
                "launch",
                self._pid_file,
                log_path,
                *run_as_user_prefix(uid),
                java,
                f"@{argument_file}",
            ]
            lock = os.open(self._data_dir, os.O_RDONLY | os.O_DIRECTORY)
            try:
                fcntl.flock(lock, fcntl.LOCK_SH)  # waits only for another zkboot's `_is_data_folder_locked`
                completed = subprocess.run(
                    command,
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
        if completed.returncode or completed.stderr:
            error_text = "; ".join(completed.stderr.splitlines()) or f"status {completed.returncode}"
            raise UnknownFact(f"the server was not started: {error_text}", "zkboot tries again")

    def stop(self) -> None:
        with files.os_errors_as_unknown_fact():
            files.remove_if_exists(self._should_run_file)
            running = self._find_running_server()
            if running is not None:
                self._terminate_process(running)
            files.remove_if_exists(self._pid_file)

    def check_can_start(self) -> None:
        jvm.find_java_executable(self._settings)
        jvm.find_jars(self._settings)
        jvm.check_heap_flags(self._settings)

    def _terminate_process(self, running: RunningProcess) -> None:
        for signal_number, wait_seconds in ((signal.SIGTERM, SIGTERM_WAIT_SECONDS), (signal.SIGKILL, SIGKILL_WAIT_SECONDS)):
            with suppress(ProcessLookupError):
                os.kill(running.pid, signal_number)
            deadline = time.monotonic() + wait_seconds
            while time.monotonic() < deadline:
                time.sleep(POLL_INTERVAL_SECONDS)
                if self._find_running_server() != running:
                    return
        raise UnknownFact(
            f"the server (process {running.pid}) still exists {SIGKILL_WAIT_SECONDS:g} s after SIGKILL; "
            "it may be waiting for a disk"
        )

    def _find_running_server(self) -> RunningProcess | None:
        """Return the server's process; None if the server does not run.

        A zkboot that was killed may have left a server that is just being started. This method then waits for its pid file.
        """
        deadline = time.monotonic() + PID_FILE_WAIT_SECONDS
        while (running := self._live_process_from_pid_file()) is None and self._is_data_folder_locked():
            if time.monotonic() > deadline:
                raise UnknownFact(
                    f"a server uses {self._data_dir}, but {self._pid_file} does not name it: if that file was deleted, end the"
                    f" server yourself: sudo pkill -f @{self._settings.node.run_dir}/java.arguments"
                )
            time.sleep(POLL_INTERVAL_SECONDS)
        return running

    def _live_process_from_pid_file(self) -> RunningProcess | None:
        """Return the process that the pid file names; None if that process has ended."""
        try:
            recorded = RunningProcess(*map(int, (files.read_text(self._pid_file) or "").split()))
        except (TypeError, ValueError):  # there is no file, or a power cut has damaged the file
            return None
        return recorded if read_start_ticks(recorded.pid) == recorded.start_ticks else None

    def _is_data_folder_locked(self) -> bool:
        """Whether a server, or a shell that is about to become one, holds the data folder's lock."""
        with suppress(FileNotFoundError):
            return files.is_locked(self._data_dir, os.O_DIRECTORY)
        return False


def read_file_owners(node: Node) -> dict[str, int]:
    """Return the user id that owns each folder and file that a server writes. Raises OSError."""
    version_folders = f"{node.data_dir}/version-2", f"{node.log_dir}/version-2"
    uid_by_path = {}
    for path in (
        node.data_dir,
        node.conf_dir,
        *version_folders,
        *(f"{folder}/{name}" for folder in version_folders for name in files.list_folder(folder)),
    ):
        with suppress(FileNotFoundError):
            uid_by_path[path] = os.stat(path).st_uid
    return uid_by_path


def choose_server_uid(node: Node) -> int:
    """Return the user id for a server without systemd: the owner of its files.

    If the files have several owners, only root can use them all.
    """
    owner_uids = set(read_file_owners(node).values())
    return owner_uids.pop() if len(owner_uids) == 1 and os.geteuid() == 0 else os.geteuid()


def run_as_user_prefix(uid: int) -> list[str]:
    """Return the arguments to put before a command so that it runs with this user id, and with that user's groups."""
    if uid == os.geteuid():
        return []
    try:
        account = pwd.getpwuid(uid)
        group = account.pw_gid
        groups = os.getgrouplist(account.pw_name, account.pw_gid)
    except KeyError:
        group = uid
        groups = [uid]
    return ["setpriv", f"--reuid={uid}", f"--regid={group}", f"--groups={','.join(map(str, groups))}", "--"]
