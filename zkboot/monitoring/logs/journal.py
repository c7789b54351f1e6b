"""Reads the journal with `journalctl --output=json`, and decides which entries are sent to CloudWatch Logs.

The format is described in systemd's "Journal JSON Format", and in systemd.journal-fields(7).
"""

import json
import os
import select
import subprocess
import time
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from zkboot.errors import ZkbootError
from zkboot.monitoring import metrics_collector

METRICS_STREAM = "metrics"  # operators do not read this stream line by line
KERNEL_STREAM = "kernel"
SYSTEM_STREAM = "system"
SHIPPED_UNIT_PREFIXES = ("zkboot-", "zookeeper", "cloud-")  # all entries of these units are sent
# These are priorities of syslog(3): a lower number is more severe.
WARNING_PRIORITY = 4
NOTICE_PRIORITY = 5
INFO_PRIORITY = 6
OUTPUT_FIELDS = ("MESSAGE", "PRIORITY", "SYSLOG_IDENTIFIER", "UNIT", "_SYSTEMD_UNIT", "_TRANSPORT", "_PID")
CHUNK_BYTES = 1 << 16


class JournalPosition(NamedTuple):
    """The position in the journal at which reading continues. The fields' names are the keys of the position file.

    `cursor` names an entry. `number` is the entry's sequence number: since systemd 254, journald numbers all entries that it ever
    wrote.
    """

    cursor: str
    number: int = 0
    numbers: str = ""  # the id of the sequence that `number` belongs to (__SEQNUM_ID)


class JournalEntry(NamedTuple):
    """An entry of the journal. `stream` is "" if the entry is not sent. `timestamp_ms` is in milliseconds since 1970."""

    position: JournalPosition
    stream: str
    timestamp_ms: int
    message: str


def choose_log_stream(fields: Mapping[str, Any]) -> str:
    """Return the name of the log stream for an entry, or "" if the entry is not sent.

    These entries are sent: all entries of zkboot, the server and cloud-init, systemd's notices about them, and the warnings and
    errors of everything else.
    """
    if fields.get("SYSLOG_IDENTIFIER") == metrics_collector.SYSLOG_IDENTIFIER:
        return METRICS_STREAM
    priority = _parse_priority(fields.get("PRIORITY"))
    unit = _parse_unit_name(fields.get("_SYSTEMD_UNIT"))
    if unit.startswith(SHIPPED_UNIT_PREFIXES):
        return unit
    subject_unit = _parse_unit_name(fields.get("UNIT"))
    if fields.get("_PID") == "1" and subject_unit.startswith(SHIPPED_UNIT_PREFIXES):
        return subject_unit if priority <= NOTICE_PRIORITY else ""
    if priority > WARNING_PRIORITY:
        return ""
    return KERNEL_STREAM if fields.get("_TRANSPORT") == "kernel" else SYSTEM_STREAM


def parse_entry(line: bytes) -> JournalEntry:
    """Parse a line from journalctl. Raises ZkbootError if the line is not a journal entry."""
    try:
        fields = json.loads(line)
        position = JournalPosition(fields["__CURSOR"], int(fields.get("__SEQNUM", 0)), fields.get("__SEQNUM_ID", ""))
        return JournalEntry(
            position, choose_log_stream(fields), int(fields["__REALTIME_TIMESTAMP"]) // 1000, decode_field(fields.get("MESSAGE"))
        )
    except (ValueError, KeyError, TypeError) as error:
        raise ZkbootError(f"journalctl printed a line that is not a journal entry: {line[:200]!r} ({error!r})") from error


def decode_field(value: Any) -> str:
    """Return the text of a field. Its value is a string, a list of bytes if the field is not text, or a list of such values."""
    if isinstance(value, str):
        return value
    if isinstance(value, list) and value and isinstance(value[0], int):
        return bytes(value).decode(errors="replace")
    return "\n".join(map(decode_field, value)) if isinstance(value, list) else ""


def count_missing_entries(previous: JournalPosition, current: JournalPosition) -> int:
    """Return how many entries are missing between two positions, or 0 if the entries are not numbered in the same sequence."""
    return max(current.number - previous.number - 1, 0) if previous.numbers and previous.numbers == current.numbers else 0


class JournalReader:
    """A reader of the journal, which runs journalctl from `position` on. None is the journal's beginning.

    Without `follow`, `has_ended` becomes True after the last entry.

    The reader must be closed while nothing can be sent: if nobody reads its output, journalctl keeps files open that journald
    deletes.
    """

    def __init__(self, position: JournalPosition | None, follow: bool = True) -> None:
        cursor_options = [f"--after-cursor={position.cursor}"] if position else []
        # Without --all, fields longer than 4096 bytes are left out. Without --lines, only the last 10 entries are shown. Without
        # --merge, --follow leaves out earlier boots. --merge also shows journals of other machines, but an instance has none.
        options = ["--merge", "--quiet", "--lines=all", "--all", "--output=json", f"--output-fields={','.join(OUTPUT_FIELDS)}"]
        command = ["journalctl", *(["--follow"] if follow else []), *options, *cursor_options]
        try:
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        except OSError as error:
            raise ZkbootError(f"journalctl cannot be run ({error}): there is no journal to send without systemd") from error
        assert self._process.stdout is not None
        self._stdout_fd = self._process.stdout.fileno()
        self._buffer = bytearray()
        self._follow = follow
        self.has_ended = False

    def read_entries(self, timeout_seconds: float) -> Iterator[JournalEntry]:
        """Yield the entries that arrive within `timeout_seconds`. This may return earlier, even without an entry.

        Raises `ZkbootError` if journalctl has exited although it follows the journal.
        """
        deadline = time.monotonic() + timeout_seconds
        while b"\n" not in self._buffer:
            if not select.select([self._stdout_fd], [], [], max(deadline - time.monotonic(), 0))[0]:
                return
            chunk = os.read(self._stdout_fd, CHUNK_BYTES)
            if not chunk:
                if self._follow:
                    raise ZkbootError(f"journalctl ended: {self._read_exit_reason()}")
                self.has_ended = True
                return
            self._buffer += chunk
        complete_lines, _, partial_line = bytes(self._buffer).rpartition(b"\n")
        self._buffer = bytearray(partial_line)
        for line in complete_lines.split(b"\n"):
            yield parse_entry(line)

    def close(self) -> None:
        self._process.kill()  # this is safe because journalctl only reads
        self._process.communicate()

    def _read_exit_reason(self) -> str:
        assert self._process.stderr is not None
        stderr = self._process.stderr.read().decode(errors="replace").strip()
        return stderr or f"with {self._process.wait()}"


def _parse_unit_name(value: Any) -> str:
    return decode_field(value).removesuffix(".service")


def _parse_priority(value: Any) -> int:
    text = decode_field(value)
    return int(text) if text.isdecimal() else INFO_PRIORITY
