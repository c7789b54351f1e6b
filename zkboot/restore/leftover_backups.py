"""Finds backups that an earlier cluster has left in the buckets. No empty cluster is created over such backups."""

from zkboot.aws import backup_locations
from zkboot.backup.repository import BackupRepository
from zkboot.errors import UnknownFact
from zkboot.settings.keys import Settings
from zkboot.stream.buckets import BackupBuckets


def describe_leftover_backups(buckets: BackupBuckets, settings: Settings) -> str:
    """Return a message about leftover backups, with the flags that restore them; "" if there are none. Raises UnknownFact."""
    in_primary = _describe_leftovers_in_bucket(buckets.primary, settings, [])
    try:
        in_copy = (
            _describe_leftovers_in_bucket(buckets.copy, settings, [f"--from {buckets.copy.location}"]) if buckets.copy else ""
        )
    except UnknownFact:
        if not in_primary:
            raise
        return in_primary
    return " and ".join(filter(None, (in_primary, in_copy)))


def _describe_leftovers_in_bucket(repository: BackupRepository, settings: Settings, restore_flags: list[str]) -> str:
    if repository.store.list(repository.prefix).objects:
        description = f"backup data under {repository.location}"
    elif backup_locations.has_object_versions(settings, repository.location):
        description = f"a deleted backup under {repository.location}"
        restore_flags = [*restore_flags, "--as-of TIME"]
    else:
        return ""
    if not restore_flags:
        return description
    return f"{description} (to restore it, add `{' '.join(restore_flags)}`; a new, empty cluster needs another backup.prefix)"
