"""Runs the server's process as a systemd unit. This is one of the two implementations of `ServerService`."""

import subprocess
import time

from zkboot.errors import SettingsError, UnknownFact
from zkboot.settings.keys import Settings
from zkboot.zookeeper.process import jvm, procfs

ZOOKEEPER_UNIT = "zookeeper.service"
SYSTEMCTL_TIMEOUT_SECONDS = 60.0
START_TIME_PROPERTY = "InactiveExitTimestampMonotonic"  # when the unit's last start began
NO_SYSTEMD_ADVICE = 'use the image (make ami), or set it to "process"'
SUBSTATES_AFTER_SIGKILL = ("final-sigkill", "failed", "dead")  # the states of a unit whose processes have had SIGKILL
UPTIME_PROPERTIES = ("LoadState", "ActiveState", "MainPID", START_TIME_PROPERTY)


class SystemdService:
    """The systemd unit `zookeeper.service`. Its ExecStart is `java @<run_dir>/java.arguments`.

    The unit has no Restart= and no limit of starts (StartLimitIntervalSec=0): only zkboot starts the unit, and decides how often.
    systemctl waits until its job has ended. If the job takes too long, zkboot stops waiting. The job continues, and the next
    cycle checks again.
    """

    def __init__(self, settings: Settings) -> None:
        self._settings = settings

    def uptime_seconds(self) -> float | None:
        return parse_unit_uptime(
            self._run_systemctl("show", f"--property={','.join(UPTIME_PROPERTIES)}", ZOOKEEPER_UNIT), time.monotonic()
        )

    def pid(self) -> int | None:
        main_pid = self._run_systemctl("show", "--property=MainPID", "--value", ZOOKEEPER_UNIT).strip()
        return int(main_pid) if main_pid.isdecimal() and main_pid != "0" else None

    def total_io_bytes(self) -> int:
        return procfs.read_total_io_bytes(pid) if (pid := self.pid()) else 0

    def ran_out_of_memory(self) -> bool:
        """Whether the JVM has exited with 3 (-XX:+ExitOnOutOfMemoryError), or the kernel has killed it for lack of memory."""
        unit_properties = self._run_systemctl("show", "--property=ExecMainStatus,Result", ZOOKEEPER_UNIT).split()
        return "ExecMainStatus=3" in unit_properties or "Result=oom-kill" in unit_properties

    def start(self) -> None:
        """Start the unit, also from a failed state. A second call while it starts does no harm: systemd merges the jobs."""
        self._require_no_unkillable_process()
        jvm.write_argument_file(self._settings)
        self._run_systemctl("start", ZOOKEEPER_UNIT)

    def stop(self) -> None:
        try:
            self._run_systemctl("stop", ZOOKEEPER_UNIT)
        finally:
            self._require_no_unkillable_process()

    def _require_no_unkillable_process(self) -> None:
        """Raise UnknownFact if the server's process has survived SIGKILL.

        No signal ends a thread that waits for a disk. systemd gives up after a minute, and the process keeps its ports.
        """
        lines = self._run_systemctl("show", "--property=SubState,TasksCurrent", ZOOKEEPER_UNIT).splitlines()
        unit_properties = dict(line.partition("=")[::2] for line in lines)
        tasks = unit_properties.get("TasksCurrent", "")  # "[not set]" if the unit has no cgroup
        if unit_properties.get("SubState") in SUBSTATES_AFTER_SIGKILL and tasks.isdecimal() and int(tasks):
            raise UnknownFact(
                "the server still exists after SIGKILL, so its disk probably hangs",
                "see the volumes' status checks in EC2; zkboot starts the server when the disk answers",
            )

    def check_can_start(self) -> None:
        jvm.find_jars(self._settings)
        jvm.check_heap_flags(self._settings)

    def _run_systemctl(self, *arguments: str) -> str:
        command = ["systemctl", *arguments]
        try:
            completed = subprocess.run(command, capture_output=True, text=True, timeout=SYSTEMCTL_TIMEOUT_SECONDS, check=False)
        except subprocess.TimeoutExpired as error:
            raise UnknownFact(
                f"{' '.join(command)} did not finish within {SYSTEMCTL_TIMEOUT_SECONDS:g} s",
                f"see journalctl -u {ZOOKEEPER_UNIT}",
            ) from error
        except OSError as error:
            raise SettingsError(f"node.service: there is no systemd on this machine ({error}): {NO_SYSTEMD_ADVICE}") from error
        if completed.returncode:
            error_text = "; ".join(completed.stderr.splitlines())
            raise UnknownFact(f"{' '.join(command)} failed: {error_text}", f"see journalctl -u {ZOOKEEPER_UNIT}")
        return completed.stdout


def parse_unit_uptime(systemctl_show_output: str, now: float) -> float | None:
    """Return the unit's uptime in seconds, from the output of `systemctl show`; None if the unit is not running.

    `now` (in seconds) and the unit's timestamp (in microseconds) are from CLOCK_MONOTONIC. A unit that is starting counts as
    running. A unit that is stopping counts as running until its server has ended, because the server may still use the data.
    Raises SettingsError if there is no such unit, and UnknownFact for any other state.
    """
    unit_properties = dict(line.split("=", 1) for line in systemctl_show_output.splitlines() if "=" in line)
    if unit_properties.get("LoadState") == "not-found":
        raise SettingsError(f"node.service: there is no {ZOOKEEPER_UNIT} on this machine: {NO_SYSTEMD_ADVICE}")
    state = unit_properties.get("ActiveState", "unknown")
    if state in ("inactive", "failed") or (state == "deactivating" and unit_properties.get("MainPID") == "0"):
        return None
    if state in ("active", "activating", "deactivating", "reloading"):
        return max(now - int(unit_properties[START_TIME_PROPERTY] or 0) / 1e6, 0.0)
    raise UnknownFact(f"{ZOOKEEPER_UNIT} is {state}", f"see systemctl status {ZOOKEEPER_UNIT}")
