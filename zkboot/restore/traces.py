"""What an earlier cluster has left in the buckets of backups. No empty cluster begins over it."""

from zkboot.aws.backups import S3Backups, of_second_bucket
from zkboot.aws.places import Versions
from zkboot.backup.place import Place
from zkboot.backup.store import Store
from zkboot.settings.keys import Settings


def in_buckets(first: Store, settings: Settings) -> str:
    """The first trace in words, with the flags that restore it; "" if there is none. Raises UnknownFact."""
    found = _in_bucket(first, settings, copies=False)
    if not found and (second := S3Backups.of_copies(settings, quick=True)):
        return _in_bucket(second, of_second_bucket(settings), copies=True)
    return found


def _in_bucket(store: Store, settings: Settings, copies: bool) -> str:
    place = Place(settings.backup.bucket, settings.backup.prefix)
    flags = [f"--from {place}"] if copies else []
    if store.list(place.prefix).objects:
        found = f"backup data under {place}"
    elif Versions(settings).has_any(place.prefix):
        found = f"a deleted backup under {place}"
        flags.append("--as-of TIME")
    else:
        return ""
    if not flags:
        return found
    return f"{found} (to restore it, add `{' '.join(flags)}`; a new, empty cluster needs another backup.prefix)"
