"""A separate journal for tests: a second journald beside the machine's own, and log entries that it assigns to systemd units.

Root only. It uses a namespace of journald (systemd-journald.service(8)) and cgroups of version 2. Raises NotPossibleHere without
them.
"""

import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

from tests.lab.errors import LabError, NotPossibleHere
from tests.lab.full import cgroups

JOURNALD = "/usr/lib/systemd/systemd-journald"
SLICE = "zkboot-journal.slice"
TIMEOUT_SECONDS = 60.0

# This process lives until its input ends, because journald reads in /proc which unit a message comes from.
SEND_ENTRIES_SCRIPT = """
import socket, sys
journal = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
count = int(sys.argv[2])
for _ in range(count):
    size = int.from_bytes(sys.stdin.buffer.read(8), "little")
    journal.sendto(sys.stdin.buffer.read(size), sys.argv[1])
sys.stdin.buffer.read()
"""


# Run a command as if in an earlier boot of this machine. Only the boot id shows the difference.
EARLIER_BOOT_SCRIPT = """
echo 00000000-0000-4000-8000-000000000001 >"$0"
mount --bind "$0" /proc/sys/kernel/random/boot_id
exec "$@"
"""


class Journald:
    """A journald that runs until closed. `name` is its namespace."""

    def __init__(self, name: str) -> None:
        if os.geteuid() != 0 or not Path(JOURNALD).exists() or not shutil.which("journalctl"):
            raise NotPossibleHere("a journald of one's own needs root and systemd")
        self.name = name
        self._cgroup = cgroups.lab_cgroup().parent / SLICE
        self._folder = Path(f"/run/systemd/journal.{name}")
        self._sweep()
        self._start()

    def _start(self, *boot: str) -> None:
        self._folder.mkdir(parents=True)
        command = [*boot, JOURNALD, self.name]
        self._process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        until = time.monotonic() + TIMEOUT_SECONDS
        while not (self._folder / "socket").exists():
            if self._process.poll() is not None or time.monotonic() > until:
                self.close()
                raise NotPossibleHere("journald does not start here")
            time.sleep(0.02)

    @property
    def socket(self) -> str:
        return str(self._folder / "socket")

    def log_in_earlier_boot(self, unit: str, *messages: str) -> None:
        """Log messages, then cut the machine's power and boot it. Later messages belong to a new boot."""
        self._cut()
        boot_id = f"/run/{self.name}.boot-id"
        self._start("unshare", "--mount", "--propagation=private", "sh", "-euc", EARLIER_BOOT_SCRIPT, boot_id)
        self.say(unit, *messages)
        self._cut()
        Path(boot_id).unlink()
        self._start()

    def _cut(self) -> None:
        self._process.kill()
        self._process.wait()
        shutil.rmtree(self._folder)

    def say(self, unit: str, *messages: str, priority: int = 6, **fields: str) -> None:
        """Log messages as a process of this unit. With "", the process belongs to no unit."""
        entries = [encode_entry({"MESSAGE": message, "PRIORITY": str(priority), **fields}) for message in messages]
        folder = self._cgroup / unit
        folder.mkdir(parents=True, exist_ok=True)
        command = [sys.executable, "-I", "-S", "-c", SEND_ENTRIES_SCRIPT, self.socket, str(len(entries))]
        process = subprocess.Popen(command, stdin=subprocess.PIPE)
        if unit:
            (folder / "cgroup.procs").write_text(f"{process.pid}\n")
        assert process.stdin is not None
        for encoded in entries:
            process.stdin.write(len(encoded).to_bytes(8, "little") + encoded)
        process.stdin.flush()
        until = time.monotonic() + TIMEOUT_SECONDS
        while self._count(process.pid) < len(entries):
            if time.monotonic() > until:
                raise LabError(f"the journal {self.name} has not taken what {unit or 'nobody'} said")
            time.sleep(0.02)
        process.communicate()

    def _count(self, pid: int) -> int:
        command = ["journalctl", f"--namespace={self.name}", "--quiet", "--output=export", "--output-fields=_PID", f"_PID={pid}"]
        return subprocess.run(command, capture_output=True, check=True).stdout.count(b"__CURSOR=")

    def put_first_on_path(self, folder: Path) -> None:
        """Write a `journalctl` that reads this journal into `folder`, which must come first on the caller's PATH."""
        program = folder / "journalctl"
        program.write_text(f'#!/bin/sh\nexec {shutil.which("journalctl")} --namespace={self.name} "$@"\n')
        program.chmod(0o755)

    def close(self) -> None:
        self._process.send_signal(signal.SIGTERM)
        self._process.wait()
        self._sweep()

    def _sweep(self) -> None:
        shutil.rmtree(self._folder, ignore_errors=True)
        for journal_dir in ("/var/log/journal", "/run/log/journal"):
            for folder in Path(journal_dir).glob(f"*.{self.name}"):
                shutil.rmtree(folder)
        for folder in sorted(self._cgroup.glob("*"), reverse=True):
            if folder.is_dir():
                folder.rmdir()
        if self._cgroup.exists():
            self._cgroup.rmdir()


def encode_entry(fields: Mapping[str, str]) -> bytes:
    """Encode a log entry in journald's native protocol. A value with a line break has its length before it."""
    parts = []
    for name, value in fields.items():
        data = value.encode()
        if b"\n" in data:
            parts.append(name.encode() + b"\n" + len(data).to_bytes(8, "little") + data + b"\n")
        else:
            parts.append(name.encode() + b"=" + data + b"\n")
    return b"".join(parts)
