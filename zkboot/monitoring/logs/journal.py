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
from zkboot.monitoring import figures

METRICS = "metrics"  # operators do not read this stream line by line
KERNEL = "kernel"
SYSTEM = "system"
OURS = ("zkboot-", "zookeeper", "cloud-")  # all entries of these units are sent
# These are priorities of syslog(3): a lower number is more severe.
WARNING = 4
NOTICE = 5
INFO = 6
FIELDS = ("MESSAGE", "PRIORITY", "SYSLOG_IDENTIFIER", "UNIT", "_SYSTEMD_UNIT", "_TRANSPORT", "_PID")
PIECE = 1 << 16


class Place(NamedTuple):
    """The position in the journal at which reading continues. The fields' names are the keys of the position file.

    `cursor` names an entry. `number` is the entry's sequence number: since systemd 254, journald numbers all entries that it ever
    wrote.
    """

    cursor: str
    number: int = 0
    numbers: str = ""  # the id of the sequence that `number` belongs to (__SEQNUM_ID)


class Entry(NamedTuple):
    """An entry of the journal. `stream` is "" if the entry is not sent. `timestamp_ms` is in milliseconds since 1970."""

    place: Place
    stream: str
    time: int
    message: str


def stream_of(fields: Mapping[str, Any]) -> str:
    """Return the name of the log stream for an entry, or "" if the entry is not sent.

    These entries are sent: all entries of zkboot, the server and cloud-init, systemd's notices about them, and the warnings and
    errors of everything else.
    """
    if fields.get("SYSLOG_IDENTIFIER") == figures.IDENTIFIER:
        return METRICS
    priority = _priority(fields.get("PRIORITY"))
    unit = _unit(fields.get("_SYSTEMD_UNIT"))
    if unit.startswith(OURS):
        return unit
    subject = _unit(fields.get("UNIT"))
    if fields.get("_PID") == "1" and subject.startswith(OURS):
        return subject if priority <= NOTICE else ""
    if priority > WARNING:
        return ""
    return KERNEL if fields.get("_TRANSPORT") == "kernel" else SYSTEM


def entry_of(line: bytes) -> Entry:
    """Parse a line from journalctl. Raises ZkbootError if the line is not a journal entry."""
    try:
        fields = json.loads(line)
        place = Place(fields["__CURSOR"], int(fields.get("__SEQNUM", 0)), fields.get("__SEQNUM_ID", ""))
        return Entry(place, stream_of(fields), int(fields["__REALTIME_TIMESTAMP"]) // 1000, text_of(fields.get("MESSAGE")))
    except (ValueError, KeyError, TypeError) as error:
        raise ZkbootError(f"journalctl printed a line that is not a journal entry: {line[:200]!r} ({error!r})") from error


def text_of(value: Any) -> str:
    """Return the text of a field. Its value is a string, a list of bytes if the field is not text, or a list of such values."""
    if isinstance(value, str):
        return value
    if isinstance(value, list) and value and isinstance(value[0], int):
        return bytes(value).decode(errors="replace")
    return "\n".join(map(text_of, value)) if isinstance(value, list) else ""


def missing(before: Place, now: Place) -> int:
    """Return how many entries are missing between two positions, or 0 if the entries are not numbered in the same sequence."""
    return max(now.number - before.number - 1, 0) if before.numbers and before.numbers == now.numbers else 0


class Journal:
    """A reader of the journal, which runs journalctl from `position` on. None is the journal's beginning.

    Without `follow`, `has_ended` becomes True after the last entry.

    The reader must be closed while nothing can be sent: if nobody reads its output, journalctl keeps files open that journald
    deletes.
    """

    def __init__(self, place: Place | None, follow: bool = True) -> None:
        after = [f"--after-cursor={place.cursor}"] if place else []
        # Without --all, fields longer than 4096 bytes are left out. Without --lines, only the last 10 entries are shown. Without
        # --merge, --follow leaves out earlier boots. --merge also shows journals of other machines, but an instance has none.
        told = ["--merge", "--quiet", "--lines=all", "--all", "--output=json", f"--output-fields={','.join(FIELDS)}"]
        command = ["journalctl", *(["--follow"] if follow else []), *told, *after]
        try:
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        except OSError as error:
            raise ZkbootError(f"journalctl cannot be run ({error}): there is no journal to send without systemd") from error
        assert self._process.stdout is not None
        self._output = self._process.stdout.fileno()
        self._rest = bytearray()
        self._follow = follow
        self.ended = False

    def read(self, seconds: float) -> Iterator[Entry]:
        """Yield the entries that arrive within `timeout_seconds`. This may return earlier, even without an entry.

        Raises `ZkbootError` if journalctl has exited although it follows the journal.
        """
        end = time.monotonic() + seconds
        while b"\n" not in self._rest:
            if not select.select([self._output], [], [], max(end - time.monotonic(), 0))[0]:
                return
            piece = os.read(self._output, PIECE)
            if not piece:
                if self._follow:
                    raise ZkbootError(f"journalctl ended: {self._last_words()}")
                self.ended = True
                return
            self._rest += piece
        whole, _, rest = bytes(self._rest).rpartition(b"\n")
        self._rest = bytearray(rest)
        for line in whole.split(b"\n"):
            yield entry_of(line)

    def close(self) -> None:
        self._process.kill()  # this is safe because journalctl only reads
        self._process.communicate()

    def _last_words(self) -> str:
        assert self._process.stderr is not None
        said = self._process.stderr.read().decode(errors="replace").strip()
        return said or f"with {self._process.wait()}"


def _unit(value: Any) -> str:
    return text_of(value).removesuffix(".service")


def _priority(value: Any) -> int:
    text = text_of(value)
    return int(text) if text.isdecimal() else INFO
