"""Collects evidence of why this node's server cannot join: test connections, and the end of the server's log."""

import os
import re
import socket
import subprocess

from zkboot.node_protocols import Probes
from zkboot.settings import secrets
from zkboot.settings.keys import Settings
from zkboot.text import readable
from zkboot.zookeeper.systemd_service import UNIT

CONNECT_SECONDS = 2.0  # Linux sends a lost SYN again after one second
JOURNAL_SECONDS = 10.0
TAIL_LINES = 200
TAIL_BYTES = 32 << 10
QUOTED_LINES = 4
QUOTED_CHARACTERS = 200
# The time, level and thread before a message, as packer/zookeeper/logback.xml writes them.
HEAD = re.compile(r"\d{4}-\d\d-\d\d[ T][\d:,.]+ .*?\b(?P<level>TRACE|DEBUG|INFO|WARN|ERROR) +(\[.*?\] (- )?)?")


class NodeProbes(Probes):
    """The implementation of `JoinDiagnostics` with real connections and the server's real log."""

    def __init__(self, settings: Settings) -> None:
        self._node = settings.node

    def connect(self, address: str, port: int) -> OSError | None:
        try:
            socket.create_connection((address, port), CONNECT_SECONDS).close()
        except OSError as error:
            return error
        return None

    def read_server_errors(self) -> list[str]:
        try:
            return last_errors(self._read_journal() if self._node.service == "systemd" else self._read_log_file())
        except (OSError, subprocess.SubprocessError):
            return []

    def _read_journal(self) -> str:
        """Return the server's last lines in the journal. With `--unit`, they would include systemd's notices about the unit."""
        command = ["journalctl", "--quiet", "--output=cat", f"--lines={TAIL_LINES}", f"_SYSTEMD_UNIT={UNIT}"]
        return subprocess.run(command, capture_output=True, timeout=JOURNAL_SECONDS, check=True).stdout.decode(errors="replace")

    def _read_log_file(self) -> str:
        with open(f"{self._node.state_dir}/zookeeper.log", "rb") as log:
            begin = log.seek(max(log.seek(0, os.SEEK_END) - TAIL_BYTES, 0))
            text = log.read().decode(errors="replace")
        return text.partition("\n")[2] if begin else text


def last_errors(log: str) -> list[str]:
    """Return the last distinct messages of a server's log, without routine messages, stack frames, times and secrets.

    A line without a level counts, because it is an exception, or a message of the JVM itself.
    """
    messages: dict[str, None] = {}
    for line in log.splitlines():
        head = HEAD.match(line)
        if not line[:1].strip() or (head and head["level"] not in ("WARN", "ERROR")):
            continue
        message = readable(secrets.without(line[head.end() if head else 0 :]))[:QUOTED_CHARACTERS]
        messages.pop(message, None)
        messages[message] = None
    return list(messages)[-QUOTED_LINES:]
