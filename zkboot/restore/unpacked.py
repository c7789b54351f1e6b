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
from zkboot.zookeeper.file_formats import data_files
from zkboot.zookeeper.file_formats.data_files import SnapshotInfo
from zkboot.zookeeper.file_formats.log_blocks import LogBlock

AHEAD = 8  # how many chunks of about 1 MiB one thread may be ahead of the next
LOG = 64 << 20  # limited, because the next backup and the log shipper read the last log from its beginning
SYNCED = 32 << 20  # so that little is left for the fsync at the end of a file


@contextmanager
def ahead(pieces: Iterator[bytes]) -> Iterator[Iterator[bytes]]:
    """Yield an iterator over the same chunks, which a thread reads before they are needed."""
    with ThreadPoolExecutor(1) as reader:

        def read() -> Iterator[bytes]:
            awaited = deque(reader.submit(next, pieces, b"") for _ in range(AHEAD))
            while piece := awaited.popleft().result():
                awaited.append(reader.submit(next, pieces, b""))
                yield piece

        try:
            yield read()
        finally:
            reader.shutdown(cancel_futures=True)


class Folders(NamedTuple):
    """The folders for a backup's files: `data` is for snapshots, `log` is for logs."""

    data: str
    log: str


class Files:
    """A writer of snapshots and logs, one after the other. Each file is synced to the disk before the next file begins."""

    def __init__(self, folders: Folders) -> None:
        self._folders = folders
        self._path = ""
        self._descriptor = -1
        self._unsynced = 0
        self._writer = ThreadPoolExecutor(1)
        self._writing = deque[Future[None]]()
        for folder in dict.fromkeys(folders):
            files.make_folder(f"{folder}/version-2")

    def __enter__(self) -> "Files":
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            if kind is None:
                self._finish()
        finally:
            self._writer.shutdown(cancel_futures=True)
            if self._descriptor >= 0:
                os.close(self._descriptor)

    def unpack(
        self, manifest: Manifest, archived: Iterator[bytes], doing: str, library: GzipLibrary = FAST_ZLIB
    ) -> SnapshotInfo | None:
        """Write the files of a backup, and verify every byte. Return the snapshot's facts. Raises Damaged."""
        with (
            progress.show_progress_bar(f"{doing} {manifest.name}", manifest.uncompressed_bytes) as moved,
            ahead(archived) as pieces,
        ):

            def store(path: str, piece: bytes) -> None:
                self.write(path, piece)
                moved(len(piece))

            return tarball.verify_tarball(manifest, pieces, store, gzip_library=library)

    def add(self, blocks: Iterable[LogBlock], room: float = math.inf) -> int:
        """Write transactions as further logs, and return their size in bytes. Blocks beyond `max_bytes` are only counted."""
        size = 0
        path = ""
        full = 0
        for block in blocks:
            if size + block.size_bytes <= room:
                if size >= full:
                    path = f"version-2/log.{block.after_zxid + 1:x}"
                    full = size + LOG
                    self.write(path, data_files.LOG_MAGIC_AND_VERSION + bytes(8))
                self.write(path, block.raw_records)
            size += block.size_bytes
        return size

    def write(self, path: str, piece: bytes) -> None:
        """Append bytes to a file. The path is from a verified manifest, so it cannot lead out of the folder.

        Raises OSError, which may be the error of an earlier chunk.
        """
        if path != self._path:
            self._finish()
            folder = self._folders.log if path.startswith("version-2/log.") else self._folders.data
            self._descriptor = files.create(f"{folder}/{path}")
            self._path = path
        if len(self._writing) == AHEAD:
            self._writing.popleft().result()
        self._writing.append(self._writer.submit(self._append, piece))

    def _append(self, piece: bytes) -> None:
        self._unsynced += len(piece)
        while piece:
            piece = piece[os.write(self._descriptor, piece) :]
        if self._unsynced >= SYNCED:
            os.fsync(self._descriptor)
            self._unsynced = 0

    def _finish(self) -> None:
        """Wait for the pending writes, sync the open file to the disk, and close it."""
        while self._writing:
            self._writing.popleft().result()
        if self._descriptor >= 0:
            os.fsync(self._descriptor)
            os.close(self._descriptor)
            self._descriptor = -1
            self._unsynced = 0
            for folder in dict.fromkeys(self._folders):
                files.sync_folder(f"{folder}/version-2")
