"""Runs the server's process in one of two ways: with systemd, or started and watched by zkboot itself.

Both run `java @ARGUMENTS`, with the argument file that `jvm` writes.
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
from zkboot.errors import SettingsError, UnknownFact
from zkboot.settings.keys import Node, Settings
from zkboot.zookeeper import jvm

UNIT = "zookeeper.service"
STOP_SECONDS = 5.0  # an orderly stop takes less; the SIGKILL after it loses no data, because every transaction was synced
KILL_SECONDS = 10.0
SYSTEMCTL_SECONDS = 60.0
SINCE = "InactiveExitTimestampMonotonic"  # when the unit's last start began
NO_SYSTEMD = 'use the image (make ami), or set it to "process"'
KILLED = ("final-sigkill", "failed", "dead")  # the states of a unit whose processes have had SIGKILL
SHOWN = ("LoadState", "ActiveState", "MainPID", SINCE)

LOG_BYTES = 64 << 20  # if the log is larger, a start begins a new log and keeps the previous one
LAST_BYTES = 2048  # of the log: other threads may still write after the JVM has said why it ends

LAUNCH_SECONDS = 5.0  # a started server has its pid file within milliseconds, on a busy machine perhaps later
LOOK_AGAIN = 0.01  # seconds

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
    """Starts, stops and observes this node's server. Each method may raise UnknownFact."""

    def age(self) -> float | None:
        """For how many seconds the server has been running; None if it is not running."""

    def pid(self) -> int | None:
        """The server's process id; None if it is not running."""

    def moved(self) -> int:
        """The bytes that the running server has read and written, of files and connections; 0 if that is unknown."""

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
    """A detached process that zkboot finds by its pid file.

    The process inherits a lock (`flock`) on its data folder and holds it until its end. If the folder is locked, a server uses
    the data, whatever the pid file says. A server that an older zkboot started has only the pid file.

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
        return _moved(pid) if (pid := self.pid()) else 0

    def out_of_memory(self) -> bool:
        with suppress(OSError), open(f"{self._settings.node.state_dir}/zookeeper.log", "rb") as log:
            log.seek(max(log.seek(0, os.SEEK_END) - LAST_BYTES, 0))
            return b"Terminating due to java.lang.OutOfMemoryError" in log.read()
        return False

    def start(self) -> None:
        node = self._settings.node
        java, arguments = jvm.java(self._settings), jvm.write_arguments(self._settings)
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
                fcntl.flock(lock, fcntl.LOCK_SH)  # waits only for another zkboot's `_locked`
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
        """The server; None if it does not run. A zkboot that was killed may have left one that is just being started."""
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
        """The process in the pid file; None if it has ended."""
        try:
            recorded = Running(*map(int, (files.read_text(self._pid_file) or "").split()))
        except (TypeError, ValueError):  # there is no file, or a power cut has damaged it
            return None
        return recorded if _started(recorded.pid) == recorded.started else None

    def _locked(self) -> bool:
        """Whether a server, or a shell that is about to become one, holds the data folder's lock."""
        with suppress(FileNotFoundError):
            return files.is_locked(self._data_dir, os.O_DIRECTORY)
        return False


def owners(node: Node) -> dict[str, int]:
    """The user id that owns each folder and file that a server writes. Raises OSError."""
    below = f"{node.data_dir}/version-2", f"{node.log_dir}/version-2"
    found = {}
    for path in (node.data_dir, node.conf_dir, *below, *(f"{one}/{name}" for one in below for name in files.listing(one))):
        with suppress(FileNotFoundError):
            found[path] = os.stat(path).st_uid
    return found


def user_of(node: Node) -> int:
    """The user id for a supervised server: the owner of its files. If these have several owners, only root can use them all."""
    found = set(owners(node).values())
    return found.pop() if len(found) == 1 and os.geteuid() == 0 else os.geteuid()


def as_user(user: int) -> list[str]:
    """The words before a command that make it run with this user id, and with that user's groups."""
    if user == os.geteuid():
        return []
    try:
        account = pwd.getpwuid(user)
        group, groups = account.pw_gid, os.getgrouplist(account.pw_name, account.pw_gid)
    except KeyError:
        group, groups = user, [user]
    return ["setpriv", f"--reuid={user}", f"--regid={group}", f"--groups={','.join(map(str, groups))}", "--"]


def _moved(pid: int) -> int:
    """For a process of another user, this needs CAP_SYS_PTRACE."""
    with suppress(OSError), open(f"/proc/{pid}/io", encoding="ascii") as file:
        return sum(int(line.split()[1]) for line in file if line.startswith(("rchar", "wchar")))
    return 0


