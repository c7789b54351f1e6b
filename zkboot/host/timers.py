"""Enables zkboot's systemd timers, and the services that upload logs and transactions.

Without systemd, it writes a file from which another supervisor reads the recovery interval.
"""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from zkboot import files, versioned_json
from zkboot.errors import ZkbootError
from zkboot.settings.keys import Settings, Timing

BACKUP_TIMER = "zkboot-backup.timer"
BACKUP_SERVICE = "zkboot-backup.service"
TIMER_UNITS = ("zkboot-recover.timer", BACKUP_TIMER, "zkboot-drill.timer")
LOGS_SERVICE = "zkboot-logs.service"
STREAM_SERVICE = "zkboot-stream.service"
METRICS_SERVICE = "zkboot-metrics.service"
INTERVAL_DROP_IN_PATH = f"/etc/systemd/system/{TIMER_UNITS[0]}.d/interval.conf"
DEFAULT_RECOVER_INTERVAL_SECONDS = Timing().recover_interval  # the interval of the image's timer
INTERVAL_DROP_IN_TEMPLATE = """\
# Written by `zkboot timers`, because timing.recover_interval differs from the image's interval.
[Timer]
OnUnitActiveSec=
OnActiveSec=0
OnUnitActiveSec={seconds:g}
"""
SYSTEMCTL_TIMEOUT_SECONDS = 60.0


def enable_timers(settings: Settings) -> tuple[str, ...]:
    """Enable the recovery timer, now and after each reboot, and the backup and drill timers if they are installed.

    Returns the enabled timers. Raises `ZkbootError` if they cannot be enabled.
    """
    if settings.node.service != "systemd":
        _write_supervisor_interval_file(settings)
        return ()
    systemctl = _find_systemctl()
    interval_error = None
    try:
        _set_recover_interval(systemctl, settings.timing.recover_interval)
    except ZkbootError as error:  # recovery at another interval is better than none
        interval_error = error
    enabled = _enable_units(systemctl)
    if settings.zookeeper.metrics_port:
        _run_command(systemctl, "enable", "--now", "--no-block", METRICS_SERVICE)
    if BACKUP_TIMER in enabled:  # a backup may be due already, and the timer would need minutes
        start_backup_check(settings)
    if interval_error:
        raise ZkbootError(
            f"the timers run, but perhaps not at the interval of timing.recover_interval: {interval_error}"
        ) from interval_error
    return enabled


def start_backup_check(settings: Settings) -> None:
    """Let systemd run `zkboot backup --scheduled` now, without waiting for it. Raises `ZkbootError` if systemctl cannot run."""
    if settings.node.service == "systemd":
        _run_command(_find_systemctl(), "start", "--no-block", BACKUP_SERVICE)


def enable_timers_without_settings() -> str:
    """Enable systemd's timers although the settings cannot be used. Returns a message that says what was done."""
    problem = "the settings cannot be used; `zkboot config` names each problem"
    try:
        systemctl = _find_systemctl()
        _enable_units(systemctl)
        # The settings may name a port once they are corrected. systemd starts the service again until it can read them.
        _run_command(systemctl, "enable", "--now", "--no-block", METRICS_SERVICE)
    except ZkbootError:
        return f"no server is started and no timer is enabled: {problem}"
    return f"no server is started: {problem}. Recovery checks every minute whether the settings are corrected"


def _find_systemctl() -> str:
    path = shutil.which("systemctl")
    if path is None:
        raise ZkbootError(
            'this machine has no systemctl, but node.service is "systemd": set node.service to "process", or use the image'
        )
    return path


def _enable_units(systemctl: str) -> tuple[str, ...]:
    installed = tuple(unit for unit in TIMER_UNITS if _run_command(systemctl, "cat", unit).returncode == 0)
    if TIMER_UNITS[0] not in installed:
        raise ZkbootError(f"{TIMER_UNITS[0]} is not installed on this machine; it is part of the image (make ami)")
    for verb in ("enable", "restart"):
        result = _run_command(systemctl, verb, *installed)
        if result.returncode != 0:
            raise ZkbootError(f"systemctl {verb} {' '.join(installed)} failed: {result.stderr.strip()}", "run zkboot as root")
    # A node can serve without sending its logs or transactions, and systemd reports problems of these units.
    for unit in (LOGS_SERVICE, STREAM_SERVICE):
        _run_command(systemctl, "enable", "--now", "--no-block", unit)
    return installed


def _set_recover_interval(systemctl: str, seconds: float) -> None:
    """Write a drop-in for the recovery timer if its interval differs from the image's, and make systemd reload its units."""
    drop_in = INTERVAL_DROP_IN_TEMPLATE.format(seconds=seconds) if seconds != DEFAULT_RECOVER_INTERVAL_SECONDS else None
    with _translate_write_errors():
        if drop_in is None:
            files.remove_if_exists(INTERVAL_DROP_IN_PATH)
        elif files.read_text(INTERVAL_DROP_IN_PATH) != drop_in:
            os.makedirs(os.path.dirname(INTERVAL_DROP_IN_PATH), exist_ok=True)
            files.write_atomically(INTERVAL_DROP_IN_PATH, drop_in)
            os.chmod(INTERVAL_DROP_IN_PATH, 0o644)  # it has no secrets, and systemd warns if others cannot read it
    # The reload is unconditional, because an earlier run may have written the drop-in and then failed.
    reloaded = _run_command(systemctl, "daemon-reload")
    if reloaded.returncode != 0:
        raise ZkbootError(
            f"systemctl daemon-reload failed: {reloaded.stderr.strip()}", "correct the cause and run `zkboot timers` again"
        )


def _run_command(*command: str) -> "subprocess.CompletedProcess[str]":
    try:
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=SYSTEMCTL_TIMEOUT_SECONDS)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ZkbootError(f"{' '.join(command)}: {error}") from error


def _write_supervisor_interval_file(settings: Settings) -> None:
    """Write the file from which another supervisor reads the seconds between two runs of `zkboot recover`."""
    with _translate_write_errors():
        os.makedirs(settings.node.state_dir, mode=0o700, exist_ok=True)
        document = {"recover_interval": settings.timing.recover_interval}
        files.write_atomically(os.path.join(settings.node.state_dir, "timers"), versioned_json.dump(document))


@contextmanager
def _translate_write_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        advice = "run zkboot as root" if isinstance(error, PermissionError) else "correct that and run `zkboot timers` again"
        raise ZkbootError(f"{error.filename}: cannot be written: {error.strerror}; {advice}") from error
