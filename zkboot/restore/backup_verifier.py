"""This module verifies a backup by reading it back, and stores the result as a marker."""

import time
import zlib

from zkboot.backup import progress, tarball
from zkboot.backup.gzip_stream import FAST_ZLIB
from zkboot.backup.log_messages import LogCallback, format_size_and_rate
from zkboot.backup.manifest import VERIFIED_SUFFIX, Manifest
from zkboot.backup.repository import BackupRepository
from zkboot.errors import DamagedData
from zkboot.steps import step
from zkboot.stream import epoch_links


def verify_and_mark_backup(
    repository: BackupRepository, manifest: Manifest, author: str, log: LogCallback, checksums_only: bool = False
) -> None:
    """Read a backup back to its last log entry, and mark the backup as verified or as damaged.

    `checksums_only` (see `tarball.verify_tarball`) is for a backup that was made just now beside a server, and must be read with
    as little work as possible.

    Raises DamagedData with the tarball's name and the offset, UnknownFact.
    """
    started = time.monotonic()
    name = manifest.name
    gzip_library = FAST_ZLIB if checksums_only else zlib
    try:
        with step("read back"), progress.show_progress_bar(f"verifying {name}", manifest.uncompressed_bytes) as advance:
            verified = tarball.verify_tarball(
                manifest, repository.read_tarball(name), lambda path, data: advance(len(data)), checksums_only, gzip_library
            )
        epoch_links.require_stream_agrees(repository, manifest.identity, verified.epoch_links, tarball.file_name_of(manifest))
    except DamagedData as damage:
        repository.mark_damaged(name, author, damage)
        raise
    seconds = time.monotonic() - started
    with step("mark verified"):
        repository.write_marker(name, VERIFIED_SUFFIX, by=author, sha256=manifest.sha256, seconds=round(seconds, 3))
    log(f"verified {name} to its last record, 0x{manifest.last:x}: {format_size_and_rate(manifest, seconds)}")
