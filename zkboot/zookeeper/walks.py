"""Verifies snapshots, and parses a large snapshot only once: parsing takes more than a second for each million znodes.

The result is cached in `node.run_dir`, for as long as the file stays the same. A cached result spares the parsing, but not the
checksum, because a disk can damage a file without a write. So the whole file is still read before each start of the server, and
once an hour. A cycle trusts the cache without reading the file only while the server runs, and so needs no snapshot: a new leader
needs its disk and its cores for its own snapshot.
"""

import json
import os
import time
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from zkboot import files
from zkboot.errors import Damaged
from zkboot.zookeeper import formats

NOTES = "snapshots.json"
LARGE = 4 << 20  # a smaller snapshot is parsed in milliseconds, and needs no cache entry
KEPT = 4
AGAIN = 3600.0  # after this time the quick check compares the checksum again
TRUSTED = 2 * AGAIN  # after this time a cycle compares it, even beside a running server


class Note(NamedTuple):
    at: float  # when the file was last read, in seconds since boot
    snapshot: formats.Snapshot | None  # None if the snapshot is damaged


class Walks:
    """A verifier of snapshots that caches its results.

    `max_data_bytes` is the largest data of a znode that the server accepts. Without `run_dir`, no result outlives this object.
    """

    def __init__(self, largest: int, run_dir: str = "", server_runs: Callable[[], bool] = lambda: False) -> None:
        self.on_trust = False  # the last answer of `verify` came without reading the file
        self._largest = largest
        self._run_dir = run_dir
        self._server_runs = server_runs
        self._verified: dict[tuple[str, str], formats.Snapshot | str] = {}

    def verify(self, path: str) -> formats.Snapshot:
        """Return the facts of a finished snapshot. Raises Damaged, ExceedsJuteMaxBuffer, OSError."""
        key = path, _identity(path)
        trusted = None if key in self._verified else self._trusted(path)
        self.on_trust = trusted is not None
        if trusted:
            return trusted
        if key not in self._verified:
            self._verified[key] = self._read(*key)
        found = self._verified[key]
        if isinstance(found, str):
            raise Damaged(found)
        return found

    def ahead(self, data_dir: str) -> None:
        """Verify the newest snapshot in advance, if it is large and was not read in the last hour. Raises OSError.

        The quick check calls this method while the node is healthy, so that a cycle during a failure finds a cached result.
        """
        snapshots = reversed(formats.named(f"{data_dir}/version-2", formats.SNAPSHOT))
        newest = next((path for _, path in snapshots if formats.is_sealed(path)), None)
        if newest is None or os.stat(newest).st_size < LARGE:
            return
        note = self._notes().get(_identity(newest))
        if note is None or not 0 <= time.monotonic() - note.at < AGAIN:
            with suppress(formats.TooLong):  # the next full check reports this error, as it reports damage
                self._read(newest, _identity(newest))

    def note(self, path: str, snapshot: formats.Snapshot) -> None:
        """Cache the result of a verification that the caller has made of the bytes that it wrote to this file."""
        self._write(path, _identity(path), snapshot)

    def _trusted(self, path: str) -> formats.Snapshot | None:
        note = self._noted(_identity(path))
        return note.snapshot if note and 0 <= time.monotonic() - note.at < TRUSTED and self._server_runs() else None

    def _read(self, path: str, identity: str) -> formats.Snapshot | str:
        """Return the snapshot's facts, or the description of its damage."""
        note = self._noted(identity)
        try:
            snapshot = note.snapshot if note and note.snapshot and _checksum(path) == note.snapshot.checksum else None
            snapshot = snapshot or formats.read_snapshot(path, self._largest)
        except formats.TooLong:
            raise
        except Damaged as damage:
            self._write(path, identity, None)
            return str(damage)
        self._write(path, identity, snapshot)
        return snapshot

    def _noted(self, identity: str) -> Note | None:
        """Return the cache entry of the file, if the snapshot is intact and this server can load it."""
        note = self._notes().get(identity)
        return note if note and note.snapshot and note.snapshot.longest <= self._largest else None

    def _notes(self) -> dict[str, Note]:
        """Return the cache entries by fingerprint. An unreadable cache counts as empty, which only costs another parsing."""
        try:
            text = files.read_text(f"{self._run_dir}/{NOTES}") if self._run_dir else None
            return {identity: Note(float(at), _snapshot(facts)) for identity, (at, facts) in json.loads(text or "{}").items()}
        except (OSError, ValueError, TypeError, AttributeError):
            return {}

    def _write(self, path: str, identity: str, snapshot: formats.Snapshot | None) -> None:
        with suppress(OSError):
            if self._run_dir and os.stat(path).st_size >= LARGE:
                others = [item for item in self._notes().items() if item[0] != identity]
                notes = dict([*others, (identity, Note(time.monotonic(), snapshot))][-KEPT:])
                files.make_folder(self._run_dir)
                files.write(f"{self._run_dir}/{NOTES}", json.dumps(notes))


class BySeal(Walks):
    """A verifier that checks only the seal of a large snapshot. A shutdown report has no time to read the file, and no need.

    The report says how far this disk's data reaches. If the snapshot is damaged, the report claims too much, never too little. So
    a restore may fail to prove that it is lossless, but cannot prove that wrongly.
    """

    def _trusted(self, path: str) -> formats.Snapshot | None:
        zxid = formats.zxid_of_name(os.path.basename(path), formats.SNAPSHOT)
        size = os.stat(path).st_size
        return formats.Snapshot(zxid, zxid, size) if size >= LARGE else None


def _identity(path: str) -> str:
    """Return a text that changes with every write to the file, but not when the file's folder is moved."""
    status = os.stat(path)
    return f"{os.path.basename(path)} {status.st_dev} {status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


def _checksum(path: str) -> int:
    with open(path, "rb") as file:
        return formats.checksum(file, path)


def _snapshot(facts: list[object] | None) -> formats.Snapshot | None:
    """Rebuild a snapshot's facts from the cache, in which JSON has turned their tuples into lists."""
    return None if facts is None else formats.Snapshot._make(tuple(fact) if isinstance(fact, list) else fact for fact in facts)
