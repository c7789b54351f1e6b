"""Enables zkboot's systemd timers, and the services that upload logs and transactions.

Without systemd, it writes a file from which another supervisor reads the recovery interval.
"""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

from zkboot import files
from zkboot.errors import ZkbootError
from zkboot.settings.keys import Settings, Timing

BACKUP = "zkboot-backup.timer"
UNITS = ("zkboot-recover.timer", BACKUP, "zkboot-drill.timer")
LOGS = "zkboot-logs.service"
STREAM = "zkboot-stream.service"
METRICS = "zkboot-metrics.service"
DROP_IN = f"/etc/systemd/system/{UNITS[0]}.d/interval.conf"
USUAL = Timing().recover_interval  # the interval of the image's timer
INTERVAL = """\
# Written by `zkboot timers`, because timing.recover_interval differs from the image's interval.
[Timer]
OnUnitActiveSec=
OnActiveSec=0
OnUnitActiveSec={seconds:g}
"""
SYSTEMCTL_SECONDS = 60.0


def enable(settings: Settings) -> tuple[str, ...]:
    """Enable the recovery timer, now and after each reboot, and the backup and drill timers if they are installed.

    Returns the enabled timers. Raises `ZkbootError` if they cannot be enabled.
    """
    if settings.node.service != "systemd":
        _write_file(settings)
        return ()
    systemctl = _systemctl()
    wrong = None
    try:
        _set_interval(systemctl, settings.timing.recover_interval)
    except ZkbootError as error:  # recovery at another interval is better than none
        wrong = error
    enabled = _enable_units(systemctl)
    if settings.zookeeper.metrics_port:
        _run(systemctl, "enable", "--now", "--no-block", METRICS)
    if BACKUP in enabled:  # no restore is possible before a cluster's first backup, and the timer would need minutes
        _run(systemctl, "start", "--no-block", BACKUP.replace(".timer", ".service"))
    if wrong:
        raise ZkbootError(f"the timers run, but perhaps not at the interval of timing.recover_interval: {wrong}") from wrong
    return enabled


def without_settings() -> str:
    """Enable systemd's timers although the settings cannot be used. Returns a message that says what was done."""
    wrong = "the settings cannot be used; `zkboot config` names each problem"
    try:
        _enable_units(_systemctl())
    except ZkbootError:
        return f"no server is started and no timer is enabled: {wrong}"
    return f"no server is started: {wrong}. Recovery checks every minute whether the settings are corrected"


def _systemctl() -> str:
    found = shutil.which("systemctl")
    if found is None:
        raise ZkbootError(
            'this machine has no systemctl, but node.service is "systemd": set node.service to "process", or use the image'
        )
    return found


def _enable_units(systemctl: str) -> tuple[str, ...]:
    known = tuple(unit for unit in UNITS if _run(systemctl, "cat", unit).returncode == 0)
    if UNITS[0] not in known:
        raise ZkbootError(f"{UNITS[0]} is not installed on this machine; it is part of the image (make ami)")
    for word in ("enable", "restart"):
        done = _run(systemctl, word, *known)
        if done.returncode != 0:
            raise ZkbootError(f"systemctl {word} {' '.join(known)} failed: {done.stderr.strip()}", "run zkboot as root")
    # A node can serve without sending its logs or transactions, and systemd reports problems of these units.
    for unit in (LOGS, STREAM):
        _run(systemctl, "enable", "--now", "--no-block", unit)
    return known


def _set_interval(systemctl: str, seconds: float) -> None:
    """Write a drop-in for the recovery timer if its interval differs from the image's, and make systemd reload its units."""
    wanted = INTERVAL.format(seconds=seconds) if seconds != USUAL else None
    with _told():
        if wanted is None:
            files.remove_if_exists(DROP_IN)
        elif files.read_text(DROP_IN) != wanted:
            os.makedirs(os.path.dirname(DROP_IN), exist_ok=True)
            files.write_atomically(DROP_IN, wanted)
            os.chmod(DROP_IN, 0o644)  # it has no secrets, and systemd warns if others cannot read it
    # The reload is unconditional, because an earlier run may have written the drop-in and then failed.
    reloaded = _run(systemctl, "daemon-reload")
    if reloaded.returncode != 0:
        raise ZkbootError(
            f"systemctl daemon-reload failed: {reloaded.stderr.strip()}", "correct the cause and run `zkboot timers` again"
        )


def _run(*command: str) -> "subprocess.CompletedProcess[str]":
    try:
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=SYSTEMCTL_SECONDS)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ZkbootError(f"{' '.join(command)}: {error}") from error


def _write_file(settings: Settings) -> None:
    """Write the file from which another supervisor reads the seconds between two runs of `zkboot recover`."""
    with _told():
        os.makedirs(settings.node.state_dir, mode=0o700, exist_ok=True)
        every = {"schema": 1, "recover_interval": settings.timing.recover_interval}
        files.write_atomically(os.path.join(settings.node.state_dir, "timers"), json.dumps(every))


@contextmanager
def _told() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        what_to_do = "run zkboot as root" if isinstance(error, PermissionError) else "correct that and run `zkboot timers` again"
        raise ZkbootError(f"{error.filename}: cannot be written: {error.strerror}; {what_to_do}") from error
