"""Runs the server's process as a systemd unit. This is one of the two implementations of `ServerService`."""

import subprocess
import time

from zkboot.errors import SettingsError, UnknownFact
from zkboot.settings.keys import Settings
from zkboot.zookeeper import jvm, procfs

UNIT = "zookeeper.service"
SYSTEMCTL_SECONDS = 60.0
SINCE = "InactiveExitTimestampMonotonic"  # when the unit's last start began
NO_SYSTEMD = 'use the image (make ami), or set it to "process"'
KILLED = ("final-sigkill", "failed", "dead")  # the states of a unit whose processes have had SIGKILL
SHOWN = ("LoadState", "ActiveState", "MainPID", SINCE)


class Systemd:
    """The systemd unit `zookeeper.service`. Its ExecStart is `java @<run_dir>/java.arguments`.

    The unit has no Restart= and no limit of starts (StartLimitIntervalSec=0): only zkboot starts the unit, and decides how often.
    systemctl waits until its job has ended. If the job takes too long, zkboot stops waiting. The job continues, and the next
    cycle checks again.
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings

    def age(self) -> float | None:
        return parse_show(self._systemctl("show", f"--property={','.join(SHOWN)}", UNIT), time.monotonic())

    def pid(self) -> int | None:
        shown = self._systemctl("show", "--property=MainPID", "--value", UNIT).strip()
        return int(shown) if shown.isdecimal() and shown != "0" else None

    def moved(self) -> int:
        return procfs.read_total_io_bytes(pid) if (pid := self.pid()) else 0

    def out_of_memory(self) -> bool:
        """Whether the JVM has exited with 3 (-XX:+ExitOnOutOfMemoryError), or the kernel has killed it for lack of memory."""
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
        """Raise UnknownFact if the server's process has survived SIGKILL.

        No signal ends a thread that waits for a disk. systemd gives up after a minute, and the process keeps its ports.
        """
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
    """Return the unit's uptime in seconds, from the output of `systemctl show`; None if the unit is not running.

    `now` (in seconds) and the unit's timestamp (in microseconds) are from CLOCK_MONOTONIC. A unit that is starting counts as
    running. A unit that is stopping counts as running until its server has ended, because the server may still use the data.
    Raises SettingsError if there is no such unit, and UnknownFact for any other state.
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
