"""Writes the snapshot and the logs of a backup and of the stream to disk, for a restore or a drill.

The download, the decompression and the writing each have a thread, so together they take the time of the slowest.
"""

import math
import os
from collections import deque
from collections.abc import Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager
from typing import NamedTuple

from zkboot import files
from zkboot.backup import progress, tarball
from zkboot.backup.gzip_stream import FAST_ZLIB, GzipLibrary
from zkboot.backup.manifest import Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.stream import epoch_links
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.data_files import SnapshotInfo
from zkboot.zookeeper.file_formats.log_blocks import LogBlock

MAX_QUEUED_CHUNKS = 8  # how many chunks of about 1 MiB one thread may be ahead of the next
LOG_FILE_BYTES = 64 << 20  # limited, because the next backup and the log shipper read the last log from its beginning
FSYNC_INTERVAL_BYTES = 32 << 20  # so that little is left for the fsync at the end of a file


@contextmanager
def prefetch_chunks(chunks: Iterator[bytes]) -> Iterator[Iterator[bytes]]:
    """Yield an iterator over the same chunks, which a thread reads before they are needed."""
    with ThreadPoolExecutor(1) as reader:

        def read() -> Iterator[bytes]:
            pending = deque(reader.submit(next, chunks, b"") for _ in range(MAX_QUEUED_CHUNKS))
            while chunk := pending.popleft().result():
                pending.append(reader.submit(next, chunks, b""))
                yield chunk

        try:
            yield read()
        finally:
            reader.shutdown(cancel_futures=True)


class TargetFolders(NamedTuple):
    """The folders for a backup's files: `data` is for snapshots, `log` is for logs."""

    data: str
    log: str


class DataFileWriter:
    """A writer of snapshots and logs, one after the other. Each file is synced to the disk before the next file begins."""

    def __init__(self, folders: TargetFolders) -> None:
        self._folders = folders
        self._path = ""
        self._descriptor = -1
        self._unsynced_bytes = 0
        self._writer = ThreadPoolExecutor(1)
        self._pending_writes = deque[Future[None]]()
        for folder in dict.fromkeys(folders):
            files.make_folder(f"{folder}/version-2")

    def __enter__(self) -> "DataFileWriter":
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            if kind is None:
                self._sync_and_close_file()
        finally:
            self._writer.shutdown(cancel_futures=True)
            if self._descriptor >= 0:
                os.close(self._descriptor)

    def extract_backup(
        self, repository: BackupRepository, manifest: Manifest, progress_verb: str, inflater: GzipLibrary = FAST_ZLIB
    ) -> SnapshotInfo | None:
        """Write the files of a backup, and verify every byte. Return the snapshot's facts. Raises DamagedData, UnknownFact."""
        with (
            progress.show_progress_bar(f"{progress_verb} {manifest.name}", manifest.uncompressed_bytes) as advance_progress,
            prefetch_chunks(repository.read_tarball(manifest.name)) as chunks,
        ):

            def store(path: str, chunk: bytes) -> None:
                self.append_to_file(path, chunk)
                advance_progress(len(chunk))

            verified = tarball.verify_tarball(manifest, chunks, store, gzip_library=inflater)
        epoch_links.require_stream_agrees(repository, manifest.identity, verified.epoch_links, tarball.file_name_of(manifest))
        return verified.snapshot

    def write_blocks_as_logs(self, blocks: Iterable[LogBlock], max_bytes: float = math.inf) -> int:
        """Write transactions as further logs, and return their size in bytes. Blocks beyond `max_bytes` are only counted."""
        size = 0
        path = ""
        roll_at_size = 0
        for block in blocks:
            if size + block.size_bytes <= max_bytes:
                if size >= roll_at_size:
                    path = f"version-2/log.{block.after_zxid + 1:x}"
                    roll_at_size = size + LOG_FILE_BYTES
                    self.append_to_file(path, data_files.LOG_MAGIC_AND_VERSION + bytes(8))
                self.append_to_file(path, block.raw_records)
            size += block.size_bytes
        return size

    def append_to_file(self, path: str, chunk: bytes) -> None:
        """Append bytes to a file. The path is from a verified manifest, so it cannot lead out of the folder.

        Raises OSError, which may be the error of an earlier chunk.
        """
        if path != self._path:
            self._sync_and_close_file()
            folder = self._folders.log if path.startswith("version-2/log.") else self._folders.data
            self._descriptor = files.create_private_file(f"{folder}/{path}")
            self._path = path
        if len(self._pending_writes) == MAX_QUEUED_CHUNKS:
            self._pending_writes.popleft().result()
        self._pending_writes.append(self._writer.submit(self._write_chunk, chunk))

    def _write_chunk(self, chunk: bytes) -> None:
        self._unsynced_bytes += len(chunk)
        while chunk:
            chunk = chunk[os.write(self._descriptor, chunk) :]
        if self._unsynced_bytes >= FSYNC_INTERVAL_BYTES:
            os.fsync(self._descriptor)
            self._unsynced_bytes = 0

    def _sync_and_close_file(self) -> None:
        """Wait for the pending writes, sync the open file to the disk, and close it."""
        while self._pending_writes:
            self._pending_writes.popleft().result()
        if self._descriptor >= 0:
            os.fsync(self._descriptor)
            os.close(self._descriptor)
            self._descriptor = -1
            self._unsynced_bytes = 0
            for folder in dict.fromkeys(self._folders):
                files.fsync_folder(f"{folder}/version-2")