def _started(pid: int) -> int | None:
    """When a process started, in clock ticks since boot (proc(5)); None if there is no such process, or if it has ended."""
    try:
        with open(f"/proc/{pid}/stat", encoding="utf-8", errors="replace") as file:
            fields = file.read().rpartition(")")[2].split()
    except (FileNotFoundError, ProcessLookupError):
        return None
    return None if fields[0] in "ZX" else int(fields[19])


class Systemd:
    """The systemd unit `zookeeper.service`. Its ExecStart is `java @<run_dir>/java.arguments`.

    The unit has no Restart= and no limit of starts (StartLimitIntervalSec=0): only zkboot starts it, and decides how often.
    systemctl waits until its job has ended. If that takes too long, zkboot stops waiting. The job continues, and the next turn
    checks again.
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings

    def age(self) -> float | None:
        return parse_show(self._systemctl("show", f"--property={','.join(SHOWN)}", UNIT), time.monotonic())

    def pid(self) -> int | None:
        shown = self._systemctl("show", "--property=MainPID", "--value", UNIT).strip()
        return int(shown) if shown.isdecimal() and shown != "0" else None

    def moved(self) -> int:
        return _moved(pid) if (pid := self.pid()) else 0

    def out_of_memory(self) -> bool:
        """The JVM exits with 3 (-XX:+ExitOnOutOfMemoryError), or the kernel kills it."""
        shown = self._systemctl("show", "--property=ExecMainStatus,Result", UNIT).split()
        return "ExecMainStatus=3" in shown or "Result=oom-kill" in shown

    def start(self) -> None:
        """Start the unit, also from a failed state. A second call while it starts does no harm: systemd merges the jobs."""
        self._expect_no_remains()
        jvm.write_arguments(self._settings)
        self._systemctl("start", UNIT)

    def stop(self) -> None:
        try:
            self._systemctl("stop", UNIT)
        finally:
            self._expect_no_remains()

    def _expect_no_remains(self) -> None:
        """No signal ends a thread that waits for a disk. systemd gives up after a minute, and the process keeps its ports."""
        lines = self._systemctl("show", "--property=SubState,TasksCurrent", UNIT).splitlines()
        shown = dict(line.partition("=")[::2] for line in lines)
        tasks = shown.get("TasksCurrent", "")  # "[not set]" if the unit has no cgroup
        if shown.get("SubState") in KILLED and tasks.isdecimal() and int(tasks):
            raise UnknownFact(
                "the server still exists after SIGKILL, so its disk probably hangs",
                "see the volumes' status checks in EC2; zkboot starts the server when the disk answers",
            )

    def check(self) -> None:
        jvm.jars(self._settings)
        jvm.expect_heap(self._settings)

    def _systemctl(self, *arguments: str) -> str:
        command = ["systemctl", *arguments]
        try:
            done = subprocess.run(command, capture_output=True, text=True, timeout=SYSTEMCTL_SECONDS, check=False)
        except subprocess.TimeoutExpired as error:
            raise UnknownFact(
                f"{' '.join(command)} did not finish within {SYSTEMCTL_SECONDS:g} s", f"see journalctl -u {UNIT}"
            ) from error
        except OSError as error:
            raise SettingsError(f"node.service: there is no systemd on this machine ({error}): {NO_SYSTEMD}") from error
        if done.returncode:
            said = "; ".join(done.stderr.splitlines())
            raise UnknownFact(f"{' '.join(command)} failed: {said}", f"see journalctl -u {UNIT}")
        return done.stdout


def parse_show(output: str, now: float) -> float | None:
    """The unit's age in seconds, from the output of `systemctl show`; None if it is not running.

    `now` (in seconds) and the unit's timestamp (in microseconds) are from CLOCK_MONOTONIC. A unit that is starting counts as
    running. A unit that is stopping counts as running until its server has ended, because the server may still use the data.
    Raises SettingsError if there is no such unit, UnknownFact for any other state.
    """
    values = dict(line.split("=", 1) for line in output.splitlines() if "=" in line)
    if values.get("LoadState") == "not-found":
        raise SettingsError(f"node.service: there is no {UNIT} on this machine: {NO_SYSTEMD}")
    state = values.get("ActiveState", "unknown")
    if state in ("inactive", "failed") or (state == "deactivating" and values.get("MainPID") == "0"):
        return None
    if state in ("active", "activating", "deactivating", "reloading"):
        return max(now - int(values[SINCE] or 0) / 1e6, 0.0)
    raise UnknownFact(f"{UNIT} is {state}", f"see systemctl status {UNIT}")
