"""Collects evidence of why this node's server cannot join: test connections, and the end of the server's log."""

import os
import re
import subprocess
from collections.abc import Collection, Mapping

from zkboot.model import Configuration
from zkboot.node_protocols import JoinDiagnostics
from zkboot.settings import redaction
from zkboot.settings.keys import Settings
from zkboot.text import escape_unprintable
from zkboot.zookeeper.process.systemd_service import ZOOKEEPER_UNIT
from zkboot.zookeeper.protocol import port_probe

JOURNALCTL_TIMEOUT_SECONDS = 10.0
SEARCHED_LOG_LINES = 200
SEARCHED_LOG_BYTES = 32 << 10
MAX_QUOTED_LINES = 4
MAX_QUOTED_CHARACTERS = 200
# The time, level and thread before a message, as packer/zookeeper/logback.xml writes them.
LOG_LINE_PREFIX = re.compile(r"\d{4}-\d\d-\d\d[ T][\d:,.]+ .*?\b(?P<level>TRACE|DEBUG|INFO|WARN|ERROR) +(\[.*?\] (- )?)?")


class NodeJoinDiagnostics(JoinDiagnostics):
    """The implementation of `JoinDiagnostics` with real connections and the server's real log."""

    def __init__(self, settings: Settings) -> None:
        self._node = settings.node
        self._ask_timeout = settings.timing.ask_timeout

    def find_closed_ports(
        self, configuration: Configuration, server_ids: Collection[int], own_address: str
    ) -> Mapping[int, tuple[int, ...]] | None:
        try:
            return port_probe.find_closed_ports(configuration, server_ids, own_address, self._ask_timeout)
        except OSError:
            return None

    def try_connect(self, address: str, port: int) -> OSError | None:
        try:
            return port_probe.try_connect_all([(address, port)])[address, port]
        except OSError as error:
            return error

    def has_logged_missing_acl(self) -> bool:
        return "Failed to fetch acls" in self._read_end_of_log()

    def read_server_errors(self) -> list[str]:
        return extract_last_errors(self._read_end_of_log())

    def _read_end_of_log(self) -> str:
        try:
            return self._read_journal() if self._node.service == "systemd" else self._read_log_file()
        except (OSError, subprocess.SubprocessError):
            return ""

    def _read_journal(self) -> str:
        """Return the server's last lines in the journal. With `--unit`, they would include systemd's notices about the unit."""
        command = ["journalctl", "--quiet", "--output=cat", f"--lines={SEARCHED_LOG_LINES}", f"_SYSTEMD_UNIT={ZOOKEEPER_UNIT}"]
        return subprocess.run(command, capture_output=True, timeout=JOURNALCTL_TIMEOUT_SECONDS, check=True).stdout.decode(
            errors="replace"
        )

    def _read_log_file(self) -> str:
        with open(f"{self._node.state_dir}/zookeeper.log", "rb") as log:
            start_offset = log.seek(max(log.seek(0, os.SEEK_END) - SEARCHED_LOG_BYTES, 0))
            text = log.read().decode(errors="replace")
        return text.partition("\n")[2] if start_offset else text


def extract_last_errors(log_text: str) -> list[str]:
    """Return the last distinct messages of a server's log, without routine messages, stack frames, times and secrets.

    A line without a level counts, because it is an exception, or a message of the JVM itself.
    """
    messages: dict[str, None] = {}
    for line in log_text.splitlines():
        prefix = LOG_LINE_PREFIX.match(line)
        if not line[:1].strip() or (prefix and prefix["level"] not in ("WARN", "ERROR")):
            continue
        message = escape_unprintable(redaction.redact_text(line[prefix.end() if prefix else 0 :]))[:MAX_QUOTED_CHARACTERS]
        messages.pop(message, None)
        messages[message] = None
    return list(messages)[-MAX_QUOTED_LINES:]
