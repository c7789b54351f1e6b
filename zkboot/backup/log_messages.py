"""The log callback of all work on backups, and the words for a backup's size and rate."""

from collections.abc import Callable

from zkboot.backup.manifest import Manifest
from zkboot.text import format_duration, format_size

LogCallback = Callable[[str], None]


def format_size_and_rate(manifest: Manifest, seconds: float) -> str:
    rate = format_size(manifest.uncompressed_bytes / max(seconds, 0.001))
    return (
        f"{format_size(manifest.uncompressed_bytes)}, a tarball of {format_size(manifest.size)}, in"
        f" {format_duration(seconds)} ({rate}/s)"
    )
