"""Handles the files of the pending configuration: members that were proposed, and are not known to be committed.

A server writes that configuration into `zoo.cfg.dynamic.next`, and deletes this file when it starts. So zkboot keeps a copy, the
file `pending`, as long as the configuration may still be committed.
"""

from zkboot import files
from zkboot.model import Configuration
from zkboot.zookeeper.config import dynamic_config


def next_file_path(conf_dir: str) -> str:
    return f"{conf_dir}/zoo.cfg.dynamic.next"


def saved_copy_path(conf_dir: str) -> str:
    return f"{conf_dir}/pending"


def read_next_file(conf_dir: str) -> Configuration | None:
    """Return the uncommitted configuration that a server left in `zoo.cfg.dynamic.next`. Raises UnknownFact, OSError."""
    pending = dynamic_config.read_config_file(next_file_path(conf_dir))
    return dynamic_config.resolve_host_names(pending) if pending else None


def read_saved_copy(conf_dir: str) -> Configuration | None:
    """Return zkboot's copy of an uncommitted configuration. Raises UnknownFact, OSError."""
    return dynamic_config.read_config_file(saved_copy_path(conf_dir))


def read_pending(conf_dir: str, committed: Configuration | None) -> Configuration | None:
    """Return the configuration that is pending after the committed one; None if none is pending. Raises UnknownFact, OSError.

    The configuration counts even if the disk has transactions of a later leader. That leader may have committed the
    configuration, and a power cut may have undone the rename of the file.
    """
    newest = max(
        filter(None, (read_next_file(conf_dir), read_saved_copy(conf_dir))), key=lambda candidate: candidate.version, default=None
    )
    return None if newest is None or (committed is not None and newest.version <= committed.version) else newest


def write_saved_copy(conf_dir: str, pending: Configuration) -> None:
    """Write zkboot's copy of the pending configuration. Raises OSError."""
    files.write_atomically(saved_copy_path(conf_dir), dynamic_config.format_with_version(pending))


def sync_files_before_start(conf_dir: str) -> None:
    """Put the pending configuration back where the server reads it, or remove both files if none is pending. Raises OSError."""
    pending = read_pending(conf_dir, dynamic_config.read_committed(conf_dir))
    if pending is None:
        files.remove_if_exists(next_file_path(conf_dir))
        files.remove_if_exists(saved_copy_path(conf_dir))
        return
    write_saved_copy(conf_dir, pending)
    files.write_atomically(next_file_path(conf_dir), dynamic_config.format_with_version(pending))


def set_files_aside(conf_dir: str) -> None:
    """Rename the files, so that neither the server nor zkboot uses them. An operator can still read them. Raises OSError."""
    for path in (next_file_path(conf_dir), saved_copy_path(conf_dir)):
        if files.exists(path):
            files.rename_durably(path, f"{saved_copy_path(conf_dir)}.aside")
