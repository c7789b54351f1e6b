"""Verifies snapshots, and walks a large one only once: a walk takes more than a second for each million znodes.

What a walk has found is noted in `node.run_dir`, for as long as the file stays the same. A note spares the walk, but not the
checksum, because a disk can damage a file without a write. So the whole file is still read before each start of the server, and
once an hour. Only while the server runs, and so needs no snapshot, does a turn take the note's word: a new leader needs its disk
and its cores for its own snapshot.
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
LARGE = 4 << 20  # bytes: a smaller snapshot is walked in milliseconds, and needs no note
KEPT = 4  # notes
AGAIN = 3600.0  # seconds after which the quick check compares the checksum again
TRUSTED = 2 * AGAIN  # seconds after which a turn does it, even beside a running server


class Note(NamedTuple):
    at: float  # when the file was last read, in seconds since boot
    snapshot: formats.Snapshot | None  # None if it is damaged


class Walks:
    """`largest` is the longest data of a znode that the server accepts. Without `run_dir`, nothing outlives this object."""

    def __init__(self, largest: int, run_dir: str = "", server_runs: Callable[[], bool] = lambda: False) -> None:
        self.on_trust = False  # the last answer of `verify` came without reading the file
        self._largest = largest
        self._run_dir = run_dir
        self._server_runs = server_runs
        self._verified: dict[tuple[str, str], formats.Snapshot | str] = {}

    def verify(self, path: str) -> formats.Snapshot:
        """The facts of a sealed snapshot. Raises Damaged, TooLong, OSError."""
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
        """Verify the newest snapshot while all is well, if it is large and was not read in the last hour. Raises OSError."""
        snapshots = reversed(formats.named(f"{data_dir}/version-2", formats.SNAPSHOT))
        newest = next((path for _, path in snapshots if formats.is_sealed(path)), None)
        if newest is None or os.stat(newest).st_size < LARGE:
            return
        note = self._notes().get(_identity(newest))
        if note is None or not 0 <= time.monotonic() - note.at < AGAIN:
            with suppress(formats.TooLong):  # the next full turn reports it, like damage
                self._read(newest, _identity(newest))

    def note(self, path: str, snapshot: formats.Snapshot) -> None:
        """Note what a walk has found in the bytes that were written to this file."""
        self._write(path, _identity(path), snapshot)

    def _trusted(self, path: str) -> formats.Snapshot | None:
        note = self._noted(_identity(path))
        return note.snapshot if note and 0 <= time.monotonic() - note.at < TRUSTED and self._server_runs() else None

    def _read(self, path: str, identity: str) -> formats.Snapshot | str:
        """The snapshot's facts, or its damage."""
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
        """The note on a snapshot that is whole, and that this server can load."""
        note = self._notes().get(identity)
        return note if note and note.snapshot and note.snapshot.longest <= self._largest else None

    def _notes(self) -> dict[str, Note]:
        """Notes that cannot be read only cost a walk."""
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
    """For a last report, which has no time to read a large snapshot, and no need.

    The report says how far this disk's data reaches. If the snapshot is damaged, that is too far, never too short. So a restore
    may fail to prove that nothing was lost, but cannot prove it wrongly.
    """

    def _trusted(self, path: str) -> formats.Snapshot | None:
        zxid, size = formats.zxid_of_name(os.path.basename(path), formats.SNAPSHOT), os.stat(path).st_size
        return formats.Snapshot(zxid, zxid, size) if size >= LARGE else None


def _identity(path: str) -> str:
    """Every write to the file changes this. A move of its folder does not."""
    status = os.stat(path)
    return f"{os.path.basename(path)} {status.st_dev} {status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


def _checksum(path: str) -> int:
    with open(path, "rb") as file:
        return formats.checksum(file, path)


def _snapshot(facts: list[object] | None) -> formats.Snapshot | None:
    """JSON has made lists of the tuples."""
    return None if facts is None else formats.Snapshot._make(tuple(fact) if isinstance(fact, list) else fact for fact in facts)
