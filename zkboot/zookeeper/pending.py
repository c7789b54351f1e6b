"""Handles the files of the pending configuration: members that were proposed, and are not known to be committed.

A server writes that configuration into `zoo.cfg.dynamic.next`, and deletes this file when it starts. So zkboot keeps a copy, the
file `pending`, as long as the configuration may still be committed.
"""

from zkboot import files
from zkboot.model import Configuration
from zkboot.zookeeper import configuration


def next_file(conf_dir: str) -> str:
    return f"{conf_dir}/zoo.cfg.dynamic.next"


def kept_file(conf_dir: str) -> str:
    return f"{conf_dir}/pending"


def proposed(conf_dir: str) -> Configuration | None:
    """Return the uncommitted configuration that a server left in `zoo.cfg.dynamic.next`. Raises UnknownFact, OSError."""
    found = configuration.read_file(next_file(conf_dir))
    return configuration.resolved(found) if found else None


def kept(conf_dir: str) -> Configuration | None:
    """Return zkboot's copy of an uncommitted configuration. Raises UnknownFact, OSError."""
    return configuration.read_file(kept_file(conf_dir))


def read(conf_dir: str, committed: Configuration | None) -> Configuration | None:
    """Return the configuration that is pending after the committed one; None if none is pending. Raises UnknownFact, OSError.

    The configuration counts even if the disk has transactions of a later leader. That leader may have committed the
    configuration, and a power cut may have undone the rename of the file.
    """
    newest = max(filter(None, (proposed(conf_dir), kept(conf_dir))), key=lambda found: found.version, default=None)
    return None if newest is None or (committed is not None and newest.version <= committed.version) else newest


def keep(conf_dir: str, found: Configuration) -> None:
    """Write zkboot's copy of the pending configuration. Raises OSError."""
    files.write(kept_file(conf_dir), configuration.text_with_version(found))


def prepare_start(conf_dir: str) -> None:
    """Put the pending configuration back where the server reads it, or remove both files if none is pending. Raises OSError."""
    found = read(conf_dir, configuration.committed(conf_dir))
    if found is None:
        files.remove(next_file(conf_dir))
        files.remove(kept_file(conf_dir))
        return
    keep(conf_dir, found)
    files.write(next_file(conf_dir), configuration.text_with_version(found))


def set_aside(conf_dir: str) -> None:
    """Rename the files, so that neither the server nor zkboot uses them. An operator can still read them. Raises OSError."""
    for path in (next_file(conf_dir), kept_file(conf_dir)):
        if files.exists(path):
            files.rename(path, f"{kept_file(conf_dir)}.aside")
