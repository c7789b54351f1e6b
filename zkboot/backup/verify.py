"""This module verifies a backup by reading it back, and stores the result as a marker."""

import time
import zlib
from collections.abc import Callable

from zkboot.backup import archive, progress
from zkboot.backup.compressed import FAST
from zkboot.backup.manifest import VERIFIED, Manifest
from zkboot.backup.repository import Repository
from zkboot.errors import Damaged
from zkboot.steps import step
from zkboot.text import mib, span

Tell = Callable[[str], None]


def read_back(repository: Repository, manifest: Manifest, by: str, tell: Tell, known: bool = False) -> None:
    """Read a backup back to its last log entry, and mark the backup as verified or as damaged.

    `checksums_only` (see `tarball.verify_tarball`) is for a backup that was made just now beside a server, and must be read with
    as little work as possible.

    Raises Damaged with the tarball's name and the offset, UnknownFact.
    """
    started = time.monotonic()
    name = manifest.name
    gzip_library = FAST if known else zlib
    try:
        with step("read back"), progress.shown(f"verifying {name}", manifest.bytes) as moved:
            archive.check(manifest, repository.archive(name), lambda path, data: moved(len(data)), known, gzip_library)
    except Damaged as damage:
        repository.mark_damaged(name, by, damage)
        raise
    seconds = time.monotonic() - started
    with step("mark verified"):
        repository.mark(name, VERIFIED, by=by, sha256=manifest.sha256, seconds=round(seconds, 3))
    tell(f"verified {name} to its last record, 0x{manifest.last:x}: {figures(manifest, seconds)}")


def figures(manifest: Manifest, seconds: float) -> str:
    rate = mib(manifest.bytes / max(seconds, 0.001))
    return f"{mib(manifest.bytes)}, an archive of {mib(manifest.size)}, in {span(seconds)} ({rate}/s)"
