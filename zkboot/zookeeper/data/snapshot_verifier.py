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
from zkboot.errors import DamagedData
from zkboot.zookeeper.file_formats import data_files

CACHE_FILE = "snapshots.json"
LARGE_SNAPSHOT_BYTES = 4 << 20  # a smaller snapshot is parsed in milliseconds, and needs no cache entry
MAX_CACHE_ENTRIES = 4
RECHECK_INTERVAL_SECONDS = 3600.0  # after this time the quick check compares the checksum again
MAX_TRUSTED_AGE_SECONDS = 2 * RECHECK_INTERVAL_SECONDS  # after this time a cycle compares it, even beside a running server


class CachedVerification(NamedTuple):
    verified_at: float  # when the file was last read, in seconds since boot
    snapshot: data_files.SnapshotInfo | None  # None if the snapshot is damaged


class SnapshotVerifier:
    """A verifier of snapshots that caches its results.

    `max_data_bytes` is the largest data of a znode that the server accepts. Without `run_dir`, no result outlives this object.
    """

    def __init__(self, max_data_bytes: int, run_dir: str = "", is_server_running: Callable[[], bool] = lambda: False) -> None:
        self.last_result_was_trusted = False  # the last answer of `verify` came without reading the file
        self._max_data_bytes = max_data_bytes
        self._run_dir = run_dir
        self._is_server_running = is_server_running
        self._results: dict[tuple[str, str], data_files.SnapshotInfo | str] = {}

    def verify(self, path: str) -> data_files.SnapshotInfo:
        """Return the facts of a finished snapshot. Raises DamagedData, ExceedsJuteMaxBuffer, OSError."""
        key = path, file_fingerprint(path)
        trusted = None if key in self._results else self._result_without_reading(path)
        self.last_result_was_trusted = trusted is not None
        if trusted:
            return trusted
        if key not in self._results:
            self._results[key] = self._verify_and_cache(*key)
        result = self._results[key]
        if isinstance(result, str):
            raise DamagedData(result)
        return result

    def verify_newest(self, data_dir: str) -> None:
        """Verify the newest snapshot in advance, if it is large and was not read in the last hour. Raises OSError.

        The quick check calls this method while the node is healthy, so that a cycle during a failure finds a cached result.
        """
        newest = find_newest_finished_snapshot(data_dir)
        if newest is None or os.stat(newest).st_size < LARGE_SNAPSHOT_BYTES:
            return
        cached = self._read_cache().get(file_fingerprint(newest))
        if cached is None or not 0 <= time.monotonic() - cached.verified_at < RECHECK_INTERVAL_SECONDS:
            with suppress(data_files.ExceedsJuteMaxBuffer):  # the next full check reports this error, as it reports damage
                self._verify_and_cache(newest, file_fingerprint(newest))

    def cache_result(self, path: str, snapshot: data_files.SnapshotInfo) -> None:
        """Cache the result of a verification that the caller has made of the bytes that it wrote to this file."""
        self._write_cache_entry(path, file_fingerprint(path), snapshot)

    def _result_without_reading(self, path: str) -> data_files.SnapshotInfo | None:
        cached = self._find_usable_cache_entry(file_fingerprint(path))
        return (
            cached.snapshot
            if cached and 0 <= time.monotonic() - cached.verified_at < MAX_TRUSTED_AGE_SECONDS and self._is_server_running()
            else None
        )

    def _verify_and_cache(self, path: str, fingerprint: str) -> data_files.SnapshotInfo | str:
        """Return the snapshot's facts, or the description of its damage."""
        cached = self._find_usable_cache_entry(fingerprint)
        try:
            snapshot = (
                cached.snapshot
                if cached and cached.snapshot and _compute_file_checksum(path) == cached.snapshot.checksum
                else None
            )
            snapshot = snapshot or data_files.verify_snapshot_file(path, self._max_data_bytes)
        except data_files.ExceedsJuteMaxBuffer:
            raise
        except DamagedData as damage:
            self._write_cache_entry(path, fingerprint, None)
            return str(damage)
        self._write_cache_entry(path, fingerprint, snapshot)
        return snapshot

    def _find_usable_cache_entry(self, fingerprint: str) -> CachedVerification | None:
        """Return the cache entry of the file, if the snapshot is intact and this server can load it."""
        cached = self._read_cache().get(fingerprint)
        return cached if cached and cached.snapshot and cached.snapshot.largest_data_bytes <= self._max_data_bytes else None

    def _read_cache(self) -> dict[str, CachedVerification]:
        """Return the cache entries by fingerprint. An unreadable cache counts as empty, which only costs another parsing."""
        try:
            text = files.read_text(f"{self._run_dir}/{CACHE_FILE}") if self._run_dir else None
            return {
                fingerprint: CachedVerification(float(verified_at), _snapshot_from_json(fields))
                for fingerprint, (verified_at, fields) in json.loads(text or "{}").items()
            }
        except (OSError, ValueError, TypeError, AttributeError):
            return {}

    def _write_cache_entry(self, path: str, fingerprint: str, snapshot: data_files.SnapshotInfo | None) -> None:
        with suppress(OSError):
            if self._run_dir and os.stat(path).st_size >= LARGE_SNAPSHOT_BYTES:
                others = [item for item in self._read_cache().items() if item[0] != fingerprint]
                cache = dict([*others, (fingerprint, CachedVerification(time.monotonic(), snapshot))][-MAX_CACHE_ENTRIES:])
                files.make_folder(self._run_dir)
                files.write_atomically(f"{self._run_dir}/{CACHE_FILE}", json.dumps(cache))


class SealOnlyVerifier(SnapshotVerifier):
    """A verifier that checks only the seal of a large snapshot. A shutdown report has no time to read the file, and no need.

    The report says how far this disk's data reaches. If the snapshot is damaged, the report claims too much, never too little. So
    a restore may fail to prove that it is lossless, but cannot prove that wrongly.
    """

    def _result_without_reading(self, path: str) -> data_files.SnapshotInfo | None:
        zxid = data_files.zxid_from_file_name(os.path.basename(path), data_files.SNAPSHOT_PREFIX)
        size = os.stat(path).st_size
        return data_files.SnapshotInfo(zxid, zxid, size) if size >= LARGE_SNAPSHOT_BYTES else None


def find_newest_finished_snapshot(data_dir: str) -> str | None:
    """Return the path of the newest snapshot that has its seal. Raises OSError."""
    snapshots = reversed(data_files.list_data_files(f"{data_dir}/version-2", data_files.SNAPSHOT_PREFIX))
    return next((path for _, path in snapshots if data_files.is_snapshot_finished(path)), None)


def file_fingerprint(path: str) -> str:
    """Return a text that changes with every write to the file, but not when the file's folder is moved."""
    status = os.stat(path)
    return f"{os.path.basename(path)} {status.st_dev} {status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


def _compute_file_checksum(path: str) -> int:
    with open(path, "rb") as file:
        return data_files.compute_snapshot_checksum(file, path)


def _snapshot_from_json(fields: list[object] | None) -> data_files.SnapshotInfo | None:
    """Rebuild a snapshot's facts from the cache, in which JSON has turned their tuples into lists."""
    return (
        None
        if fields is None
        else data_files.SnapshotInfo._make(tuple(field) if isinstance(field, list) else field for field in fields)
    )
