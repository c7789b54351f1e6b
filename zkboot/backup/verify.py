"""Reads a backup back to verify it, and stores the result as a mark."""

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
    """Read a backup back to its last record, and mark it as verified or as damaged. For `known` see `archive.check`.

    A `known` backup was made just now beside a server, so it is read with as little work as possible.

    Raises Damaged with the archive's name and the offset, UnknownFact.
    """
    started, name = time.monotonic(), manifest.name
    try:
        with step("read back"), progress.shown(f"verifying {name}", manifest.bytes) as moved:
            archive.check(manifest, repository.archive(name), lambda path, data: moved(len(data)), known, FAST if known else zlib)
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
