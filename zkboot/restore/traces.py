"""Finds backups that an earlier cluster has left in the buckets. No empty cluster is created over such backups."""

from zkboot.aws import places
from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact
from zkboot.settings.keys import Settings
from zkboot.stream.buckets import Buckets


def in_buckets(buckets: Buckets, settings: Settings) -> str:
    """Return a message about leftover backups, with the flags that restore them; "" if there are none. Raises UnknownFact."""
    first = _in_bucket(buckets.first, settings, [])
    try:
        copy = _in_bucket(buckets.copy, settings, [f"--from {buckets.copy.location}"]) if buckets.copy else ""
    except UnknownFact:
        if not first:
            raise
        return first
    return " and ".join(filter(None, (first, copy)))


def _in_bucket(repository: BackupRepository, settings: Settings, flags: list[str]) -> str:
    if repository.store.list(repository.prefix).objects:
        trace = f"backup data under {repository.location}"
    elif places.has_versions(settings, repository.location):
        trace = f"a deleted backup under {repository.location}"
        flags = [*flags, "--as-of TIME"]
    else:
        return ""
    if not flags:
        return trace
    return f"{trace} (to restore it, add `{' '.join(flags)}`; a new, empty cluster needs another backup.prefix)"
